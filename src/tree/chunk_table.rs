//! The chunks of a slab, in copy-on-write groups. Cloning a pointer is a cache miss, so a view
//! shares whole groups, and the first write to a group clones the pointers to its chunks.

use std::ops::{Index, IndexMut};
use std::sync::Arc;

use super::chunk::Chunk;

/// The number of chunks in a group.
pub(super) const GROUP: usize = 64;

#[derive(Debug, Clone, Default)]
pub(super) struct ChunkTable {
    groups: Vec<Arc<[Chunk; GROUP]>>,
    len: usize,
}

impl ChunkTable {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn push(&mut self, chunk: Chunk) {
        let index = self.len;
        if index.is_multiple_of(GROUP) {
            self.groups.push(Arc::new(std::array::from_fn(|_| Chunk::released())));
        }
        self[index] = chunk;
        self.len += 1;
    }
}

impl Index<usize> for ChunkTable {
    type Output = Chunk;

    #[inline]
    fn index(&self, index: usize) -> &Chunk {
        &self.groups[index / GROUP][index % GROUP]
    }
}

impl IndexMut<usize> for ChunkTable {
    /// Afterwards, the chunk's own reference counts show whether a view shares it.
    #[inline]
    fn index_mut(&mut self, index: usize) -> &mut Chunk {
        &mut Arc::make_mut(&mut self.groups[index / GROUP])[index % GROUP]
    }
}
