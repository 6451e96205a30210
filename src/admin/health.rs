//! What an operator has to hear without asking: looked for every ten seconds, said in one line, and
//! again while it lasts. Prometheus has the same numbers as gauges.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use std::{fs, io, thread};

use super::certificates::{self, Certificate};
use super::facts::Insight;
use super::{conf, history};
use crate::base::sys;
use crate::config::{QuorumConfig, ServerSpec};
use crate::replica::{NodeReport, Replica, Silence};
use crate::storage::layout;

/// An election takes less.
const ELECTION_MS: i64 = 5_000;
/// Transactions by which a follower may be behind.
const FAR_BEHIND: i64 = 100_000;
/// Snapshots that pile up when nobody deletes them.
const MANY_SNAPSHOTS: usize = 20;
/// Bytes: a disk on which less is free is nearly full, whatever the data.
const LITTLE_ROOM: u64 = 512 << 20;
/// Days before a certificate ends.
const ENDS_SOON: i64 = 30;
const DAY: Duration = Duration::from_secs(86_400);
/// Certificates may be in files that take some computing to open.
const CERTIFICATES_EVERY: Duration = Duration::from_secs(600);

/// What is looked at.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Vitals {
    /// How long this member of an ensemble has had no leader, ms.
    pub leaderless_ms: i64,
    pub voters: usize,
    /// The other voters that this server has no connection for elections with: who each is, and
    /// why it could not be reached, if that is known yet.
    pub unreachable: Vec<(String, Option<Silence>)>,
    /// Clients that limits have turned away of late, by limit and address.
    pub refused: BTreeMap<Box<str>, i64>,
    /// Of a leader: the follower that has most transactions still to log, and how many.
    pub slowest: Option<(i64, i64)>,
    /// Where snapshots and logs are.
    pub dirs: [String; 2],
    /// Bytes that may still be written there.
    pub free: [u64; 2],
    pub snapshots: usize,
    /// Snapshots that could not be written since the last one that was.
    pub failed_snapshots: i64,
    /// `autopurge` is switched on.
    pub purges: bool,
    /// Syncs of the log that took longer than `fsync.warningthresholdms` of late.
    pub slow_syncs: i64,
    pub certificates: Vec<Certificate>,
    /// Seconds since 1970.
    pub now: i64,
}

/// What may be wrong, the worst first; each has lines of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Trouble {
    Recovery,
    NoLeader,
    VoterSilent,
    DiskFull,
    SnapshotsFail,
    SyncsSlow,
    FollowerBehind,
    ClientsRefused,
    CertificateEnds,
    NobodyPurges,
}

impl Trouble {
    /// How often it is said here; `None` where the log hears of it as it happens.
    fn interval(self) -> Option<Duration> {
        match self {
            Self::SnapshotsFail | Self::SyncsSlow | Self::CertificateEnds => None,
            Self::Recovery | Self::NoLeader => Some(Duration::from_secs(60)),
            Self::NobodyPurges => Some(DAY),
            _ => Some(Duration::from_secs(600)),
        }
    }
}

impl Vitals {
    /// `node`: what the commit thread has told, if it answers.
    pub fn of(insight: &Insight, node: Option<&NodeReport>) -> Self {
        let config = &insight.config;
        let contacts = node.iter().flat_map(|node| &node.contacts);
        let unreachable = node.iter().flat_map(|node| &node.unreachable);
        let membership = node.and_then(|node| node.membership.as_deref());
        let waits = config.distributed && matches!(insight.status.role().mode, "" | "read-only");
        let dirs = conf::directories(config);
        let place = |(id, why): &(i64, Option<Silence>)| (place(membership, *id), why.clone());
        // Its lock is not held while disks are looked at.
        let (refused, slow_syncs, certificates) = {
            let history = insight.history();
            (history.refusals().clone(), history.slow_syncs(), history.certificates.clone())
        };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self {
            leaderless_ms: if waits { insight.status.uptime_ms() } else { 0 },
            voters: membership.iter().flat_map(|members| members.participants()).count(),
            unreachable: unreachable.map(place).collect(),
            refused,
            slowest: contacts
                .filter_map(|contact| Some((contact.sid, contact.log?.1)))
                .max_by_key(|(_, behind)| *behind),
            free: [0, 1].map(|i| sys::free_space(&dirs[i]).unwrap_or(u64::MAX)),
            snapshots: fs::read_dir(&dirs[0])
                .map_or(0, |files| files.flatten().filter(is_snapshot).count()),
            failed_snapshots: insight.metrics.totals().failed_snapshots,
            dirs: dirs.map(|dir| dir.display().to_string()),
            purges: config.purge_interval_ms > 0,
            slow_syncs,
            certificates,
            now: now.as_secs() as i64,
        }
    }

