//! Decides whether the sync of a member that does not serve yet is getting anywhere.

use crate::quorum::leader::LinkId;

const MAX_SILENCE_MS: i64 = 10_000;
/// A sync that keeps starting over receives bytes all the time, and never finishes.
const MAX_ATTEMPTS: usize = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncProgress {
    Advancing,
    Stalled,
    Repeating,
}

/// The syncs that the health checks have seen since this server last served.
#[derive(Debug, Default)]
pub struct SyncAttempts {
    count: usize,
    link: Option<LinkId>,
    /// When a sync was last known to advance, on the replica's clock.
    advanced_at: Option<i64>,
}

impl SyncAttempts {
    pub fn judge(&mut self, link: LinkId, silence_ms: i64, now: i64) -> SyncProgress {
        if self.link.replace(link) != Some(link) {
            self.count += 1;
        }
        if self.count <= MAX_ATTEMPTS {
            self.advanced_at = Some(now - silence_ms);
        }
        if silence_ms > MAX_SILENCE_MS {
            SyncProgress::Stalled
        } else if self.count > MAX_ATTEMPTS {
            SyncProgress::Repeating
        } else {
            SyncProgress::Advancing
        }
    }

    /// How much of `roleless_ms` has passed since a sync last advanced. A short pause in a long
    /// sync must not look like a long outage.
    pub fn leaderless_ms(&self, roleless_ms: i64, now: i64) -> i64 {
        self.advanced_at.map_or(roleless_ms, |at| roleless_ms.min(now - at))
    }
}

#[cfg(test)]
mod tests {
    use super::SyncProgress::*;
    use super::*;

    #[test]
    fn silence_and_a_third_attempt_are_no_progress() {
        let mut attempts = SyncAttempts::default();
        let seen = [(1, 0), (1, 11_000), (1, 900), (2, 0), (3, 0)];
        let verdicts = seen.map(|(link, silence_ms)| attempts.judge(link, silence_ms, 0));
        assert_eq!(verdicts, [Advancing, Stalled, Advancing, Advancing, Repeating]);
    }

    #[test]
    fn the_time_without_a_leader_starts_when_a_sync_stops_advancing() {
        let mut attempts = SyncAttempts::default();
        assert_eq!(attempts.leaderless_ms(40_000, 40_000), 40_000);
        attempts.judge(1, 11_000, 100_000);
        assert_eq!(attempts.leaderless_ms(100_000, 100_000), 11_000);
        attempts.judge(2, 0, 110_000);
        attempts.judge(3, 0, 150_000);
        assert_eq!(attempts.leaderless_ms(150_000, 150_000), 40_000);
        assert_eq!(attempts.leaderless_ms(2_000, 160_000), 2_000, "it has served meanwhile");
    }
}
