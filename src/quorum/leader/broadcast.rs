//! Broadcast: proposals, their acknowledgements, and commits. Consecutive proposals are one output,
//! and so are consecutive commits. Java: `Leader.propose`, `processAck`, `tryToCommit`.

use std::sync::Arc;

use super::{Audience, Forwarding, LeaderCore, LeaderOutput, LinkId, Outstanding, Stage};
use crate::base::{buffer_pool, cache};
use crate::wire::quorum::{PacketBatch, packet};
use crate::wire::{epoch_of, epoch_start};

impl LeaderCore {
    /// Proposes the next transaction. `bytes`: the txn as logged. The driver logs it here
    /// and calls [`Self::logged`] when it is durable.
    pub fn propose(&mut self, zxid: i64, bytes: Arc<[u8]>, out: &mut Vec<LeaderOutput>) {
        assert!(
            zxid == self.last_proposed + 1 && self.is_established(),
            "proposal {zxid:#x} after {:#x} in {:?}",
            self.last_proposed,
            self.phase
        );
        self.last_proposed = zxid;
        self.warn_of_end();
        debug_assert_eq!(self.forwarding, Forwarding::of(&self.learners));
        if !self.forwarding.followers.is_empty() {
            open_run(&self.forwarding.followers, out).put(packet::PROPOSAL, zxid, Some(&bytes));
        }
        self.outstanding.push_back(Outstanding { zxid, txn: bytes });
    }

    /// Everything up to `zxid` is durable in this server's own log.
    pub fn logged(&mut self, zxid: i64, out: &mut Vec<LeaderOutput>) {
        self.logged = self.logged.max(zxid);
        self.try_commit(out);
    }

    /// Acks are cumulative: a learner logs in order, so `zxid` stands for all before it.
    pub(super) fn on_ack(
        &mut self,
        link: LinkId,
        zxid: i64,
        now: i64,
        out: &mut Vec<LeaderOutput>,
    ) {
        // The answer to UPTODATE carries the epoch's first zxid: no proposal's ack.
        if zxid == epoch_start(self.epoch) || epoch_of(zxid) != self.epoch {
            return;
        }
        let last_proposed = self.last_proposed;
        if let Some(learner) = self.learners.get_mut(&link) {
            learner.acked = learner.acked.max(zxid.min(last_proposed));
            learner.unacked = (learner.acked < last_proposed).then_some((last_proposed, now));
        }
        self.try_commit(out);
    }

    /// Commits, in order, whatever a quorum has logged.
    pub(super) fn try_commit(&mut self, out: &mut Vec<LeaderOutput>) {
        while self.may_commit && self.is_established() && !self.is_oracle_stale {
            let Some(front) = self.outstanding.front().map(|o| o.zxid) else { return };
            let upto = self.acked_by_quorum().min(self.committable());
            if upto < front {
                return;
            }
            let upto = match &self.pending {
                Some(p) if front < p.zxid => upto.min(p.zxid - 1),
                Some(_) => match self.may_activate(out) {
                    true => front,
                    false => return,
                },
                None => upto,
            };
            self.commit_upto(upto, out);
        }
    }

    /// The highest zxid that every configuration in force has a quorum for. A learner counts only
    /// once it has acknowledged NEWLEADER: before that, its currentEpoch may be an older one, and
    /// an election could pass over what it logged.
    pub(super) fn acked_by_quorum(&self) -> i64 {
        let front = self.outstanding.front().map_or(0, |o| o.zxid);
        let joint = self.pending.as_ref().filter(|p| front >= p.zxid);
        let mut acked: Vec<(i64, i64)> = self
            .learners
            .values()
            .filter(|l| !l.observer && matches!(l.stage, Stage::Synced | Stage::Active))
            .map(|l| (l.acked, l.sid))
            .chain([(self.logged, self.settings.my_id)])
            .collect();
        acked.sort_unstable_by(|a, b| b.cmp(a));
        for (i, &(zxid, _)) in acked.iter().enumerate() {
            let has = |voter| acked[..=i].iter().any(|(_, sid)| *sid == voter);
            if self.is_quorum(&self.verifier, has)
                && joint.is_none_or(|p| self.is_quorum(&p.verifier, has))
            {
                return zxid;
            }
        }
        0
    }

    /// A reply that waits for one of these commits ends a run, since it must precede the next.
    fn commit_upto(&mut self, upto: i64, out: &mut Vec<LeaderOutput>) {
        while let Some(first) = self.outstanding.front().map(|o| o.zxid).filter(|z| *z <= upto) {
            assert_eq!(first, self.last_committed + 1, "commits must be consecutive");
            self.confirmations.release_before(first, out);
            let pending = self.pending.take_if(|p| p.zxid == first);
            let last = match pending {
                Some(_) => first,
                None => upto.min(self.confirmations.next_awaited()).min(self.last_proposed),
            };
            let count = (last - first + 1) as usize;
            match pending {
                Some(pending) => self.commit_reconfig(pending, out),
                None => self.announce_commits(count, out),
            }
            self.outstanding.drain(..count);
            self.last_committed = last;
            self.confirmations.release(last, out);
        }
        out.push(LeaderOutput::Commit { zxid: self.last_committed });
        self.end_used_up_epoch(out);
    }

    /// Sends COMMIT and INFORM for the oldest `count` proposals.
    fn announce_commits(&self, count: usize, out: &mut Vec<LeaderOutput>) {
        let committed = || self.outstanding.range(..count);
        cache::prefetch(committed().map(|o| &*o.txn));
        let Forwarding { followers, observers } = &self.forwarding;
        if !followers.is_empty() {
            let run = open_run(followers, out);
            committed().for_each(|o| run.put(packet::COMMIT, o.zxid, None));
        }
        if !observers.is_empty() {
            let run = open_run(observers, out);
            committed().for_each(|o| run.put(packet::INFORM, o.zxid, Some(&o.txn)));
        }
    }
}

/// The packets of the last output if it goes to `to`, or else those of a new one.
fn open_run<'a>(to: &Audience, out: &'a mut Vec<LeaderOutput>) -> &'a mut PacketBatch {
    if !matches!(out.last(), Some(LeaderOutput::Broadcast { links, .. }) if Arc::ptr_eq(links, to))
    {
        let packets = PacketBatch::from_encoded(buffer_pool::packets());
        out.push(LeaderOutput::Broadcast { links: Arc::clone(to), packets });
    }
    match out.last_mut() {
        Some(LeaderOutput::Broadcast { packets, .. }) => packets,
        _ => unreachable!("the last output is a broadcast"),
    }
}
