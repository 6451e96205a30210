//! What follows when a role ends before it is established, whatever the cause: the candidate
//! yields, and the timeouts grow. See "Who may lead" in `PROTOCOL.md`.

use super::{Replica, Role};
use crate::quorum::deadlines::Deadlines;

impl Replica {
    /// Call before a role ends. Returns how long a leader stays out of the next election, ms.
    pub(super) fn record_failed_attempt(&mut self) -> i64 {
        let (started, is_candidate) = match &self.role {
            _ if self.role_serves() => return 0,
            Role::Leading(leading) => (leading.started, true),
            Role::Following(following) => (following.started, false),
            _ => return 0,
        };
        let init_limit_ms = self.settings.tick_ms * self.settings.init_limit;
        let timeout = self.failover.as_ref().map_or(0, |it| it.timeouts.election_timeout());
        let mut deadlines = self.election.deadlines;
        deadlines.record_failure(self.now - started, timeout, init_limit_ms);
        self.set_deadlines(deadlines);
        if is_candidate && let Some(failover) = &mut self.failover {
            failover.connectivity.candidacy_failed();
        }
        // Legacy voters read no status, so a candidate can yield only by not voting.
        let stays_out = !self.has_fast_failover() && self.others_are_quorum();
        if stays_out { deadlines.absence(init_limit_ms) } else { 0 }
    }

    pub(super) fn set_deadlines(&mut self, deadlines: Deadlines) {
        self.election.deadlines = deadlines;
        if let Some(failover) = &mut self.failover {
            failover.timeouts.set_deadlines(deadlines);
        }
    }

    pub(crate) fn deadlines(&self) -> Deadlines {
        self.election.deadlines
    }

    fn others_are_quorum(&self) -> bool {
        let unreachable = self.election.unreachable();
        self.membership.verifier().is_quorum(|sid| {
            sid != self.settings.my_id && unreachable.iter().all(|(other, _)| *other != sid)
        })
    }
}
