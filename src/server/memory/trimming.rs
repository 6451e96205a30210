//! Returns freed memory to the operating system. glibc would keep it indefinitely, because small
//! live allocations pin the top of the heap.
//!
//! Asking glibc how much is free would walk the heap under its lock. The thread watches the *slack*
//! instead: what the process uses beyond its znodes, watches and client buffers.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use super::heap;
use crate::admin::host;
use crate::base::memory_gauge::MemoryGauge;
use crate::net::Clients;
use crate::tree::Db;

/// The growth of the slack that causes a trim. Below a memory limit of 1 GB, it is reduced in
/// proportion, and so is the idle interval.
const TRIM_BYTES: usize = 32 << 20;
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The polling interval while memory is short or is being freed.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);
/// Unless memory is short, the thread rests this many times as long as a trim took.
const REST: u32 = 4;
/// Slack that was in use at the last trim may be free by now. That is tried after this many times
/// the duration of the trim, and this many idle intervals.
const RETRY_SPACING: u32 = 200;
const RETRY_INTERVALS: u32 = 5;

/// Starts the thread, which runs until the process exits.
pub fn start(db: Arc<Db>, clients: Clients, gauge: Arc<MemoryGauge>) -> std::io::Result<()> {
    let total = gauge.limit().total().unwrap_or(usize::MAX);
    let step = (total / 32).clamp(TRIM_BYTES / 8, TRIM_BYTES) as i64;
    let idle = IDLE_INTERVAL.mul_f64(step as f64 / TRIM_BYTES as f64);
    let watch = move || {
        let mut lowest = 0;
        let mut last = 0;
        let mut retry_at = Instant::now();
        loop {
            let now = slack(&db, &clients).unwrap_or(last);
            let is_busy = now > last + (1 << 20) || gauge.is_short();
            let mut pause = if is_busy { BUSY_INTERVAL } else { idle };
            last = now;
            lowest = now.min(lowest);
            let started = Instant::now();
            if now > lowest + step || (now > step && started >= retry_at) {
                heap::trim();
                let took = started.elapsed();
                retry_at = started + (took * RETRY_SPACING).max(idle * RETRY_INTERVALS);
                lowest = slack(&db, &clients).map_or(now, |after| after.min(now));
                last = lowest;
                if !gauge.is_short() {
                    pause = pause.max(took * REST);
                }
            }
            thread::sleep(pause);
        }
    };
    thread::Builder::new().name("memory".into()).spawn(watch).map(drop)
}

/// In bytes. It can be negative, since the counts are estimates. `None` while watches are being
/// removed: that is in random order, so their pages become free only at the end.
fn slack(db: &Db, clients: &Clients) -> Option<i64> {
    let used = host::anonymous_bytes()?;
    let buffers = clients.buffered_bytes();
    let state = db.read();
    let watches = state.watches();
    let counted = buffers + state.tree.memory_bytes() + watches.memory_bytes();
    (!watches.has_detached()).then_some(used as i64 - counted as i64)
}
