//! How much memory a tree takes. The estimate derives from counts and lengths, so it costs a write
//! one addition, and all replicas arrive at the same number.

use super::node::{SHARED_FROM, Znode};

/// A place in the slab and its slots in the index.
const PLACE_BYTES: usize = size_of::<Znode>() + 12;
/// The packed stat, the allocator's overhead, and an entry in a set such as that of ephemerals.
const BLOCK_BYTES: usize = 52;
/// The three further allocations of a large znode.
const SHARED_BYTES: usize = 96;

/// The memory of a znode whose name and data have `content` bytes together.
pub(crate) fn znode_bytes(content: usize) -> usize {
    PLACE_BYTES + BLOCK_BYTES + content + if content < SHARED_FROM { 0 } else { SHARED_BYTES }
}
