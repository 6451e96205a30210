//! One hash table for the whole tree: path → node. It holds no keys, only a 32-bit tag and the id
//! of the node, and asks the tree whether a node is the right one. Java: `NodeHashMap`.
//!
//! The table is cut into [`SEGMENTS`] small ones that grow on their own, so growing never holds up
//! a write for longer than it takes to move 1/1024 of the slots, and never touches a node.

use std::hash::{BuildHasher, Hasher};
use std::hint::black_box;
use std::sync::Arc;

use super::node::NodeId;
use crate::base::hash::Seed;

/// The hash of a path.
pub(super) fn hash_path(seed: Seed, path: impl AsRef<[u8]>) -> u64 {
    let mut hasher = seed.build_hasher();
    hasher.write(path.as_ref());
    hasher.finish()
}

pub(super) const SEGMENTS: usize = 1024;
/// The number of paths that are prefetched together.
pub(crate) const PREFETCH_GROUP: usize = 32;

#[derive(Debug, Clone, Copy)]
struct Slot {
    tag: u32,
    node: NodeId,
}

const EMPTY: Slot = Slot { tag: 0, node: NodeId::NONE };

/// Open addressing with linear probing, at most three quarters full.
#[derive(Debug, Default, Clone)]
struct Segment {
    slots: Arc<[Slot]>,
    used: usize,
}

/// The slot in which a tag's probing starts.
fn home(slots: &[Slot], tag: u32) -> usize {
    ((u64::from(tag) * slots.len() as u64) >> 32) as usize
}

fn after(slots: &[Slot], i: usize) -> usize {
    if i + 1 == slots.len() { 0 } else { i + 1 }
}

/// The empty slot for a tag, unless there is one with that tag that `is_it`.
#[inline]
fn vacancy(slots: &[Slot], tag: u32, mut is_it: impl FnMut(NodeId) -> bool) -> Option<usize> {
    let mut i = home(slots, tag);
    while slots[i].node != NodeId::NONE {
        if slots[i].tag == tag && is_it(slots[i].node) {
            return None;
        }
        i = after(slots, i);
    }
    Some(i)
}

/// The new length of a segment that is too full for another entry.
fn grown(used: usize, len: usize) -> Option<usize> {
    ((used + 1) * 4 > len * 3).then_some(len + (len / 4).max(4))
}

impl Segment {
    fn position(&self, tag: u32, mut is_it: impl FnMut(NodeId) -> bool) -> Option<usize> {
        if self.used == 0 {
            return None;
        }
        let mut i = home(&self.slots, tag);
        loop {
            let slot = self.slots[i];
            if slot.node == NodeId::NONE {
                return None;
            }
            if slot.tag == tag && is_it(slot.node) {
                return Some(i);
            }
            i = after(&self.slots, i);
        }
    }

    /// Adds a slot, unless there is one with its tag that `is_it`.
    fn insert(&mut self, slot: Slot, is_it: impl FnMut(NodeId) -> bool) -> bool {
        if let Some(len) = grown(self.used, self.slots.len()) {
            self.resize(len);
        }
        let Some(i) = vacancy(&self.slots, slot.tag, is_it) else { return false };
        Arc::make_mut(&mut self.slots)[i] = slot;
        self.used += 1;
        true
    }

    fn resize(&mut self, len: usize) {
        let old = std::mem::replace(&mut self.slots, std::iter::repeat_n(EMPTY, len).collect());
        let slots = Arc::make_mut(&mut self.slots);
        for slot in old.iter().filter(|slot| slot.node != NodeId::NONE) {
            let mut i = home(slots, slot.tag);
            while slots[i].node != NodeId::NONE {
                i = after(slots, i);
            }
            slots[i] = *slot;
        }
    }

    /// Empties slot `hole` and moves back the slots behind it that probing would now miss.
    fn remove(&mut self, mut hole: usize) {
        let slots = Arc::make_mut(&mut self.slots);
        let mut i = after(slots, hole);
        while slots[i].node != NodeId::NONE {
            let home = home(slots, slots[i].tag);
            let stays = if hole < i { hole < home && home <= i } else { hole < home || home <= i };
            if !stays {
                slots[hole] = slots[i];
                hole = i;
            }
            i = after(slots, i);
        }
        slots[hole] = EMPTY;
        self.used -= 1;
        if self.used + 4 < self.slots.len() / 4 {
            self.resize(self.slots.len() / 2);
        }
    }
}

/// The size of the counters of an `Arc`, in slots.
const ARC_HEADER: usize = 2;

/// The slots of a tree that is being loaded, by segment. Each segment is then built once, within
/// the CPU cache. A list takes as much memory as its segment, so the next segment can reuse it.
#[derive(Debug)]
pub(super) struct Waiting {
    lists: Box<[Vec<Slot>]>,
    /// Distributed together, so that their cache misses overlap.
    recent: Vec<(u64, NodeId)>,
}

impl Default for Waiting {
    fn default() -> Self {
        Self { lists: vec![Vec::new(); SEGMENTS].into_boxed_slice(), recent: Vec::new() }
    }
}

impl Waiting {
    #[inline]
    pub fn push(&mut self, hash: u64, node: NodeId) {
        self.recent.push((hash, node));
        if self.recent.len() == 16 * SEGMENTS {
            self.distribute();
        }
    }

    fn distribute(&mut self) {
        for (hash, node) in self.recent.drain(..) {
            let list = &mut self.lists[Index::segment(hash)];
            if let Some(len) = grown(list.len(), list.capacity().saturating_sub(ARC_HEADER)) {
                list.reserve_exact(len + ARC_HEADER - list.len());
            }
            list.push(Slot { tag: hash as u32, node });
        }
    }
}

