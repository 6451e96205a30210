//! The encoded children of large znodes, so that clients which list the same children share one
//! reply body. Java: `ResponseCache`.
//!
//! Invariant: an entry, with its pending changes, has the current children of its znode. The tree
//! records each change or removes the entry, and a tree that replaces this one has no entries. No
//! version is compared.

use std::collections::{BTreeMap, btree_map};
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use super::node::NodeId;
use crate::wire::{Put, Reader};

/// Fewer children are encoded in a few microseconds.
pub(super) const MIN_CHILDREN: usize = 128;
const MAX_ENTRIES: usize = 64;
/// Changes are applied under the tree's lock. Within these limits, that is about as fast as the
/// longest read that may hold it.
const MAX_CHANGES: usize = 8;
const MAX_UPDATED_BYTES: usize = 512 << 10;

/// A count, and the names.
pub(crate) type Listing = Arc<Vec<u8>>;

/// What has happened to a child.
#[derive(Debug, Clone, Copy)]
pub(super) enum Change {
    Created,
    Deleted,
}

#[derive(Debug, Default)]
struct Entry {
    /// Empty while frozen views are still encoding it.
    listing: Arc<OnceLock<Listing>>,
    /// With the encoded names. The next read applies them, which is far cheaper than visiting each
    /// child, and costs a write nothing that grows with the listing.
    changes: Vec<(Change, Vec<u8>)>,
    last_use: u64,
}

impl Entry {
    fn bytes(&self) -> usize {
        let changes: usize = self.changes.iter().map(|(_, name)| name.len()).sum();
        changes + self.listing.get().map_or(0, |listing| listing.capacity())
    }

    fn can_update(&self) -> bool {
        self.listing.get().is_some()
            && self.changes.len() <= MAX_CHANGES
            && self.bytes() <= MAX_UPDATED_BYTES
    }

    /// Frozen views and unsent replies keep the previous listing.
    fn update(&mut self) {
        if self.changes.is_empty() {
            return;
        }
        let previous = mem::take(&mut self.listing).get().cloned();
        let mut changes = self.changes.drain(..);
        let updated = previous.and_then(|it| changes.try_fold(Arc::unwrap_or_clone(it), apply));
        if let Some(listing) = updated {
            self.listing = Arc::new(Arc::new(listing).into());
        }
    }
}

/// Keeps the order of the tree, oldest first. `None` if the listing lacks a deleted name.
fn apply(mut listing: Vec<u8>, (change, name): (Change, Vec<u8>)) -> Option<Vec<u8>> {
    let mut names = Reader::new(&listing);
    let mut count = names.i32().ok()?;
    match change {
        Change::Created => {
            listing.reserve_exact(name.len());
            listing.extend(name);
            count += 1;
        }
        Change::Deleted => {
            while !names.rest().starts_with(&name) {
                names.buffer().ok()?;
            }
            let start = listing.len() - names.rest().len();
            listing.drain(start..start + name.len());
            count -= 1;
        }
    }
    *listing.first_chunk_mut()? = count.to_be_bytes();
    Some(listing)
}

/// The buffer of the last listing that a change has outdated, for the reader that encodes the same
/// znode's children again. Unmapping a large buffer and faulting in a new one is slow, and the
/// commit thread would do the unmapping.
#[derive(Debug, Default, Clone)]
struct Spare(Arc<Mutex<Option<KeptBuffer>>>);

type KeptBuffer = (NodeId, Vec<u8>);

impl Spare {
    fn lock(&self) -> MutexGuard<'_, Option<KeptBuffer>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Does nothing if a view or a reply still has the listing, and will free it.
    fn keep(&self, parent: NodeId, entry: Entry) {
        let listing = Arc::into_inner(entry.listing).and_then(OnceLock::into_inner);
        if let Some(buffer) = listing.and_then(Arc::into_inner) {
            *self.lock() = Some((parent, buffer));
        }
    }

    /// An empty buffer, which has a capacity if it was kept for `parent`.
    fn take(&self, parent: NodeId) -> Vec<u8> {
        let kept = self.lock().take_if(|(id, _)| *id == parent);
        let mut buffer = kept.map(|(_, buffer)| buffer).unwrap_or_default();
        buffer.clear();
        buffer
    }

    fn bytes(&self) -> usize {
        self.lock().as_ref().map_or(0, |(_, buffer)| buffer.capacity())
    }
}

#[derive(Debug, Default)]
struct Cache {
    entries: BTreeMap<NodeId, Entry>,
    spare: Spare,
    uses: u64,
    max_bytes: usize,
}

impl Cache {
    fn entry(&mut self, parent: NodeId) -> &mut Entry {
        self.uses += 1;
        let entry = self.entries.entry(parent).or_default();
        entry.last_use = self.uses;
        entry.update();
        entry
    }

