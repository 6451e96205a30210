//! How often to try again what fails again and again, and how often to say so: soon at first, then
//! after longer and longer pauses. A connection that breaks as soon as it is up has failed, too:
//! only one that has lasted begins the pauses anew.

use std::time::{Duration, Instant};

use super::log_limiter::LogLimiter;

/// What has lasted for so many of the longest pauses has not failed.
const LASTS: u32 = 10;

/// Pauses that double from the first to the last.
#[derive(Debug)]
pub struct Backoff {
    first: Duration,
    last: Duration,
    next: Duration,
}

impl Backoff {
    pub fn new(first: Duration, last: Duration) -> Self {
        Self { first, last, next: first }
    }

    /// How long to wait now.
    pub fn pause(&mut self) -> Duration {
        let pause = self.next;
        self.next = (pause * 2).min(self.last);
        pause
    }

    /// A connection that was there for so long is lost. Whether it had lasted.
    pub fn lost_after(&mut self, life: Duration) -> bool {
        let lasted = life >= self.last * LASTS;
        if lasted {
            self.next = self.first;
        }
        lasted
    }
}

/// The released form of [`LogLimiter::per_minute`]. Its clock starts at the first call.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct Seldom(Option<(Instant, LogLimiter)>);

impl Seldom {
    pub fn is_due(&mut self, now: Instant) -> bool {
        let (origin, limiter) = self.0.get_or_insert((now, LogLimiter::per_minute()));
        limiter.allows(now.duration_since(*origin).as_millis() as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn only_what_has_lasted_begins_the_pauses_anew() {
        let mut backoff = Backoff::new(50 * MS, 300 * MS);
        let mut pauses = |lives: [u32; 5]| {
            lives.map(|life| {
                backoff.lost_after(life * MS);
                backoff.pause().as_millis()
            })
        };
        assert_eq!(pauses([0, 0, 0, 2_999, 1]), [50, 100, 200, 300, 300]);
        assert_eq!(pauses([3_000, 0, 3_000, 3_000, 0]), [50, 100, 50, 50, 100]);
    }

    #[test]
    fn the_same_is_told_once_a_minute() {
        let (mut seldom, start) = (Seldom::default(), Instant::now());
        let told = (0..150).filter(|s| seldom.is_due(start + Duration::from_secs(*s)));
        assert_eq!(told.collect::<Vec<_>>(), [0, 60, 120]);
    }
}
