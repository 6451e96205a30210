//! Limits the buffers of all client connections together. Pure; the I/O threads share it.
//!
//! - Memory is *scarce* while requests and replies take more than half of the limit. Large ones
//!   then wait, in order of arrival. While one waits, stalled connections are closed if they hold
//!   most of that memory.
//! - Watch events cannot wait. Above half of the limit, they are written as they are delivered.
//!   Above the limit, connections are closed at once.
//!
//! Either way, the connection that has made no progress for longest is closed first.
//!
//! Other processes can make memory scarce too, but do not lower the limit.
//!
//! Large writes have a second, lower limit and queue, since the pipeline makes copies of them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::pipeline::ConnId;

/// A connection has stalled after this time without progress. It allows for a garbage collection,
/// or only for a TCP retransmission if memory is short.
const STALL_MS: i64 = 2_000;
const SHORT_STALL_MS: i64 = 500;

/// What a connection reports. Sizes are in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// Requests and replies, buffered or expected.
    pub messages: usize,
    /// The part of `messages` that is shared with the tree.
    pub shared: usize,
    /// What cannot wait for memory: watch events, and input that was read ahead.
    pub events: usize,
    /// Large writes that are not answered yet.
    pub writes: usize,
    /// What its next request waits for: more `writes` if `wants_write`, otherwise more `messages`.
    pub wanted: usize,
    pub wants_write: bool,
    /// The time of its last progress, if the server is waiting for the client.
    pub since: Option<i64>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Verdict {
    #[default]
    Unchanged,
    /// The connection may use what it has `wanted`.
    Granted,
    Close,
}

#[derive(Debug, Default)]
struct Account {
    usage: Usage,
    /// Not yet known to the connection.
    verdict: Verdict,
}

type Rank = (i64, Reverse<usize>, ConnId);

#[derive(Debug, Default)]
pub struct BufferBudget {
    /// The lowest limit.
    share: usize,
    is_short: bool,
    /// The memory that other processes have left, if the server's own limit leaves more.
    pub available: Option<usize>,
    limit: usize,
    write_limit: usize,
    accounts: BTreeMap<ConnId, Account>,
    /// The connections that hold memory, in the order in which they would be closed.
    ranking: BTreeSet<Rank>,
    waiting: VecDeque<ConnId>,
    waiting_writes: VecDeque<ConnId>,
    writes: usize,
    messages: usize,
    shared: usize,
    /// The sum of [`Self::counted`].
    total: usize,
    /// Connections that must report again, to receive their verdicts.
    pub to_notify: Vec<ConnId>,
}

impl Usage {
    pub fn bytes(&self) -> usize {
        self.messages + self.events
    }

    fn rank(&self, conn: ConnId) -> Rank {
        (self.since.unwrap_or(i64::MAX), Reverse(self.bytes()), conn)
    }
}

impl BufferBudget {
    pub fn new(share: usize, write_limit: usize) -> Self {
        Self { share, limit: share, write_limit, ..Self::default() }
    }

    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Sets how much may be used in addition to the current requests and replies.
    pub fn set_spare(&mut self, bytes: usize, is_short: bool) {
        // Events leave as much free as they take, since their buffers are copied as they grow.
        let most = self.messages.saturating_add(bytes);
        // Messages never raise the limit: a reservation takes no memory yet.
        self.limit = self.limit.clamp(bytes, most).max(self.share);
        self.is_short = is_short;
        self.rebalance();
    }

    pub fn is_half_full(&self) -> bool {
        self.total > self.limit / 2
    }

    pub fn bytes(&self) -> usize {
        self.accounts.values().map(|account| account.usage.bytes()).sum()
    }

    pub fn is_scarce(&self) -> bool {
        let copied = self.messages - self.shared;
        let is_crowded = self.available.is_some_and(|available| copied + self.share > available);
        self.messages > if is_crowded { self.share } else { self.limit } / 2
    }

    pub fn writes_are_full(&self) -> bool {
        // A leader holds several copies of the writes of every server.
        let limit = if self.is_short { self.write_limit / 4 } else { self.write_limit };
        self.writes > limit
    }

    /// The connection to close, unless one more attempt to write to it makes progress.
    pub fn stalled(&self, now: i64) -> Option<ConnId> {
        self.waiting.front()?;
        let timeout = if self.is_short { SHORT_STALL_MS } else { STALL_MS };
        let stalled = self.ranking.iter().take_while(|(since, ..)| *since <= now - timeout);
        let held: usize = stalled.map(|(_, Reverse(bytes), _)| bytes).sum();
        self.first_to_close().filter(|_| held > self.messages / 2)
    }

