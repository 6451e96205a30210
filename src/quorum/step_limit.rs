//! How long one step of discovery or synchronization may take. Pure; times are in ms.

/// A step takes up to this many times Java's fsyncs: Java syncs no directories, and has no state
/// files.
pub(super) const FSYNC_FACTOR: i64 = 4;

/// `initLimit`, or twice the longest failed attempt, but at most [`FSYNC_FACTOR`] × `initLimit`.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct StepLimit {
    longest_failure: i64,
}

impl StepLimit {
    pub fn record_failure(&mut self, took: i64) {
        self.longest_failure = self.longest_failure.max(took);
    }

    pub fn ms(self, init_limit_ms: i64) -> i64 {
        (2 * self.longest_failure).min(FSYNC_FACTOR * init_limit_ms).max(init_limit_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_failures_raise_the_limit() {
        let mut limit = StepLimit::default();
        for (took, expected) in [(5_000, 10_000), (8_000, 16_000), (1, 16_000), (60_000, 40_000)] {
            limit.record_failure(took);
            assert_eq!(limit.ms(10_000), expected);
        }
    }
}
