//! Health checks. They run every ten seconds, and each alert is logged periodically while it lasts.
//! The web page shows the same alerts, and Prometheus gets each verdict as a gauge.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use super::certificates::{self, blocks_connections};
use super::facts::AdminContext;
use super::inodes::LowInodes;
use super::memory::MemoryUse;
use super::sync_progress::{SyncAttempts, SyncProgress};
use super::tree_scan::limits::{Scanner, TreeLimits};
use super::usage::viewer::Viewer;
use super::{conf, forwarders, history, quorum_ports};
use crate::base::log_limiter::LogLimiter;
use crate::base::metrics::{OTHER, sums_by_limit};
use crate::base::{disk_calls, sys};
use crate::config::{QuorumConfig, ServerSpec};
use crate::replica::driver::Input;
use crate::replica::{Replica, ReplicaReport, UnreachableCause};
use crate::storage::{RealDisk, layout, set_aside};
use crate::tls::member::ChainEntry;

/// A normal election finishes within this time.
const MAX_ELECTION_MS: i64 = 5_000;
/// The follower lag, in transactions, above which an alert is raised.
const MAX_FOLLOWER_LAG: i64 = 100_000;
/// The snapshot count above which an alert is raised if autopurge is disabled.
const MAX_SNAPSHOTS: usize = 20;
/// The free disk space below which an alert is raised, regardless of the data size.
const MIN_FREE_BYTES: u64 = 512 << 20;
const DAY: Duration = Duration::from_secs(86_400);
/// The limits at which a server rejects every new client, however well it behaves.
const CAPACITY_LIMITS: [&str; 2] = ["maxCnxns", "ulimit"];
/// How long a refused write is reported, unless memory is freed. Clients may retry only rarely.
const REFUSAL_WINDOW_MS: i64 = 600_000;

/// The inputs of the health checks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HealthSnapshot {
    /// How long this ensemble member has had no leader. It has one while its sync advances.
    pub leaderless_ms: i64,
    pub sync: Option<SyncProgress>,
    /// A stalled disk keeps this server from joining a leader, whether or not there is one.
    pub waits_for_disk: bool,
    pub voters: usize,
    /// The voters without an election connection to this server: a description of each, and the
    /// reason if known.
    pub unreachable: Vec<(String, Option<UnreachableCause>)>,
    /// The state of each voter, if too few of them take part in the election.
    pub missing_votes: Option<String>,
    /// Why the voters of a server without a leader are not those of its server lines.
    pub membership_override: Option<String>,
    /// Recent client rejections, keyed by `"<limit> <address>"`.
    pub rejected: BTreeMap<Box<str>, i64>,
    /// The client address with the most open connections, and their number.
    pub most_connected: Option<(IpAddr, usize)>,
    /// On a leader: the ID of the slowest follower and its lag in transactions.
    pub slowest: Option<(i64, i64)>,
    /// The snapshot directory and the transaction log directory.
    pub dirs: [String; 2],
    /// The free bytes in each of `dirs`.
    pub free: [u64; 2],
    pub low_inodes: [Option<LowInodes>; 2],
    pub snapshots: usize,
    /// Failed snapshots since the last successful one.
    pub failed_snapshots: i64,
    pub autopurge_enabled: bool,
    /// Recent fsyncs that exceeded `fsync.warningthresholdms`.
    pub slow_fsyncs: i64,
    pub certificates: Vec<ChainEntry>,
    pub limits: Arc<TreeLimits>,
    /// Seconds since the Unix epoch.
    pub now: i64,
}

/// The kinds of alert, most severe first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Alert {
    DiskStall,
    Recovery,
    NoLeader,
    IgnoredData,
    DiscardedWrites,
    RefusedWrites,
    ClosedClientPort,
    UnreachableVoters,
    BlockedQuorumPorts,
    LowDiskSpace,
    LowInodes,
    LowMemory,
    SnapshotFailures,
    UnsavedSessionKey,
    SlowFsync,
    FollowerLag,
    TooManyClients,
    FailedRenewal,
    CertificateExpiry,
    MissingForwarder,
    AutopurgeDisabled,
    SequenceOverflow,
    LargeChildList,
    RejectedClients,
}

