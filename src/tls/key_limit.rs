//! Limits how much one key encrypts. TLS 1.3 renews its keys and ChaCha20 needs no limit, but a
//! TLS 1.2 connection with AES-GCM must eventually be replaced.
//!
//! rustls allows it 2^24 records, assuming that each has the full 2^10 AES blocks. The underlying
//! bound is on the sum of blocks and records, and most of our records are tiny. Counting that sum
//! keeps the same safety margin, and allows over 100 times as many typical records.

use std::io;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use rustls::crypto::CipherSuiteCommon;
use rustls::crypto::aws_lc_rs::DEFAULT_CIPHER_SUITES;
use rustls::{CipherSuite, SupportedCipherSuite, Tls12CipherSuite};

use crate::base::sys;

const MAX_BLOCKS: u64 = 1 << 34;
const BLOCK_BYTES: usize = 16;
const RECORD_BYTES: usize = 1 << 14;
/// The time that a peer gets to reconnect and resync before the next connection is closed.
const RENEWAL_INTERVAL_MS: i64 = 60_000;

/// When this process may close another connection.
static NEXT_RENEWAL: AtomicI64 = AtomicI64::new(i64::MIN);

/// The suites that need a [`KeyLimit`], which replaces the record limit of rustls.
static LIMITED: LazyLock<Vec<Tls12CipherSuite>> = LazyLock::new(|| {
    let limited = |suite: &SupportedCipherSuite| match *suite {
        SupportedCipherSuite::Tls12(suite) if suite.common.confidentiality_limit < u64::MAX => {
            let common = CipherSuiteCommon { confidentiality_limit: u64::MAX, ..suite.common };
            Some(Tls12CipherSuite { common, ..*suite })
        }
        _ => None,
    };
    DEFAULT_CIPHER_SUITES.iter().filter_map(limited).collect()
});

pub(super) fn applies_to(suite: CipherSuite) -> bool {
    LIMITED.iter().any(|limited| limited.common.suite == suite)
}

/// All cipher suites in order of preference: those with a limit come last.
pub(super) fn cipher_suites() -> Vec<SupportedCipherSuite> {
    let unlimited = DEFAULT_CIPHER_SUITES.iter().copied().filter(|it| !applies_to(it.suite()));
    unlimited.chain(LIMITED.iter().map(SupportedCipherSuite::Tls12)).collect()
}

/// The use of one connection's sending key, in AES blocks.
#[derive(Debug)]
pub(super) struct KeyLimit {
    pub used: u64,
    /// Random, because the links of an ensemble carry the same traffic and must not close together.
    renewal_due: u64,
}

impl KeyLimit {
    pub fn new() -> Self {
        let jitter = u64::from_ne_bytes(sys::random()) % (MAX_BLOCKS / 4);
        Self { used: 0, renewal_due: MAX_BLOCKS / 2 + jitter }
    }

    /// Counts one write.
    pub fn add(&mut self, bytes: usize) {
        self.used += (bytes.div_ceil(BLOCK_BYTES) + bytes.div_ceil(RECORD_BYTES)) as u64;
    }

    /// Fails, and keeps failing, once the connection must close.
    pub fn check(&mut self) -> io::Result<()> {
        match self.is_reached(&NEXT_RENEWAL, sys::monotonic_ms) {
            true => Err(io::Error::other("TLS 1.2 key limit reached")),
            false => Ok(()),
        }
    }

    fn is_reached(&mut self, next_renewal: &AtomicI64, now: impl Fn() -> i64) -> bool {
        let take_turn = |next| (now() >= next).then(|| now() + RENEWAL_INTERVAL_MS);
        if (self.renewal_due..MAX_BLOCKS).contains(&self.used)
            && next_renewal.fetch_update(Relaxed, Relaxed, take_turn).is_ok()
        {
            log::info!(
                "TLS 1.2 key limit reached: closing one connection to renew its AES-GCM key. To \
                 avoid this, enable TLSv1.3 on both sides"
            );
            self.used = MAX_BLOCKS;
        }
        self.used >= MAX_BLOCKS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: usize = 1 << 30;

    #[test]
    fn small_records_count_by_their_size() {
        let mut limit = KeyLimit::new();
        [0, 1, 100, RECORD_BYTES + 1].into_iter().for_each(|bytes| limit.add(bytes));
        assert_eq!(limit.used, 2 + 8 + 1_027);
    }

    #[test]
    fn links_with_the_same_traffic_close_one_at_a_time_until_the_hard_limit() {
        let (mut links, next) = ([(); 4].map(|()| KeyLimit::new()), AtomicI64::new(0));
        assert!(links.iter().any(|link| link.renewal_due != links[0].renewal_due));
        let mut closed_after = |gib, now| {
            links.iter_mut().for_each(|link| (0..gib).for_each(|_| link.add(GIB)));
            links.each_mut().map(|link| link.is_reached(&next, || now))
        };
        assert_eq!(closed_after(127, 0), [false; 4]);
        assert_eq!(closed_after(65, 0), [true, false, false, false]);
        assert_eq!(closed_after(1, 59_999), [true, false, false, false]);
        assert_eq!(closed_after(1, 60_000), [true, true, false, false]);
        assert_eq!(closed_after(62, 60_000), [true; 4]);
    }
}
