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
}

impl SyncAttempts {
    pub fn judge(&mut self, link: LinkId, silence_ms: i64) -> SyncProgress {
        if self.link.replace(link) != Some(link) {
            self.count += 1;
        }
        if silence_ms > MAX_SILENCE_MS {
            SyncProgress::Stalled
        } else if self.count > MAX_ATTEMPTS {
            SyncProgress::Repeating
        } else {
            SyncProgress::Advancing
        }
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
        let verdicts = seen.map(|(link, silence_ms)| attempts.judge(link, silence_ms));
        assert_eq!(verdicts, [Advancing, Stalled, Advancing, Advancing, Repeating]);
    }
}
