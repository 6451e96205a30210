//! Discovery: a quorum tells which epochs it has accepted, the leader chooses a later one, and a
//! quorum acknowledges that. Java: `Leader.getEpochToPropose`, `waitForEpochAck`.

use std::collections::BTreeSet;

use super::synchronization::find_history;
use super::{LeaderCore, LeaderOutput, Learner, LinkId, Phase, Stage, StateSummary, learners};
use crate::base::log_limiter::LogLimiter;
use crate::quorum::observation::violation;
use crate::wire::election::Abstention;
use crate::wire::quorum::QuorumPacket;
use crate::wire::{LAST_EPOCH, epoch_of, epoch_start};

impl LeaderCore {
    /// These voters do not count if they have never joined an epoch: their disks were replaced.
    /// Our servers abstain by themselves; Java's do not.
    pub(crate) fn expect_history_of(&mut self, voters: BTreeSet<i64>) {
        self.voters_with_history = voters;
    }

    /// Makes this server a quorum by itself, for this leadership. It accepts no learners.
    pub(crate) fn lead_alone(&mut self, now: i64, out: &mut Vec<LeaderOutput>) {
        assert!(self.learners.is_empty(), "leading alone with learners");
        self.alone = true;
        self.try_choose_epoch(now, out);
    }

    /// A voter is recovering, so it may have forgotten that it acknowledged this epoch.
    pub(crate) fn discard_epoch_ack(&mut self, sid: i64) {
        self.epoch_acks.remove(&sid);
    }

    pub(crate) fn is_alone(&self) -> bool {
        self.alone
    }

    pub(super) fn on_info(
        &mut self,
        link: LinkId,
        info: &QuorumPacket,
        now: i64,
        out: &mut Vec<LeaderOutput>,
    ) -> Result<(), String> {
        if self.alone {
            return Err(
                "this server accepts no learners until a quorum of voters is reachable".into()
            );
        }
        let older = learners::introduce(&mut self.learners, link, info, self.verifier.version())?;
        let sid = self.learners[&link].sid;
        // Its acknowledgements would stand in for those of this server's own disk.
        if sid == self.settings.my_id {
            return Err(format!(
                "a learner has this server's own ID, {sid}. Correct its myid file"
            ));
        }
        for old in older {
            self.close(old, format!("server {sid} has reconnected"), out);
        }
        let accepted = epoch_of(info.zxid);
        if accepted >= LAST_EPOCH {
            return Err(format!(
                "epoch out of range: server {sid} has accepted epoch {accepted:#x}"
            ));
        }
        if self.is_stranger(link, now) {
            // It finds out by itself that it is to stay out. Its epochs are not ours.
            self.send_leader_info(link, out);
            return Ok(());
        }
        self.highest_accepted = self.highest_accepted.max(accepted);
        if self.phase == Phase::Discovery {
            self.epoch = self.epoch.max(accepted + 1);
            if self.is_voter(sid) {
                self.epoch_infos.insert(sid);
                self.extend_deadline(now);
            }
            self.try_choose_epoch(now, out);
        } else if accepted > self.epoch && self.is_voter(sid) {
            // It has promised not to follow this epoch, and would stay away until the next
            // election. Java's leaders leave it outside.
            self.step_down(
                format!("a voter has accepted a later epoch: server {sid}, epoch {accepted:#x}"),
                out,
            );
        } else {
            self.send_leader_info(link, out);
        }
        Ok(())
    }

    /// Whether a server that joins this established leader has transactions of a later epoch. No
    /// such epoch can have begun, or this server's quorum would know, and soon leave. To step down
    /// for it, as for a voter that has merely accepted a later epoch, would make it the leader of
    /// an ensemble that has another history: somebody exchanged a disk, or a majority has lost its
    /// own.
    fn is_stranger(&mut self, link: LinkId, now: i64) -> bool {
        let learner = &self.learners[&link];
        let sid = learner.sid;
        let last = learner.last_zxid.or_else(|| self.candidacies.get(&sid).copied());
        let last = epoch_of(last.unwrap_or_default());
        if self.phase != Phase::Broadcast || self.oracle.is_some() || last <= self.epoch {
            return false;
        }
        let grace = self.settings.tick_ms * self.settings.sync_limit / 2;
        let rate = LogLimiter::per_minute().not_before(now + grace);
        if self.strangers.entry(sid).or_insert(rate).allows(now) {
            log::error!(
                "Rejecting diverged server {sid}: it has transactions from epoch {last:#x}, which \
                 are unknown to the quorum of the current epoch {:#x}. Either its data belongs to \
                 another ensemble, or the other servers have lost data. See its log for the remedy",
                self.epoch
            );
        }
        true
    }

