//! Loads znodes into the CPU cache before a batch of requests needs them.
//!
//! A lookup is a chain of three dependent cache misses: the index, the znode and its content. Here
//! each step is done for a whole group of paths, so that the misses of different paths overlap.

use std::hint::black_box;

use super::data_tree::DataTree;
use super::index::hash_path;
use super::node::{NodeId, Znode};
use crate::base::cache;

/// The number of znodes that are loaded together.
pub(crate) const PREFETCH_GROUP: usize = 32;

impl DataTree {
    /// Prefetches the znodes of the first [`PREFETCH_GROUP`] paths. Has no visible effect.
    pub(crate) fn prefetch<'a>(&self, paths: impl Iterator<Item = &'a [u8]>) {
        let (mut hashes, mut ids) = ([0; PREFETCH_GROUP], [self.root; PREFETCH_GROUP]);
        let hash = |(hash, path): (&mut u64, _)| *hash = hash_path(self.options.seed, path);
        let len = hashes.iter_mut().zip(paths).map(hash).count();
        if len < 2 {
            return;
        }
        let (hashes, ids) = (&hashes[..len], &mut ids[..len]);
        black_box(hashes.iter().fold(0, |sum, hash| sum ^ self.index.touch(*hash)));
        for (id, hash) in ids.iter_mut().zip(hashes) {
            *id = self.index.find(*hash, |_| true).unwrap_or(self.root);
        }
        black_box(ids.iter().fold(0, |sum, id| sum ^ self.node(*id).digest));
        cache::prefetch(ids.iter().map(|id| self.node(*id).block()));
    }

    /// Visits the children of a znode, oldest first, and prefetches their names.
    pub(crate) fn for_each_child(&self, id: NodeId, mut each: impl FnMut(&Znode)) {
        let mut children = self.child_ids(id).map(|child| self.node(child)).peekable();
        while let Some(&first) = children.peek() {
            let mut group = [first; PREFETCH_GROUP];
            let len = group.iter_mut().zip(&mut children).map(|(to, child)| *to = child).count();
            black_box(group[..len].iter().fold(0, |sum, child| sum ^ child.acl_id().0));
            group[..len].iter().for_each(|child| each(child));
        }
    }
}
