//! The deadlines of an attempt to lead or to follow, which grow while attempts fail. See
//! "Deadlines" in `replica/PROTOCOL.md`. Pure; times are in ms.

/// A step takes up to this many times Java's fsyncs: Java syncs no directories, and has no state
/// files.
pub(super) const FSYNC_FACTOR: i64 = 4;

/// How long a learner tries to reach its leader at first.
const CONNECT_MS: i64 = 2_000;
/// What each failed attempt adds to the wait for a better candidate. It must cover network delay,
/// so it does not depend on `finalize_wait`.
const VOTE_WAIT_MS: u64 = 200;
/// Keeps a shift in range. Java's limits are reached long before.
const MAX_FAILURES: u32 = 16;

/// An attempt *fails* if its role ends before it is established.
///
/// Invariants: only a failure raises a deadline, and a server that serves has the defaults.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Deadlines {
    failures: u32,
    longest_failure: i64,
    election: i64,
}

impl Deadlines {
    /// A server's first epoch takes the most writes, and has no clients that wait for it.
    pub fn of_first_epoch(init_limit: i64) -> Self {
        Self { election: init_limit, ..Self::default() }
    }

    /// An attempt that had this election timeout has failed after `took`.
    pub fn record_failure(&mut self, took: i64, election_timeout: i64, init_limit: i64) {
        self.failures = MAX_FAILURES.min(self.failures + 1);
        self.longest_failure = self.longest_failure.max(took);
        self.election = self.step(init_limit).min(election_timeout + took.min(election_timeout));
    }

    /// For a name lookup and a TCP handshake with the leader.
    pub fn connect(self) -> i64 {
        CONNECT_MS << self.failures.saturating_sub(1)
    }

    /// For one step of discovery or synchronization.
    pub fn step(self, init_limit: i64) -> i64 {
        (2 * self.longest_failure).min(FSYNC_FACTOR * init_limit).max(init_limit)
    }

    /// The least time for which a candidate or a voter may be unresponsive.
    pub fn election(self) -> i64 {
        self.election
    }

    /// The additional wait for a better vote, which may have been in transit in the last election.
    pub fn vote_wait(self) -> u64 {
        VOTE_WAIT_MS * u64::from(self.failures)
    }

    /// How long a candidate that fails repeatedly stays out of the election, if it cannot yield
    /// otherwise. Its followers need that time to give up, and to elect another.
    pub fn absence(self, init_limit: i64) -> i64 {
        if self.failures > 1 { self.connect().min(init_limit) + CONNECT_MS } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_failures_raise_the_limit_of_a_step() {
        let mut deadlines = Deadlines::default();
        for (took, expected) in [(5_000, 10_000), (8_000, 16_000), (1, 16_000), (60_000, 40_000)] {
            deadlines.record_failure(took, 400, 10_000);
            assert_eq!(deadlines.step(10_000), expected);
        }
    }
}