impl Alert {
    /// Whether the cause is what clients do, which says nothing about a server's health.
    fn is_about_clients(self) -> bool {
        matches!(self, Self::SequenceOverflow | Self::LargeChildList | Self::RejectedClients)
    }

    /// Whether the cause is a client, or another member.
    fn is_about_others(self) -> bool {
        self.is_about_clients()
            || matches!(
                self,
                Self::UnreachableVoters | Self::BlockedQuorumPorts | Self::FollowerLag
            )
    }

    /// How often the alert is logged; `None` if the event is already logged where it occurs.
    fn log_interval(self) -> Option<Duration> {
        match self {
            Self::DiskStall
            | Self::RefusedWrites
            | Self::ClosedClientPort
            | Self::SnapshotFailures
            | Self::UnsavedSessionKey
            | Self::SlowFsync
            | Self::FailedRenewal
            | Self::CertificateExpiry => None,
            Self::Recovery | Self::NoLeader => Some(Duration::from_secs(60)),
            Self::AutopurgeDisabled => Some(DAY),
            _ => Some(Duration::from_secs(600)),
        }
    }
}

impl HealthSnapshot {
    /// `node` is the commit thread's report, if it responded.
    pub fn of(context: &AdminContext, node: Option<&ReplicaReport>) -> Self {
        let dirs = conf::directories(&context.config);
        Self {
            free: [0, 1].map(|i| sys::free_space(&dirs[i]).unwrap_or(u64::MAX)),
            low_inodes: [0, 1].map(|i| LowInodes::of(&dirs[i])),
            snapshots: fs::read_dir(&dirs[0])
                .map_or(0, |files| files.flatten().filter(is_snapshot).count()),
            ..Self::without_disk_io(context, node)
        }
    }

    fn without_disk_io(context: &AdminContext, node: Option<&ReplicaReport>) -> Self {
        let config = &context.config;
        let contacts = node.iter().flat_map(|node| &node.contacts);
        let unreachable = node.iter().flat_map(|node| &node.unreachable);
        let membership = node.and_then(|node| node.membership.as_deref());
        let lacks_role =
            config.distributed && matches!(context.status.role().mode, "" | "read-only");
        if !lacks_role {
            context.history().syncs = SyncAttempts::default();
        }
        let now = || context.status.now();
        let sync = node
            .filter(|_| lacks_role)
            .and_then(|_| context.status.query(Replica::sync_report)?)
            .map(|(link, silence_ms)| context.history().syncs.judge(link, silence_ms, now()));
        let is_leaderless = lacks_role && sync != Some(SyncProgress::Advancing);
        let roleless_ms = context.status.uptime_ms();
        let leaderless_ms = context.history().syncs.leaderless_ms(roleless_ms, now());
        let explanation = |ask: fn(&Replica) -> Option<String>| {
            node.filter(|_| is_leaderless).and_then(|_| context.status.inspect(ask)?)
        };
        let dirs = conf::directories(config);
        let describe = |(id, reason): &(i64, Option<UnreachableCause>)| {
            (describe_voter(membership, *id), reason.clone())
        };
        let (rejected, slow_fsyncs, certificates) = {
            let history = context.history();
            (history.refusals().clone(), history.slow_syncs(), history.chains.clone())
        };
        Self {
            leaderless_ms: if is_leaderless { leaderless_ms } else { 0 },
            sync,
            waits_for_disk: disk_calls::blocks_requests(),
            voters: membership.iter().flat_map(|members| members.participants()).count(),
            unreachable: unreachable.map(describe).collect(),
            missing_votes: explanation(Replica::missing_votes),
            membership_override: explanation(Replica::membership_override),
            rejected,
            most_connected: context.clients.most_connected(),
            slowest: contacts
                .filter_map(|contact| Some((contact.sid, contact.log?.1)))
                .max_by_key(|(_, lag)| *lag),
            free: [u64::MAX; 2],
            low_inodes: [None, None],
            snapshots: 0,
            failed_snapshots: context.metrics.totals_without_namespaces().failed_snapshots,
            dirs: dirs.map(|dir| dir.display().to_string()),
            autopurge_enabled: config.purge_interval_ms > 0,
            slow_fsyncs,
            certificates,
            limits: Arc::clone(&context.history().limits),
            now: sys::wall_clock_ms() / 1_000,
        }
    }

