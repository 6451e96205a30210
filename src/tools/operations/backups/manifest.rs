//! The manifest of a backup directory: its generations, their files and the restore points that
//! they hold. The manual describes the format.

use std::fmt::{self, Write as _};
use std::ops::RangeBounds;
use std::path::PathBuf;

use crate::storage::layout::{self, VERSION_DIR};
use crate::tools::console::time;

pub const FILE_NAME: &str = "backup.manifest";
pub const GENERATION_PREFIX: &str = "generation-";
const HEADER: &str = "ironkeeper-backup 1\n";

/// A snapshot or log of a generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub name: String,
    pub size: u64,
    pub crc32: u32,
}

impl Entry {
    /// The zxid in the name.
    pub fn zxid(&self) -> i64 {
        layout::snapshot_zxid(&self.name).or(layout::log_zxid(&self.name)).unwrap_or(0)
    }
}

/// A snapshot, and the logs that are proven to continue it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Generation {
    pub number: u32,
    /// The snapshot is the last state of the previous generation. Otherwise a gap precedes it.
    pub is_continuous: bool,
    /// The first and last time at which the server's state is known, in ms since 1970.
    pub from: i64,
    pub until: i64,
    /// The zxid and digest of the last state.
    pub last_zxid: i64,
    pub digest: i64,
    pub snapshot: Entry,
    pub logs: Vec<Entry>,
}

impl Generation {
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        [&self.snapshot].into_iter().chain(&self.logs)
    }

    pub fn log_bytes(&self) -> u64 {
        self.logs.iter().map(|log| log.size).sum()
    }
}

/// The directory of a generation's files, relative to the backup directory.
pub fn directory(number: u32) -> PathBuf {
    [&format!("{GENERATION_PREFIX}{number:06}"), VERSION_DIR].iter().collect()
}

/// Consecutive restore points, from the first to the last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Range {
    pub zxids: (i64, i64),
    /// A snapshot alone does not show its time.
    pub times: Option<(i64, i64)>,
}

impl Range {
    /// One indented line for each range.
    pub fn list(ranges: &[Self]) -> String {
        let line = |Self { zxids: (first, last), times }: &Self| {
            let times = times.map_or(String::new(), |(from, until)| {
                format!("{} to {}, ", time::format(from), time::format(until))
            });
            format!("  {times}zxids {first:#x} to {last:#x}")
        };
        ranges.iter().map(line).collect::<Vec<_>>().join("\n")
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Manifest {
    /// Oldest first.
    pub generations: Vec<Generation>,
    /// Files to delete, by generation and name. A file is listed here before it gets its name and
    /// after it expires, so that a crash leaves none that the manifest does not know.
    pub obsolete: Vec<(u32, String)>,
}

/// Why a manifest cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ManifestError {
    Checksum,
    Version,
    Line(usize),
}

impl fmt::Display for ManifestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Checksum => f.write_str("checksum mismatch"),
            Self::Version => f.write_str("it was written by a later release"),
            Self::Line(number) => write!(f, "line {number} is invalid"),
        }
    }
}

impl Manifest {
    /// The generations, split at the gaps.
    pub fn runs(&self) -> impl DoubleEndedIterator<Item = &[Generation]> {
        self.generations.chunk_by(|_, next| next.is_continuous)
    }

    /// The restore points, oldest first. There is a gap between any two ranges.
    pub fn ranges(&self) -> Vec<Range> {
        let range = |run: &[Generation]| {
            let first = &run[0];
            let last = &run[run.len() - 1];
            let times = Some((first.from, last.until));
            Range { zxids: (first.snapshot.zxid(), last.last_zxid), times }
        };
        self.runs().map(range).collect()
    }

    /// Whether this is the newest log, which a backup may be extending beyond its recorded size.
    pub fn may_grow(&self, generation: u32, entry: &Entry) -> bool {
        let newest = self.generations.last();
        newest
            .is_some_and(|newest| newest.number == generation && newest.logs.last() == Some(entry))
    }

    /// When the restore points after the latest gap begin.
    pub fn latest_gap(&self) -> Option<i64> {
        self.runs().skip(1).last().map(|run| run[0].from)
    }

    /// Makes the generations obsolete that end before `time`, except for the newest two. Returns
    /// their number. One that begins before `time`, and whose end a wrong clock has dated after
    /// `now`, expires with its successor.
    pub fn expire(&mut self, time: i64, now: i64) -> usize {
        let older = &self.generations[..self.generations.len().saturating_sub(2)];
        let is_misdated = |it: &Generation| it.from < time && it.until > now;
        let dated = older.iter().zip(1..).filter(|(generation, _)| !is_misdated(generation));
        let expired = dated.take_while(|(generation, _)| generation.until < time);
        let count = expired.last().map_or(0, |(_, count)| count);
        self.discard(..count);
        count
    }

    pub fn discard_newest(&mut self) {
        self.discard(self.generations.len().saturating_sub(1)..);
    }

    fn discard(&mut self, range: impl RangeBounds<usize>) {
        for generation in self.generations.drain(range) {
            let names = generation.entries().map(|entry| (generation.number, entry.name.clone()));
            self.obsolete.extend(names);
        }
    }

    pub fn to_text(&self) -> String {
        let mut text = String::from(HEADER);
        for generation in &self.generations {
            let Generation { number, from, until, last_zxid, digest, .. } = generation;
            let link = if generation.is_continuous { "continuous" } else { "gap" };
            _ = writeln!(text, "generation {number} {link} {from} {until} {last_zxid:x} {digest}");
            for Entry { name, size, crc32 } in generation.entries() {
                _ = writeln!(text, "file {name} {size} {crc32}");
            }
        }
        for (number, name) in &self.obsolete {
            _ = writeln!(text, "obsolete {number} {name}");
        }
        format!("{text}crc32 {}\n", crc32fast::hash(text.as_bytes()))
    }

