//! Reuses the small buffers of transactions, on the thread that recycles them.
//!
//! A batch allocates and frees hundreds of buffers, while glibc caches seven of each size. The rest
//! take its slow path, and new znodes fragment the memory that they free. Whether a buffer is
//! reused has no effect on any result, so pure code may use this module.

use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::thread::LocalKey;

use super::cache;

const PREFETCH_GROUP: usize = 16;
const MAX_LENGTH: usize = 2048;
const BUCKETS: usize = 32;
/// A bucket is full at either limit, so each of the three pools holds about 8 MB at most.
const BUCKET_BUFFERS: usize = 4096;
const BUCKET_BYTES: usize = 256 << 10;
/// The capacities of the buffers for the packets of one link and batch, and how many are kept.
const PACKET_BYTES: RangeInclusive<usize> = 16 << 10..=64 << 10;
const PACKET_BUFFERS: usize = 8;

thread_local! {
    static PACKETS: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
    static STRINGS: RefCell<Pool<String>> = const { RefCell::new(Pool::new()) };
    static BOXED: RefCell<Pool<Box<[u8]>>> = const { RefCell::new(Pool::new()) };
    static SHARED: RefCell<Pool<Arc<[u8]>>> = const { RefCell::new(Pool::new()) };
}

/// Each bucket has a length, and buffers of exactly that length.
struct Pool<T>([(usize, Vec<T>); BUCKETS]);

impl<T: AsRef<[u8]>> Pool<T> {
    const fn new() -> Self {
        Self([const { (0, Vec::new()) }; BUCKETS])
    }

    fn take(&mut self, len: usize) -> Option<T> {
        let (bucket_len, buffers) = &mut self.0[len % BUCKETS];
        if *bucket_len != len {
            return None;
        }
        if buffers.len() % PREFETCH_GROUP == 0 {
            cache::prefetch(buffers.iter().rev().take(PREFETCH_GROUP).map(T::as_ref));
        }
        buffers.pop()
    }

    /// A buffer of another length evicts one from its bucket, so the most frequent length stays.
    fn put(&mut self, len: usize, buffer: T) {
        if len > MAX_LENGTH {
            return;
        }
        let (bucket_len, buffers) = &mut self.0[len % BUCKETS];
        if *bucket_len != len && buffers.pop().is_some() {
            return;
        }
        *bucket_len = len;
        if buffers.len() < BUCKET_BUFFERS && buffers.len() * len < BUCKET_BYTES {
            buffers.push(buffer);
        }
    }
}

/// The pools are gone while their thread exits, when a destructor may still decode a reply.
fn take<T: AsRef<[u8]>>(pool: &'static LocalKey<RefCell<Pool<T>>>, len: usize) -> Option<T> {
    pool.try_with(|pool| pool.borrow_mut().take(len)).ok()?
}

/// An empty string with exactly this capacity.
pub(crate) fn empty_string(capacity: usize) -> String {
    let mut string = take(&STRINGS, capacity).unwrap_or_else(|| String::with_capacity(capacity));
    // Only now, since an empty string would not have been prefetched.
    string.clear();
    string
}

pub(crate) fn string(text: &str) -> String {
    let mut string = empty_string(text.len());
    string.push_str(text);
    string
}

pub(crate) fn boxed(bytes: &[u8]) -> Box<[u8]> {
    let Some(mut buffer) = take(&BOXED, bytes.len()) else {
        return bytes.into();
    };
    buffer.copy_from_slice(bytes);
    buffer
}

pub(crate) fn shared(bytes: &[u8]) -> Arc<[u8]> {
    // The log thread or a link may still use a recycled buffer.
    if let Some(mut buffer) = take(&SHARED, bytes.len())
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

pub(crate) fn recycle_packets(mut buffer: Vec<u8>) {
    buffer.clear();
    PACKETS.with_borrow_mut(|spare| {
        if spare.len() < PACKET_BUFFERS && PACKET_BYTES.contains(&buffer.capacity()) {
            spare.push(buffer);
        }
    });
}

pub(crate) fn recycle_string(string: String) {
    STRINGS.with_borrow_mut(|pool| pool.put(string.capacity(), string));
}

pub(crate) fn recycle_boxed(buffer: Box<[u8]>) {
    BOXED.with_borrow_mut(|pool| pool.put(buffer.len(), buffer));
}

pub(crate) fn recycle_shared(buffer: Arc<[u8]>) {
    SHARED.with_borrow_mut(|pool| pool.put(buffer.len(), buffer));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_buffer_has_only_the_new_content() {
        let (text, bytes, arc) = (string("/old"), boxed(b"old"), shared(b"old"));
        let addresses = [text.as_ptr(), bytes.as_ptr(), arc.as_ptr()];
        recycle_string(text);
        recycle_boxed(bytes);
        recycle_shared(arc);
        let same_bucket = [7; 3 + BUCKETS];
        assert_eq!(*boxed(&same_bucket), same_bucket);
        let (text, bytes, arc) = (string("/new"), boxed(b"new"), shared(b"new"));
        assert_eq!((&*text, &*bytes, &*arc), ("/new", &b"new"[..], &b"new"[..]));
        assert_eq!([text.as_ptr(), bytes.as_ptr(), arc.as_ptr()], addresses);
    }

    #[test]
    fn a_buffer_that_is_still_shared_is_not_overwritten() {
        let in_use = shared(b"old");
        recycle_shared(Arc::clone(&in_use));
        assert_eq!((&*shared(b"new"), &*in_use), (&b"new"[..], &b"old"[..]));
    }

    #[test]
    fn a_pool_is_bounded_and_adapts_to_another_length() {
        let mut pool = Pool::new();
        for (len, kept) in [(BUCKETS, BUCKET_BUFFERS), (MAX_LENGTH, 128), (MAX_LENGTH + 1, 0)] {
            (0..5_000).for_each(|_| pool.put(len, vec![0_u8; len]));
            let taken: Vec<_> = std::iter::from_fn(|| pool.take(len)).collect();
            assert_eq!(taken, vec![vec![0; len]; kept]);
            taken.into_iter().for_each(|buffer| pool.put(len, buffer));
        }
    }
}
