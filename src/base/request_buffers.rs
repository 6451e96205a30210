//! Returns the buffers of small requests from the commit thread to the I/O threads, in batches.
//!
//! All threads share one malloc arena, so allocating on one thread and freeing on another takes its
//! lock twice per request. Reuse has no effect on any result, so pure code may use this module.

use std::cell::RefCell;
use std::mem;
use std::sync::LazyLock;

use crossbeam_channel::{Receiver, Sender};

use super::cache;

/// The largest size in glibc's per-thread cache.
const MAX_LENGTH: usize = 1024;
const BATCH_BUFFERS: usize = 32;
/// The channel holds 2 MB at most.
const BATCHES: usize = 64;

type Batch = Vec<Box<[u8]>>;

static RETURNED: LazyLock<(Sender<Batch>, Receiver<Batch>)> =
    LazyLock::new(|| crossbeam_channel::bounded(BATCHES));

thread_local! {
    /// The batch that this thread fills or empties.
    static BATCH: RefCell<Batch> = const { RefCell::new(Vec::new()) };
}

pub(crate) fn copy(bytes: &[u8]) -> Box<[u8]> {
    // A buffer of another length is freed into this thread's cache, where malloc needs no lock.
    let Some(mut buffer) = take().filter(|buffer| buffer.len() == bytes.len()) else {
        return bytes.into();
    };
    buffer.copy_from_slice(bytes);
    buffer
}

pub(crate) fn recycle(buffer: Box<[u8]>) {
    if buffer.len() > MAX_LENGTH {
        return;
    }
    BATCH.with_borrow_mut(|batch| {
        batch.push(buffer);
        if batch.len() >= BATCH_BUFFERS {
            // If the channel is full, the batch is freed.
            let _ = RETURNED.0.try_send(mem::replace(batch, Vec::with_capacity(BATCH_BUFFERS)));
        }
    });
}

fn take() -> Option<Box<[u8]>> {
    BATCH.with_borrow_mut(|batch| {
        if batch.is_empty() {
            *batch = RETURNED.1.try_recv().ok()?;
            cache::prefetch(batch.iter().map(|buffer| &**buffer));
        }
        batch.pop()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_has_only_the_new_content() {
        for new in [&b""[..], b"n", b"new", b"newer"] {
            recycle(Box::from(*b"old"));
            assert_eq!(&*copy(new), new);
        }
    }

    #[test]
    fn a_thread_keeps_only_small_buffers_and_less_than_a_batch() {
        recycle(vec![0; MAX_LENGTH + 1].into());
        assert_eq!(BATCH.with_borrow(Vec::len), 0);
        (0..=2 * BATCHES * BATCH_BUFFERS).for_each(|_| recycle(Box::from(*b"old")));
        assert_eq!(BATCH.with_borrow(Vec::len), 1);
    }
}
