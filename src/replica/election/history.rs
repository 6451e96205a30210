//! The last elections as this server experienced them, for the web page. No decision reads it.

use std::collections::VecDeque;

const MAX_ELECTIONS: usize = 10;

/// Why this server needed a leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ElectionCause {
    Startup,
    /// Its role under this leader, which may be itself, ended.
    RoleEnded {
        leader: i64,
        reason: String,
    },
}

/// An election that ended with this server in an established epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PastElection {
    pub cause: ElectionCause,
    pub leader: i64,
    pub epoch: i64,
    /// From the first vote; `None` if the leader was appointed without one.
    pub took_ms: Option<i64>,
    /// Monotonic ms.
    pub ended: i64,
}

#[derive(Debug, Clone)]
pub(crate) struct ElectionHistory {
    /// The cause of the election in progress.
    pub current: Option<ElectionCause>,
    /// Newest first.
    pub past: VecDeque<PastElection>,
}

impl Default for ElectionHistory {
    fn default() -> Self {
        Self { current: Some(ElectionCause::Startup), past: VecDeque::new() }
    }
}

impl ElectionHistory {
    /// Only the end of an established role is a cause. Failed attempts to establish the next one
    /// belong to the same election, and their reasons can quote znode paths from a snapshot.
    pub(super) fn role_ended(&mut self, reason: &str) {
        if let (None, Some(last)) = (&self.current, self.past.front()) {
            let (leader, reason) = (last.leader, reason.to_owned());
            self.current = Some(ElectionCause::RoleEnded { leader, reason });
        }
    }

    pub(super) fn role_established(
        &mut self,
        leader: i64,
        epoch: i64,
        took_ms: Option<i64>,
        now: i64,
    ) {
        let Some(cause) = self.current.take() else { return };
        self.past.push_front(PastElection { cause, leader, epoch, took_ms, ended: now });
        self.past.truncate(MAX_ELECTIONS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_election_keeps_its_first_cause_and_old_ones_are_dropped() {
        let mut history = ElectionHistory::default();
        history.role_ended("cannot connect to the leader");
        history.role_established(3, 1, Some(200), 1_000);
        assert_eq!(history.past[0].cause, ElectionCause::Startup);
        history.role_ended("heartbeat timeout");
        history.role_ended("cannot connect to the leader");
        let cause = ElectionCause::RoleEnded { leader: 3, reason: "heartbeat timeout".into() };
        assert_eq!(history.current.as_ref(), Some(&cause));
        history.role_established(2, 2, None, 5_000);
        assert_eq!((&history.current, &history.past[0].cause), (&None, &cause));
        for epoch in 3..100 {
            history.role_ended("leadership was transferred");
            history.role_established(1, epoch, None, 9_000);
        }
        assert_eq!((history.past.len(), history.past[0].epoch), (MAX_ELECTIONS, 99));
    }
}
