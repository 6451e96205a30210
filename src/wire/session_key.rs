//! The session key, as servers send and store it, and a learner's report about it.
//! `session/key.rs` has the rules.

use std::fmt;

use super::jute::{DecodeError, Put, Reader, Record, Result};

/// The key's phases follow each other in this order, in a cycle. `Starting` can also lead to
/// `Stopping`. Only `On` rejects a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Servers issue Java's passwords.
    Off,
    /// Servers issue the key's passwords.
    Starting,
    /// Servers issue and accept only the key's passwords.
    On,
    /// As `Starting`.
    Stopping,
    /// As `Off`, but some clients have yet to get Java's password.
    Draining,
}

impl Phase {
    const ALL: [Self; 5] = [Self::Off, Self::Starting, Self::On, Self::Stopping, Self::Draining];

    pub fn issues_from_key(self) -> bool {
        matches!(self, Self::Starting | Self::On | Self::Stopping)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Starting => "starting",
            Self::On => "on",
            Self::Stopping => "stopping",
            Self::Draining => "draining",
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Secret(pub [u8; 32]);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionKey {
    pub secret: Secret,
    /// Counts the changes, from 1.
    pub version: i64,
    pub phase: Phase,
    /// The sessions that existed before `Starting`. They keep Java's password in every phase.
    pub exempt: SessionSet,
}

impl Record for SessionKey {
    fn read(r: &mut Reader<'_>) -> Result<Self> {
        let (secret, version, number) = (Secret(*r.array()?), r.i64()?, r.i32()?);
        let phase = Phase::ALL.into_iter().find(|phase| *phase as i32 == number);
        let phase = phase.ok_or(DecodeError::BadValue { what: "phase", value: number.into() })?;
        Ok(Self { secret, version, phase, exempt: r.record()? })
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend(self.secret.0);
        out.put_i64(self.version);
        out.put_i32(self.phase as i32);
        self.exempt.write(out);
    }
}

/// What a server says about itself and about the learners that sync from it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyReport {
    /// The lowest version that one of them uses; 0 if one has not received its master's key.
    pub version: i64,
    /// Those that have also finished saving their version.
    pub servers: Vec<i64>,
    /// One of them cannot or must not use the key.
    pub declines: bool,
    /// In `Starting`, their local sessions that have Java's password.
    pub exempt: SessionSet,
    /// All the servers that the report is about, whether or not they have saved their version.
    /// A leader of release 0.11.0 chooses a new secret only if this list has every member.
    pub subjects: Vec<i64>,
}

impl KeyReport {
    /// From a server that resumes no session. Any other report has its sender as a subject.
    pub const BYSTANDER: Self = Self {
        version: 0,
        servers: Vec::new(),
        declines: true,
        exempt: SessionSet(Vec::new()),
        subjects: Vec::new(),
    };
}

impl Record for KeyReport {
    fn read(r: &mut Reader<'_>) -> Result<Self> {
        let (version, servers) = (r.i64()?, r.record()?);
        let (declines, exempt) = (r.bool()?, r.record()?);
        Ok(Self { version, servers, declines, exempt, subjects: r.record()? })
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.put_i64(self.version);
        self.servers.write(out);
        out.put_bool(self.declines);
        self.exempt.write(out);
        self.subjects.write(out);
    }
}

/// Session IDs as sorted, disjoint ranges, each with its first and last ID.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SessionSet(Vec<[i64; 2]>);

impl SessionSet {
    /// Keeps a packet below 1 KB, which every link accepts, whatever the number of sessions.
    const MAX_RANGES: usize = 48;

    pub fn contains(&self, session: i64) -> bool {
        let at = self.0.partition_point(|[_, last]| *last < session);
        self.0.get(at).is_some_and(|[first, _]| *first <= session)
    }

    pub fn union(&self, other: &Self) -> Self {
        Self::covering([&self.0[..], &other.0[..]].concat())
    }

    /// Above the limit, this fills the narrowest gaps. Each server counts its IDs upwards, so those
    /// gaps have only IDs of closed sessions.
    fn covering(mut ranges: Vec<[i64; 2]>) -> Self {
        ranges.sort_unstable();
        let mut widest_gap = 1u64;
        loop {
            ranges.dedup_by(|[first, last], [_, end]| {
                let joins = first <= end || first.abs_diff(*end) <= widest_gap;
                if joins {
                    *end = (*end).max(*last);
                }
                joins
            });
            if ranges.len() <= Self::MAX_RANGES {
                return Self(ranges);
            }
            widest_gap = widest_gap.saturating_mul(2);
        }
    }
}

impl FromIterator<i64> for SessionSet {
    fn from_iter<I: IntoIterator<Item = i64>>(sessions: I) -> Self {
        Self::covering(sessions.into_iter().map(|id| [id, id]).collect())
    }
}

impl Record for SessionSet {
    fn read(r: &mut Reader<'_>) -> Result<Self> {
        let count = r.count()?.unwrap_or(0);
        let ranges = (0..count).map(|_| Ok([r.i64()?, r.i64()?])).collect::<Result<_>>()?;
        Ok(Self::covering(ranges))
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.put_count(self.0.len());
        self.0.as_flattened().iter().for_each(|id| out.put_i64(*id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::first_session_id;

    #[test]
    fn a_few_sessions_are_listed_exactly() {
        let listed = [i64::MIN, -3, 5, 6, 8, i64::MAX];
        let set = SessionSet::from_iter(listed).union(&SessionSet::from_iter([6, 7]));
        for id in (-5..12).chain([i64::MIN, i64::MIN + 1, i64::MAX - 1, i64::MAX]) {
            assert_eq!(set.contains(id), listed.contains(&id) || id == 7, "{id}");
        }
    }

    #[test]
    fn many_sessions_fit_in_a_packet_and_cover_no_later_id() {
        const COUNT: i64 = 20_000;
        let servers = [1, 2, 257, 200].map(|id| first_session_id(1_800_000_000_000, id));
        let sessions = || servers.iter().flat_map(|first| (0..COUNT).map(move |n| first + n * n));
        let exempt = SessionSet::from_iter(sessions());
        assert!(sessions().all(|id| exempt.contains(id)));
        assert!(servers.iter().all(|first| !exempt.contains(first + (COUNT - 1).pow(2) + 1)));
        let key = SessionKey { secret: Secret([9; 32]), version: 3, phase: Phase::On, exempt };
        assert!(key.to_bytes().len() <= 1_024);
        assert_eq!(SessionKey::from_bytes(&key.to_bytes()), Ok(key));
    }

    /// Without its subjects, this report would be that of a bystander.
    #[test]
    fn a_report_ends_with_its_subjects() {
        let report = KeyReport { subjects: vec![2], ..KeyReport::BYSTANDER };
        let bytes =
            [&[0; 12][..], &[1], &[0; 4], &1i32.to_be_bytes(), &2i64.to_be_bytes()].concat();
        assert_eq!(report.to_bytes(), bytes);
        assert_eq!(KeyReport::from_bytes(&bytes), Ok(report));
    }

    #[test]
    fn a_log_message_cannot_show_the_secret() {
        assert_eq!(format!("{:?}", Secret([9; 32])), "Secret");
    }
}
