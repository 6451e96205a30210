//! Returns the memory of znodes, watches and client buffers to the operating system. glibc would
//! keep it indefinitely, because small live allocations pin the top of the heap. Trimming blocks
//! every thread that allocates, so it runs in small steps, as soon as enough memory is free.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use crate::base::memory_limit::MemoryLimit;
use crate::base::sys;
use crate::net::Clients;
use crate::tree::Db;

/// The minimum number of bytes per trim, which takes a few milliseconds. Below a memory limit of
/// 1 GB, it is reduced in proportion, and so is the idle interval.
const TRIM_BYTES: usize = 32 << 20;
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The polling interval while the tree is shrinking.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);
/// Measuring the free memory also blocks allocation, for tens of milliseconds in a fragmented heap.
/// Unless the tree has shrunk, the next measurement waits this many times as long as the last took.
const MEASUREMENT_SPACING: u32 = 10_000;

/// Starts the thread, which runs until the process exits.
pub fn start(db: Arc<Db>, clients: Clients, limit: MemoryLimit) -> std::io::Result<()> {
    let step =
        limit.total().map_or(TRIM_BYTES, |total| (total / 32).clamp(TRIM_BYTES / 8, TRIM_BYTES));
    let idle = IDLE_INTERVAL.mul_f64(step as f64 / TRIM_BYTES as f64);
    let watch = move || {
        let mut baseline = Baseline(sys::free_memory());
        let mut pause = idle;
        let mut due = Instant::now();
        let mut peak = 0;
        let mut size = 0;
        let mut client_peak = 0;
        loop {
            thread::sleep(pause);
            let (watches, is_removing) = watch_memory(&db);
            let of_clients = watches + clients.buffered_bytes();
            client_peak = of_clients.max(client_peak);
            // Watches are removed in random order, so their pages become free only at the end.
            if !is_removing && client_peak - of_clients >= step.max(client_peak / 4) {
                sys::give_back_memory();
                client_peak = of_clients;
            }
            let before = std::mem::replace(&mut size, db.read().tree.snapshot_bytes());
            pause = if size + (1 << 20) < before { BUSY_INTERVAL } else { idle };
            peak = size.max(peak);
            let start = Instant::now();
            if (start < due || is_removing) && peak - size < step as u64 / 4 {
                continue;
            }
            let free = sys::free_memory();
            peak = size;
            due = start + start.elapsed() * MEASUREMENT_SPACING;
            if baseline.has_grown(free, step as u32) {
                sys::give_back_memory();
                baseline = Baseline(sys::free_memory());
            }
        }
    };
    thread::Builder::new().name("memory".into()).spawn(watch).map(drop)
}

/// The bytes of the watches, and whether some are being removed.
fn watch_memory(db: &Db) -> (usize, bool) {
    let state = db.read();
    let watches = state.watches();
    (watches.memory_bytes(), watches.has_detached())
}

/// The lowest amount of free heap since the last trim, modulo 4 GB. Trimmed memory still counts as
/// free.
struct Baseline(u32);

impl Baseline {
    fn has_grown(&mut self, free: u32, by: u32) -> bool {
        let more = free.wrapping_sub(self.0) as i32;
        if more < 0 {
            self.0 = free;
        }
        more > by as i32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reusing_trimmed_memory_lowers_the_baseline() {
        let mut baseline = Baseline(100);
        assert!(!baseline.has_grown(105, 10) && baseline.has_grown(111, 10));
        assert!(!baseline.has_grown(50, 10) && baseline.has_grown(61, 10));
        let mut baseline = Baseline(u32::MAX - 2);
        assert!(
            !baseline.has_grown(5, 10) && baseline.has_grown(9, 10),
            "the counter wraps at 4 GB"
        );
    }
}
