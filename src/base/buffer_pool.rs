//! Reuses the buffers of small transactions and of packets, on the thread that recycles them.
//!
//! A batch allocates and frees hundreds of buffers, while glibc caches seven of each size. The rest
//! take its slow path, and new znodes fragment the memory that they free. Whether a buffer is
//! reused has no effect on any result, so pure code may use this module.

use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::cache;

const PREFETCH_GROUP: usize = 16;
const MAX_LENGTH: usize = 2048;
/// The memory of the pool of transactions, and what a buffer takes besides its bytes.
const POOL_BYTES: usize = 1 << 20;
const BUFFER_OVERHEAD: usize = 64;
/// The capacities of the buffers for the packets of one link and batch, and how many are kept.
const PACKET_BYTES: RangeInclusive<usize> = 16 << 10..=64 << 10;
const PACKET_BUFFERS: usize = 8;

thread_local! {
    static PACKETS: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
    static SHARED: RefCell<Pool> = const { RefCell::new(Pool::new()) };
}

struct Pool {
    /// The index is the length of the buffers.
    by_length: Vec<Vec<Arc<[u8]>>>,
    bytes: usize,
}

impl Pool {
    const fn new() -> Self {
        Self { by_length: Vec::new(), bytes: 0 }
    }

    fn take(&mut self, len: usize) -> Option<Arc<[u8]>> {
        let buffers = self.by_length.get_mut(len)?;
        let buffer = buffers.pop()?;
        if buffers.len() % PREFETCH_GROUP == 0 {
            cache::prefetch(buffers.iter().rev().take(PREFETCH_GROUP).map(Arc::as_ref));
        }
        self.bytes -= len + BUFFER_OVERHEAD;
        Some(buffer)
    }

    /// A full pool is emptied, so that lengths which are no longer used do not stay.
    fn put(&mut self, buffer: Arc<[u8]>) {
        let len = buffer.len();
        if len > MAX_LENGTH {
            return;
        }
        if self.bytes > POOL_BYTES {
            *self = Self::new();
        }
        if self.by_length.len() <= len {
            self.by_length.resize_with(len + 1, Vec::new);
        }
        self.by_length[len].push(buffer);
        self.bytes += len + BUFFER_OVERHEAD;
    }
}

pub(crate) fn shared(bytes: &[u8]) -> Arc<[u8]> {
    // The log thread or a link may still use a recycled buffer.
    if let Some(mut buffer) = SHARED.with_borrow_mut(|pool| pool.take(bytes.len()))
        && let Some(exclusive) = Arc::get_mut(&mut buffer)
    {
        exclusive.copy_from_slice(bytes);
        return buffer;
    }
    bytes.into()
}

/// An empty buffer for the packets of one link and batch.
pub(crate) fn packets() -> Vec<u8> {
    PACKETS.with_borrow_mut(Vec::pop).unwrap_or_else(|| Vec::with_capacity(*PACKET_BYTES.start()))
}

/// Whether this is a buffer of the pool, and not an exact copy of one.
pub(crate) fn is_for_packets(buffer: &Vec<u8>) -> bool {
    buffer.len() < buffer.capacity() && PACKET_BYTES.contains(&buffer.capacity())
}

pub(crate) fn recycle_packets(mut buffer: Vec<u8>) {
    buffer.clear();
    PACKETS.with_borrow_mut(|spare| {
        if spare.len() < PACKET_BUFFERS && PACKET_BYTES.contains(&buffer.capacity()) {
            spare.push(buffer);
        }
    });
}

pub(crate) fn recycle_shared(buffer: Arc<[u8]>) {
    SHARED.with_borrow_mut(|pool| pool.put(buffer));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_buffer_has_only_the_new_content() {
        let old = shared(b"old");
        let address = old.as_ptr();
        recycle_shared(old);
        assert_eq!(*shared(b"longer"), *b"longer");
        let new = shared(b"new");
        assert_eq!((&*new, new.as_ptr()), (&b"new"[..], address));
    }

    #[test]
    fn a_buffer_that_is_still_shared_is_not_overwritten() {
        let in_use = shared(b"old");
        recycle_shared(Arc::clone(&in_use));
        assert_eq!((&*shared(b"new"), &*in_use), (&b"new"[..], &b"old"[..]));
    }

    #[test]
    fn a_pool_keeps_many_lengths_and_is_bounded() {
        let mut pool = Pool::new();
        let lengths = || (20..400).chain([MAX_LENGTH]);
        lengths().chain([MAX_LENGTH + 1]).for_each(|len| pool.put(vec![0_u8; len].into()));
        assert!(lengths().all(|len| pool.take(len) == Some(vec![0; len].into())));
        assert_eq!((pool.take(MAX_LENGTH + 1), pool.bytes), (None, 0));
        pool.put(vec![0].into());
        (0..5_000).for_each(|_| pool.put(vec![0; MAX_LENGTH].into()));
        let kept = std::iter::from_fn(|| pool.take(MAX_LENGTH)).count();
        assert!((1..=POOL_BYTES / MAX_LENGTH).contains(&kept) && pool.take(1).is_none());
    }
}