    /// What is wrong, in a sentence each, with the cure where it is known.
    fn troubles(&self) -> BTreeMap<Trouble, String> {
        let found = [
            (Trouble::NoLeader, self.no_leader()),
            (Trouble::VoterSilent, self.silent_voters()),
            (Trouble::DiskFull, self.full_disk()),
            (Trouble::SnapshotsFail, self.failing_snapshots()),
            (Trouble::SyncsSlow, self.slow_disk()),
            (Trouble::FollowerBehind, self.slow_follower()),
            (Trouble::ClientsRefused, refusals(&self.refused)),
            (Trouble::CertificateEnds, self.ending_certificates()),
            (Trouble::NobodyPurges, self.piles()),
        ];
        found.into_iter().filter_map(|(trouble, text)| Some((trouble, text?))).collect()
    }

    fn lacks_leader(&self) -> bool {
        self.leaderless_ms > ELECTION_MS
    }

    /// Who cannot be reached, and why; empty if all can.
    fn silent(&self) -> String {
        let silent = self.unreachable.iter().map(|(who, why)| format!("{who}, {}", cure(why)));
        silent.collect::<Vec<_>>().join("; ")
    }

    fn no_leader(&self) -> Option<String> {
        let (seconds, voters) = (self.leaderless_ms / 1_000, self.voters);
        let why = match self.silent().as_str() {
            "" => format!("All {voters} voters answer: their logs say why they do not agree"),
            silent => format!("Of {voters} voters these cannot be reached from here: {silent}"),
        };
        self.lacks_leader().then(|| format!("no leader for {seconds} s, and clients wait. {why}"))
    }

    fn silent_voters(&self) -> Option<String> {
        let is_news = !self.lacks_leader() && !self.unreachable.is_empty();
        is_news.then(|| format!("cannot be reached from here: {}", self.silent()))
    }

    fn full_disk(&self) -> Option<String> {
        let i = (0..2).find(|i| self.free[*i] < LITTLE_ROOM)?;
        let (dir, left) = (&self.dirs[i], self.free[i] >> 20);
        let what = "without any this server ends. Make room";
        Some(format!("the disk of {dir} has room for {left} MB: {what}"))
    }

    fn failing_snapshots(&self) -> Option<String> {
        let (count, dir) = (self.failed_snapshots, &self.dirs[0]);
        let why = "its disk is too full. Until there is one no log is deleted. Make room";
        (count > 0).then(|| format!("no snapshot could be written to {dir}, {count} times: {why}"))
    }

    fn slow_disk(&self) -> Option<String> {
        let (count, dir) = (self.slow_syncs, &self.dirs[1]);
        let what = "every write waits for that. See what else uses it, or take a quicker one";
        (count > 0).then(|| {
            format!(
                "the disk of {dir} was slow of late: {count} syncs took longer than \
                 fsync.warningthresholdms, and {what}"
            )
        })
    }

    fn slow_follower(&self) -> Option<String> {
        let (id, behind) = self.slowest.filter(|(_, behind)| *behind > FAR_BEHIND)?;
        let why = "its disk or its network is slower than what is written";
        Some(format!("server {id} is {behind} transactions behind: {why}"))
    }

