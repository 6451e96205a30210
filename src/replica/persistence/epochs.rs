//! The epochs of this server: `acceptedEpoch`, `currentEpoch`, and what its learners have accepted.

use super::{LogMark, LogTracker};
use crate::replica::outputs::Outputs;
use crate::storage::LogCommand;
use crate::storage::epoch::Epochs;

/// Invariant: `durable` is what the epoch files hold. A new epoch takes effect here only when the
/// log reports it, never when it is submitted.
pub(in crate::replica) struct EpochTracker {
    durable: Epochs,
    /// The highest epoch that any learner of this server had accepted, from any leader. It outlives
    /// the leader role, so that the next attempt proposes an epoch that those learners accept.
    accepted_by_learners: i64,
}

impl EpochTracker {
    pub fn new(accepted: i64, current: i64) -> Self {
        Self { durable: Epochs { accepted, current }, accepted_by_learners: 0 }
    }

    pub fn accepted(&self) -> i64 {
        self.durable.accepted
    }

    pub fn current(&self) -> i64 {
        self.durable.current
    }

    pub fn durable(&self) -> Epochs {
        self.durable
    }

    /// The epoch that this server must exceed when it leads.
    pub fn highest_accepted(&self) -> i64 {
        self.accepted().max(self.accepted_by_learners)
    }

    pub fn note_accepted_by_learner(&mut self, epoch: i64) {
        self.accepted_by_learners = self.accepted_by_learners.max(epoch);
    }

    /// Writes `acceptedEpoch`. [`Self::accepted_is_durable`] completes the change.
    pub fn write_accepted(epoch: i64, log: &mut LogTracker, out: &mut Outputs) {
        let command = |token| LogCommand::SetAcceptedEpoch { epoch, token };
        log.submit(LogMark::AcceptedEpoch(epoch), command, out);
    }

    pub fn accepted_is_durable(&mut self, epoch: i64) {
        self.durable.accepted = epoch;
    }

    /// Writes `currentEpoch`. [`Self::current_is_durable`] completes the change.
    pub fn write_current(epoch: i64, log: &mut LogTracker, out: &mut Outputs) {
        let command = |token| LogCommand::SetCurrentEpoch { epoch, token };
        log.submit(LogMark::CurrentEpoch(epoch), command, out);
    }

    pub fn current_is_durable(&mut self, epoch: i64) {
        self.durable.current = epoch;
    }

    /// Rewrites both files with their present values. No epoch write may be pending, or this would
    /// move the epoch backwards.
    pub fn rewrite_files(&self, log: &mut LogTracker, out: &mut Outputs) {
        let epoch = self.accepted();
        log.submit(LogMark::Repair, |token| LogCommand::SetAcceptedEpoch { epoch, token }, out);
        let epoch = self.current();
        log.submit(LogMark::Repair, |token| LogCommand::SetCurrentEpoch { epoch, token }, out);
    }
}
