//! What a learner carries from one attempt to sync with a leader to the next. Everything that ends
//! with the attempt belongs to the role, `Following`, or is evidence in `Divergence`.

mod divergence;

use std::collections::BTreeSet;

use crate::base::log_limiter::LogLimiter;
use crate::quorum::leader::LinkId;
use crate::quorum::learner::LearnerCore;

/// The first backoff after repeated failures, ms. It doubles up to [`MAX_DOUBLINGS`] times.
pub(super) const BACKOFF_MS: i64 = 200;
const MAX_DOUBLINGS: u32 = 3;
const FIRST_REJECTION_MS: i64 = 10_000;

/// Invariant: link ids are never reused, so an event from an earlier attempt matches no role.
pub(super) struct SyncState {
    last_link: LinkId,
    needs_snapshot: bool,
    /// Consecutive attempts that connected to a leader and ended before this server served.
    failures: u32,
    /// The epochs in which a snapshot was interrupted, until this server has synced.
    interrupted_in: BTreeSet<i64>,
    rejection: Option<Rejection>,
    mismatch_log: LogLimiter,
}

/// An epoch whose leader reuses zxids. Times are monotonic ms.
#[derive(Clone, Copy)]
struct Rejection {
    epoch: i64,
    since: i64,
    duration: i64,
}

impl SyncState {
    pub fn new() -> Self {
        Self {
            last_link: 1,
            needs_snapshot: false,
            failures: 0,
            interrupted_in: BTreeSet::new(),
            rejection: None,
            mismatch_log: LogLimiter::per_minute(),
        }
    }

    /// Returns the id of the link for a new attempt.
    pub fn begin_attempt(&mut self) -> LinkId {
        self.last_link += 1;
        self.last_link
    }

    /// Returns how long to wait before the next election, ms. Without a backoff, a learner that its
    /// leader rejects would reconnect in a tight loop.
    pub fn end_attempt(&mut self, has_failed: bool) -> i64 {
        self.failures = if has_failed { self.failures + 1 } else { 0 };
        self.failures.checked_sub(2).map_or(0, |n| BACKOFF_MS << n.min(MAX_DOUBLINGS))
    }

    /// Call when a learner's role ends.
    pub fn record_interruption(&mut self, core: &LearnerCore, has_served: bool) {
        if has_served {
            self.interrupted_in.clear();
        } else if core.is_receiving_snapshot() {
            self.interrupted_in.insert(core.epoch());
        }
    }

    /// How often a change of leader has restarted the snapshot that is being received.
    pub fn snapshot_restarts(&self, core: &LearnerCore) -> u32 {
        let earlier = self.interrupted_in.range(..core.epoch());
        if core.is_receiving_snapshot() { earlier.count() as u32 } else { 0 }
    }

    /// Refuses for a while to follow the leader of `epoch`, which reuses zxids. The rejection
    /// expires, since the operator may repair that leader. Each retry costs a snapshot and can set
    /// files aside, so the interval doubles without a limit.
    pub fn reject_epoch(&mut self, epoch: i64, now: i64) {
        let previous = self.rejection.filter(|it| it.epoch == epoch);
        let duration = previous.map_or(FIRST_REJECTION_MS, |it| 2 * it.duration);
        self.rejection = Some(Rejection { epoch, since: now, duration });
    }

    pub fn rejected_epoch(&self, now: i64) -> Option<i64> {
        self.rejection.filter(|it| now - it.since < it.duration).map(|it| it.epoch)
    }

    /// Whether the next leader must send a SNAP, because a DIFF or TRUNC could not be used.
    pub fn needs_snapshot(&self) -> bool {
        self.needs_snapshot
    }

    pub fn require_snapshot(&mut self) {
        self.needs_snapshot = true;
    }

    /// This server has installed a leader's snapshot, or has become the leader itself.
    pub fn clear_snapshot_need(&mut self) {
        self.needs_snapshot = false;
        self.interrupted_in.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rejection_of_an_epoch_lasts_twice_as_long() {
        let mut sync = SyncState::new();
        for (epoch, now, end) in [(1, 0, 10_000), (1, 50_000, 70_000), (2, 60_000, 70_000)] {
            sync.reject_epoch(epoch, now);
            assert_eq!([end - 1, end].map(|at| sync.rejected_epoch(at)), [Some(epoch), None]);
        }
    }
}
