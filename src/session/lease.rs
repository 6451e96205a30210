//! The time limits that close a connection before its session can expire. Times are in ms.
//!
//! The *lease* of a server is when a quorum last confirmed its leader. A connection is closed at
//! [`closes_at`], the later of two times. Each precedes the expiry of its session:
//!
//! 1. [`LEASE_MS`] after the lease. A leader waits [`GRACE_MS`] for a server that may have heard
//!    the client: see [`Horizon`].
//! 2. Three quarters of the timeout after the last activity that the leader is known to have
//!    received. No leader counts the timeout from an earlier time.

use std::collections::{BTreeMap, BTreeSet};

/// All servers must agree on this, so it is not a setting.
pub(crate) const LEASE_MS: i64 = 2_000;
/// How often the limits are checked while one of them can be reached.
pub(crate) const CHECK_MS: i64 = 50;
/// How late the commit thread may be with that check before the I/O threads stop answering.
pub(crate) const OVERDUE_MS: i64 = 200;
/// The margin covers [`CHECK_MS`], [`OVERDUE_MS`] and clock drift.
pub(crate) const GRACE_MS: i64 = LEASE_MS + 500;

/// The last quarter of the timeout is left for the client to reach another server.
pub(crate) fn closes_at(lease: i64, delivered: i64, timeout_ms: i32) -> i64 {
    (lease + LEASE_MS).max(delivered.min(lease) + i64::from(timeout_ms) * 3 / 4)
}

/// A quorum confirms each connect request, which can precede the renewal of the lease.
pub(crate) fn new_connection_closes_at(asked_at: i64, timeout_ms: i32) -> i64 {
    asked_at + i64::from(timeout_ms) * 3 / 4
}

/// How long a connection outlasts the lease if its delivered activity is not known. Clients ping
/// after a third of their timeout.
pub fn lease_limit(timeout_ms: i32) -> i64 {
    LEASE_MS.max(i64::from(timeout_ms) / 2)
}

#[derive(Debug)]
struct Reporter {
    sid: i64,
    /// All activity before this time has been reported.
    complete: i64,
    /// When the last report arrived. The learner's lease is not later.
    received: i64,
    has_observers: bool,
}

/// The servers that may have a lease from an earlier leader.
#[derive(Debug, Default)]
struct EarlierLeases {
    end: i64,
    /// `None` until the previous leader has named them.
    holders: Option<Vec<i64>>,
    reported: BTreeSet<i64>,
}

impl EarlierLeases {
    fn are_awaited(&self, now: i64) -> bool {
        let have_reported = |sids: &Vec<i64>| sids.iter().all(|sid| self.reported.contains(sid));
        now < self.end && !self.holders.as_ref().is_some_and(have_reported)
    }
}

/// The time up to which a master knows the activity on all connections that may still be open. A
/// session expires only once the horizon has passed its deadline.
#[derive(Debug, Default)]
pub(crate) struct Horizon {
    /// By link. An entry outlives its link, since the learner may still hold its connections.
    reporters: BTreeMap<u64, Reporter>,
    earlier: EarlierLeases,
}

impl Horizon {
    pub fn of_new_leader(my_id: i64, now: i64) -> Self {
        let earlier =
            EarlierLeases { end: now + GRACE_MS, holders: None, reported: [my_id].into() };
        Self { reporters: BTreeMap::new(), earlier }
    }

    /// The learners that may have a lease, unless this master does not know them all.
    pub fn lease_holders(&self, now: i64) -> Option<Vec<i64>> {
        if self.earlier.are_awaited(now) || self.leased(now).any(|it| it.has_observers) {
            return None;
        }
        Some(self.leased(now).map(|reporter| reporter.sid).collect())
    }

    /// Takes the [`Self::lease_holders`] of the previous leader, and that server itself.
    pub fn set_earlier_holders(&mut self, holders: Vec<i64>) {
        self.earlier.holders = Some(holders);
    }

    fn leased(&self, now: i64) -> impl Iterator<Item = &Reporter> {
        self.reporters.values().filter(move |reporter| now - reporter.received < GRACE_MS)
    }

    /// The learner on `link` begins to serve.
    pub fn expect(&mut self, link: u64, sid: i64, now: i64) {
        self.reporters.retain(|_, reporter| now - reporter.received < GRACE_MS);
        let new = Reporter { sid, complete: now, received: now, has_observers: false };
        self.reporters.entry(link).or_insert(new).received = now;
    }

    /// The learner has answered the heartbeat of time `echo`. Its own horizon was `lag` behind.
    pub fn advance(&mut self, link: u64, sid: i64, (echo, lag): (i64, i64), now: i64) {
        if now < self.earlier.end {
            self.earlier.reported.insert(sid);
        }
        // A new link does not speak for the observers of an earlier one.
        self.reporters.retain(|_, earlier| earlier.sid != sid || earlier.has_observers);
        let complete = echo - lag.clamp(0, GRACE_MS);
        let reporter = Reporter { sid, complete, received: now, has_observers: lag > 0 };
        self.reporters.insert(link, reporter);
    }

    /// At most [`GRACE_MS`] before `now`: a learner that has not reported since has lost its lease.
    pub fn at(&self, now: i64) -> i64 {
        if self.earlier.are_awaited(now) {
            return now - GRACE_MS;
        }
        self.leased(now).map(|reporter| reporter.complete).fold(now, i64::min).max(now - GRACE_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_closed_before_its_session_can_expire() {
        for timeout in [1, 400, 2_500, 2_700, 4_000, 4_001, 40_000, i32::MAX] {
            let earliest_expiry = i64::from(timeout).max(GRACE_MS);
            for limit in [lease_limit(timeout), closes_at(0, 0, timeout), closes_at(0, 9, timeout)]
            {
                assert!((limit + CHECK_MS + OVERDUE_MS) * 11 / 10 < earliest_expiry, "{timeout}");
            }
        }
        assert_eq!(closes_at(9_000, 0, 10_000), 11_000, "the client was silent before the lease");
    }

    #[test]
    fn the_horizon_waits_for_a_learner_until_it_returns_or_its_lease_has_ended() {
        let mut horizon = Horizon::default();
        horizon.advance(1, 7, (990, 0), 1_000);
        assert_eq!([1_100, 3_400, 3_500].map(|now| horizon.at(now)), [990, 990, 3_500]);
        horizon.expect(2, 7, 2_000);
        assert_eq!(horizon.at(2_005), 990);
        horizon.advance(2, 7, (2_000, 100), 2_010);
        horizon.advance(3, 7, (3_000, 0), 3_010);
        assert_eq!(horizon.at(3_020), 1_900, "its earlier observers are still awaited");
        horizon.advance(3, 7, (3_080, i64::MAX), 9_000);
        assert_eq!(horizon.at(9_000), 6_500);
    }

    #[test]
    fn a_new_leader_waits_for_the_leases_of_the_previous_one() {
        let mut horizon = Horizon::of_new_leader(1, 10_000);
        assert_eq!([10_100, 12_500].map(|now| horizon.at(now)), [7_600, 12_500]);
        horizon.advance(20, 2, (10_090, 0), 10_100);
        horizon.set_earlier_holders(vec![1, 2, 3]);
        assert_eq!(horizon.at(10_100), 7_600);
        assert_eq!(horizon.lease_holders(10_100), None);
        horizon.advance(30, 3, (10_090, 0), 10_100);
        assert_eq!(horizon.at(10_100), 10_090);
        assert_eq!(horizon.lease_holders(10_100), Some(vec![2, 3]));
    }
}