    pub fn parse(bytes: &[u8]) -> Result<Self, ManifestError> {
        let (body, crc32) = str::from_utf8(bytes)
            .ok()
            .and_then(|text| text.strip_suffix('\n')?.rsplit_once("crc32 "))
            .ok_or(ManifestError::Checksum)?;
        if crc32.parse() != Ok(crc32fast::hash(body.as_bytes())) {
            return Err(ManifestError::Checksum);
        }
        let body = body.strip_prefix(HEADER).ok_or(ManifestError::Version)?;
        let mut manifest = Self::default();
        let mut lines = body.lines().zip(2..);
        while let Some((line, number)) = lines.next() {
            let mut next = || lines.next().map(|(line, _)| line);
            manifest.add(line, &mut next).ok_or(ManifestError::Line(number))?;
        }
        Ok(manifest)
    }

    fn add<'a>(&mut self, line: &str, next: &mut dyn FnMut() -> Option<&'a str>) -> Option<()> {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["generation", number, link @ ("continuous" | "gap"), from, until, zxid, digest] => {
                self.generations.push(Generation {
                    number: number.parse().ok()?,
                    is_continuous: link == "continuous",
                    from: from.parse().ok()?,
                    until: until.parse().ok()?,
                    last_zxid: i64::from_str_radix(zxid, 16).ok()?,
                    digest: digest.parse().ok()?,
                    snapshot: parse_entry(next()?, layout::snapshot_zxid)?,
                    logs: Vec::new(),
                });
            }
            ["obsolete", number, name] if is_plain(name) => {
                layout::snapshot_zxid(name).or(layout::log_zxid(name))?;
                self.obsolete.push((number.parse().ok()?, name.into()));
            }
            _ => self.generations.last_mut()?.logs.push(parse_entry(line, layout::log_zxid)?),
        }
        Some(())
    }
}

fn parse_entry(line: &str, zxid_of: fn(&str) -> Option<i64>) -> Option<Entry> {
    let ["file", name, size, crc32] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
    zxid_of(name).filter(|_| is_plain(name))?;
    Some(Entry { name: name.into(), size: size.parse().ok()?, crc32: crc32.parse().ok()? })
}

/// A name must not lead out of its generation's directory.
fn is_plain(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'.')
}

#[cfg(feature = "internals")]
impl crate::base::fuzzing::Parsers {
    /// Appends the checksum, which a fuzzer cannot guess.
    pub fn manifest(body: &[u8]) -> bool {
        let checksum = format!("crc32 {}\n", crc32fast::hash(body));
        let parsed = Manifest::parse(&[body, checksum.as_bytes()].concat());
        parsed.map(|manifest| (manifest.to_text(), Range::list(&manifest.ranges()))).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Generation `n` holds the zxids and times from `10 n` to `10 n + 10`.
    fn manifest(links: &[bool]) -> Manifest {
        let entry = |name| Entry { name, size: 7, crc32: 9 };
        let generation = |(is_continuous, number): (&bool, u32)| {
            let first = 10 * i64::from(number);
            Generation {
                number,
                is_continuous: *is_continuous,
                from: first,
                until: first + 10,
                last_zxid: first + 10,
                digest: -5,
                snapshot: entry(format!("snapshot.{first:x}")),
                logs: vec![entry(layout::log_name(first + 1))],
            }
        };
        Manifest { generations: links.iter().zip(1..).map(generation).collect(), obsolete: vec![] }
    }

    #[test]
    fn any_truncation_or_changed_byte_is_detected() {
        let mut manifest = manifest(&[false, true, false]);
        manifest.expire(99, 99);
        let text = manifest.to_text().into_bytes();
        assert_eq!(Manifest::parse(&text), Ok(manifest));
        for at in 0..text.len() {
            assert!(Manifest::parse(&text[..at]).is_err(), "truncated at {at}");
            let mut changed = text.clone();
            changed[at] ^= 1;
            assert!(Manifest::parse(&changed).is_err(), "changed at {at}");
        }
    }

    #[test]
    fn names_stay_inside_the_directory() {
        for name in ["log.1./../../x", "notes.txt", "../log.1"] {
            let manifest = Manifest { obsolete: vec![(1, name.into())], ..Manifest::default() };
            assert_eq!(Manifest::parse(manifest.to_text().as_bytes()), Err(ManifestError::Line(2)));
        }
    }

    #[test]
    fn gaps_separate_ranges() {
        let range = |first, last| Range { zxids: (first, last), times: Some((first, last)) };
        assert_eq!(manifest(&[false, true, false]).ranges(), [range(10, 30), range(30, 40)]);
    }

    #[test]
    fn a_wrong_clock_neither_blocks_retention_nor_expires_other_generations() {
        let mut manifest = manifest(&[true; 6]);
        manifest.generations[0].until = 1000;
        manifest.generations[3].until = -1000;
        assert_eq!(manifest.expire(0, 5), 0, "to a slow clock, all others are in the future");
        assert_eq!(manifest.expire(25, 99), 0);
        assert_eq!(manifest.expire(35, 99), 2);
    }

    #[test]
    fn retention_keeps_every_point_since_the_limit_and_two_generations() {
        let mut manifest = manifest(&[false, true, true, true]);
        assert_eq!(manifest.expire(20, 99), 0);
        assert_eq!(manifest.expire(30, 99), 1);
        assert_eq!(manifest.obsolete, [(1, "snapshot.a".into()), (1, "log.b".into())]);
        assert_eq!(manifest.expire(99, 99), 1);
        assert_eq!(manifest.generations.len(), 2);
    }
}