    fn ending_certificates(&self) -> Option<String> {
        let ending = self.certificates.iter().filter_map(|Certificate { setting, name, ends }| {
            let days = (ends - self.now).div_euclid(DAY.as_secs() as i64);
            let when = match days {
                ..0 => "has ended".to_owned(),
                0 => "ends today".to_owned(),
                _ => format!("ends in {days} days"),
            };
            (days < ENDS_SOON).then(|| format!("{when}: that of {name} in {setting}"))
        });
        let ending = ending.collect::<Vec<_>>().join("; ");
        let what = "Replace the file, and the next connection gets the new one";
        (!ending.is_empty()).then(|| format!("a certificate {ending}. {what}"))
    }

    fn piles(&self) -> Option<String> {
        let (count, dir) = (self.snapshots, &self.dirs[0]);
        let what = "nobody deletes old ones: set autopurge.purgeInterval=24";
        (!self.purges && count > MANY_SNAPSHOTS)
            .then(|| format!("{count} snapshots are in {dir}, and {what}"))
    }

    /// As Prometheus has them.
    pub fn gauges(&self) -> [(&'static str, f64); 7] {
        [
            ("without_leader_seconds", self.leaderless_ms as f64 / 1_000.0),
            ("unreachable_voters", self.unreachable.len() as f64),
            ("max_follower_lag", self.slowest.map_or(0, |(_, behind)| behind) as f64),
            ("data_dir_free_bytes", self.free[0] as f64),
            ("log_dir_free_bytes", self.free[1] as f64),
            ("snapshot_files", self.snapshots as f64),
            ("failed_snapshots", self.failed_snapshots as f64),
        ]
    }
}

/// Why a server is silent, and what to do about it.
fn cure(why: &Option<Silence>) -> String {
    let known = match why {
        Some(Silence::Nameless) => "whose host name nobody knows",
        Some(Silence::Refuses) => "where nobody listens: see whether it runs",
        Some(Silence::TimesOut) => {
            "where nobody answers: see whether its host is up, and no firewall between"
        }
        Some(Silence::Other(why)) => return format!("since {why}"),
        Some(Silence::HangsUp) => "which hangs up: see its log, and whether its myid is right",
        None => "which is being tried",
    };
    known.to_owned()
}

/// How many clients were turned away, by which limits, and from where most of them came.
fn refusals(refused: &BTreeMap<Box<str>, i64>) -> Option<String> {
    let (mut by_limit, mut by_address) = (BTreeMap::new(), BTreeMap::new());
    for (key, count) in refused {
        let (limit, address) = key.split_once(' ')?;
        *by_limit.entry(limit).or_insert(0) += count;
        *by_address.entry(address).or_insert(0) += count;
    }
    let (address, most) = by_address.into_iter().max_by_key(|(_, count)| *count)?;
    let limits = by_limit.iter().map(|(limit, count)| format!("{count} by {limit}"));
    let limits = limits.collect::<Vec<_>>().join(", ");
    Some(format!(
        "clients were turned away: {limits}. Most came from {address}, {most} times: see what it \
         does, or raise the limit"
    ))
}

fn is_snapshot(file: &fs::DirEntry) -> bool {
    file.file_name().to_str().and_then(layout::snapshot_zxid).is_some()
}

/// What is wrong at this moment, worst first.
pub fn sentences(insight: &Insight, node: Option<&NodeReport>) -> Vec<String> {
    alerts(insight, node).into_values().collect()
}

fn alerts(insight: &Insight, node: Option<&NodeReport>) -> BTreeMap<Trouble, String> {
    let mut alerts = Vitals::of(insight, node).troubles();
    let recovery = node.and_then(|_| insight.status.inspect(|node| node.member_state().alert())?);
    alerts.extend(recovery.map(|alert| (Trouble::Recovery, alert)));
    alerts
}

/// Starts the thread that looks, and notes the past. It ends with the process.
pub fn start(insight: Arc<Insight>) -> io::Result<()> {
    let look = move || {
        let mut told = BTreeMap::<Trouble, Instant>::new();
        let mut next = Instant::now();
        let mut next_certificates = next;
        loop {
            if next >= next_certificates {
                next_certificates += CERTIFICATES_EVERY;
                let found = certificates::load(&insight.config);
                insight.history().certificates = found;
            }
            // A look that takes long leaves the others where they were.
            next += history::STEP;
            thread::sleep(next.saturating_duration_since(Instant::now()));
            insight.history().add(&insight.metrics.totals());
            let node = insight.status.inspect(Replica::report);
            for (trouble, text) in alerts(&insight, node.as_ref()) {
                let (now, Some(interval)) = (Instant::now(), trouble.interval()) else { continue };
                if told.get(&trouble).is_none_or(|at| now - *at >= interval) {
                    told.insert(trouble, now);
                    log::warn!("{text}");
                }
            }
        }
    };
    thread::Builder::new().name("health".into()).spawn(look).map(drop)
}

/// A voter as people know it.
fn place(membership: Option<&QuorumConfig>, id: i64) -> String {
    let server = membership.and_then(|members| members.servers.get(&id));
    let address = |server: &ServerSpec| server.addresses.first().map(|a| a.election().to_string());
    match server.and_then(address) {
        Some(address) => format!("server {id} ({address})"),
        None => format!("server {id}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(vitals: Vitals) -> String {
        let troubles = Vitals { dirs: ["/data", "/log"].map(str::to_owned), ..vitals }.troubles();
        troubles.into_values().collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn only_what_is_wrong_is_said() {
        let certificate = |days: i64| {
            let (setting, name) = ("ssl.keyStore.location".to_owned(), "CN=zk1".to_owned());
            vec![Certificate { setting, name, ends: days * 86_400 + 5 }]
        };
        let fine = Vitals {
            voters: 3,
            slowest: Some((2, 100)),
            free: [1 << 40; 2],
            snapshots: 3,
            certificates: certificate(30),
            ..Vitals::default()
        };
        assert_eq!(said(fine.clone()), "");
        assert_eq!(said(Vitals { leaderless_ms: 3_000, ..fine.clone() }), "");
        assert_eq!(said(Vitals { snapshots: 900, purges: true, ..fine.clone() }), "");
        let silent = vec![
            ("server 1 (a:3888)".to_owned(), Some(Silence::Refuses)),
            ("server 2 (b:3888)".to_owned(), Some(Silence::HangsUp)),
        ];
        let refused = [("maxCnxns b", 5), ("maxClientCnxns a", 2), ("maxClientCnxns b", 3)];
        let refused = refused.map(|(key, count)| (key.into(), count)).into();
        for (vitals, parts) in [
            (
                Vitals { leaderless_ms: 65_000, unreachable: silent.clone(), ..fine.clone() },
                &["no leader for 65 s", "(a:3888), where nobody", "(b:3888), which hangs up"][..],
            ),
            (Vitals { leaderless_ms: 65_000, ..fine.clone() }, &["All 3 voters answer"]),
            (Vitals { unreachable: silent, ..fine.clone() }, &["reached from here: server 1 (a"]),
            (
                Vitals { refused, ..fine.clone() },
                &["5 by maxClientCnxns, 5 by maxCnxns", "from b, 8 times"],
            ),
            (Vitals { slowest: Some((2, 200_000)), ..fine.clone() }, &["server 2 is 200000"]),
            (Vitals { free: [1 << 40, 3 << 20], ..fine.clone() }, &["disk of /log", "3 MB"]),
            (Vitals { snapshots: 21, ..fine.clone() }, &["21 snapshots are in /data"]),
            (Vitals { failed_snapshots: 2, ..fine.clone() }, &["written to /data, 2 times"]),
            (Vitals { slow_syncs: 4, ..fine.clone() }, &["disk of /log was slow", "4 syncs"]),
            (
                Vitals { certificates: certificate(12), ..fine.clone() },
                &["ends in 12 days: that of CN=zk1 in ssl.keyStore.location"],
            ),
            (Vitals { certificates: certificate(-1), ..fine.clone() }, &["has ended: that of"]),
        ] {
            let text = said(vitals);
            assert!(parts.iter().all(|part| text.contains(part)) && !text.contains('\n'), "{text}");
        }
    }
}
