//! Changes of the membership: from the proposal of a configuration to its being in force.
//! Java: `Leader.tryToCommit`, `getDesignatedLeader`, `QuorumPeer.processReconfig`.

use std::sync::Arc;

use super::{LeaderCore, LeaderOutput, Learner, broadcast};
use crate::config::{Hostnames, PeerAddress, QuorumConfig};
use crate::quorum::verifier::QuorumVerifier;
use crate::wire::epoch_start;
use crate::wire::quorum::{QuorumPacket, packet, write_inform_and_activate};

/// A configuration that is proposed and not committed: by the transaction with this zxid, or by
/// NEWLEADER.
#[derive(Debug)]
pub(super) struct PendingConfig {
    pub zxid: i64,
    pub verifier: QuorumVerifier,
    kept: Kept,
}

impl PendingConfig {
    pub fn new(zxid: i64, config: Arc<QuorumConfig>) -> Self {
        Self { zxid, verifier: QuorumVerifier::new(config), kept: Kept::No }
    }
}

/// Whether a configuration is on this server's disk as the one in force.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kept {
    No,
    Ordered,
    Durable,
}

impl LeaderCore {
    /// A configuration out of a static file has no version. As soon as it is to be established it
    /// gets one, so that it is later than that of a server which has only part of the picture and
    /// wants to join (ZOOKEEPER-1783). Proposed by NEWLEADER, since all must agree on it.
    pub(super) fn version_config(&mut self, out: &mut Vec<LeaderOutput>) {
        let zxid = epoch_start(self.epoch);
        if let Some(pending) = &mut self.pending {
            pending.zxid = zxid;
        } else if self.verifier.version() == 0 && self.settings.reconfig_enabled {
            if let Some(id) = self.verifier.config().wildcard() {
                // All would take it for that server's address.
                return log::warn!(
                    "Cannot assign a version to the configuration: server.{id} has a wildcard \
                     address. Configure a routable address for it on every server"
                );
            }
            let config = QuorumConfig { version: zxid, ..(**self.verifier.config()).clone() };
            let config = Arc::new(config);
            self.propose_config(zxid, Arc::clone(&config));
            out.push(LeaderOutput::LastSeenConfig(config));
        }
    }

    fn propose_config(&mut self, zxid: i64, config: Arc<QuorumConfig>) {
        self.config_text = config.to_string().into_bytes().into();
        self.pending = Some(PendingConfig::new(zxid, config));
    }

    /// The transaction proposed last is a reconfiguration: until it commits, it and everything
    /// after it needs a quorum of both configurations.
    pub fn reconfigure(&mut self, config: Arc<QuorumConfig>) {
        assert!(self.pending.is_none(), "two reconfigurations at once");
        self.propose_config(self.last_proposed, config);
    }

    /// Announces the commit of the oldest proposal, which is that of `pending`.
    pub(super) fn commit_reconfig(&mut self, pending: PendingConfig, out: &mut Vec<LeaderOutput>) {
        let designated = self.activate_config(pending, out);
        let done = &self.outstanding[0];
        let commit =
            || QuorumPacket::new(packet::COMMIT_AND_ACTIVATE, done.zxid, designated.to_be_bytes());
        let inform = || {
            let data = write_inform_and_activate(designated, &done.txn);
            QuorumPacket::new(packet::INFORM_AND_ACTIVATE, done.zxid, data)
        };
        broadcast(&self.forwarding.followers, commit, out);
        broadcast(&self.forwarding.observers, inform, out);
    }

    /// Whether the pending configuration, which is decided, is kept here as the one in force.
    /// Before that nobody is told: who is to leave would do so, and not start again, and would be
    /// needed if this server, in a crash, forgot what was decided. A leader that is to leave keeps
    /// it later.
    pub(super) fn may_activate(&mut self, out: &mut Vec<LeaderOutput>) -> bool {
        let Some(pending) = &mut self.pending else { return true };
        if !pending.verifier.config().servers.contains_key(&self.settings.my_id) {
            return true;
        }
        if pending.kept == Kept::No {
            pending.kept = Kept::Ordered;
            out.push(LeaderOutput::KeepConfig(Arc::clone(pending.verifier.config())));
        }
        pending.kept == Kept::Durable
    }

    /// See [`LeaderOutput::KeepConfig`].
    pub fn config_durable(&mut self, version: i64, now: i64, out: &mut Vec<LeaderOutput>) {
        if let Some(pending) = &mut self.pending
            && pending.verifier.version() == version
        {
            pending.kept = Kept::Durable;
            self.try_establish(now, out);
            self.try_commit(out);
        }
    }

    /// The pending configuration is in force from here on. Says who shall lead under it: if that is
    /// another, this leader commits nothing any more, and followers leave it.
    pub(super) fn activate_config(
        &mut self,
        pending: PendingConfig,
        out: &mut Vec<LeaderOutput>,
    ) -> i64 {
        let designated_leader = self.designated_leader(&pending);
        self.may_commit = designated_leader == self.settings.my_id;
        let config = Arc::clone(pending.verifier.config());
        self.verifier = pending.verifier;
        out.push(LeaderOutput::Activate { config, designated_leader });
        designated_leader
    }

    /// This server if it stays a voter under the same address, or becomes one, else the new voter
    /// that has logged most, and rather one with any weight: no election would have another.
    fn designated_leader(&self, pending: &PendingConfig) -> i64 {
        let me = self.settings.my_id;
        let address = |verifier: &QuorumVerifier| {
            let server = verifier.config().servers.get(&me)?;
            Some(server.addresses.iter().map(PeerAddress::quorum).collect::<Vec<_>>())
        };
        let old = address(&self.verifier);
        if pending.verifier.is_voter(me)
            && (old.is_none() || address(&pending.verifier).same_as(&old))
        {
            return me;
        }
        let is_candidate =
            |l: &&Learner| l.acked >= pending.zxid && pending.verifier.is_voter(l.sid);
        let acked = self.learners.values().filter(|l| !l.observer).filter(is_candidate);
        let has_weight = |l: &Learner| pending.verifier.weight(l.sid) != 0;
        acked.max_by_key(|l| (has_weight(l), l.acked, l.sid)).map_or(me, |l| l.sid)
    }
}
