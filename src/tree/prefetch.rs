//! Loads znodes into the CPU cache before a batch of requests needs them.
//!
//! A lookup is a chain of three dependent cache misses: the index, the znode and its content. Here
//! each step is done for a whole group of paths, so that the misses of different paths overlap.

use std::hint::black_box;

use super::data_tree::DataTree;
use super::index::{PREFETCH_GROUP, hash_path};
use super::node::{NodeId, Znode};
use crate::base::cache;

impl DataTree {
    /// Prefetches the znodes of the first [`PREFETCH_GROUP`] paths. Has no visible effect.
    pub(crate) fn prefetch<'a>(&self, paths: impl Iterator<Item = &'a [u8]>) {
        let ids = self.index.prefetch(paths.map(|path| hash_path(self.options.seed, path)));
        black_box(ids.iter().flatten().fold(0, |sum, id| sum ^ self.node(*id).digest));
        cache::prefetch(ids.iter().flatten().map(|id| self.node(*id).block()));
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
