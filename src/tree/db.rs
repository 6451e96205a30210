//! The tree and its watches behind one lock made for many readers. I/O threads read, each at its
//! own shard; the commit thread writes, at all of them. Java: `ZKDatabase`.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};

use crossbeam_utils::sync::{ShardedLock, ShardedLockReadGuard, ShardedLockWriteGuard};

use super::{DataTree, NodeId, Watches};
use crate::base::memory_gauge::MemoryGauge;
use crate::base::memory_limit::MemoryLimit;

/// What the lock guards.
#[derive(Debug)]
pub struct DbState {
    pub tree: DataTree,
    watches: Mutex<Watches>,
    /// Called regularly during a long read of a frozen copy.
    checkpoint: fn(),
    /// Limits the replies to reads.
    pub(crate) memory: Arc<MemoryGauge>,
}

impl DbState {
    /// For readers, who register watches while they hold the read guard, so that no change can slip
    /// between what they read and the watch.
    pub fn watches(&self) -> MutexGuard<'_, Watches> {
        // A thread that panicked here left the tables half changed: nobody may go on with them.
        self.watches.lock().expect("the watch lock is not poisoned")
    }

    /// A frozen copy for one read, without watches. It has the ephemerals of `session` only, and
    /// shares the listing of `parent`.
    pub(crate) fn freeze_for_reads(&self, session: Option<i64>, parent: Option<NodeId>) -> Self {
        let watches = Mutex::new(Watches::new(self.tree.options().seed));
        let tree = self.tree.clone_for_reads(session, parent);
        Self { tree, watches, checkpoint: || (), memory: Arc::clone(&self.memory) }
    }

    pub(crate) fn set_checkpoint(&mut self, checkpoint: fn()) {
        self.checkpoint = checkpoint;
    }

    /// Returns a function to call for each step of a read. Every `steps` calls reach a checkpoint.
    pub(crate) fn checkpoints(&self, steps: usize) -> impl FnMut() {
        let mut left = steps;
        move || {
            left -= 1;
            if left == 0 {
                (self.checkpoint)();
                left = steps;
            }
        }
    }

    /// For the writer, who needs no lock. Tree and watches, both to be changed.
    pub fn split(&mut self) -> (&mut DataTree, &mut Watches) {
        let watches = self.watches.get_mut();
        // As above.
        (&mut self.tree, watches.expect("the watch lock is not poisoned"))
    }
}

/// The database of a server.
#[derive(Debug)]
pub struct Db {
    state: ShardedLock<DbState>,
    /// Held by the writer while it waits for `state`. That lock wakes a writer but does not reserve
    /// itself for it, so a reader that locks in a loop would starve the writer.
    turnstile: Mutex<()>,
    /// Spares readers the turnstile. It affects only fairness.
    writer_waits: AtomicBool,
}

impl Db {
    pub fn new(tree: DataTree, watches: Watches) -> Self {
        let watches = Mutex::new(watches);
        let memory = Arc::new(MemoryGauge::new(MemoryLimit::NONE));
        let state = ShardedLock::new(DbState { tree, watches, checkpoint: || (), memory });
        Self { state, turnstile: Mutex::new(()), writer_waits: AtomicBool::new(false) }
    }

    /// Must not be called by a thread that holds a guard.
    pub fn read(&self) -> ShardedLockReadGuard<'_, DbState> {
        if self.writer_waits.load(Relaxed) {
            drop(self.turnstile.lock());
        }
        // A writer that panicked left the tree half changed: nobody may read it.
        self.state.read().expect("no thread panicked while changing the tree")
    }

    pub fn write(&self) -> ShardedLockWriteGuard<'_, DbState> {
        let _turnstile = self.turnstile.lock();
        self.writer_waits.store(true, Relaxed);
        // As above.
        let state = self.state.write().expect("no thread panicked while changing the tree");
        self.writer_waits.store(false, Relaxed);
        state
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::{Seed, TreeOptions};

    #[test]
    fn a_reader_does_not_overtake_a_waiting_writer() {
        let db = Db::new(DataTree::new(TreeOptions::default()), Watches::new(Seed::default()));
        for zxid in 1..50 {
            std::thread::scope(|scope| {
                let guard = db.read();
                scope.spawn(|| db.write().tree.set_last_zxid(zxid));
                while !db.writer_waits.load(Relaxed) {
                    std::thread::yield_now();
                }
                drop(guard);
                assert_eq!(db.read().tree.last_zxid(), zxid);
            });
        }
    }
}
