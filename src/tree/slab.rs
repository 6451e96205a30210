//! The nodes' places, in chunks that frozen views share.
//! Knows links and names, nothing of what a transaction means.

use std::sync::Arc;

use super::chunk::{CHUNK, Chunk};
use super::chunk_table::ChunkTable;
use super::node::{NodeId, Znode};

const ALL_VACANT: u64 = u64::MAX;
/// One step of merging ends after it has freed this many bytes.
const MERGE_BYTES: usize = 128 << 10;

#[derive(Debug, Default)]
pub(super) struct Slab {
    chunks: ChunkTable,
    /// For each chunk, a bit for each vacant place.
    vacant: Vec<u64>,
    /// The chunks that have a vacant place, and those that have copies.
    with_space: Vec<usize>,
    with_copies: Vec<usize>,
    outdated_bytes: usize,
    used: usize,
    /// Counts the views. It is dropped after their chunks.
    views: Arc<()>,
}

impl Slab {
    /// A copy that does not see later changes. It must not be changed itself.
    pub fn view(&self) -> Self {
        let views = Arc::clone(&self.views);
        Self { chunks: self.chunks.clone(), used: self.used, views, ..Self::default() }
    }

    fn has_views(&self) -> bool {
        Arc::strong_count(&self.views) > 1
    }

    /// Nodes that exist.
    pub fn len(&self) -> usize {
        self.used
    }

    #[inline]
    pub fn get(&self, id: NodeId) -> &Znode {
        self.chunks[id.0 as usize / CHUNK].get(id.0 as usize % CHUNK)
    }

    /// Whether a node's path is this one, which is not the root's.
    pub fn is_at(&self, id: NodeId, path: &str) -> bool {
        let mut rest = path.as_bytes();
        let mut node = self.get(id);
        while let Some(parent) = node.parent.some() {
            let above = rest.strip_suffix(node.name_bytes());
            match above.and_then(|above| above.strip_suffix(b"/")) {
                Some(above) => rest = above,
                None => return false,
            }
            node = self.get(parent);
        }
        rest.is_empty()
    }

    pub fn get_mut(&mut self, id: NodeId) -> &mut Znode {
        let index = id.0 as usize / CHUNK;
        let chunk = &mut self.chunks[index];
        let had_copies = chunk.has_copies();
        let before = self.outdated_bytes;
        let node = chunk.get_mut(id.0 as usize % CHUNK, &mut self.outdated_bytes);
        if !had_copies && self.outdated_bytes > before {
            self.with_copies.push(index);
        }
        node
    }

    /// The memory of the versions that only views need.
    pub fn outdated_bytes(&self) -> usize {
        self.outdated_bytes
    }

    pub fn can_merge(&self) -> bool {
        !self.with_copies.is_empty() && !self.has_views()
    }

    /// Frees some of the outdated versions, unless a view exists.
    pub fn merge_step(&mut self) {
        let goal = self.outdated_bytes.saturating_sub(MERGE_BYTES);
        while self.outdated_bytes > goal
            && self.can_merge()
            && let Some(index) = self.with_copies.pop()
        {
            self.outdated_bytes -= self.chunks[index].merge();
            self.release_if_unused(index);
        }
    }

    /// Moves about `bytes` of znodes, from chunk `from` on. Returns where to continue. A view
    /// ends the pass, since it would keep the old blocks.
    pub fn reallocate(&mut self, from: usize, bytes: usize) -> Option<usize> {
        if self.has_views() {
            return None;
        }
        let mut moved = 0;
        for index in from..self.chunks.len() {
            if moved >= bytes {
                return Some(index);
            }
            moved += self.chunks[index].reallocate();
        }
        None
    }

    fn is_unused(&self, index: usize) -> bool {
        self.vacant[index] == ALL_VACANT && !self.chunks[index].has_copies()
    }

    fn release_if_unused(&mut self, index: usize) {
        if self.is_unused(index) {
            self.chunks[index] = Chunk::released();
        }
    }

