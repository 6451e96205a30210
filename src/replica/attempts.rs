//! What follows when a role ends before it is established, whatever the cause: the candidate
//! yields, and the timeouts grow. See "Who may lead" in `PROTOCOL.md`.

use super::{Replica, Role};
use crate::quorum::step_limit::StepLimit;

/// How long a learner tries to reach its leader at first, ms.
const CONNECT_MS: i64 = 2_000;
/// Keeps a shift in range. Java's limits are reached long before.
const MAX_DOUBLINGS: u32 = 16;

impl Replica {
    /// Call before a role ends. Returns how long a leader stays out of the next election, ms.
    pub(super) fn record_failed_attempt(&mut self) -> i64 {
        let (started, is_candidate) = match &self.role {
            _ if self.role_serves() => return 0,
            Role::Leading(leading) => (leading.started, true),
            Role::Following(following) => (following.started, false),
            _ => return 0,
        };
        self.election.failed_attempts = MAX_DOUBLINGS.min(self.election.failed_attempts + 1);
        let took = self.now - started;
        self.election.step_limit.record_failure(took);
        let init_limit_ms = self.settings.tick_ms * self.settings.init_limit;
        if let Some(failover) = &mut self.failover {
            failover.timeouts.attempt_failed(took, self.election.step_limit.ms(init_limit_ms));
            if is_candidate {
                failover.connectivity.candidacy_failed();
            }
        }
        // Legacy voters read no status, so a candidate can yield only by not voting.
        let stays_out = !self.has_fast_failover()
            && self.election.failed_attempts > 1
            && self.others_are_quorum();
        // Long enough for its followers to give up, and to elect another.
        if stays_out { self.connect_timeout_ms().min(init_limit_ms) + CONNECT_MS } else { 0 }
    }

    pub(super) fn record_successful_attempt(&mut self) {
        self.election.failed_attempts = 0;
        self.election.step_limit = StepLimit::default();
        if let Some(failover) = &mut self.failover {
            failover.timeouts.attempt_succeeded();
        }
    }

    /// How long a name lookup and a TCP handshake with the leader may take.
    pub(crate) fn connect_timeout_ms(&self) -> i64 {
        CONNECT_MS << self.election.failed_attempts.saturating_sub(1)
    }

    fn others_are_quorum(&self) -> bool {
        let unreachable = self.election.unreachable();
        self.membership.verifier().is_quorum(|sid| {
            sid != self.settings.my_id && unreachable.iter().all(|(other, _)| *other != sid)
        })
    }
}
