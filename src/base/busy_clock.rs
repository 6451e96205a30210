//! How long the commit and log threads have worked, to explain a slow request.

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use super::sys;

pub static COMMIT: BusyClock = BusyClock(AtomicI64::new(0));
pub static LOG: BusyClock = BusyClock(AtomicI64::new(0));

/// A clock that runs while one thread works. Its lowest bit is set meanwhile. The other bits are
/// the total, less the start of the work in progress, so that one load reads a consistent state.
pub struct BusyClock(AtomicI64);

impl BusyClock {
    pub fn measure<T>(&self, work: impl FnOnce() -> T) -> T {
        self.0.fetch_add(1 - 2 * sys::monotonic_ms(), Relaxed);
        let result = work();
        self.0.fetch_add(2 * sys::monotonic_ms() - 1, Relaxed);
        result
    }

    /// Includes the work in progress.
    pub fn total_ms(&self) -> i64 {
        let state = self.0.load(Relaxed);
        let is_running = state & 1 == 1;
        (state >> 1) + if is_running { sys::monotonic_ms() } else { 0 }
    }
}
