//! The committed configuration of the ensemble and the last proposed one.

mod reconfiguring;

use std::sync::Arc;

use super::QuorumSettings;
use crate::config::{Address, QuorumConfig, ServerSpec};
use crate::quorum::leader::{Configs, LeaderCore};
use crate::quorum::{JointVerifier, QuorumVerifier};

/// Both configurations, and what this server has done about them.
#[derive(Debug, Clone, Default)]
pub(super) struct Membership {
    pub committed: Arc<QuorumConfig>,
    /// The last proposed configuration, or the committed one if none is pending.
    pub last_seen: Arc<QuorumConfig>,
    /// The version that is saved as the committed one, or queued to be.
    pub saved_version: i64,
    /// The leader that a reconfiguration or a transfer appointed, until this server takes its role.
    pub appointed: Option<i64>,
    /// What the oracle said last.
    pub oracle: Option<bool>,
    /// Where clients connect to this server.
    pub client_address: Option<Address>,
    /// `initialMembership`.
    pub has_initial_lines: bool,
    /// The data has overridden the configuration files, and this server has not served since.
    pub overrides_files: bool,
}

impl Membership {
    pub fn new(settings: &QuorumSettings) -> Self {
        let committed = Arc::clone(&settings.config);
        // A crash can leave the file of a proposal that is committed or superseded by now.
        let is_later = |seen: &&Arc<QuorumConfig>| seen.version > committed.version;
        let last_seen = settings.last_seen.as_ref().filter(is_later).unwrap_or(&committed);
        Self {
            last_seen: Arc::clone(last_seen),
            saved_version: committed.version,
            committed,
            appointed: None,
            oracle: None,
            client_address: settings.client_address.clone(),
            has_initial_lines: false,
            overrides_files: false,
        }
    }

    pub fn committed(&self) -> &Arc<QuorumConfig> {
        &self.committed
    }

    /// Whether the committed configuration is saved, or queued to be.
    pub fn is_saved(&self) -> bool {
        self.saved_version >= self.committed.version
    }

    pub fn configs(&self) -> Configs {
        let committed = Arc::clone(&self.committed);
        let last_seen = Arc::clone(&self.last_seen);
        Configs { committed, last_seen }
    }

    pub fn verifier(&self) -> JointVerifier {
        let last_seen = Some(Arc::clone(&self.last_seen));
        let mut verifier = JointVerifier::new(Arc::clone(&self.committed), last_seen);
        verifier.set_oracle(self.oracle);
        verifier
    }

    /// Whether the server votes in the configuration that was proposed last.
    pub fn is_proposed_voter(&self, sid: i64) -> bool {
        self.last_seen.participants().any(|server| server.id == sid)
    }

    /// Whether a reconfiguration of this epoch is proposed and not committed.
    pub fn is_changing_in(&self, epoch: i64) -> bool {
        self.last_seen.version > self.committed.version.max(crate::wire::epoch_start(epoch))
    }

    pub fn oracle(&self) -> Option<bool> {
        self.oracle
    }

    /// See [`QuorumConfig::member`].
    pub fn server(&self, sid: i64) -> Option<&ServerSpec> {
        self.committed.member(&self.last_seen, sid)
    }
}

/// What the prep stage needs to know to check a `reconfig` request.
pub(super) struct EnsembleView<'a> {
    pub membership: &'a Membership,
    pub leader: &'a LeaderCore,
}

impl crate::pipeline::prep::Ensemble for EnsembleView<'_> {
    fn last_seen(&self) -> &QuorumConfig {
        &self.membership.last_seen
    }

    fn committed_version(&self) -> i64 {
        self.membership.committed.version
    }

    fn is_quorum_synced(&self, config: &QuorumConfig) -> bool {
        // Servers ignore a configuration that is not later than the committed one. That can happen,
        // since a vote can have brought a version beyond the current zxid.
        if config.version <= self.committed_version() {
            return false;
        }
        self.leader.is_synced_quorum(&QuorumVerifier::new(Arc::new(config.clone())))
    }
}
