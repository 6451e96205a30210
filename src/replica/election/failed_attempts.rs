//! What follows when a role ends before it is established, or a leader's quorum stops answering:
//! the candidate yields, and the deadlines grow. See "Who may lead" in `PROTOCOL.md`.

use crate::quorum::deadlines::Deadlines;
use crate::replica::{Replica, Role};

impl Replica {
    /// Call before a role ends. Returns how long a leader stays out of the next election, ms.
    pub(super) fn record_failed_attempt(&mut self) -> i64 {
        let is_unconfirmed =
            self.lease().is_some_and(|at| self.now - at >= self.election_timeout());
        match &self.role {
            Role::Following(following) if !following.serves() => {
                self.grow_deadlines(following.started);
                0
            }
            Role::Leading(leading) if !self.role_serves() => {
                let absence = self.deadlines().absence(self.init_limit_ms());
                self.grow_deadlines(leading.started);
                self.yield_candidacy(absence)
            }
            // A leader whose quorum has timed out has the longest log, so it would win again, with
            // the same bad links. Without fast failover it stays out for a tick: a Java leader also
            // takes up to that much longer than its followers to start an election.
            Role::Leading(leading) if is_unconfirmed || leading.core.has_timed_out() => {
                self.yield_candidacy(self.settings.tick_ms)
            }
            _ => 0,
        }
    }

    /// Legacy voters read no status, so a candidate yields to them by not voting for `absence`.
    fn yield_candidacy(&mut self, absence: i64) -> i64 {
        if let Some(failover) = &mut self.failover {
            failover.connectivity.candidacy_failed();
        }
        if !self.has_fast_failover() && self.others_are_quorum() { absence } else { 0 }
    }

    fn grow_deadlines(&mut self, started: i64) {
        let mut deadlines = self.deadlines();
        deadlines.record_failure(self.now - started, self.election_timeout(), self.init_limit_ms());
        self.set_deadlines(deadlines);
    }

    fn election_timeout(&self) -> i64 {
        self.failover.as_ref().map_or(0, |failover| failover.timeouts.election_timeout())
    }

    fn init_limit_ms(&self) -> i64 {
        self.settings.tick_ms * self.settings.init_limit
    }

    pub(in crate::replica) fn set_deadlines(&mut self, deadlines: Deadlines) {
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
