//! The work that an I/O thread spreads over its batches, so that one connection cannot delay the
//! others: long reads, and the removal of a closed connection's watches.

use std::collections::VecDeque;

use super::client_table::ClientTable;
use super::reader::Jobs;
use super::round::{LOCKED_WORK, Round};
use crate::pipeline::ConnId;
use crate::tree::{DetachedWatches, WatcherId, Watches};

/// The maximum number of frozen trees per reader thread: one in use, and the next. Each keeps the
/// old version of the znodes that change meanwhile.
const MAX_JOBS: usize = 2;
/// The minimum number of watches removed per batch, and when a connection closes.
const REMOVALS_PER_BATCH: usize = 128;

pub struct Deferred {
    reader: Jobs,
    running: usize,
    /// Connections whose long read waits for the reader thread, in order of arrival.
    reads: VecDeque<ConnId>,
    /// Connections with a batch of watches to set, served round-robin.
    watch_batches: VecDeque<ConnId>,
    removals: VecDeque<DetachedWatches>,
    /// The value of [`Watches::added`] that the removals have kept pace with.
    added: u64,
}

impl Deferred {
    pub fn new(reader: Jobs) -> Self {
        let (reads, watch_batches, removals) = Default::default();
        Self { reader, running: 0, reads, watch_batches, removals, added: 0 }
    }

    pub fn has_work(&self) -> bool {
        self.running < MAX_JOBS && !self.reads.is_empty()
            || !self.watch_batches.is_empty()
            || !self.removals.is_empty()
    }

    /// Queues the connection's long read if it can proceed.
    pub fn queue(&mut self, id: ConnId, clients: &mut ClientTable) {
        let Some(client) = clients.get(id) else { return };
        if !client.deferred && client.conn.long_read_is_due() {
            client.deferred = true;
            let needs_reader = client.conn.needs_reader();
            if needs_reader { &mut self.reads } else { &mut self.watch_batches }.push_back(id);
        }
    }

    /// Records that the reader thread has completed a job.
    pub fn job_done(&mut self) {
        self.running -= 1;
    }

    /// Removes the watches of a closed connection, or begins to if there are many.
    pub fn remove_watches(&mut self, id: ConnId, watches: &mut Watches) {
        let mut detached = watches.detach(WatcherId(id.0));
        if !watches.remove_detached(&mut detached, REMOVALS_PER_BATCH) {
            if self.removals.is_empty() {
                self.added = watches.added();
            }
            self.removals.push_back(detached);
        }
    }

    /// Does a share of each kind of work. The shares grow with the number of `others`, the
    /// connections that this batch serves, so that a busy thread does not starve this work.
    pub fn advance(&mut self, others: usize, clients: &mut ClientTable, round: &mut Round<'_>) {
        // A listing that is already encoded is answered here, and counts as work.
        let most_work = round.work + LOCKED_WORK;
        while self.running < MAX_JOBS
            && round.work < most_work
            && let Some(id) = self.reads.pop_front()
        {
            self.advance_read(id, clients, round);
        }
        let shares = 1 + others / 4;
        for _ in 0..shares {
            if let Some(id) = self.watch_batches.pop_front() {
                self.advance_read(id, clients, round);
            }
        }
        if !self.removals.is_empty() {
            self.advance_removals(shares, &mut round.view.state.watches());
        }
    }

    /// Removes more watches than were added since the previous batch. Otherwise clients that
    /// reconnect and set their watches again could make the queue grow without limit.
    fn advance_removals(&mut self, shares: usize, watches: &mut Watches) {
        let added = watches.added() - std::mem::replace(&mut self.added, watches.added());
        let mut budget = shares * REMOVALS_PER_BATCH + added as usize;
        while budget > 0
            && let Some(mut detached) = self.removals.pop_front()
        {
            let before = detached.remaining();
            let is_done = watches.remove_detached(&mut detached, budget);
            budget = budget.saturating_sub(before - detached.remaining());
            if !is_done {
                self.removals.push_front(detached);
            }
        }
    }

    fn advance_read(&mut self, id: ConnId, clients: &mut ClientTable, round: &mut Round<'_>) {
        // The connection is not read meanwhile, and its pings may not fit into the socket buffer.
        clients.touch(id);
        let Some(client) = clients.get_dirty(id) else { return };
        (client.deferred, client.last_activity) = (false, round.received);
        if let Some(job) = client.conn.advance_long_read(round) {
            self.running += 1;
            let sent = self.reader.send((job, client.conn.peer()));
            assert!(sent.is_ok(), "the reader thread has exited");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Condvar;

    use super::*;
    use crate::base::mailbox::{UNBOUNDED, mailbox};
    use crate::tree::{Seed, WatchKind};

    #[test]
    fn removals_keep_pace_with_clients_that_reconnect() {
        let mut deferred = Deferred::new(mailbox(UNBOUNDED, Condvar::new()).0);
        let mut watches = Watches::new(Seed::default());
        for conn in 0..20 {
            for i in 0..1_000 {
                watches.add(&format!("/{i}"), WatcherId(conn), WatchKind::Data);
            }
            deferred.advance_removals(1, &mut watches);
            deferred.remove_watches(ConnId(conn), &mut watches);
            assert_eq!(watches.count(), 1_000 - REMOVALS_PER_BATCH);
        }
        deferred.advance_removals(1, &mut watches);
        assert_eq!(watches.count(), 1_000 - 2 * REMOVALS_PER_BATCH);
    }
}
