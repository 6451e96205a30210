//! Rate-limits the log per call site, so that no client can fill the disk and a flood of one
//! message does not hide the others. Each call site has a token bucket. Call sites are fixed at
//! compile time, so memory use does not depend on what clients send.

use log::{Level, Record};

use crate::base::log_limiter::{KeyedLogLimiter, LogLimiter, Overflow};
use crate::net::FIRST_WRITE_TARGET;
use crate::pipeline::audit;

/// A call site may log 1,000 lines at once, and regains one line per second.
const RATE: LogLimiter = LogLimiter::every(1_000).with_burst(1_000);

/// Nothing else ties a change to a client's address, so that line has a higher limit.
const FIRST_WRITES_PER_SECOND: i64 = 200;
const FIRST_WRITES_AT_ONCE: i64 = 5_000;

pub(super) fn rate_of(record: &Record) -> LogLimiter {
    if record.target() != FIRST_WRITE_TARGET {
        return RATE;
    }
    LogLimiter::every(1_000 / FIRST_WRITES_PER_SECOND).with_burst(FIRST_WRITES_AT_ONCE)
}

/// Creates the token buckets of all call sites.
pub(super) const fn per_call_site() -> KeyedLogLimiter<CallSite> {
    KeyedLogLimiter::new(RATE, usize::MAX, Overflow::Suppress)
}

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

#[cfg(test)]
mod tests {
    use super::*;

    const SITE: CallSite = CallSite { line: Some(1), level: Level::Warn, module: "m", file: None };

    fn flood(limiter: &mut KeyedLogLimiter<CallSite>, now: i64) -> usize {
        (0..5_000).filter(|_| limiter.allows(SITE, now)).count()
    }

    #[test]
    fn a_burst_is_followed_by_one_line_per_second() {
        let mut limiter = per_call_site();
        let allowed = [0, 999, 1_000, 11_000, 86_400_000].map(|ms| flood(&mut limiter, ms));
        assert_eq!(allowed, [1_000, 0, 1, 10, 1_000]);
        assert_eq!(limiter.take_suppressed(), [(SITE, 25_000 - 2_011)]);
        assert!(limiter.take_suppressed().is_empty());
    }

    #[test]
    fn a_flood_does_not_affect_other_call_sites() {
        let (mut limiter, now) = (per_call_site(), 0);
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
