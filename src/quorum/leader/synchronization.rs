//! Synchronisation: each learner gets what it lacks, then NEWLEADER; once a quorum has acknowledged
//! that, the leader is established. Java: `LearnerHandler`,
//! `Leader.waitForNewLeaderAck`.

use std::sync::Arc;

use super::{
    Forwarding, LeaderCore, LeaderOutput, Learner, LinkId, OnDisk, Phase, Stage, learners,
};
use crate::wire::epoch_start;
use crate::wire::quorum::{QuorumPacket, packet};

/// Begins the sync of a learner, if it has acknowledged the epoch.
pub(super) fn find_history(link: LinkId, learner: &mut Learner, out: &mut Vec<LeaderOutput>) {
    if let Stage::AwaitsSync { peer } = learner.stage {
        learner.stage = Stage::AwaitsHistory { peer };
        out.push(LeaderOutput::FindHistory { link, peer });
    }
}

impl LeaderCore {
    /// Queues everything a learner lacks and from here on forwards what happens: sync packets,
    /// NEWLEADER, then (participants) what is proposed and not committed. Java's leaders send that
    /// before NEWLEADER, which makes its servers up to 3.9.2 leave if it is committed before they
    /// have acknowledged that (ZOOKEEPER-4394).
    /// `disk`: what it has that memory has not, if it was searched.
    pub fn history_found(
        &mut self,
        link: LinkId,
        disk: Option<OnDisk>,
        now: i64,
        out: &mut Vec<LeaderOutput>,
    ) {
        let Some(learner) = self.learners.get_mut(&link) else { return };
        let Stage::AwaitsHistory { peer } = learner.stage else { return };
        let peer = learner.begin_sync(peer, now);
        let (sid, observer) = (learner.sid, learner.observer);
        self.forwarding = Forwarding::of(&self.learners);
        out.push(LeaderOutput::Synchronize { link, sid, peer, disk });
        let newleader = learners::newleader(self.epoch, Arc::clone(&self.config_text));
        out.push(LeaderOutput::Send { link, packet: newleader });
        if !observer {
            for o in &self.outstanding {
                let packet = QuorumPacket::new(packet::PROPOSAL, o.zxid, Arc::clone(&o.txn));
                out.push(LeaderOutput::Send { link, packet });
            }
        }
    }

    pub(super) fn on_newleader_ack(
        &mut self,
        link: LinkId,
        now: i64,
        out: &mut Vec<LeaderOutput>,
    ) -> Result<(), String> {
        let start = epoch_start(self.epoch);
        let learner = self.learners.get_mut(&link).ok_or("connection already closed")?;
        learner.stage = Stage::Synced;
        learner.acked = learner.acked.max(start);
        let sid = learner.sid;
        if self.phase == Phase::Broadcast {
            self.activate(link, now, out);
            // Its ACKs of proposals may have come before (ZOOKEEPER-4685).
            self.try_commit(out);
        } else {
            self.newleader_acks.insert(sid);
            self.extend_deadline(now);
            self.try_establish(now, out);
        }
        Ok(())
    }

    /// This server's own currentEpoch is on disk: its own ACK of NEWLEADER.
    pub fn current_epoch_durable(&mut self, now: i64, out: &mut Vec<LeaderOutput>) {
        self.newleader_acks.insert(self.settings.my_id);
        self.try_establish(now, out);
    }

    pub(super) fn try_establish(&mut self, now: i64, out: &mut Vec<LeaderOutput>) {
        let acked = |sid| self.newleader_acks.contains(&sid);
        if self.phase != Phase::Synchronization
            || !acked(self.settings.my_id)
            || !self.is_quorum_of_all(acked)
            || !self.may_activate(out)
        {
            return;
        }
        assert!(self.outstanding.is_empty(), "proposals before the leader is established");
        self.phase = Phase::Broadcast;
        self.last_committed = epoch_start(self.epoch);
        self.next_ping = now + self.settings.tick_ms / 2;
        out.push(LeaderOutput::Established { epoch: self.epoch });
        if let Some(pending) = self.pending.take() {
            self.activate_config(pending, out);
        }
        for &link in &*learners::links(&self.learners, |l| l.stage == Stage::Synced) {
            self.activate(link, now, out);
        }
    }

    fn activate(&mut self, link: LinkId, now: i64, out: &mut Vec<LeaderOutput>) {
        if let Some(learner) = self.learners.get_mut(&link) {
            (learner.stage, learner.heard) = (Stage::Active, now);
            learner.answered = now;
            learner.joined_at = self.last_proposed;
            out.push(LeaderOutput::Send { link, packet: learners::uptodate() });
            out.extend(self.confirmations.ping().map(|packet| LeaderOutput::Send { link, packet }));
        }
    }
}
