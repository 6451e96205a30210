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
const SNAPSHOT_MS: i64 = 1_500;
/// Keeps a shift in range. `syncLimit` is reached long before.
const MAX_DOUBLINGS: u32 = 16;

/// An attempt *fails* if its role ends before it is established.
///
/// Invariants: only a failure raises a deadline, by [`grow`]; a serving server has the defaults.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Deadlines {
    failures: u64,
    connect: i64,
    step: i64,
    election: i64,
}

/// A deadline grows by the length of the failed attempt, but at most doubles.
fn grow(deadline: i64, took: i64, limit: i64) -> i64 {
    limit.min(deadline + took.min(deadline))
}

/// The least heartbeat timeout while a snapshot is being sent that elections have interrupted
/// `restarts` times. Its first value is below the 2 s for which a lease lasts, so that waiting that
/// long for a failed leader disconnects no client.
pub(crate) fn snapshot_timeout(restarts: u32) -> i64 {
    restarts.checked_sub(1).map_or(0, |doublings| SNAPSHOT_MS << doublings.min(MAX_DOUBLINGS))
}

impl Deadlines {
    /// A server's first epoch takes the most writes, and has no clients that wait for it.
    pub fn of_first_epoch(init_limit: i64) -> Self {
        Self { election: init_limit, ..Self::default() }
    }

    /// Records that an attempt has failed after `took` ms, under this election timeout.
    pub fn record_failure(&mut self, took: i64, election_timeout: i64, init_limit: i64) {
        self.failures += 1;
        self.connect = grow(self.connect(), took, init_limit);
        self.step = grow(self.step(init_limit), took, FSYNC_FACTOR * init_limit);
        self.election = grow(election_timeout, took, self.step);
    }

    /// For a name lookup and a TCP handshake with the leader.
    pub fn connect(self) -> i64 {
        self.connect.max(CONNECT_MS)
    }

    /// For one step of discovery or synchronization.
    pub fn step(self, init_limit: i64) -> i64 {
        self.step.max(init_limit)
    }

    /// The least time for which a candidate or a voter may be unresponsive.
    pub fn election(self) -> i64 {
        self.election
    }

    /// The additional wait for a better vote, which may have been in transit in the last election.
    /// An election that succeeds also takes this time, so it grows only linearly.
    pub fn vote_wait(self) -> u64 {
        VOTE_WAIT_MS * self.failures
    }

    /// Without fast failover: how long a candidate whose attempt fails now stays out of the next
    /// election; 0 for its first failure. Its followers need that time to give up, and to elect
    /// another server.
    pub fn absence(self, init_limit: i64) -> i64 {
        if self.failures > 0 { self.connect().min(init_limit) + CONNECT_MS } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deadline_grows_by_the_failed_attempt_but_at_most_doubles() {
        let mut deadlines = Deadlines::default();
        for (took, expected) in [
            (100, [500, 2_100, 10_100]),
            (3_000, [1_000, 4_200, 13_100]),
            (60_000, [2_000, 8_400, 26_200]),
            (60_000, [4_000, 10_000, 40_000]),
        ] {
            deadlines.record_failure(took, deadlines.election().max(400), 10_000);
            assert_eq!(
                [deadlines.election(), deadlines.connect(), deadlines.step(10_000)],
                expected
            );
        }
    }
}
