//! Estimates what the leader has queued for the observer, from the members' `srvr`. A Java leader
//! neither limits that queue nor reports its size in bytes. Pure.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use crate::tools::remote::server_stats::{ProposalSizes, ServerStats};

/// The estimate errs on the high side, so it does not apply to a shorter lag.
const MIN_LAG: Duration = Duration::from_secs(2);
/// How long the observer may stay while the backlog cannot be measured.
const MAX_UNMEASURED: Duration = Duration::from_secs(10);
/// The default `jute.maxbuffer`, for a leader that reports no sizes.
const ASSUMED_SIZE: u64 = 1 << 20;
/// The bytes of Java's objects around a queued transaction.
const OVERHEAD: u64 = 100;

/// Why the observer must leave.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Risk {
    Behind { transactions: u64, bytes: u64, is_syncing: bool },
    Unmeasured,
}

impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Rehearsal stopped to protect the leader: ")?;
        match self {
            Self::Behind { transactions, bytes, is_syncing } => write!(
                f,
                "the observer fell behind by {transactions} transactions{}, which may take {} MB \
                 of the leader's memory. Use a faster link or host, or a time with fewer writes. \
                 If the leader has the memory, raise --max-backlog",
                if *is_syncing { " before it had synced" } else { "" },
                bytes >> 20
            ),
            Self::Unmeasured => write!(
                f,
                "no serving member has responded for {} s, so the observer's lag is unknown. \
                 Check the network and 'ironkeeper member list'",
                MAX_UNMEASURED.as_secs()
            ),
        }
    }
}

/// The transactions that were committed between two responses.
struct Batch {
    last_zxid: i64,
    seen_at: Duration,
    count: u64,
    largest_seen: Option<u64>,
}

/// Times count from the start of the rehearsal.
#[derive(Default)]
pub(super) struct Backlog {
    /// The response with the highest zxid.
    newest: ServerStats,
    measured_at: Duration,
    /// The leader's largest transaction ever.
    max_size: Option<u64>,
    unapplied: VecDeque<Batch>,
    has_synced: bool,
}

impl Backlog {
    pub fn record_member(&mut self, state: &ServerStats, now: Duration) {
        let Some(zxid) = state.zxid.filter(|_| state.has_role()) else { return };
        self.measured_at = now;
        if let Some(count @ 1..) = self.newest.lag(zxid) {
            let count = count.unsigned_abs();
            let batch = Batch { last_zxid: zxid, seen_at: now, count, largest_seen: None };
            self.unapplied.push_back(batch);
        }
        if state.zxid > self.newest.zxid {
            self.newest = state.clone();
        }
        let Some(ProposalSizes { last, max }) = state.proposal_sizes else { return };
        let has_risen = self.max_size.replace(max).is_some_and(|before| max > before);
        if let Some(batch) = self.unapplied.back_mut() {
            batch.largest_seen = batch.largest_seen.max(Some(if has_risen { max } else { last }));
        }
    }

    pub fn record_observer(&mut self, state: &ServerStats) {
        if state.has_role() {
            self.has_synced = true;
            self.unapplied.retain(|batch| Some(batch.last_zxid) > state.zxid);
        }
    }

    /// `limit` is in bytes.
    pub fn risk(&self, limit: u64, now: Duration) -> Option<Risk> {
        if now >= self.measured_at + MAX_UNMEASURED {
            return Some(Risk::Unmeasured);
        }
        let lag = now.saturating_sub(self.unapplied.front()?.seen_at);
        let transactions = self.unapplied.iter().map(|it| it.count).fold(0, u64::saturating_add);
        let bytes = transactions.saturating_mul(self.transaction_size().saturating_add(OVERHEAD));
        let is_syncing = !self.has_synced;
        (lag >= MIN_LAG && bytes > limit).then_some(Risk::Behind {
            transactions,
            bytes,
            is_syncing,
        })
    }

    /// The first sync always lags. It uses the sizes seen meanwhile, since one large write in the
    /// past would otherwise rule out every rehearsal.
    fn transaction_size(&self) -> u64 {
        let seen = self.unapplied.iter().filter_map(|batch| batch.largest_seen).max();
        seen.filter(|_| !self.has_synced).or(self.max_size).unwrap_or(ASSUMED_SIZE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: u64 = 1_000_000;
    const START: Duration = Duration::ZERO;

    fn server(zxid: i64) -> ServerStats {
        ServerStats::parse(&format!("Zxid: {zxid:#x}\nMode: follower\n"))
    }

    /// From the leader's successive zxids and sizes.
    fn backlog(responses: &[(i64, &str)]) -> Backlog {
        let mut backlog = Backlog::default();
        for (zxid, sizes) in responses {
            let text =
                format!("Zxid: {zxid:#x}\nMode: leader\nProposal sizes last/min/max: {sizes}");
            backlog.record_member(&ServerStats::parse(&text), START);
        }
        backlog
    }

    #[test]
    fn a_burst_is_a_risk_only_if_it_stays_unapplied() {
        let mut backlog = backlog(&[(1, "50/50/9900"), (201, "50/50/9900")]);
        backlog.record_observer(&server(1));
        assert_eq!(backlog.risk(LIMIT, MIN_LAG / 2), None);
        let behind = Risk::Behind { transactions: 200, bytes: 2_000_000, is_syncing: false };
        assert_eq!(backlog.risk(LIMIT, MIN_LAG), Some(behind));
        backlog.record_observer(&server(201));
        assert_eq!(backlog.risk(LIMIT, MIN_LAG), None);
    }

    #[test]
    fn the_first_sync_counts_only_large_writes_that_happen_meanwhile() {
        let stops = |sizes| backlog(&[(1, "9900/50/9900"), (201, sizes)]).risk(LIMIT, MIN_LAG);
        assert_eq!(stops("50/50/9900"), None);
        for sizes in ["9900/50/9900", "50/50/9901", "-1/-1/-1"] {
            assert!(matches!(stops(sizes), Some(Risk::Behind { is_syncing: true, .. })), "{sizes}");
        }
    }

    #[test]
    fn a_new_epoch_and_a_lagging_member_add_nothing() {
        let mut backlog = backlog(&[(0x1_0009_0000, "50/50/50"), (0x2_0000_0003, "50/50/50")]);
        backlog.record_member(&server(0x1_0000_0001), START);
        backlog.record_member(&server(0x2_0000_0003), START);
        assert!(matches!(backlog.risk(0, MIN_LAG), Some(Risk::Behind { transactions: 3, .. })));
    }

    #[test]
    fn the_lag_must_be_measurable() {
        let mut backlog = backlog(&[(1, "50/50/50")]);
        backlog.record_member(&ServerStats::default(), MAX_UNMEASURED);
        assert_eq!(backlog.risk(LIMIT, MAX_UNMEASURED), Some(Risk::Unmeasured));
        backlog.record_member(&server(1), MAX_UNMEASURED);
        assert_eq!(backlog.risk(LIMIT, MAX_UNMEASURED), None);
    }
}
