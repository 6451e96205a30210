//! Access control lists, each kept once. Java: `ReferenceCountedACLCache`.
//!
//! In snapshots a list has an index, −1 being `OPEN_ACL_UNSAFE`. In memory it has a place in
//! this table; indexes of snapshots are translated when they are read.

use std::sync::Arc;

use crate::wire::Acl;
use crate::wire::encoded_acl::EncodedAcl;

use super::segmented_map::SegmentedMap;
use crate::base::hash::Seed;

/// A place in the tree's table of ACLs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct AclId(pub(super) u32);

impl AclId {
    /// `OPEN_ACL_UNSAFE`: always there, never counted.
    pub const OPEN: Self = Self(0);

    /// The index in snapshots that we write: −1 for the open list.
    pub fn snapshot_index(self) -> i64 {
        if self == Self::OPEN { -1 } else { i64::from(self.0) }
    }
}

/// The memory of a list in the ACL table.
pub(crate) fn acl_bytes(acl: &[Acl]) -> usize {
    let entry = |acl: &Acl| size_of::<Acl>() + 48 + acl.id.scheme.len() + acl.id.id.len();
    112 + acl.iter().map(entry).sum::<usize>()
}

/// The number of lists that a write copies while a clone of [`AclLists`] shares them.
const CHUNK: usize = 256;

/// The lists by their ids, in copy-on-write chunks, so that a clone is cheap enough to take under
/// the tree's lock. An empty list is a free place.
#[derive(Debug, Clone, Default)]
pub(crate) struct AclLists(Vec<Arc<Vec<Arc<[Acl]>>>>);

impl AclLists {
    pub fn get(&self, id: AclId) -> &Arc<[Acl]> {
        &self.0[id.0 as usize / CHUNK][id.0 as usize % CHUNK]
    }

    fn get_mut(&mut self, id: AclId) -> &mut Arc<[Acl]> {
        &mut Arc::make_mut(&mut self.0[id.0 as usize / CHUNK])[id.0 as usize % CHUNK]
    }

    fn push(&mut self, acl: Arc<[Acl]>) {
        match self.0.last_mut().filter(|chunk| chunk.len() < CHUNK) {
            Some(chunk) => Arc::make_mut(chunk).push(acl),
            None => self.0.push(Arc::new(vec![acl])),
        }
    }

    /// The lists in use, but for the open one.
    pub fn iter(&self) -> impl Iterator<Item = (AclId, &Arc<[Acl]>)> {
        let all = (0..).map(AclId).zip(self.0.iter().flat_map(|chunk| chunk.iter()));
        all.skip(1).filter(|(_, acl)| !acl.is_empty())
    }
}

#[derive(Debug)]
pub(super) struct AclTable {
    lists: AclLists,
    /// For each place, the number of nodes that have its list.
    uses: Vec<u32>,
    by_list: SegmentedMap<Arc<[Acl]>, AclId>,
    free: Vec<AclId>,
    bytes: usize,
    /// The encoding of the list that a transaction has acquired last, while the list is in use.
    last: Option<(Vec<u8>, AclId)>,
}

impl AclTable {
    pub fn new(seed: Seed) -> Self {
        let open: Arc<[Acl]> = Acl::open_unsafe().into();
        let mut by_list = SegmentedMap::new(seed);
        by_list.insert(open.clone(), AclId::OPEN);
        let mut lists = AclLists::default();
        lists.push(open);
        Self { lists, uses: vec![1], by_list, free: Vec::new(), bytes: 0, last: None }
    }

    /// A copy that supports only [`Self::get`] and [`Self::bytes`].
    pub fn clone_for_reads(&self) -> Self {
        Self {
            lists: self.lists.clone(),
            uses: Vec::new(),
            by_list: SegmentedMap::new(Seed::default()),
            free: Vec::new(),
            bytes: self.bytes,
            last: None,
        }
    }

    pub fn lists(&self) -> &AclLists {
        &self.lists
    }

    /// The number of pointers that [`Self::clone_for_reads`] clones.
    pub fn clone_cost(&self) -> usize {
        self.lists.0.len()
    }

