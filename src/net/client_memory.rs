//! Applies the limits on buffers and watches to the connections of an I/O thread.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

use log::Level;

use super::buffer_budget::{BufferBudget, Usage, Verdict};
use super::client_table::{Client, ClientTable};
use super::connection::Fate;
use super::mail::Mail;
use super::round::{Round, Tally};
use super::view::ServerView;
use crate::base::mailbox::Sender;
use crate::base::memory_limit::MemoryLimit;
use crate::pipeline::ConnId;

/// How often an I/O thread calls [`ClientMemory::check`] while it is busy or memory is scarce.
pub const MEMORY_CHECK_MS: i64 = 5;
/// The name of the limit in `refused_clients_total`.
const SETTING: &str = "memoryLimitMb";

/// Shared by the I/O threads.
pub struct ClientMemory {
    /// The memory of the watches at the last check, and how much they may take.
    watch_bytes: AtomicUsize,
    watch_limit: AtomicUsize,
    budget: Mutex<BufferBudget>,
    /// Copies of the budget's state that need no lock.
    is_scarce: AtomicBool,
    is_half_full: AtomicBool,
    writes_are_full: AtomicBool,
    mailboxes: Vec<Sender<Mail>>,
}

impl ClientMemory {
    pub fn new(limit: MemoryLimit, mailboxes: Vec<Sender<Mail>>) -> Self {
        let budget = Mutex::new(BufferBudget::new(limit.margin(), limit.requests()));
        let (is_scarce, is_half_full, writes_are_full) = Default::default();
        Self {
            watch_bytes: 0.into(),
            watch_limit: limit.margin().into(),
            budget,
            is_scarce,
            is_half_full,
            writes_are_full,
            mailboxes,
        }
    }

    /// Sets the limits after a measurement. `available` is what all processes together have left.
    pub fn adapt(&self, server: &ServerView, available: usize) {
        let limit = server.memory_limit();
        let free = server.memory.free();
        self.change(|budget| {
            budget.available = (available < free).then_some(available);
            budget.set_spare(limit.for_buffers(free), limit.is_short(free));
        });
        // These give way to watches.
        let transient =
            self.buffered_bytes() + server.peer_queues.load(Relaxed) + server.memory.outdated();
        let spare = limit.for_watches(free + transient);
        // Otherwise the limit stays, since new watches can reuse the memory of removed ones.
        if spare > 0 {
            self.watch_limit.store(self.watch_bytes.load(Relaxed) + spare, Relaxed);
        }
    }

    fn watch_limit(&self, limit: MemoryLimit, tree_bytes: usize) -> usize {
        let Some(total) = limit.total() else { return usize::MAX };
        let beside_tree = limit.for_watches(total.saturating_sub(tree_bytes));
        self.watch_limit.load(Relaxed).min(beside_tree).max(limit.margin())
    }

    fn budget(&self) -> MutexGuard<'_, BufferBudget> {
        self.budget.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn buffered_bytes(&self) -> usize {
        self.budget().bytes()
    }

    pub fn is_scarce(&self) -> bool {
        self.is_scarce.load(Relaxed)
    }

    /// Gives input to a client that is queued for flushing.
    pub fn feed(&self, client: &mut Client, bytes: &[u8], round: &mut Round<'_>) {
        client.conn.set_memory_state(self.is_scarce(), self.writes_are_full.load(Relaxed));
        client.conn.feed(bytes, round);
        self.update(client, round);
    }

    /// Reports a change in the usage of a client that is queued for flushing.
    pub fn update(&self, client: &mut Client, round: &mut Round<'_>) {
        let mut usage = client.conn.buffer_usage();
        if usage.events > client.reported.events && self.is_half_full.load(Relaxed) {
            // The rest of the burst might not fit. The write does not block, and the tree's lock
            // stays held, so that the commit thread cannot add events faster than they are sent.
            client.write(usize::MAX);
            client.conn.record_progress(client.readable, round.now);
            usage = client.conn.buffer_usage();
        }
        if usage != client.reported {
            self.report(client, usage, round.tally);
        }
    }