    fn bytes(&self) -> usize {
        self.entries.values().map(Entry::bytes).sum::<usize>() + self.spare.bytes()
    }

    /// Evicts the least recently used entries. One that can never fit does not displace others.
    fn trim(&mut self) {
        self.entries.retain(|_, entry| entry.bytes() <= self.max_bytes);
        if self.bytes() > self.max_bytes {
            *self.spare.lock() = None;
        }
        while (self.entries.len() > MAX_ENTRIES || self.bytes() > self.max_bytes)
            && let Some((&oldest, _)) = self.entries.iter().min_by_key(|(_, entry)| entry.last_use)
        {
            self.entries.remove(&oldest);
        }
    }
}

/// The listings of a tree, or of a frozen view of it.
#[derive(Debug)]
pub(crate) struct Listings(Source);

#[derive(Debug)]
enum Source {
    Live(Mutex<Cache>),
    /// The entry that the live tree had for this znode when it was frozen.
    Frozen(Option<(NodeId, Arc<OnceLock<Listing>>, Spare)>),
}

impl Listings {
    /// A cache that is limited by its number of entries until [`Self::set_limit`] is called.
    pub(super) fn new() -> Self {
        Self(Source::Live(Mutex::new(Cache { max_bytes: usize::MAX, ..Cache::default() })))
    }

    fn cache(&self) -> Option<MutexGuard<'_, Cache>> {
        let Source::Live(cache) = &self.0 else { return None };
        Some(cache.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn live_cache(&self) -> MutexGuard<'_, Cache> {
        self.cache().expect("a frozen view is never changed")
    }

    /// The listings of a view that will list `parent`. What it encodes serves this tree too, unless
    /// the children have changed meanwhile. Call [`Self::trim`] afterwards.
    pub(super) fn freeze(&self, parent: Option<NodeId>) -> Self {
        let share = |parent| {
            let mut cache = self.cache()?;
            Some((parent, Arc::clone(&cache.entry(parent).listing), cache.spare.clone()))
        };
        Self(Source::Frozen(parent.and_then(share)))
    }

    pub fn contains(&self, parent: NodeId) -> bool {
        let has_listing = |entry: &Entry| entry.listing.get().is_some();
        self.cache().is_some_and(|cache| cache.entries.get(&parent).is_some_and(has_listing))
    }

    /// A view may wait for another view that is encoding the same children. The live tree never
    /// does, since its lock is held. `encode` gets an empty buffer.
    pub(super) fn get(&self, parent: NodeId, encode: impl FnOnce(Vec<u8>) -> Listing) -> Listing {
        if let Source::Frozen(Some((id, listing, spare))) = &self.0
            && *id == parent
        {
            return Arc::clone(listing.get_or_init(|| encode(spare.take(parent))));
        }
        let cached = self.cache().and_then(|mut cache| cache.entry(parent).listing.get().cloned());
        cached.unwrap_or_else(|| {
            let buffer = self.cache().map(|cache| cache.spare.take(parent));
            let listing = encode(buffer.unwrap_or_default());
            if let Some(mut cache) = self.cache() {
                cache.entry(parent).listing = Arc::new(Arc::clone(&listing).into());
                cache.trim();
            }
            listing
        })
    }

    pub(super) fn record(&mut self, parent: NodeId, change: Change, name: &str) {
        let cache = &mut *self.live_cache();
        let btree_map::Entry::Occupied(mut slot) = cache.entries.entry(parent) else { return };
        let entry = slot.get_mut();
        let mut encoded = Vec::new();
        encoded.put_str(name);
        entry.changes.push((change, encoded));
        if !entry.can_update() {
            cache.spare.keep(parent, slot.remove());
        }
        cache.trim();
    }

    pub(super) fn invalidate(&mut self, parent: NodeId) {
        self.live_cache().entries.remove(&parent);
    }

    pub(super) fn clear(&mut self) {
        let mut cache = self.live_cache();
        cache.entries.clear();
        *cache.spare.lock() = None;
    }

    pub fn trim(&self) {
        self.cache().iter_mut().for_each(|cache| cache.trim());
    }

    pub fn bytes(&self) -> usize {
        self.cache().map_or(0, |cache| cache.bytes())
    }

    pub fn limit(&self) -> usize {
        self.cache().map_or(0, |cache| cache.max_bytes)
    }

