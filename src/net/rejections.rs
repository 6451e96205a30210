//! Logs rejected client connections, at most once per second.

use crate::base::log_limiter::LogLimiter;

pub const RATE: LogLimiter = LogLimiter::every(1_000);

/// Logs a warning if the limiter allows it, with the number of rejections since the previous one.
pub fn warn(limiter: &mut LogLimiter, now: i64, message: &str) {
    if !limiter.allows(now) {
        return;
    }
    match limiter.take_suppressed() {
        0 => log::warn!("{message}"),
        n => log::warn!("{message} ({} rejections since the previous message)", n + 1),
    }
}
