//! Logs the progress of a long transfer between leader and learner.

use crate::base::log_limiter::LogLimiter;
use crate::base::sys;
use crate::quorum::leader::LinkId;

const LOG_INTERVAL_MS: i64 = 10_000;

/// Counts transferred bytes and logs the total every ten seconds.
pub struct TransferProgress {
    id: LinkId,
    what: &'static str,
    bytes: usize,
    limiter: LogLimiter,
}

impl TransferProgress {
    /// `what` follows the size in the message, as in "12 MB of the snapshot sent".
    pub fn new(id: LinkId, what: &'static str) -> Self {
        Self::started_at(sys::monotonic_ms(), id, what)
    }

    fn started_at(now: i64, id: LinkId, what: &'static str) -> Self {
        let limiter = LogLimiter::every(LOG_INTERVAL_MS).not_before(now + LOG_INTERVAL_MS);
        Self { id, what, bytes: 0, limiter }
    }

    pub fn add(&mut self, bytes: usize) {
        if let Some(message) = self.record(bytes, sys::monotonic_ms()) {
            log::info!("{message}");
        }
    }

    /// Adds `bytes` to the total and returns the message, if one is due.
    fn record(&mut self, bytes: usize, now: i64) -> Option<String> {
        self.bytes += bytes;
        let (id, megabytes, what) = (self.id, self.bytes >> 20, self.what);
        let message = || format!("Synchronization in progress on link {id}: {megabytes} MB {what}");
        self.limiter.allows(now).then(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_logged_every_ten_seconds() {
        let mut progress = TransferProgress::started_at(0, 7, "sent");
        let record = |second: i64| Some((second, progress.record(1 << 20, second * 1_000)?));
        let messages: Vec<_> = (1..=29).filter_map(record).collect();
        let expected = |n| (n, format!("Synchronization in progress on link 7: {n} MB sent"));
        assert_eq!(messages, [10, 20].map(expected));
    }
}