    /// Puts a node into a free place.
    pub fn add(&mut self, node: Znode) -> NodeId {
        if self.with_space.is_empty() {
            self.push(Chunk::released(), 0);
        }
        let index = self.with_space[self.with_space.len() - 1];
        if self.is_unused(index) {
            self.chunks[index] = Chunk::new(std::iter::empty());
        }
        let place = self.vacant[index].trailing_zeros() as usize;
        self.vacant[index] &= !(1 << place);
        if self.vacant[index] == 0 {
            self.with_space.pop();
        }
        let id = NodeId((index * CHUNK + place) as u32);
        *self.get_mut(id) = node;
        self.used += 1;
        id
    }

    /// Places, used or not: the id of the next one to be added.
    pub fn places(&self) -> usize {
        self.chunks.len() * CHUNK
    }

    /// Moves these nodes into a new chunk, and leaves the rest of its places free. A temporary
    /// buffer for each chunk would fragment the heap.
    pub fn add_chunk(&mut self, nodes: &mut Vec<Znode>) {
        let used = nodes.len();
        self.push(Chunk::new(nodes.drain(..)), used);
    }

    fn push(&mut self, chunk: Chunk, used: usize) {
        let start = self.places();
        assert!(start + CHUNK < u32::MAX as usize, "no more than 2^32 nodes, {start} in use");
        if used < CHUNK {
            self.with_space.push(self.chunks.len());
        }
        self.chunks.push(chunk);
        self.vacant.push(ALL_VACANT.unbounded_shl(used as u32));
        self.used += used;
    }

    /// Frees a place; the node must be unlinked and without children.
    pub fn free(&mut self, id: NodeId) {
        let place = self.get_mut(id);
        assert!(!place.is_vacant() && place.child_count == 0, "node {} cannot be freed", id.0);
        *place = Znode::vacant();
        let index = id.0 as usize / CHUNK;
        if self.vacant[index] == 0 {
            self.with_space.push(index);
        }
        self.vacant[index] |= 1 << (id.0 as usize % CHUNK);
        self.used -= 1;
        self.release_if_unused(index);
    }

    /// Makes `child` the last child of `parent`.
    pub fn link(&mut self, parent: NodeId, child: NodeId) {
        let first = self.get(parent).first_child;
        let last = match first.some() {
            None => child,
            Some(first) => std::mem::replace(&mut self.get_mut(first).prev_sibling, child),
        };
        if last != child {
            self.get_mut(last).next_sibling = child;
        }
        let node = self.get_mut(child);
        node.parent = parent;
        node.prev_sibling = last;
        node.next_sibling = NodeId::NONE;
        let node = self.get_mut(parent);
        node.child_count += 1;
        if first == NodeId::NONE {
            node.first_child = child;
        }
    }

    /// Takes `child` out of its parent's children.
    pub fn unlink(&mut self, child: NodeId) {
        let Znode { parent, prev_sibling: prev, next_sibling: next, .. } = *self.get(child);
        let first = self.get(parent).first_child;
        // Whoever comes after – or the first child, who knows the last – gets a new predecessor.
        match next.some() {
            Some(next) => self.get_mut(next).prev_sibling = prev,
            None if first != child => self.get_mut(first).prev_sibling = prev,
            None => {}
        }
        if first != child {
            self.get_mut(prev).next_sibling = next;
        }
        let node = self.get_mut(parent);
        node.child_count -= 1;
        if first == child {
            node.first_child = next;
        }
    }

    pub fn children(&self, id: NodeId) -> impl Iterator<Item = NodeId> {
        let first = self.get(id).first_child.some();
        std::iter::successors(first, |&id| self.get(id).next_sibling.some())
    }

    /// The node after `id` when the subtree under `top` is walked parents first.
    pub fn pre_order_next(&self, top: NodeId, id: NodeId) -> Option<NodeId> {
        if let Some(child) = self.get(id).first_child.some() {
            return Some(child);
        }
        let mut at = id;
        while at != top {
            let node = self.get(at);
            if let Some(next) = node.next_sibling.some() {
                return Some(next);
            }
            at = node.parent;
        }
        None
    }

    /// `top` and everything below it, parents first.
    pub fn subtree(&self, top: NodeId) -> impl Iterator<Item = NodeId> {
        std::iter::successors(Some(top), move |&id| self.pre_order_next(top, id))
    }

