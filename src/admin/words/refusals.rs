//! Rate-limits the warning about rejected four-letter words, so that a frequent health probe cannot
//! flood the log.

use std::collections::HashMap;
use std::net::IpAddr;

/// The minimum time between warnings about the same command and client address.
const INTERVAL_MS: i64 = 60_000;
/// The number of command and address pairs tracked. Further pairs are not logged.
const MAX_TRACKED: usize = 1_024;

#[derive(Debug, Default)]
pub struct Refusals {
    last_logged: HashMap<(IpAddr, [u8; 4]), i64>,
}

impl Refusals {
    /// Whether to log this rejection. `now` is in milliseconds.
    pub fn should_log(&mut self, peer: IpAddr, word: [u8; 4], now: i64) -> bool {
        if self
            .last_logged
            .get(&(peer, word))
            .is_some_and(|last_logged| now - last_logged < INTERVAL_MS)
        {
            return false;
        }
        if self.last_logged.len() >= MAX_TRACKED {
            self.last_logged.retain(|_, last_logged| now - *last_logged < INTERVAL_MS);
        }
        if self.last_logged.len() >= MAX_TRACKED {
            return false;
        }
        self.last_logged.insert((peer, word), now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_once_a_minute_per_command_and_address() {
        let (a, b) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        let mut refusals = Refusals::default();
        let table = [
            (a, b"mntr", 0, true),
            (a, b"mntr", 59_999, false),
            (a, b"conf", 1, true),
            (b, b"mntr", 1, true),
            (a, b"mntr", 60_000, true),
            (a, b"mntr", 60_001, false),
        ];
        for (peer, word, now, expected) in table {
            assert_eq!(refusals.should_log(peer, *word, now), expected, "{peer} {word:?} {now}");
        }
    }

    #[test]
    fn a_full_table_evicts_expired_entries() {
        let mut refusals = Refusals::default();
        let peer = |i: usize| IpAddr::from((i as u32).to_be_bytes());
        (0..MAX_TRACKED).for_each(|i| assert!(refusals.should_log(peer(i), *b"mntr", 0)));
        assert!(!refusals.should_log(peer(MAX_TRACKED), *b"mntr", 1));
        assert!(refusals.should_log(peer(MAX_TRACKED), *b"mntr", INTERVAL_MS));
        assert_eq!(refusals.last_logged.len(), 1);
    }
}