    /// Follows each flush. Only then is it known that a client has stalled, and not this thread.
    pub fn after_flush(&self, client: &mut Client, now: i64, tally: &mut Tally) {
        client.conn.record_progress(client.readable, now);
        let usage = client.conn.buffer_usage();
        if usage == Usage::default() && client.reported == usage {
            return;
        }
        self.report(client, usage, tally);
        client.conn.set_memory_state(self.is_scarce(), self.writes_are_full.load(Relaxed));
        client.may_read_ahead = !self.is_half_full.load(Relaxed);
        let id = Some(client.conn.id());
        let is_first = self.is_scarce() && self.budget().first_to_close() == id;
        if is_first && self.budget().stalled(now) == id {
            self.evict(client, tally);
            self.probe_stalled(now);
        }
    }

    /// Changes the budget, and passes the consequences on to all I/O threads.
    fn change<T>(&self, change: impl FnOnce(&mut BufferBudget) -> T) -> T {
        let mut budget = self.budget();
        let result = change(&mut budget);
        self.is_half_full.store(budget.is_half_full(), Relaxed);
        self.is_scarce.store(budget.is_scarce(), Relaxed);
        self.writes_are_full.store(budget.writes_are_full(), Relaxed);
        let to_notify = std::mem::take(&mut budget.to_notify);
        drop(budget);
        to_notify.into_iter().for_each(|conn| self.request_flush(conn));
        result
    }

    fn report(&self, client: &mut Client, usage: Usage, tally: &mut Tally) {
        client.reported = usage;
        match self.change(|budget| budget.report(client.conn.id(), usage)) {
            Verdict::Unchanged => {}
            Verdict::Granted => client.conn.grant_memory(),
            Verdict::Close => self.evict(client, tally),
        }
    }

    fn evict(&self, client: &mut Client, tally: &mut Tally) {
        let limit = self.budget().limit();
        tally.refused.push((SETTING, client.conn.peer().ip()));
        client.conn.close(
            Level::Warn,
            format_args!(
                "Client buffers are full (limit {} bytes): this client holds {} bytes, and has \
                 gone longest without progress. Check it, or raise {SETTING}",
                limit,
                client.reported.bytes()
            ),
        );
        client.conn.discard_buffers();
        client.is_evicted = true;
        self.report(client, Usage::default(), tally);
    }

    fn request_flush(&self, conn: ConnId) {
        // Fails only during shutdown.
        let _ = self.mailboxes[conn.io_thread()].send(Mail::Flush(conn));
    }

    fn probe_stalled(&self, now: i64) {
        let stalled = self.budget().stalled(now);
        stalled.into_iter().for_each(|conn| self.request_flush(conn));
    }

    /// Looks for a stalled client, and closes those with the most watches if there are too many.
    /// Rejecting a watch instead would be unsafe: clients ignore the result of setWatches.
    pub fn check(&self, clients: &mut ClientTable, round: &mut Round<'_>) {
        let state = round.view.state;
        self.watch_bytes.store(state.watches().memory_bytes(), Relaxed);
        self.probe_stalled(round.now);
        let limit = self.watch_limit(round.server.memory_limit(), state.tree.memory_bytes());
        let largest = state.watches().over_limit(limit);
        for (watcher, bytes) in largest {
            let conn = ConnId(watcher.0);
            match clients.get_dirty(conn) {
                Some(client) if client.conn.fate() == Fate::Dead => {}
                Some(client) => {
                    round.tally.refused.push((SETTING, client.conn.peer().ip()));
                    client.conn.close(
                        Level::Warn,
                        format_args!(
                            "Too many watches (limit {limit} bytes): this client has the most, \
                             {bytes} bytes. Check it for a watch leak, or raise {SETTING}"
                        ),
                    );
                }
                // Its own thread will come to the same result.
                None => self.mailboxes[conn.io_thread()].ring(),
            }
        }
    }
}