    /// Whether too few voters have connected to choose an epoch.
    pub(crate) fn awaits_quorum(&self) -> bool {
        self.phase == Phase::Discovery
    }

    /// The epoch is decided once a quorum has told which epochs it accepted. This server and its
    /// learners then write it to disk concurrently: an epoch counts only for who has it durably.
    pub(super) fn try_choose_epoch(&mut self, now: i64, out: &mut Vec<LeaderOutput>) {
        if self.phase == Phase::Discovery
            && self.epoch <= LAST_EPOCH
            && self.is_quorum_of_all(|sid| self.epoch_infos.contains(&sid))
        {
            self.phase = Phase::EpochAcks;
            self.last_proposed = epoch_start(self.epoch);
            self.extend_deadline(now);
            self.version_config(out);
            out.push(LeaderOutput::SetAcceptedEpoch(self.epoch));
            for &link in &*learners::links(&self.learners, |l| l.stage == Stage::AwaitsEpoch) {
                self.send_leader_info(link, out);
            }
        }
    }

    /// The accepted epoch is on disk here: this server's own acknowledgement of it.
    pub fn accepted_epoch_durable(&mut self, now: i64, out: &mut Vec<LeaderOutput>) {
        if self.phase == Phase::EpochAcks {
            self.epoch_acks.insert(self.settings.my_id);
            self.try_finish_epoch(now, out);
        }
    }

    fn send_leader_info(&mut self, link: LinkId, out: &mut Vec<LeaderOutput>) {
        if let Some(learner) = self.learners.get_mut(&link) {
            learner.stage = Stage::AcksEpoch;
            let history = (self.mine.current_epoch, self.last_proposed);
            let packet = learners::leader_info(self.epoch, Some(history));
            out.push(LeaderOutput::Send { link, packet });
        }
    }

    pub(super) fn on_ack_epoch(
        &mut self,
        link: LinkId,
        ack: &QuorumPacket,
        now: i64,
        out: &mut Vec<LeaderOutput>,
    ) -> Result<(), String> {
        let epoch: i32 = ack.decode().map_err(|e| violation!("malformed ACKEPOCH: {e}"))?;
        let theirs = StateSummary { current_epoch: i64::from(epoch), last_zxid: ack.zxid };
        // −1: it had accepted this very epoch before, so this is no vote for it.
        let counts = epoch != -1;
        if self.phase == Phase::EpochAcks && counts && self.is_ahead(link, theirs) {
            if self.supported_by_replaced {
                self.step_down(
                    "this leader lags behind, and was elected by a server with a replaced disk"
                        .into(),
                    out,
                );
            }
            return Err(format!(
                "Follower is ahead of the leader: follower epoch {epoch}, zxid {:#x}; leader {:?}",
                ack.zxid, self.mine
            ));
        }
        let learner = self.learners.get_mut(&link).ok_or("connection already closed")?;
        learner.stage = Stage::AwaitsSync { peer: ack.zxid };
        let sid = learner.sid;
        match self.phase {
            Phase::EpochAcks => {
                let is_replaced = theirs.current_epoch == Abstention::NO_EPOCH
                    && self.voters_with_history.contains(&sid);
                self.supported_by_replaced |= is_replaced;
                if counts && !Abstention::is_total(ack.zxid) && !is_replaced && self.is_voter(sid) {
                    self.epoch_acks.insert(sid);
                }
                self.try_finish_epoch(now, out);
            }
            _ => find_history(link, learner, out),
        }
        Ok(())
    }

    /// Whether a learner may have committed transactions that this leader lacks.
    ///
    /// An observer can have the epoch of a leader that was never established, and a pending
    /// promotion may need it for a quorum. It has nothing to lose if its log is a prefix of the
    /// leader's.
    fn is_ahead(&self, link: LinkId, theirs: StateSummary) -> bool {
        let is_observer = |l: &Learner| l.observer && !self.verifier.is_voter(l.sid);
        let own_epoch = epoch_start(epoch_of(self.mine.last_zxid))..=self.mine.last_zxid;
        let is_contained = self.learners.get(&link).is_some_and(is_observer)
            && own_epoch.contains(&theirs.last_zxid);
        theirs > self.mine && !is_contained
    }

    pub(super) fn try_finish_epoch(&mut self, now: i64, out: &mut Vec<LeaderOutput>) {
        if self.phase != Phase::EpochAcks
            || !self.epoch_acks.contains(&self.settings.my_id)
            || !self.is_quorum_of_all(|sid| self.epoch_acks.contains(&sid))
        {
            return;
        }
        self.phase = Phase::Synchronization;
        self.extend_deadline(now);
        out.push(LeaderOutput::SetCurrentEpoch(self.epoch));
        for (link, learner) in &mut self.learners {
            find_history(*link, learner, out);
        }
    }
}
