//! Loads memory into the CPU cache. Misses overlap if many buffers are loaded in one loop, whereas
//! code that meets them one by one waits for each.

use std::hint::black_box;

/// Loads the first cache lines of each buffer. Has no visible effect.
pub(crate) fn prefetch<'a>(buffers: impl Iterator<Item = &'a [u8]>) {
    let touch = |bytes: &[u8]| match bytes.len().checked_sub(1) {
        Some(last) => bytes[0] ^ bytes[last.min(64)] ^ bytes[last.min(128)] ^ bytes[last.min(192)],
        None => 0,
    };
    black_box(buffers.fold(0, |sum, bytes| sum ^ touch(bytes)));
}
