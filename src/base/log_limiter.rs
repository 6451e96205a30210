//! Rate limits for log messages. Time is an argument, in milliseconds of any monotonic clock, so
//! pure layers can use them; threads pass `sys::monotonic_ms()`.

use std::collections::BTreeMap;

/// A token bucket for one message. It starts full.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogLimiter {
    interval_ms: i64,
    burst: i64,
    /// When the bucket will be full again.
    full_at: i64,
    suppressed: u64,
}

impl LogLimiter {
    /// Allows the first message, then one per interval.
    pub const fn every(interval_ms: i64) -> Self {
        Self { interval_ms, burst: 1, full_at: i64::MIN, suppressed: 0 }
    }

    /// The usual rate for a condition that persists.
    pub const fn per_minute() -> Self {
        Self::every(60_000)
    }

    /// Allows up to `burst` messages at once; each interval restores one.
    pub const fn with_burst(self, burst: i64) -> Self {
        Self { burst, ..self }
    }

    /// Suppresses every message until `start`. Apply this after [`Self::with_burst`].
    pub const fn not_before(self, start: i64) -> Self {
        Self { full_at: start + (self.burst - 1) * self.interval_ms, ..self }
    }

    /// Takes a token if there is one; otherwise counts the message as suppressed.
    pub fn allows(&mut self, now: i64) -> bool {
        let full_at = self.full_at.max(now) + self.interval_ms;
        if full_at - now > self.burst * self.interval_ms {
            self.suppressed += 1;
            return false;
        }
        self.full_at = full_at;
        true
    }

    /// Returns the number of messages suppressed since the previous call.
    pub fn take_suppressed(&mut self) -> u64 {
        std::mem::take(&mut self.suppressed)
    }
}

/// How a full [`KeyedLogLimiter`] treats a new key.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Overflow {
    /// Evicts the keys whose buckets have refilled. If there are none, suppresses the message.
    Suppress,
    /// Evicts all keys, so that no new message is lost.
    Reset,
}

/// One [`LogLimiter`] per key, in bounded memory.
#[derive(Debug)]
pub(crate) struct KeyedLogLimiter<K> {
    rate: LogLimiter,
    max_keys: usize,
    overflow: Overflow,
    by_key: BTreeMap<K, LogLimiter>,
}

impl<K: Ord> KeyedLogLimiter<K> {
    /// Each key starts with a copy of `rate`.
    pub const fn new(rate: LogLimiter, max_keys: usize, overflow: Overflow) -> Self {
        Self { rate, max_keys, overflow, by_key: BTreeMap::new() }
    }

    /// Applies [`LogLimiter::allows`] to the key's bucket.
    pub fn allows(&mut self, key: K, now: i64) -> bool {
        self.allows_at(self.rate, key, now)
    }

    /// As [`Self::allows`], for a key that has a rate of its own.
    pub fn allows_at(&mut self, rate: LogLimiter, key: K, now: i64) -> bool {
        if self.by_key.len() >= self.max_keys && !self.by_key.contains_key(&key) {
            match self.overflow {
                Overflow::Suppress => self.by_key.retain(|_, limiter| limiter.full_at > now),
                Overflow::Reset => self.by_key.clear(),
            }
            if self.by_key.len() >= self.max_keys {
                return false;
            }
        }
        self.by_key.entry(key).or_insert(rate).allows(now)
    }

    /// Returns the keys with messages suppressed since the previous call, and their counts.
    pub fn take_suppressed(&mut self) -> Vec<(K, u64)>
    where
        K: Clone,
    {
        let counts = self.by_key.iter_mut().map(|(key, limiter)| (key, limiter.take_suppressed()));
        counts.filter(|(_, count)| *count > 0).map(|(key, count)| (key.clone(), count)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds, of the first 150, in which one attempt per second succeeds.
    fn allowed_seconds(mut limiter: LogLimiter) -> Vec<i64> {
        (0..150).filter(|second| limiter.allows(second * 1_000)).collect()
    }

    #[test]
    fn allows_the_first_message_and_then_one_per_interval() {
        assert_eq!(allowed_seconds(LogLimiter::per_minute()), [0, 60, 120]);
        assert!(LogLimiter::per_minute().allows(-5), "the clock may have any origin");
    }

    #[test]
    fn allows_nothing_before_the_start() {
        let limiter = LogLimiter::per_minute();
        assert_eq!(allowed_seconds(limiter.not_before(5_000)), [5, 65, 125]);
        assert_eq!(allowed_seconds(limiter.with_burst(3).not_before(5_000)), [5, 65, 125]);
    }

    #[test]
    fn a_burst_refills_by_one_message_per_interval() {
        let mut limiter = LogLimiter::every(10).with_burst(5);
        let flood = |now| (0..20).filter(|_| limiter.allows(now)).count();
        assert_eq!([0, 9, 10, 40, 1_000].map(flood), [5, 0, 1, 3, 5]);
        assert_eq!([limiter.take_suppressed(), limiter.take_suppressed()], [86, 0]);
    }

    #[test]
    fn keys_are_limited_independently() {
        let mut limiter = KeyedLogLimiter::new(LogLimiter::every(10), 2, Overflow::Suppress);
        let attempts = [('a', 0), ('a', 9), ('b', 9), ('a', 10), ('a', 11)];
        let allowed = attempts.map(|(key, now)| limiter.allows(key, now));
        assert_eq!(allowed, [true, false, true, true, false]);
        assert_eq!(limiter.take_suppressed(), [('a', 2)]);
        assert_eq!(limiter.take_suppressed(), []);
    }

    #[test]
    fn the_number_of_keys_is_bounded() {
        for (overflow, expected) in [
            (Overflow::Suppress, [true, true, false, false, true]),
            (Overflow::Reset, [true, true, true, true, true]),
        ] {
            let mut limiter = KeyedLogLimiter::new(LogLimiter::every(10), 2, overflow);
            let attempts = [('a', 0), ('b', 0), ('c', 1), ('a', 2), ('d', 10)];
            assert_eq!(attempts.map(|(key, now)| limiter.allows(key, now)), expected);
            assert_eq!(limiter.by_key.len(), 1, "{overflow:?}");
        }
    }
}
