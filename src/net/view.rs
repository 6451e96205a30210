//! What I/O threads must know about the server at once, without asking the commit thread.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicUsize};

use super::lease::PublishedLease;
use crate::base::background::Priority;
use crate::base::memory_gauge::MemoryGauge;
use crate::base::memory_limit::MemoryLimit;
use crate::wire::epoch_start;

/// Whether clients are served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Serving {
    /// Four-letter words are answered, and open connections pass every request to the commit
    /// thread. New connections are closed without a reply.
    No = 0,
    /// Only clients that asked for it: Java's `ReadOnlyZooKeeperServer`.
    ReadOnly = 1,
    Yes = 2,
}

/// Written by the commit thread, read by the I/O threads.
#[derive(Debug)]
pub struct ServerView {
    serving: AtomicU8,
    behind: AtomicBool,
    is_established: AtomicBool,
    epoch: AtomicI64,
    pub(crate) lease: PublishedLease,
    min_session_timeout_ms: i32,
    max_session_timeout_ms: i32,
    pub(crate) memory: Arc<MemoryGauge>,
    /// The bytes that are queued on all links to peers.
    pub(crate) peer_queues: Arc<AtomicUsize>,
}

impl ServerView {
    /// Not serving yet.
    pub fn new(min_session_timeout_ms: i32, max_session_timeout_ms: i32) -> Self {
        Self {
            serving: AtomicU8::new(Serving::No as u8),
            behind: AtomicBool::new(false),
            is_established: AtomicBool::new(false),
            epoch: AtomicI64::new(0),
            lease: PublishedLease::default(),
            min_session_timeout_ms,
            max_session_timeout_ms,
            memory: Arc::new(MemoryGauge::new(MemoryLimit::NONE)),
            peer_queues: Arc::default(),
        }
    }

    pub(crate) fn with_memory_limit(self, memory_limit: MemoryLimit) -> Self {
        Self { memory: Arc::new(MemoryGauge::new(memory_limit)), ..self }
    }

    pub(crate) fn memory_limit(&self) -> MemoryLimit {
        self.memory.limit()
    }

    pub fn serving(&self) -> Serving {
        match self.serving.load(Acquire) {
            0 => Serving::No,
            1 => Serving::ReadOnly,
            _ => Serving::Yes,
        }
    }

    /// Connections that exist are not touched: that takes a `ToIo::CloseAll`.
    pub fn set_serving(&self, serving: Serving) {
        self.serving.store(serving as u8, Release);
    }

    /// Sets whether this server's role handles requests, if only those of its learners.
    pub(crate) fn set_established(&self, is_established: bool) {
        self.is_established.store(is_established, Relaxed);
    }

    /// The priority of sending a snapshot. Without a quorum, all clients may be waiting for it.
    pub(crate) fn sync_priority(&self) -> Priority {
        if self.is_established.load(Relaxed) { Priority::Low } else { Priority::Normal }
    }

    /// Sets the established epoch in which this server serves.
    pub(crate) fn set_epoch(&self, epoch: i64) {
        self.epoch.store(epoch, Relaxed);
    }

    /// The zxid up to which a tree at `last_zxid` has every committed transaction. That includes
    /// all earlier epochs, even if a restore has discarded their transactions.
    pub(crate) fn complete_up_to(&self, last_zxid: i64) -> i64 {
        last_zxid.max(epoch_start(self.epoch.load(Relaxed)))
    }

    /// Whether so much waits for the log that nothing is to be taken in that can wait.
    pub fn is_behind(&self) -> bool {
        self.behind.load(Relaxed)
    }

    pub fn set_behind(&self, behind: bool) {
        if self.is_behind() != behind {
            self.behind.store(behind, Relaxed);
        }
    }

    /// The session time-out for a client that asked for `wanted` milliseconds.
    pub fn negotiate_timeout(&self, wanted: i32) -> i32 {
        wanted.max(self.min_session_timeout_ms).min(self.max_session_timeout_ms)
    }
}