    /// The memory of the lists in use.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn get(&self, id: AclId) -> &Arc<[Acl]> {
        self.lists.get(id)
    }

    /// Finds or adds a list and counts one more user. An empty list is the open one: Java lets
    /// everybody pass an empty list, and reads null as open.
    pub fn acquire(&mut self, acl: &[Acl]) -> AclId {
        if acl.is_empty() || *acl == *self.get(AclId::OPEN).as_ref() {
            return AclId::OPEN;
        }
        let id = match self.by_list.get(acl) {
            Some(&id) => id,
            None => self.add(acl.into()),
        };
        self.retain(id);
        id
    }

    /// As [`Self::acquire`]. Most creates have the open list, or that of the previous one.
    pub fn acquire_encoded(&mut self, acl: &EncodedAcl<'_>) -> AclId {
        if acl.is_open() {
            return AclId::OPEN;
        }
        if let Some(&(_, id)) = self.last.as_ref().filter(|(bytes, _)| bytes == acl.bytes()) {
            self.retain(id);
            return id;
        }
        let id = self.acquire(&acl.list());
        self.last = Some((acl.bytes().into(), id));
        id
    }

    fn add(&mut self, acl: Arc<[Acl]>) -> AclId {
        self.bytes += acl_bytes(&acl);
        let id = match self.free.pop() {
            Some(id) => {
                *self.lists.get_mut(id) = acl.clone();
                id
            }
            None => {
                self.lists.push(acl.clone());
                self.uses.push(0);
                AclId(self.uses.len() as u32 - 1)
            }
        };
        self.by_list.insert(acl, id);
        id
    }

    /// Counts one more user of a list that is in use.
    pub fn retain(&mut self, id: AclId) {
        if id != AclId::OPEN {
            self.uses[id.0 as usize] += 1;
        }
    }

    /// Counts one user less; the last one takes the list with it.
    pub fn release(&mut self, id: AclId) {
        if id == AclId::OPEN {
            return;
        }
        let uses = &mut self.uses[id.0 as usize];
        assert!(*uses > 0, "ACL {} released more often than acquired", id.0);
        *uses -= 1;
        if *uses == 0 {
            let acl = std::mem::take(self.lists.get_mut(id));
            self.bytes -= acl_bytes(&acl);
            self.by_list.remove(&acl);
            self.free.push(id);
            self.last.take_if(|(_, last)| *last == id);
        }
    }

    /// The number of znodes that have a list other than the open one.
    pub fn uses(&self, id: AclId) -> u32 {
        self.uses[id.0 as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_kept_once_and_go_with_their_last_user() {
        let mut table = AclTable::new(Seed::default());
        let (read, write) = (Acl::world(1), Acl::world(2));
        let a = table.acquire(&read);
        assert_eq!(table.acquire(&read), a);
        let b = table.acquire(&write);
        assert_ne!(a, b);
        assert_eq!(table.lists.iter().count(), 2);
        table.release(a);
        assert_eq!(**table.get(a), *read);
        table.release(a);
        assert_eq!(table.lists.iter().map(|(id, _)| id).collect::<Vec<_>>(), [b]);
        assert_eq!(table.acquire(&Acl::world(4)), a, "the free place is used again");
    }

    #[test]
    fn an_encoded_list_is_counted_and_does_not_outlive_its_place() {
        let mut table = AclTable::new(Seed::default());
        let read = EncodedAcl::from(Acl::world(1));
        let ids = [table.acquire_encoded(&read), table.acquire_encoded(&read)];
        assert_eq!((ids[1], table.uses(ids[0])), (ids[0], 2));
        ids.into_iter().for_each(|id| table.release(id));
        assert_eq!(table.acquire(&Acl::world(2)), ids[0], "another list takes the place");
        let again = table.acquire_encoded(&read);
        assert_eq!(**table.get(again), *Acl::world(1));
    }

    #[test]
    fn a_clone_keeps_its_lists_and_shares_the_chunks_that_were_not_written() {
        let mut table = AclTable::new(Seed::default());
        let ids = Vec::from_iter((100..1_000).map(|perms| table.acquire(&Acl::world(perms))));
        let clone = table.lists.clone();
        table.release(ids[300]);
        assert_eq!(table.acquire(&Acl::world(1)), ids[300]);
        table.acquire(&Acl::world(2));
        assert!(clone.iter().map(|(_, acl)| acl[0].perms).eq(100..1_000));
        let shared = clone.0.iter().zip(&table.lists.0).map(|(old, new)| Arc::ptr_eq(old, new));
        assert_eq!(Vec::from_iter(shared), [true, false, true, false]);
    }

    #[test]
    fn the_open_list_is_always_there() {
        let mut table = AclTable::new(Seed::default());
        assert_eq!(table.acquire(&Acl::open_unsafe()), AclId::OPEN);
        assert_eq!(table.acquire(&[]), AclId::OPEN);
        table.release(AclId::OPEN);
        assert_eq!(**table.get(AclId::OPEN), *Acl::open_unsafe());
        assert_eq!(AclId::OPEN.snapshot_index(), -1);
    }
}
