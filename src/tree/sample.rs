//! What remains of a tree while its replacement is loaded: some of its znodes, without data. They
//! are copied, so that all memory of the tree becomes free.

use super::footprint::znode_bytes;
use super::index::{Index, hash_path};
use super::node::{NodeId, Znode};
use super::slab::Slab;
use crate::base::hash::{IdMap, Seed};

pub(super) struct Sample {
    pub slab: Slab,
    pub index: Index,
    pub root: NodeId,
    /// It has the znodes whose czxid is a multiple of this, and their ancestors.
    pub step: usize,
    pub bytes: usize,
}

impl Sample {
    /// Takes about `bytes` of memory. Only the znode `whole` keeps its data.
    pub fn of(old: &Slab, root: NodeId, whole: Option<NodeId>, seed: Seed, bytes: usize) -> Self {
        let size = |id| znode_bytes(old.get(id).name_bytes().len());
        let step = old.subtree(root).map(size).sum::<usize>().div_ceil(bytes.max(1));
        let copy = |id| {
            let node = old.get(id);
            let data = node.data().filter(|_| Some(id) == whole);
            Znode::new(node.name(), node.kind(), data, node.acl_id(), &node.persisted())
        };
        let mut slab = Slab::default();
        let mut index = Index::new();
        let mut new_ids = IdMap::with_hasher(seed);
        new_ids.insert(root, slab.add(copy(root)));
        let is_sampled = |id: &NodeId| old.get(*id).persisted().czxid % step as i64 == 0;
        for id in old.subtree(root).filter(is_sampled).chain(whole) {
            let line = std::iter::successors(Some(id), |id| old.get(*id).parent());
            let missing: Vec<_> = line.take_while(|id| !new_ids.contains_key(id)).collect();
            for id in missing.into_iter().rev() {
                let new = slab.add(copy(id));
                slab.link(new_ids[&old.get(id).parent], new);
                index.insert(hash_path(seed, old.path_of(id)), new, |_| false);
                new_ids.insert(id, new);
            }
        }
        Self { slab, index, root: new_ids[&root], step, bytes: new_ids.into_keys().map(size).sum() }
    }
}
