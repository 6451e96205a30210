//! Rate-limits the log per call site, so that no client can fill the disk and a flood of one
//! message does not hide the others. Each call site has a token bucket. Call sites are fixed at
//! compile time, so memory use does not depend on what clients send.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use log::{Level, Record};

use crate::pipeline::audit;

/// Lines that a call site may log at once.
const BURST: u32 = 1_000;
/// Time in which a call site regains one line.
const REFILL: Duration = Duration::from_secs(1);

/// A logging statement, at one level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CallSite {
    pub line: Option<u32>,
    pub level: Level,
    pub module: &'static str,
    file: Option<&'static str>,
}

/// Whether limits apply to the record. The audit log and debugging output must be complete.
pub(super) fn applies_to(record: &Record) -> bool {
    record.level() <= Level::Info && record.target() != audit::TARGET
}

impl CallSite {
    pub fn of(record: &Record) -> Self {
        Self {
            line: record.line(),
            level: record.level(),
            module: record.module_path_static().unwrap_or_default(),
            file: record.file_static(),
        }
    }
}

/// The token buckets of all call sites.
pub(super) struct Limiter {
    /// When each bucket will be full again.
    full_at: BTreeMap<CallSite, Instant>,
    suppressed: BTreeMap<CallSite, u64>,
}

impl Limiter {
    pub const fn new() -> Self {
        Self { full_at: BTreeMap::new(), suppressed: BTreeMap::new() }
    }

    /// Takes a token if there is one; otherwise counts the line as suppressed.
    pub fn allows(&mut self, site: CallSite, now: Instant) -> bool {
        let full_at = self.full_at.entry(site).or_insert(now);
        let debt = full_at.saturating_duration_since(now) + REFILL;
        if debt > REFILL * BURST {
            *self.suppressed.entry(site).or_default() += 1;
            return false;
        }
        *full_at = now + debt;
        true
    }

    /// Returns the number of lines suppressed at each call site since the previous call.
    pub fn take_suppressed(&mut self) -> BTreeMap<CallSite, u64> {
        std::mem::take(&mut self.suppressed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SITE: CallSite = CallSite { line: Some(1), level: Level::Warn, module: "m", file: None };

    fn flood(limiter: &mut Limiter, now: Instant) -> usize {
        (0..5_000).filter(|_| limiter.allows(SITE, now)).count()
    }

    #[test]
    fn a_burst_is_followed_by_one_line_per_second() {
        let (mut limiter, start) = (Limiter::new(), Instant::now());
        let allowed = [0, 999, 1_000, 11_000, 86_400_000]
            .map(|ms| flood(&mut limiter, start + Duration::from_millis(ms)));
        assert_eq!(allowed, [1_000, 0, 1, 10, 1_000]);
        assert_eq!(limiter.take_suppressed(), [(SITE, 25_000 - 2_011)].into());
        assert!(limiter.take_suppressed().is_empty());
    }

    #[test]
    fn a_flood_does_not_affect_other_call_sites() {
        let (mut limiter, now) = (Limiter::new(), Instant::now());
        flood(&mut limiter, now);
        assert!(limiter.allows(CallSite { line: Some(2), ..SITE }, now));
        assert!(limiter.allows(CallSite { file: Some("other.rs"), ..SITE }, now));
        assert!(limiter.allows(CallSite { level: Level::Error, ..SITE }, now));
    }

    #[test]
    fn audit_and_debug_records_are_exempt() {
        for level in Level::iter() {
            let limited =
                |target| applies_to(&Record::builder().level(level).target(target).build());
            assert_eq!(limited("net"), !matches!(level, Level::Debug | Level::Trace));
            assert!(!limited(audit::TARGET));
        }
    }
}