    /// The active alerts and their messages, which name only the paths that `may_see` accepts.
    fn alerts(&self, may_see: &mut dyn FnMut(&str) -> bool) -> BTreeMap<Alert, String> {
        let by_limit = sums_by_limit(&self.rejected);
        let was_full = CAPACITY_LIMITS.iter().any(|limit| by_limit.contains_key(limit));
        let rejections = if was_full { Alert::TooManyClients } else { Alert::RejectedClients };
        let found = [
            (Alert::NoLeader, self.no_leader()),
            (Alert::UnreachableVoters, self.unreachable_voters()),
            (Alert::LowDiskSpace, self.low_disk_space()),
            (Alert::LowInodes, self.low_inodes.iter().flatten().next().map(ToString::to_string)),
            (Alert::SnapshotFailures, self.snapshot_failures()),
            (Alert::SlowFsync, self.slow_disk()),
            (Alert::FollowerLag, self.follower_lag()),
            (rejections, self.rejected_clients(was_full)),
            (Alert::SequenceOverflow, self.limits.sequence_alert(may_see)),
            (Alert::LargeChildList, self.limits.child_list_alert(may_see)),
            (Alert::CertificateExpiry, self.expiring_certificates()),
            (Alert::AutopurgeDisabled, self.too_many_snapshots()),
        ];
        found.into_iter().filter_map(|(alert, text)| Some((alert, text?))).collect()
    }

    fn lacks_leader(&self) -> bool {
        self.leaderless_ms > MAX_ELECTION_MS && !self.waits_for_disk
    }

    /// Lists the unreachable voters with the reasons; empty if there are none.
    fn list_unreachable(&self) -> String {
        let describe = |(voter, reason): &(String, _)| format!("{voter}: {}", diagnose(reason));
        self.unreachable.iter().map(describe).collect::<Vec<_>>().join("; ")
    }

    fn no_leader(&self) -> Option<String> {
        let seconds = self.leaderless_ms / 1_000;
        let voters = self.voters;
        let missing = self.unreachable.len();
        let list =
            format!("Cannot reach {missing} of {voters} voters: {}", self.list_unreachable());
        let advice = "Check their logs, and that their quorum ports (the first in each server \
                      line) are open";
        let cause = if self.sync == Some(SyncProgress::Stalled) {
            "The sync with the leader has stalled. Check its log, and the network".to_owned()
        } else if self.sync == Some(SyncProgress::Repeating) {
            "The sync with the leader keeps starting over. The logs of both say why".to_owned()
        } else if let Some(states) = &self.missing_votes {
            let list = if missing == 0 { String::new() } else { format!("{list}. ") };
            format!("{list}Too few voters take part in the election: {states}")
        } else if missing == 0 {
            format!("All {voters} voters are reachable on their election ports. {advice}")
        } else if missing * 2 < voters {
            format!("{list}. The others are a majority. {advice}")
        } else {
            list
        };
        let note = self.membership_override.as_ref().map_or(String::new(), |it| format!(". {it}"));
        self.lacks_leader().then(|| format!("No leader for {seconds} s. {cause}{note}"))
    }

    fn unreachable_voters(&self) -> Option<String> {
        // Without a leader, that alert already lists them.
        let is_active = !self.lacks_leader() && !self.unreachable.is_empty();
        is_active.then(|| format!("Unreachable voters: {}", self.list_unreachable()))
    }

    /// Whether space is low in each of `dirs`.
    fn lacks_space(&self) -> [bool; 2] {
        self.free.map(|free| free < MIN_FREE_BYTES)
    }

    fn low_disk_space(&self) -> Option<String> {
        let i = self.lacks_space().iter().position(|is_low| *is_low)?;
        let dir = &self.dirs[i];
        let megabytes = self.free[i] >> 20;
        Some(format!(
            "Low disk space: {megabytes} MB free in {dir}. The server will exit if the disk \
             fills up"
        ))
    }

