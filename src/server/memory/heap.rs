//! Trims the heap: returns the pages of its gaps to the operating system.
//!
//! `malloc_trim` makes a system call for every gap while it blocks all allocation. A large heap is
//! therefore trimmed in steps: each gap is allocated, and its pages are discarded without a lock.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use crate::base::memory_limit::MemoryLimit;
use crate::base::{background, sys};

/// A heap up to this size is trimmed at once.
const SMALL_HEAP: usize = 512 << 20;
const LARGEST_BLOCK: usize = 1 << 20;
const SMALLEST_BLOCK: usize = 4 << 10;
/// The most that the allocator adds to a block.
const OVERHEAD: usize = 32;

static START: LazyLock<usize> = LazyLock::new(sys::heap_end);
static IS_TRIMMING: AtomicBool = AtomicBool::new(false);

/// With a heap for each thread, a rewritten znode cannot reuse the memory of one that another
/// thread has loaded, so a tree can take twice its size. Call before the first thread starts.
pub(in crate::server) fn configure() {
    sys::use_one_heap();
    LazyLock::force(&START);
}

fn is_small() -> bool {
    sys::heap_end().saturating_sub(*START) <= SMALL_HEAP
}

/// Whether a trim may block all threads: it is brief, or writes are about to be refused.
pub(super) fn may_trim_at_once(limit: MemoryLimit, free: usize) -> bool {
    is_small() || free < limit.margin() / 2 * 3
}

/// Whether [`trim`] holds the gaps, so that nothing can be moved into them.
pub(super) fn is_trimming() -> bool {
    IS_TRIMMING.load(Relaxed)
}

/// May take long, but blocks other threads only briefly.
pub(in crate::server) fn trim() {
    if is_small() {
        return sys::give_back_memory();
    }
    IS_TRIMMING.store(true, Relaxed);
    let end = sys::heap_end();
    // These are freed first, or other threads would have to extend the heap during every trim.
    free(take_gaps(LARGEST_BLOCK, end));
    let sizes = std::iter::successors(Some(LARGEST_BLOCK), |size| Some(size - size / 16));
    let sizes = sizes.skip(1).take_while(|size| *size > SMALLEST_BLOCK);
    let taken: Vec<_> = sizes.map(|size| take_gaps(size, end)).collect();
    taken.into_iter().for_each(free);
    IS_TRIMMING.store(false, Relaxed);
}

/// Allocates the gaps of about `size` bytes below the address `end`, and discards their pages.
fn take_gaps(size: usize, end: usize) -> Vec<Vec<u8>> {
    let mut blocks = Vec::new();
    let mut previous_end = 0;
    loop {
        let mut block = Vec::<u8>::new();
        if block.try_reserve_exact(size).is_err() {
            return blocks;
        }
        sys::discard_pages(block.spare_capacity_mut());
        let start = block.as_ptr().addr();
        // glibc takes the smallest gap that fits. One that fits twice was trimmed in larger blocks.
        let is_same_gap = start.wrapping_sub(previous_end) <= OVERHEAD;
        if is_same_gap && size < LARGEST_BLOCK {
            blocks.pop();
            return blocks;
        }
        previous_end = start + size;
        if start < *START || previous_end > end {
            return blocks;
        }
        blocks.push(block);
        background::step();
    }
}

fn free(blocks: Vec<Vec<u8>>) {
    blocks.into_iter().for_each(|_| background::step());
}
