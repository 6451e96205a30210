//! Measures the memory of the process, more often the less is free, and follows changes of the
//! limit. It waits for no other thread.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use super::detection::{self, Cgroups};
use super::heap;
use crate::admin::host;
use crate::base::memory_gauge::MemoryGauge;
use crate::base::memory_limit::MemoryLimit;
use crate::base::sys;
use crate::net::Clients;

/// Memory is assumed to fill at most half as fast as this.
const BYTES_PER_MS: usize = 4 << 20;
const MIN_INTERVAL: Duration = Duration::from_millis(2);
const MAX_INTERVAL: Duration = Duration::from_secs(1);
/// The statistics of a large cgroup are costly to read.
const AVAILABLE_INTERVAL: Duration = Duration::from_millis(20);
/// Trimming blocks allocation. Unless the process grows, the next waits this many times as long.
const TRIM_SPACING: u32 = 50;

struct Monitor {
    gauge: Arc<MemoryGauge>,
    cgroups: Cgroups,
    statistics: Option<PathBuf>,
    limit: MemoryLimit,
    next_detection: Instant,
    next_trim: Instant,
    /// The lowest use since the last trim.
    lowest: usize,
}

/// Starts the thread, which runs until the process exits.
pub(in crate::server) fn start(gauge: Arc<MemoryGauge>, clients: Clients) -> io::Result<()> {
    let limit = gauge.limit();
    if limit == MemoryLimit::NONE {
        return Ok(());
    }
    let mut monitor = Monitor {
        gauge,
        cgroups: Cgroups::of_process(),
        statistics: None,
        limit,
        next_detection: Instant::now(),
        next_trim: Instant::now(),
        lowest: 0,
    };
    let run = move || {
        let mut used = 0;
        let mut available = usize::MAX;
        let mut next_reading = Instant::now();
        loop {
            monitor.follow_limit();
            used = monitor.used_after_trim().unwrap_or(used);
            monitor.gauge.record(monitor.total(), used);
            if Instant::now() >= next_reading {
                available = monitor.cgroups.available();
                next_reading = Instant::now() + AVAILABLE_INTERVAL;
            }
            clients.adapt_to_free_memory(available);
            let left = monitor.gauge.free().min(available);
            let interval = Duration::from_millis((left / BYTES_PER_MS) as u64);
            thread::sleep(interval.clamp(MIN_INTERVAL, MAX_INTERVAL));
        }
    };
    thread::Builder::new().name("memory-monitor".into()).spawn(run).map(drop)
}

impl Monitor {
    fn total(&self) -> usize {
        self.limit.total().unwrap_or(usize::MAX)
    }

    fn follow_limit(&mut self) {
        if self.limit.is_configured() || Instant::now() < self.next_detection {
            return;
        }
        self.next_detection = Instant::now() + MAX_INTERVAL;
        self.statistics = self.cgroups.statistics_file();
        let (limit, source) = self.cgroups.detect_limit();
        // No limit is found while the process is out of file descriptors.
        if limit != self.limit && limit != MemoryLimit::NONE {
            self.limit = limit;
            detection::log_limit(limit, source);
        }
    }

    fn used(&self) -> Option<usize> {
        let stat = self.statistics.as_ref().and_then(|path| fs::read_to_string(path).ok());
        let kernel = stat.map_or(0, |stat| detection::kernel_bytes(&stat));
        Some(host::anonymous_bytes()? as usize + kernel)
    }

    /// Returns freed memory first if it matters, so that it does not count as used.
    fn used_after_trim(&mut self) -> Option<usize> {
        let used = self.used()?;
        self.lowest = self.lowest.min(used);
        let started = Instant::now();
        let has_grown = used > self.total() / 2 && used > self.lowest + self.limit.margin();
        let free = self.total().saturating_sub(used);
        let is_short = self.limit.is_short(free);
        let is_due = has_grown || (is_short && started >= self.next_trim);
        if !is_due || !heap::may_trim_at_once(self.limit, free) {
            return Some(used);
        }
        sys::give_back_memory();
        self.next_trim = started + (started.elapsed() * TRIM_SPACING).min(MAX_INTERVAL);
        self.lowest = self.used()?;
        Some(self.lowest)
    }
}