    fn snapshot_failures(&self) -> Option<String> {
        let count = self.failed_snapshots;
        let dir = &self.dirs[0];
        (count > 0).then(|| {
            format!(
                "Snapshots are failing: none can be written to {dir} (failed attempts: {count}). \
                 The log gives the cause. Transaction logs accumulate until a snapshot succeeds"
            )
        })
    }

    fn slow_disk(&self) -> Option<String> {
        let count = self.slow_fsyncs;
        let dir = &self.dirs[1];
        (count > 0).then(|| {
            format!(
                "Slow fsync: {count} recent fsyncs in {dir} exceeded fsync.warningthresholdms, \
                 which delays writes. Check for other I/O on that disk, or use a faster one"
            )
        })
    }

    fn follower_lag(&self) -> Option<String> {
        let (id, lag) = self.slowest.filter(|(_, lag)| *lag > MAX_FOLLOWER_LAG)?;
        Some(format!(
            "Follower is lagging: server {id} is {lag} transactions behind. Check whether its \
             disk and network can sustain the write rate"
        ))
    }

    fn expiring_certificates(&self) -> Option<String> {
        let expiring = self.certificates.iter().filter_map(|it| {
            Some(format!("{} in {} {}", it.name, it.setting, it.expiry_warning(self.now)?))
        });
        let expiring = expiring.collect::<Vec<_>>().join("; ");
        let action = "Replace the keystore file; new connections use it without a restart";
        (!expiring.is_empty()).then(|| format!("Certificate expiry: {expiring}. {action}"))
    }

    /// Summarizes rejected clients by limit, and names the address that is most likely the cause.
    fn rejected_clients(&self, was_full: bool) -> Option<String> {
        let (address, most) = most_rejected(&self.rejected)?;
        let cause = match self.most_connected {
            // A full server rejects whoever comes next, not the client that has filled it.
            Some((address, open)) if was_full => {
                format!("{address} has the most open connections ({open})")
            }
            _ => format!("The top source is {address} ({most})"),
        };
        let by_limit = sums_by_limit(&self.rejected);
        let limits = by_limit.iter().map(|(limit, count)| format!("{count} by {limit}"));
        let limits = limits.collect::<Vec<_>>().join(", ");
        Some(format!(
            "Clients rejected by limits: {limits}. {cause}. Check that client, or raise the limit"
        ))
    }

    fn too_many_snapshots(&self) -> Option<String> {
        let count = self.snapshots;
        let dir = &self.dirs[0];
        let action = "Set autopurge.purgeInterval=24 to delete old ones";
        (!self.autopurge_enabled && count > MAX_SNAPSHOTS)
            .then(|| format!("Autopurge is disabled: {count} snapshots in {dir}. {action}"))
    }

