//! The settings of a replica, which do not change while it runs.

use std::sync::Arc;

use crate::auth;
use crate::config::{Address, QuorumConfig};
use crate::pipeline::audit::Audit;
use crate::quorum::election;
use crate::quorum::leader::SyncLimits;

/// What a node is configured with.
#[derive(Clone)]
pub struct NodeSettings {
    pub my_id: i64,
    /// `dataDir`, for people who read the log.
    pub data_dir: String,
    pub tick_ms: i64,
    pub init_limit: i64,
    pub sync_limit: i64,
    pub commit_log_count: usize,
    pub io_threads: usize,
    /// `None`: a standalone server.
    pub quorum: Option<QuorumSettings>,
    pub auth: Arc<auth::AuthSchemes>,
    /// `audit.enable`.
    pub audit: Option<Audit>,
    pub prep: crate::pipeline::prep::PrepOptions,
    /// `localSessionsEnabled`, `localSessionsUpgradingEnabled`.
    pub local_sessions: bool,
    pub local_sessions_upgrading: bool,
    /// `readonlymode.enabled`.
    pub read_only_mode: bool,
    pub container_check_ms: i64,
    pub container_max_per_minute: i64,
    pub container_max_never_used_ms: i64,
    /// `enableEagerACLCheck`, of an ensemble's member.
    pub eager_acl_check: bool,
    /// `leaderServes`.
    pub leader_serves: bool,
    pub observers: ObserverSettings,
    /// How much of the logs on disk may be sent rather than a snapshot, in sizes of the newest
    /// snapshot; negative: nothing.
    pub snapshot_size_factor: f64,
    /// `forceSnapshotSync`: learners get a snapshot whatever they have.
    pub force_snapshot_sync: bool,
    pub sync_limits: SyncLimits,
    /// How many transactions an epoch has.
    pub last_counter: u32,
    /// See [`crate::pipeline::throttle::LogBacklog`].
    pub log_backlog: usize,
}

/// What an ensemble's member is configured with besides.
#[derive(Debug, Clone)]
pub struct QuorumSettings {
    pub config: Arc<QuorumConfig>,
    /// Proposed and not known to be decided.
    pub last_seen: Option<Arc<QuorumConfig>>,
    /// Where clients connect.
    pub client_address: Option<Address>,
    pub election: election::Settings,
}

/// What is configured for observers and those who serve them.
#[derive(Debug, Clone, Copy)]
pub struct ObserverSettings {
    /// `observerMasterPort`: followers serve observers there.
    pub master_port: Option<u16>,
    /// `observer.reconnectDelayMs`: longest wait before connecting to the leader, or before a new
    /// round of the observer masters.
    pub reconnect_delay_ms: i64,
    /// `observer.election.DelayMs`: longest wait before looking for a leader again.
    pub election_delay_ms: i64,
    /// `syncEnabled`: observers log what they apply.
    pub log: bool,
}