    pub fn set_limit(&self, bytes: usize) {
        let mut cache = self.live_cache();
        cache.max_bytes = bytes;
        cache.trim();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(listings: &Listings, parent: u32, bytes: usize) -> Listing {
        listings.get(NodeId(parent), |_| vec![0; bytes].into())
    }

    fn cached(listings: &Listings) -> Vec<u32> {
        (0..100).filter(|parent| listings.contains(NodeId(*parent))).collect()
    }

    #[test]
    fn the_least_recently_used_listings_are_evicted() {
        let listings = Listings::new();
        listings.set_limit(300);
        for parent in [1, 2, 3, 1, 4] {
            fill(&listings, parent, 100);
        }
        assert_eq!(fill(&listings, 5, 301).len(), 301);
        assert_eq!((cached(&listings), listings.bytes()), (vec![1, 3, 4], 300));
        listings.set_limit(100);
        assert_eq!(cached(&listings), [4]);
        (10..100).for_each(|parent| drop(fill(&listings, parent, 1)));
        assert_eq!(cached(&listings), Vec::from_iter(100 - MAX_ENTRIES as u32..100));
    }

    fn encoded(names: &[&str]) -> Listing {
        let mut bytes = Vec::new();
        bytes.put_count(names.len());
        names.iter().for_each(|name| bytes.put_str(name));
        bytes.into()
    }

    #[test]
    fn every_short_sequence_of_changes_is_applied_without_encoding() {
        const NAMES: [&str; 4] = ["ab", "a", "é𝄞", "b"];
        let read = |it: &Listings| it.get(NodeId(1), |_| panic!("the listing was encoded again"));
        for sequence in 0..1 << 10 {
            let (mut live, mut names) = (Listings::new(), NAMES[..3].to_vec());
            let reply = live.get(NodeId(1), |_| encoded(&names));
            let view = live.freeze(Some(NodeId(1)));
            for name in (0..5).map(|step| NAMES[(sequence >> (2 * step)) & 3]) {
                if names.contains(&name) {
                    names.retain(|other| *other != name);
                    live.record(NodeId(1), Change::Deleted, name);
                } else {
                    names.push(name);
                    live.record(NodeId(1), Change::Created, name);
                }
            }
            assert_eq!(read(&live.freeze(Some(NodeId(1)))), encoded(&names));
            assert_eq!(read(&live), encoded(&names));
            assert_eq!([reply, read(&view)], [(); 2].map(|()| encoded(&NAMES[..3])));
        }
    }

    #[test]
    fn an_update_that_would_exceed_a_limit_removes_the_listing() {
        let is_kept = |bytes, changes, limit| {
            let mut live = Listings::new();
            live.set_limit(limit);
            fill(&live, 1, bytes);
            (0..changes).for_each(|_| live.record(NodeId(1), Change::Created, "a"));
            live.contains(NodeId(1))
        };
        assert!(is_kept(100, MAX_CHANGES, usize::MAX));
        assert!(!is_kept(100, MAX_CHANGES + 1, usize::MAX));
        assert!(!is_kept(MAX_UPDATED_BYTES, 1, usize::MAX));
        assert!(!is_kept(100, 1, 100));
    }

    #[test]
    fn the_next_reader_gets_the_buffer_of_an_outdated_listing_within_the_limit() {
        let capacity_after = |between: fn(&Listings)| {
            let mut live = Listings::new();
            fill(&live, 1, MAX_UPDATED_BYTES);
            live.record(NodeId(1), Change::Created, "a");
            between(&live);
            let listing = live.freeze(Some(NodeId(1))).get(NodeId(1), Arc::new);
            assert!(listing.is_empty());
            listing.capacity()
        };
        assert_eq!(capacity_after(|live| drop(live.get(NodeId(2), Arc::new))), MAX_UPDATED_BYTES);
        assert_eq!(capacity_after(|live| live.set_limit(100)), 0);
    }

    #[test]
    fn a_view_fills_the_cache_only_if_the_children_are_unchanged() {
        let mut live = Listings::new();
        let outdated = live.freeze(Some(NodeId(1)));
        live.record(NodeId(1), Change::Created, "a");
        let [first, second] = [(); 2].map(|()| live.freeze(Some(NodeId(1))));
        assert_eq!(fill(&outdated, 1, 10).len(), 10);
        assert_eq!(cached(&live), []);
        let listing = fill(&first, 1, 20);
        assert!([&second, &live].iter().all(|it| Arc::ptr_eq(&fill(it, 1, 30), &listing)));
        assert_eq!(fill(&outdated, 1, 30).len(), 10);
    }

    #[test]
    fn a_view_lists_another_znode_afresh() {
        let live = Listings::new();
        fill(&live, 1, 10);
        assert_eq!(fill(&live.freeze(Some(NodeId(1))), 2, 20).len(), 20);
    }

    #[test]
    fn a_listing_that_a_change_does_not_fit_is_encoded_again() {
        let mut live = Listings::new();
        live.get(NodeId(1), |_| encoded(&["a"]));
        live.record(NodeId(1), Change::Deleted, "b");
        assert_eq!(live.get(NodeId(1), |_| encoded(&[])), encoded(&[]));
    }
}
