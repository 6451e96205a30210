//! Long jobs that give way to everything else: what a learner needs to be given all there is.

use std::cell::Cell;
use std::hint::black_box;
use std::io;
use std::thread;
use std::time::Instant;

use crate::base::{disk_calls, sys};

/// Does a job when the machine has nothing better to do, so that clients hardly notice it; returns
/// when it is done. On a thread of its own: a priority once lowered stays low.
pub fn run<T: Send>(name: &str, job: impl FnOnce() -> T + Send) -> io::Result<T> {
    let job = || {
        // Without, it is only quicker than it should be.
        let _ = sys::lower_thread_priority();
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