/// A clone shares each segment until it changes.
#[derive(Debug, Clone)]
pub(super) struct Index {
    segments: Box<[Segment]>,
}

impl Index {
    pub fn new() -> Self {
        Self { segments: (0..SEGMENTS).map(|_| Segment::default()).collect() }
    }

    fn segment(hash: u64) -> usize {
        (hash >> 32) as usize % SEGMENTS
    }

    /// The node under `hash` for which `is_it` holds.
    pub fn find(&self, hash: u64, is_it: impl FnMut(NodeId) -> bool) -> Option<NodeId> {
        let segment = &self.segments[Self::segment(hash)];
        segment.position(hash as u32, is_it).map(|i| segment.slots[i].node)
    }

    /// Loads the slot at which [`Self::find`] starts, and returns an arbitrary number.
    fn touch(&self, hash: u64) -> u32 {
        let slots = &self.segments[Self::segment(hash)].slots;
        slots.get(home(slots, hash as u32)).map_or(0, |slot| slot.tag)
    }

    /// Loads the slots of the first [`PREFETCH_GROUP`] hashes, and returns the probable id of each.
    pub fn prefetch(&self, hashes: impl Iterator<Item = u64>) -> [Option<NodeId>; PREFETCH_GROUP] {
        let mut group = [0; PREFETCH_GROUP];
        let len = group.iter_mut().zip(hashes).map(|(to, hash)| *to = hash).count();
        // A single cache miss has nothing to overlap with.
        let group = if len < 2 { &[] } else { &group[..len] };
        black_box(group.iter().fold(0, |sum, hash| sum ^ self.touch(*hash)));
        let mut ids = [None; PREFETCH_GROUP];
        for (id, hash) in ids.iter_mut().zip(group) {
            *id = self.find(*hash, |_| true);
        }
        ids
    }

    /// Adds a node; false if there is one under `hash` for which `is_it` holds.
    pub fn insert(&mut self, hash: u64, node: NodeId, is_it: impl FnMut(NodeId) -> bool) -> bool {
        self.segments[Self::segment(hash)].insert(Slot { tag: hash as u32, node }, is_it)
    }

    /// Fills an empty index. Stops at a node that is the `same` as another one, and returns it.
    pub fn fill(
        &mut self,
        mut waiting: Waiting,
        same: impl Fn(NodeId, NodeId) -> bool,
    ) -> Option<NodeId> {
        waiting.distribute();
        let lists = self.segments.iter_mut().zip(waiting.lists);
        for (segment, list) in lists.filter(|(_, list)| !list.is_empty()) {
            segment.resize(list.capacity() - ARC_HEADER);
            segment.used += list.len();
            let slots = Arc::make_mut(&mut segment.slots);
            for slot in list {
                match vacancy(slots, slot.tag, |other| same(slot.node, other)) {
                    Some(i) => slots[i] = slot,
                    None => return Some(slot.node),
                }
            }
        }
        None
    }

    pub fn replace(&mut self, hash: u64, old: NodeId, new: NodeId) {
        let segment = &mut self.segments[Self::segment(hash)];
        let i = segment.position(hash as u32, |id| id == old).expect("the old id is in the index");
        Arc::make_mut(&mut segment.slots)[i].node = new;
    }

    pub fn remove(&mut self, hash: u64, node: NodeId) {
        let segment = &mut self.segments[Self::segment(hash)];
        match segment.position(hash as u32, |id| id == node) {
            Some(i) => segment.remove(i),
            None => panic!("node {} is not in the index", node.0), // linked nodes are indexed
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashMap;

    /// Few different tags and one segment: long clusters that wrap around the end.
    #[test]
    fn behaves_like_a_map_when_tags_collide() {
        let (mut index, mut model) = (Index::new(), HashMap::new());
        let mut x = 1u64;
        for step in 0..20_000u32 {
            x = x.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
            let key = (x >> 33) as u32 % 200;
            let hash = (u64::from(key % 50) * 0x0500_0000 + 0xf000_0000) & 0xffff_ffff;
            let is_it = |id: NodeId| id.0 % 200 == key;
            assert_eq!(index.find(hash, is_it).map(|id| id.0), model.get(&key).copied());
            if let Some(id) = model.remove(&key) {
                index.remove(hash, NodeId(id));
            } else {
                let id = step * 200 + key;
                assert!(index.insert(hash, NodeId(id), is_it));
                assert!(!index.insert(hash, NodeId(id), is_it), "it is there");
                model.insert(key, id);
            }
        }
    }

    #[test]
    fn seeds_give_other_hashes() {
        let hash = |seed: Seed| hash_path(seed, "/a/path");
        assert_eq!(hash(Seed(1, 2)), hash(Seed(1, 2)));
        assert_ne!(hash(Seed(1, 2)), hash(Seed(1, 3)));
        assert_ne!(hash(Seed(1, 2)), hash(Seed(2, 2)));
    }

    #[test]
    fn a_segment_shrinks_and_keeps_its_remaining_entries() {
        let (mut index, hash) = (Index::new(), |n: u32| u64::from(n.wrapping_mul(0x9e37_79b9)));
        let slots = |index: &Index| index.segments.iter().map(|it| it.slots.len()).sum::<usize>();
        (0..500).for_each(|n| assert!(index.insert(hash(n), NodeId(n), |_| false)));
        let full = slots(&index);
        (10..500).for_each(|n| index.remove(hash(n), NodeId(n)));
        assert!(slots(&index) < full / 4, "{} of {full}", slots(&index));
        assert!((0..500).filter(|n| index.find(hash(*n), |id| id.0 == *n).is_some()).eq(0..10));
    }
}