    /// The name of each check in `conf/monitoring/alerts.yml`, and whether its alert is active.
    pub(super) fn verdicts(
        &self,
        context: &AdminContext,
        node: Option<&ReplicaReport>,
    ) -> [(&'static str, bool); 24] {
        let mut alerts = self.alerts(&mut |_| false);
        alerts.extend(process_alerts(context, node));
        let has = |alert| alerts.contains_key(&alert);
        let has_expired = blocks_connections(&self.certificates, context, self.now);
        let [data_disk_low, log_disk_low] =
            [0, 1].map(|i| self.lacks_space()[i] || self.low_inodes[i].is_some());
        [
            ("disk_stalled", has(Alert::DiskStall)),
            ("recovering", has(Alert::Recovery)),
            ("no_leader", has(Alert::NoLeader)),
            ("later_data_ignored", has(Alert::IgnoredData)),
            ("writes_discarded", has(Alert::DiscardedWrites)),
            ("writes_refused", has(Alert::RefusedWrites)),
            ("certificate_expired", has_expired),
            ("voter_unreachable", has(Alert::UnreachableVoters)),
            ("quorum_port_blocked", has(Alert::BlockedQuorumPorts)),
            ("client_port_closed", has(Alert::ClosedClientPort)),
            ("data_disk_low", data_disk_low),
            ("log_disk_low", log_disk_low),
            ("memory_low", has(Alert::LowMemory)),
            ("snapshot_failed", has(Alert::SnapshotFailures)),
            ("session_key_not_saved", has(Alert::UnsavedSessionKey)),
            ("slow_fsync", has(Alert::SlowFsync)),
            ("follower_lag", has(Alert::FollowerLag)),
            ("clients_refused", has(Alert::RejectedClients) || has(Alert::TooManyClients)),
            ("sequence_numbers_low", has(Alert::SequenceOverflow)),
            ("child_list_large", has(Alert::LargeChildList)),
            ("certificate_renewal_failed", has(Alert::FailedRenewal)),
            ("certificate_expires", has(Alert::CertificateExpiry)),
            ("forwarder_missing", has(Alert::MissingForwarder)),
            ("snapshots_not_purged", has(Alert::AutopurgeDisabled)),
        ]
    }

    /// The names and values of the Prometheus gauges.
    pub fn gauges(&self) -> [(&'static str, f64); 9] {
        [
            ("without_leader_seconds", self.leaderless_ms as f64 / 1_000.0),
            ("unreachable_voters", self.unreachable.len() as f64),
            ("max_follower_lag", self.slowest.map_or(0, |(_, lag)| lag) as f64),
            ("data_dir_free_bytes", self.free[0] as f64),
            ("log_dir_free_bytes", self.free[1] as f64),
            ("snapshot_files", self.snapshots as f64),
            ("failed_snapshots", self.failed_snapshots as f64),
            ("max_sequence_number", self.limits.sequence.highest as f64),
            ("max_child_list_bytes", self.limits.child_list.highest as f64),
        ]
    }
}

/// Explains why a server is unreachable and what to check.
fn diagnose(reason: &Option<UnreachableCause>) -> &str {
    match reason {
        Some(UnreachableCause::Nameless) => "cannot resolve its hostname",
        Some(UnreachableCause::Refuses) => {
            "connection refused (check that it is running, and listens on the address that its \
             hostname has here)"
        }
        Some(UnreachableCause::TimesOut) => {
            "connection timed out (check its host, its address and any firewall)"
        }
        // A peer with a higher ID always closes the connection, and then connects back.
        Some(UnreachableCause::HangsUp) => {
            "it closes the connection (its log says why: it may be unable to connect back to this \
             server's address, or reject this server's certificate or ID)"
        }
        Some(UnreachableCause::Other(error)) => error,
        None => "still connecting",
    }
}

/// The address with the most rejections, and their number.
fn most_rejected(rejected: &BTreeMap<Box<str>, i64>) -> Option<(&str, i64)> {
    let mut by_address = BTreeMap::new();
    for (key, count) in rejected {
        let (_, address) = key.split_once(' ')?;
        *by_address.entry(address).or_insert(0) += count;
    }
    by_address.remove(OTHER);
    by_address.into_iter().max_by_key(|(_, count)| *count)
}

fn is_snapshot(file: &fs::DirEntry) -> bool {
    file.file_name().to_str().and_then(layout::snapshot_zxid).is_some()
}

/// The messages of the active alerts, most severe first: those about servers, and about clients.
pub fn alert_messages(
    context: &AdminContext,
    node: Option<&ReplicaReport>,
    viewer: &mut Viewer<'_>,
) -> [Vec<String>; 2] {
    let may_see = &mut |path: &str| {
        let prefix = viewer.visible_prefix(&context.db.read().tree, path);
        prefix.is_some_and(|prefix| prefix == path || path == "/")
    };
    let mut messages = [Vec::new(), Vec::new()];
    for (alert, text) in alerts(context, node, may_see) {
        messages[usize::from(alert.is_about_clients())].push(text);
    }
    messages
}

/// The alerts that make this server degraded, most severe first. They name no znode.
pub fn own_alerts(context: &AdminContext) -> Vec<String> {
    let node = context.status.inspect(Replica::report);
    let mut alerts = alerts(context, node.as_ref(), &mut |_| false);
    alerts.retain(|alert, _| !alert.is_about_others());
    let mut messages: Vec<String> = alerts.into_values().collect();
    if node.is_none() {
        messages.insert(0, "Unresponsive: the server is too busy to report its state".to_owned());
    }
    messages
}

/// The first of [`own_alerts`] that would still hold if this server joined a leader now.
fn alert_for_master(context: &AdminContext, node: Option<&ReplicaReport>) -> Option<String> {
    let mut alerts = alerts(context, node, &mut |_| false);
    alerts
        .retain(|it, _| !it.is_about_others() && !matches!(it, Alert::NoLeader | Alert::Recovery));
    alerts.into_values().next()
}

fn alerts(
    context: &AdminContext,
    node: Option<&ReplicaReport>,
    may_see: &mut dyn FnMut(&str) -> bool,
) -> BTreeMap<Alert, String> {
    let health = match disk_calls::stall() {
        Some(_) => HealthSnapshot::without_disk_io(context, node),
        None => HealthSnapshot::of(context, node),
    };
    let mut alerts = health.alerts(may_see);
    alerts.extend(process_alerts(context, node));
    alerts
}

/// The active alerts whose inputs are not in a [`HealthSnapshot`].
fn process_alerts(context: &AdminContext, node: Option<&ReplicaReport>) -> Vec<(Alert, String)> {
    let mut alerts = Vec::new();
    alerts.extend(disk_calls::stall().map(|stall| (Alert::DiskStall, stall.to_string())));
    let recovery = node.and_then(|_| context.status.inspect(|node| node.member_state().alert())?);
    alerts.extend(recovery.map(|text| (Alert::Recovery, text)));
    let ignored = node.and_then(|_| context.status.inspect(Replica::ignored_data_alert)?);
    alerts.extend(ignored.map(|text| (Alert::IgnoredData, text)));
    let discarded = node.and_then(|_| discarded_writes(context));
    alerts.extend(discarded.map(|text| (Alert::DiscardedWrites, text)));
    let unsaved = node.and_then(|_| context.status.inspect(Replica::session_key_alert)?);
    alerts.extend(unsaved.map(|text| (Alert::UnsavedSessionKey, text)));
    alerts.extend(closed_client_port(context).map(|text| (Alert::ClosedClientPort, text)));
    alerts.extend(blocked_quorum_ports(context).map(|text| (Alert::BlockedQuorumPorts, text)));
    let memory = MemoryUse::of(context, node.is_some()).alert();
    // Refusals matter only while memory is low, so that deleting enough ends the alert at once.
    if memory.is_some() && node.is_some() {
        alerts.extend(refused_writes(context).map(|text| (Alert::RefusedWrites, text)));
    }
    alerts.extend(memory.map(|text| (Alert::LowMemory, text)));
    let renewal = context.history().failed_renewal.clone();
    alerts.extend(renewal.map(|text| (Alert::FailedRenewal, text)));
    let forwarder = context.history().missing_forwarder.clone();
    alerts.extend(forwarder.map(|text| (Alert::MissingForwarder, text)));
    alerts
}

fn closed_client_port(context: &AdminContext) -> Option<String> {
    let address = context.client_listeners.unbound()?;
    Some(format!(
        "Client port closed: this server cannot bind to {address}, and keeps trying. Free that \
         port, or use reconfig to choose another"
    ))
}

fn blocked_quorum_ports(context: &AdminContext) -> Option<String> {
    let blocked = context.history().blocked_ports.clone();
    let alerts =
        blocked.iter().map(|(id, at)| quorum_ports::alert("this server", *id, &at.to_string()));
    (!blocked.is_empty()).then(|| Vec::from_iter(alerts).join(". "))
}

fn refused_writes(context: &AdminContext) -> Option<String> {
    let refused_at = context.status.inspect(Replica::refused_write_at)??;
    let age_ms = context.status.now() - refused_at;
    (age_ms < REFUSAL_WINDOW_MS).then(|| {
        format!(
            "Memory limit reached: a write that adds data was refused {} s ago. Delete data \
             ('ironkeeper du / --sort memory' finds it), or add memory",
            age_ms / 1_000
        )
    })
}

/// This alert lasts until the operator removes the files that have those writes.
fn discarded_writes(context: &AdminContext) -> Option<String> {
    let alert = context.status.inspect(Replica::discarded_writes_alert)??;
    (!is_set_aside_removed(context)).then_some(alert)
}

/// False while the disk is stalled, since looking for the files would block.
fn is_set_aside_removed(context: &AdminContext) -> bool {
    disk_calls::stall().is_none()
        && set_aside::inventory(&RealDisk, &conf::layout(&context.config)).is_empty()
}

/// Lets the member state forget discarded writes once their files are removed, so that later
/// set-aside files do not bring the alert back.
fn forget_removed_writes(context: &AdminContext) {
    let has_discarded = context.status.inspect(Replica::discarded_writes_alert).flatten().is_some();
    if has_discarded && is_set_aside_removed(context) {
        context.status.notify(Input::SetAsideRemoved);
    }
}

/// Starts the thread that samples the history and logs alerts. It runs until the process exits.
pub fn start(context: Arc<AdminContext>) -> io::Result<()> {
    let run = move || {
        let mut log_limiters = BTreeMap::<Alert, LogLimiter>::new();
        let mut scanner = Scanner::default();
        let mut next = Instant::now();
        loop {
            certificates::refresh(&context);
            // A fixed schedule, so that a slow check does not shift later samples.
            next += history::STEP;
            thread::sleep(next.saturating_duration_since(Instant::now()));
            let zxid = context.has_quorum().then(|| context.db.read().tree.last_zxid());
            context.history().add(&context.metrics.totals_without_namespaces(), zxid);
            if !context.view.memory.views_are_costly()
                && let Some(limits) = scanner.step(&context.db, context.config.jute_max_buffer)
            {
                context.history().limits = limits.into();
            }
            let missing_forwarder = forwarders::alert();
            context.history().missing_forwarder = missing_forwarder;
            let node = context.status.inspect(Replica::report);
            if let Some(node) = &node {
                context.history().last_seen.record(node, context.status.now());
                forget_removed_writes(&context);
            }
            context.status.notify(Input::Alert(alert_for_master(&context, node.as_ref())));
            for (alert, text) in alerts(&context, node.as_ref(), &mut |_| true) {
                let Some(interval) = alert.log_interval() else { continue };
                let rate = LogLimiter::every(interval.as_millis() as i64);
                if log_limiters.entry(alert).or_insert(rate).allows(sys::monotonic_ms()) {
                    log::warn!("{text}");
                }
            }
        }
    };
    thread::Builder::new().name("health".into()).spawn(run).map(drop)
}

/// Describes a voter by its ID and election address.
fn describe_voter(membership: Option<&QuorumConfig>, id: i64) -> String {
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

    fn messages(health: HealthSnapshot) -> String {
        let health = HealthSnapshot { dirs: ["/data", "/log"].map(str::to_owned), ..health };
        health.alerts(&mut |_| true).into_values().collect::<Vec<_>>().join("\n")
    }

    fn certificate(days: i64) -> Vec<ChainEntry> {
        let (setting, name) = ("ssl.keyStore.location".to_owned(), "CN=zk1".to_owned());
        let valid = (-365 * 86_400, days * 86_400 + 5);
        vec![ChainEntry { setting, name, valid }]
    }

    fn healthy() -> HealthSnapshot {
        HealthSnapshot {
            voters: 3,
            slowest: Some((2, 100)),
            free: [1 << 40; 2],
            snapshots: 3,
            certificates: certificate(30),
            ..HealthSnapshot::default()
        }
    }

    #[test]
    fn no_alert_is_raised_within_the_thresholds() {
        assert_eq!(messages(healthy()), "");
        assert_eq!(messages(HealthSnapshot { leaderless_ms: 3_000, ..healthy() }), "");
        assert_eq!(
            messages(HealthSnapshot { snapshots: 900, autopurge_enabled: true, ..healthy() }),
            ""
        );
    }

    #[test]
    fn a_server_that_waits_for_its_disk_does_not_report_a_missing_leader() {
        let stalled = HealthSnapshot { leaderless_ms: 65_000, waits_for_disk: true, ..healthy() };
        assert_eq!(messages(stalled), "");
    }

    #[test]
    fn quorum_ports_are_suspected_only_if_a_majority_is_reachable() {
        for (voters, missing, is_suspected) in [(3, 1, true), (3, 2, false), (4, 2, false)] {
            let unreachable = vec![("server".to_owned(), None); missing];
            let health = HealthSnapshot { leaderless_ms: 65_000, voters, unreachable, ..healthy() };
            let text = messages(health);
            assert_eq!(text.contains("quorum ports"), is_suspected, "{text}");
        }
    }

    #[test]
    fn quorum_ports_are_not_suspected_if_reachable_voters_abstain() {
        let missing_votes = Some("server 2 has an empty disk".to_owned());
        let text = messages(HealthSnapshot { leaderless_ms: 65_000, missing_votes, ..healthy() });
        assert!(text.contains("server 2 has an empty disk") && !text.contains("ports"), "{text}");
    }

    #[test]
    fn rejections_count_against_the_server_only_if_it_was_full() {
        for (limit, is_own) in [
            ("jute.maxbuffer", false),
            ("maxClientCnxns", false),
            ("maxCnxns", true),
            ("ulimit", true),
        ] {
            let rejected = [(format!("{limit} a").into(), 2)].into();
            let alerts = HealthSnapshot { rejected, ..healthy() }.alerts(&mut |_| true);
            let own: Vec<_> = alerts.keys().map(|alert| !alert.is_about_others()).collect();
            assert_eq!(own, [is_own], "{limit}");
        }
    }

    #[test]
    fn a_full_server_names_the_client_that_holds_its_connections() {
        for (limit, expected) in [
            ("maxCnxns", "10.0.0.1 has the most open connections (900)"),
            ("ulimit", "10.0.0.1 has the most open connections (900)"),
            ("jute.maxbuffer", "The top source is b (2)"),
        ] {
            let rejected = [(format!("{limit} b").into(), 2)].into();
            let most_connected = Some(([10, 0, 0, 1].into(), 900));
            let text = messages(HealthSnapshot { rejected, most_connected, ..healthy() });
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn each_problem_raises_one_alert() {
        let unreachable = vec![
            ("server 1 (a:3888)".to_owned(), Some(UnreachableCause::Refuses)),
            ("server 2 (b:3888)".to_owned(), Some(UnreachableCause::HangsUp)),
        ];
        let rejected = [("maxCnxns b", 5), ("maxClientCnxns a", 2), ("maxClientCnxns b", 3)];
        let rejected = rejected.map(|(key, count)| (key.into(), count)).into();
        for (health, parts) in [
            (
                HealthSnapshot {
                    leaderless_ms: 65_000,
                    unreachable: unreachable.clone(),
                    ..healthy()
                },
                &["No leader for 65 s", "(a:3888): connection refused", "(b:3888): it closes"][..],
            ),
            (
                HealthSnapshot { leaderless_ms: 65_000, ..healthy() },
                &["All 3 voters are reachable", "quorum ports"],
            ),
            (
                HealthSnapshot { unreachable, ..healthy() },
                &["Unreachable voters: server 1 (a", "listens on the address", "connect back"],
            ),
            (
                HealthSnapshot { rejected, ..healthy() },
                &["5 by maxClientCnxns, 5 by maxCnxns", "source is b (8)"],
            ),
            (HealthSnapshot { slowest: Some((2, 200_000)), ..healthy() }, &["server 2 is 200000"]),
            (
                HealthSnapshot { free: [1 << 40, 3 << 20], ..healthy() },
                &["Low disk space: 3 MB free in /log"],
            ),
            (HealthSnapshot { snapshots: 21, ..healthy() }, &["21 snapshots in /data"]),
            (HealthSnapshot { failed_snapshots: 2, ..healthy() }, &["/data (failed attempts: 2)"]),
            (
                HealthSnapshot { slow_fsyncs: 4, ..healthy() },
                &["Slow fsync: 4 recent fsyncs in /log"],
            ),
            (
                HealthSnapshot { certificates: certificate(12), ..healthy() },
                &["CN=zk1 in ssl.keyStore.location expires in 12 days"],
            ),
            (
                HealthSnapshot { certificates: certificate(-1), ..healthy() },
                &["location has expired"],
            ),
        ] {
            let text = messages(health);
            assert!(parts.iter().all(|part| text.contains(part)) && !text.contains('\n'), "{text}");
        }
    }
}
