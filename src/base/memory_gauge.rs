//! The memory limit and the last measurement of free memory, for all threads. Sizes are in bytes.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use super::memory_limit::MemoryLimit;

/// At any moment, slowed writes would take this long to fill the memory that views may still use.
const SECONDS_TO_FILL: f64 = 16.0;
/// Well below session timeouts, since pings wait for earlier writes.
const MAX_WRITE_DELAY: Duration = Duration::from_millis(500);

/// A smaller reservation always succeeds, so that operators can see what takes the memory.
const SMALL_BYTES: usize = 256 << 10;

/// The bytes that could not be reserved.
#[derive(Debug)]
pub(crate) struct NoMemory(usize);

impl fmt::Display for NoMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Not enough free memory: this listing needs {} KB. Retry later", self.0 >> 10)
    }
}

impl std::error::Error for NoMemory {}

#[derive(Debug)]
pub(crate) struct MemoryGauge {
    is_configured: bool,
    total: AtomicUsize,
    free: AtomicUsize,
    /// The versions of znodes that only frozen views need.
    outdated: AtomicUsize,
}

impl MemoryGauge {
    pub fn new(limit: MemoryLimit) -> Self {
        let total = limit.total().unwrap_or(usize::MAX);
        let is_configured = limit.is_configured();
        Self { is_configured, total: total.into(), free: total.into(), outdated: 0.into() }
    }

    pub fn limit(&self) -> MemoryLimit {
        let total = self.total.load(Relaxed);
        if self.is_configured {
            MemoryLimit::configured(total)
        } else {
            MemoryLimit::detected(total)
        }
    }

    pub fn free(&self) -> usize {
        self.free.load(Relaxed)
    }

    pub fn record(&self, total: usize, used: usize) {
        self.total.store(total, Relaxed);
        self.free.store(total.saturating_sub(used), Relaxed);
    }

    pub fn outdated(&self) -> usize {
        self.outdated.load(Relaxed)
    }

    pub fn record_outdated(&self, bytes: usize) {
        if self.outdated() != bytes {
            self.outdated.store(bytes, Relaxed);
        }
    }

    /// Counts `bytes` as used until the next measurement, unless that would exhaust the memory.
    pub fn reserve(&self, bytes: usize) -> Result<(), NoMemory> {
        let take = |free: usize| {
            let left = free.saturating_sub(bytes);
            (!self.limit().is_exhausted(left)).then_some(left)
        };
        let is_granted = bytes < SMALL_BYTES
            || self.limit() == MemoryLimit::NONE
            || self.free.fetch_update(Relaxed, Relaxed, take).is_ok();
        if is_granted { Ok(()) } else { Err(NoMemory(bytes)) }
    }

    pub fn is_short(&self) -> bool {
        self.limit().is_short(self.free())
    }

    pub fn is_exhausted(&self) -> bool {
        self.limit().is_exhausted(self.free())
    }

    /// Whether memory is short, and the end of all frozen views would help.
    pub fn views_are_costly(&self) -> bool {
        self.is_costly(self.outdated())
    }

    fn is_costly(&self, bytes: usize) -> bool {
        self.is_short() && bytes > self.limit().margin() / 2
    }

    pub fn views_must_end(&self) -> bool {
        self.is_exhausted() && self.views_are_costly()
    }

    /// How long to wait after logging `bytes`, so that frozen views can end in time. What is
    /// `queued` for peers counts too, since a learner takes it only after its snapshot.
    pub fn write_delay(&self, bytes: u64, queued: usize) -> Option<Duration> {
        let held = if self.outdated() > 0 { self.outdated() + queued } else { 0 };
        self.is_costly(held).then(|| {
            let left = self.limit().for_views(self.free()).max(1);
            Duration::from_secs_f64(bytes as f64 / left as f64 * SECONDS_TO_FILL)
                .min(MAX_WRITE_DELAY)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_add_up_until_the_next_measurement() {
        let gauge = MemoryGauge::new(MemoryLimit::detected(256 << 20));
        for _ in 0..2 {
            gauge.record(256 << 20, 220 << 20);
            assert_eq!(
                [20 << 20, 1 << 20, 1].map(|bytes| gauge.reserve(bytes).is_ok()),
                [true, false, true]
            );
        }
    }

    #[test]
    fn writes_are_slowed_before_views_end_and_only_if_that_helps() {
        let gauge = MemoryGauge::new(MemoryLimit::detected(256 << 20));
        let rows = [
            (220, 99, None, false),
            (232, 9, Some(125), false),
            (236, 9, Some(250), false),
            (245, 9, Some(500), true),
            (255, 1, None, false),
        ];
        for (used, outdated, delay, must_end) in rows {
            gauge.record(256 << 20, used << 20);
            gauge.record_outdated(outdated << 20);
            assert_eq!(gauge.write_delay(64 << 10, 0), delay.map(Duration::from_millis));
            assert_eq!(gauge.views_must_end(), must_end);
        }
        assert!(gauge.write_delay(1, 9 << 20).is_some());
        gauge.record_outdated(0);
        assert!(gauge.write_delay(1, 9 << 20).is_none(), "a slow peer alone slows nothing");
    }
}
