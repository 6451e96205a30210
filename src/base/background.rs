//! Long jobs that give way to everything else: what a learner needs to be given all there is.

use std::cell::Cell;
use std::hint::black_box;
use std::io;
use std::sync::Once;
use std::thread;
use std::time::Instant;

use crate::base::{disk_calls, sys};

/// How a long job competes for the CPU.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Priority {
    /// Clients hardly notice the job. It also gives way to every other process on the host, so this
    /// is wrong for work that a server must finish before it can serve or stop.
    Low,
    Normal,
}

/// Runs a job and returns its result. At low priority it gets a thread of its own, because a thread
/// cannot raise its priority again.
pub(crate) fn run<T: Send>(
    name: &str,
    priority: Priority,
    job: impl FnOnce() -> T + Send,
) -> io::Result<T> {
    static WARNING: Once = Once::new();
    if priority == Priority::Normal {
        return Ok(job());
    }
    let job = || {
        if let Err(e) = sys::lower_thread_priority() {
            WARNING.call_once(|| {
                log::warn!("Failed to lower the priority of the {name} thread: {e}");
            });
        }
        job()
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().name(name.into());
        let done = thread.spawn_scoped(scope, disk_calls::inherit(job))?.join();
        Ok(done.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

/// Lets a thread that waits for this core run. Otherwise a thread that wakes up can wait for the
/// next scheduler tick, which is milliseconds away. The caller must hold no lock.
///
/// A thread runs for at least as long as it last waited, so yielding at most halves its speed.
pub(crate) fn yield_cpu() {
    thread_local!(static NOT_BEFORE: Cell<Option<Instant>> = const { Cell::new(None) });
    merge_freed_blocks();
    let start = Instant::now();
    if NOT_BEFORE.get().is_none_or(|time| time <= start) {
        thread::yield_now();
        NOT_BEFORE.set(Some(start + 2 * start.elapsed()));
    }
}

/// glibc merges freed small blocks at the next large allocation, under the lock of their arena. If
/// that comes only after a long job, it takes milliseconds.
pub(crate) fn merge_freed_blocks() {
    black_box(Vec::<u8>::with_capacity(4096));
}

/// Marks a step of a long job, such as one path of a listing. Every few steps it calls
/// [`yield_cpu`], so the caller must hold no lock.
pub(crate) fn step() {
    const STEPS_PER_YIELD: u32 = 1024;
    thread_local!(static STEPS: Cell<u32> = const { Cell::new(0) });
    STEPS.set((STEPS.get() + 1) % STEPS_PER_YIELD);
    if STEPS.get() == 0 {
        yield_cpu();
    }
}

/// Sorts in place, with a [`step`] per comparison.
pub(crate) fn sort<T: Ord>(items: &mut [T]) {
    items.sort_unstable_by(|a, b| {
        step();
        a.cmp(b)
    });
}