    pub fn first_to_close(&self) -> Option<ConnId> {
        self.ranking.first().map(|(_, _, conn)| *conn)
    }

    /// Records a connection's usage. A closed connection must report the default.
    pub fn report(&mut self, conn: ConnId, usage: Usage) -> Verdict {
        let old = self.remove(conn);
        if usage == Usage::default() || old.verdict == Verdict::Close {
            self.rebalance();
            return if usage == Usage::default() { Verdict::Unchanged } else { Verdict::Close };
        }
        if old.verdict == Verdict::Granted {
            self.grant(conn, usage, Verdict::Unchanged);
        } else {
            if usage.wanted > 0 && old.usage.wanted == 0 {
                let Self { waiting, waiting_writes, .. } = self;
                if usage.wants_write { waiting_writes } else { waiting }.push_back(conn);
            }
            self.insert(conn, usage, Verdict::Unchanged);
        }
        self.rebalance();
        old.verdict
    }

    fn rebalance(&mut self) {
        while self.total > self.limit
            && let Some(conn) = self.first_to_close()
        {
            self.remove(conn);
            self.insert(conn, Usage::default(), Verdict::Close);
        }
        while let Some(conn) = self.next_to_grant() {
            if self.waits(conn) {
                let usage = self.remove(conn).usage;
                self.grant(conn, usage, Verdict::Granted);
            }
        }
        // A request of a closed connection is no reason to close another.
        while self.waiting.front().is_some_and(|conn| !self.waits(*conn)) {
            self.waiting.pop_front();
        }
    }

    fn waits(&self, conn: ConnId) -> bool {
        self.accounts.get(&conn).is_some_and(|account| account.usage.wanted > 0)
    }

    fn next_to_grant(&mut self) -> Option<ConnId> {
        let next = if self.is_scarce() { None } else { self.waiting.pop_front() };
        if next.is_some() || self.writes_are_full() {
            next
        } else {
            self.waiting_writes.pop_front()
        }
    }

    fn grant(&mut self, conn: ConnId, mut usage: Usage, verdict: Verdict) {
        match usage.wants_write {
            true => usage.writes += usage.wanted,
            false => usage.messages += usage.wanted,
        }
        self.insert(conn, Usage { wanted: 0, ..usage }, verdict);
    }

    /// A reply may exceed the limit on its own: a client must be able to list the children that it
    /// wants to delete. It only makes memory scarce.
    fn counted(&self, usage: Usage) -> usize {
        usage.messages.min(self.share / 2) + usage.events
    }

    fn insert(&mut self, conn: ConnId, usage: Usage, verdict: Verdict) {
        self.messages += usage.messages;
        self.shared += usage.shared;
        self.total += self.counted(usage);
        self.writes += usage.writes;
        self.ranking.extend((usage.bytes() > 0).then(|| usage.rank(conn)));
        self.to_notify.extend((verdict != Verdict::Unchanged).then_some(conn));
        self.accounts.insert(conn, Account { usage, verdict });
    }