    /// The path of a node; "" for the root.
    pub fn path_of(&self, id: NodeId) -> String {
        let names = || {
            let line = std::iter::successors(Some(self.get(id)), |n| Some(self.get(n.parent()?)));
            line.filter(|node| node.parent().is_some()).map(Znode::name_bytes)
        };
        let mut end = names().map(|name| name.len() + 1).sum();
        let mut path = vec![b'/'; end];
        for name in names() {
            path[end - name.len()..end].copy_from_slice(name);
            end -= name.len() + 1;
        }
        String::from_utf8(path).expect("the names of nodes are UTF-8")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::chunk_table::GROUP;
    use crate::tree::{AclId, EphemeralKind};

    fn znode(data: &[u8]) -> Znode {
        Znode::new("n", EphemeralKind::Void, Some(data), AclId::OPEN, &Default::default())
    }

    #[test]
    fn a_write_copies_one_znode_and_views_share_the_rest() {
        let mut slab = Slab::default();
        let ids = [(); 3].map(|()| slab.add(znode(b"old")));
        let shared = |a: &Slab, b: &Slab| ids.map(|id| std::ptr::eq(a.get(id), b.get(id)));
        let first = slab.view();
        *slab.get_mut(ids[0]) = znode(b"new");
        let second = slab.view();
        *slab.get_mut(ids[1]) = znode(b"new");
        slab.merge_step();
        assert_eq!(shared(&slab, &first), [false, false, true]);
        assert_eq!(shared(&slab, &second), [true, false, true]);
        *slab.get_mut(ids[0]) = znode(b"end");
        assert_eq!([&first, &second].map(|it| it.get(ids[0]).data().unwrap()), [b"old", b"new"]);
        drop((first, second));
        assert!(slab.outdated_bytes() > 0);
        slab.merge_step();
        assert_eq!(slab.outdated_bytes(), 0);
        assert_eq!(ids.map(|id| slab.get(id).data().unwrap()), [b"end", b"new", b"old"]);
    }

    #[test]
    fn writes_after_the_last_view_copy_nothing() {
        let mut slab = Slab::default();
        let ids = [(); 2].map(|()| slab.add(znode(b"old")));
        let view = slab.view();
        *slab.get_mut(ids[0]) = znode(b"new");
        drop(view);
        let outdated = slab.outdated_bytes();
        for id in ids {
            *slab.get_mut(id) = znode(&[7; 100]);
        }
        assert_eq!(slab.outdated_bytes(), outdated);
        slab.merge_step();
        assert_eq!(slab.outdated_bytes(), 0);
        assert_eq!(ids.map(|id| slab.get(id).data().unwrap()), [[7; 100]; 2]);
    }

    #[test]
    fn vacant_chunks_are_released_and_used_again() {
        let mut slab = Slab::default();
        for has_view in [false, true, false] {
            let ids: Vec<_> = (0..3 * CHUNK).map(|_| slab.add(znode(b""))).collect();
            assert_eq!((slab.places(), slab.outdated_bytes()), (3 * CHUNK, 0));
            let view = has_view.then(|| slab.view());
            ids.into_iter().for_each(|id| slab.free(id));
            drop(view);
            slab.merge_step();
            assert!((0..3).all(|i| std::ptr::eq(slab.chunks[i].get(0), Chunk::released().get(0))));
        }
    }

    #[test]
    fn a_view_shares_the_groups_that_were_not_written() {
        let mut slab = Slab::default();
        let ids: Vec<_> = (0..=2 * GROUP * CHUNK).map(|_| slab.add(znode(b"old"))).collect();
        let view = slab.view();
        *slab.get_mut(ids[0]) = znode(b"new");
        let added: Vec<_> = (0..GROUP * CHUNK).map(|_| slab.add(znode(b"new"))).collect();
        assert_eq!(slab.reallocate(0, usize::MAX), None);
        let is_shared = |index| std::ptr::eq(&slab.chunks[index], &view.chunks[index]);
        assert_eq!([0, GROUP, 2 * GROUP].map(is_shared), [false, true, false]);
        assert_eq!(view.len(), ids.len());
        assert!(ids.iter().all(|id| view.get(*id).data() == Some(b"old")));
        drop(view);
        slab.merge_step();
        assert_eq!(slab.outdated_bytes(), 0);
        assert!(added.iter().chain(&ids[..1]).all(|id| slab.get(*id).data() == Some(b"new")));
    }
}
