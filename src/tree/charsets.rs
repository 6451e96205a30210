//! The digests that a Java server computes outside a UTF-8 locale.
//!
//! Java hashes paths in its default charset, with `?` for each character that the charset lacks
//! (ZOOKEEPER-3915). Digests in US-ASCII and ISO-8859-1 are verified exactly. Others cannot be.

use super::digest::{digest_with_stat, is_exempt};
use crate::wire::StatPersisted;

/// The highest code points of US-ASCII and ISO-8859-1.
const CHARSETS: [u8; 2] = [0x7f, 0xff];

/// Whether a znode's digest depends on the charset.
pub(super) fn depends_on_charset(path: &str) -> bool {
    !path.is_ascii() && !is_exempt(path)
}

/// For each charset, the tree's digest in it minus the digest in UTF-8.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct CharsetOffsets([i64; CHARSETS.len()]);

impl CharsetOffsets {
    /// Adds a znode if `sign` is 1, and removes it if `sign` is −1.
    pub fn count(&mut self, sign: i64, path: &str, data: Option<&[u8]>, stat: &StatPersisted) {
        if !depends_on_charset(path) {
            return;
        }
        let digest = |encoded: &[u8]| {
            let mut crc = crc32fast::Hasher::new();
            crc.update(encoded);
            crc.update(data.unwrap_or_default());
            digest_with_stat(path, crc.finalize(), stat)
        };
        let in_utf8 = digest(path.as_bytes());
        for (offset, highest) in self.0.iter_mut().zip(CHARSETS) {
            let encode = |c| u8::try_from(c).ok().filter(|byte| *byte <= highest).unwrap_or(b'?');
            let encoded: Vec<u8> = path.chars().map(encode).collect();
            *offset = offset.wrapping_add(sign * (digest(&encoded) - in_utf8));
        }
    }

    /// Whether `theirs` is the digest `ours` in one of the charsets.
    pub fn explain(&self, theirs: i64, ours: i64) -> bool {
        self.0.contains(&theirs.wrapping_sub(ours))
    }
}