    fn remove(&mut self, conn: ConnId) -> Account {
        let account = self.accounts.remove(&conn).unwrap_or_default();
        self.messages -= account.usage.messages;
        self.shared -= account.usage.shared;
        self.total -= self.counted(account.usage);
        self.writes -= account.usage.writes;
        self.ranking.remove(&account.usage.rank(conn));
        account
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: [ConnId; 4] = [ConnId(1), ConnId(2), ConnId(3), ConnId(4)];

    fn events(events: usize, since: i64) -> Usage {
        Usage { events, since: Some(since), ..Usage::default() }
    }

    fn reply(messages: usize, since: i64) -> Usage {
        Usage { messages, since: Some(since), ..Usage::default() }
    }

    #[test]
    fn stalled_connections_are_closed_before_a_larger_one_that_reads() {
        let ([small, large, healthy, waits_for_server], mut budget) =
            (IDS, BufferBudget::new(100, 10));
        budget.report(waits_for_server, Usage { messages: 10, ..Usage::default() });
        budget.report(small, events(5, 1));
        budget.report(large, events(15, 1));
        budget.report(healthy, events(70, 2));
        assert_eq!(budget.to_notify, []);
        budget.report(healthy, events(71, 3));
        assert_eq!(budget.to_notify, [large]);
        assert_eq!(budget.report(large, events(16, 1)), Verdict::Close);
        budget.report(healthy, events(91, 4));
        assert_eq!(budget.to_notify, [large, small, healthy]);
        IDS.iter().for_each(|conn| _ = budget.report(*conn, Usage::default()));
        assert!(budget.accounts.is_empty() && budget.ranking.is_empty());
        assert_eq!((budget.messages, budget.total), (0, 0));
    }

    #[test]
    fn large_requests_wait_in_order_of_arrival() {
        let ([holder, second, first, leaves], mut budget) = (IDS, BufferBudget::new(100, 10));
        let wants = Usage { wanted: 51, ..Usage::default() };
        budget.report(holder, reply(51, 0));
        for conn in [leaves, first, second, first] {
            assert_eq!(budget.report(conn, wants), Verdict::Unchanged);
        }
        budget.report(leaves, Usage::default());
        budget.report(holder, Usage::default());
        assert_eq!(budget.report(first, wants), Verdict::Granted);
        assert_eq!((budget.bytes(), &budget.to_notify[..]), (51, &[first][..]));
        budget.report(first, wants);
        assert_eq!(budget.to_notify, [first, second]);
    }

    #[test]
    fn received_writes_wait_only_for_other_writes() {
        let mut budget = BufferBudget::new(100, 10);
        let received = Usage { messages: 30, wanted: 30, wants_write: true, ..Usage::default() };
        budget.report(IDS[0], Usage { writes: 11, ..Usage::default() });
        IDS[1..].iter().for_each(|conn| _ = budget.report(*conn, received));
        assert!(budget.is_scarce() && budget.to_notify.is_empty());
        budget.report(IDS[0], Usage::default());
        assert_eq!(budget.to_notify, [IDS[1]]);
    }

    #[test]
    fn a_stalled_connection_is_closed_only_while_a_request_waits() {
        let mut budget = BufferBudget::new(100, 10);
        budget.report(IDS[0], reply(50, 0));
        assert_eq!(budget.stalled(60_000), None);
        budget.report(IDS[0], reply(5_000, 0));
        assert_eq!(budget.to_notify, [], "one reply may exceed the limit");
        assert_eq!(budget.stalled(60_000), None);
        budget.report(IDS[1], Usage { wanted: 1, ..Usage::default() });
        assert_eq!([STALL_MS - 1, STALL_MS].map(|now| budget.stalled(now)), [None, Some(IDS[0])]);
        budget.report(IDS[1], Usage::default());
        assert_eq!(budget.stalled(60_000), None);
    }

    #[test]
    fn a_stalled_connection_that_holds_little_stays() {
        let mut budget = BufferBudget::new(100, 10);
        budget.report(IDS[0], reply(10, 0));
        budget.report(IDS[1], reply(45, 60_000));
        budget.report(IDS[2], Usage { wanted: 1, ..Usage::default() });
        assert_eq!(budget.stalled(60_000), None);
        assert_eq!(budget.stalled(60_000 + STALL_MS), Some(IDS[0]));
    }

    #[test]
    fn free_memory_is_granted_and_growth_beyond_it_closes() {
        let ([holder, waiter, watcher, _], mut budget) = (IDS, BufferBudget::new(100, 10));
        budget.report(holder, reply(51, 1));
        budget.report(waiter, Usage { wanted: 1, ..Usage::default() });
        budget.set_spare(200, false);
        budget.report(watcher, events(120, 0));
        assert_eq!(budget.to_notify, [waiter]);
        budget.set_spare(120, true);
        assert_eq!(budget.to_notify, [waiter]);
        budget.report(watcher, events(125, 0));
        assert_eq!(budget.to_notify, [waiter, watcher]);
    }

    #[test]
    fn a_neighbour_makes_copies_wait_before_shared_values() {
        let rows =
            [(None, 0, false), (Some(300), 0, true), (Some(300), 390, false), (Some(0), 390, true)];
        for (available, shared, is_scarce) in rows {
            let mut budget = BufferBudget { available, ..BufferBudget::new(100, 10) };
            budget.set_spare(1000, false);
            assert!(!budget.is_scarce());
            budget.report(IDS[0], Usage { shared, ..reply(400, 0) });
            budget.report(IDS[1], events(500, 0));
            assert_eq!((budget.is_scarce(), budget.to_notify.len()), (is_scarce, 0));
        }
    }
}
