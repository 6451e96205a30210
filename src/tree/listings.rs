//! The encoded children of large znodes, so that clients which list the same children share one
//! reply body. Java: `ResponseCache`.
//!
//! Invariant: an entry is that of its znode's current children. The tree removes it when they
//! change, and a tree that replaces this one has no entries. No version is compared.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use super::node::NodeId;

/// Fewer children are encoded in a few microseconds.
pub(super) const MIN_CHILDREN: usize = 128;
const MAX_ENTRIES: usize = 64;

/// A count, and the names.
pub(crate) type Listing = Arc<Vec<u8>>;

#[derive(Debug, Default)]
struct Entry {
    /// Empty while frozen views are still encoding it.
    listing: Arc<OnceLock<Listing>>,
    last_use: u64,
}

impl Entry {
    fn bytes(&self) -> usize {
        self.listing.get().map_or(0, |listing| listing.capacity())
    }
}

#[derive(Debug, Default)]
struct Cache {
    entries: BTreeMap<NodeId, Entry>,
    uses: u64,
    max_bytes: usize,
}

impl Cache {
    fn entry(&mut self, parent: NodeId) -> &mut Entry {
        self.uses += 1;
        let entry = self.entries.entry(parent).or_default();
        entry.last_use = self.uses;
        entry
    }

    fn bytes(&self) -> usize {
        self.entries.values().map(Entry::bytes).sum()
    }

    /// Evicts the least recently used entries. One that can never fit does not displace others.
    fn trim(&mut self) {
        self.entries.retain(|_, entry| entry.bytes() <= self.max_bytes);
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
    Frozen(Option<(NodeId, Arc<OnceLock<Listing>>)>),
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

    /// The listings of a view that will list `parent`. What it encodes serves this tree too, unless
    /// the children have changed meanwhile. Call [`Self::trim`] afterwards.
    pub(super) fn freeze(&self, parent: Option<NodeId>) -> Self {
        let share = |parent| Some((parent, Arc::clone(&self.cache()?.entry(parent).listing)));
        Self(Source::Frozen(parent.and_then(share)))
    }

    pub fn contains(&self, parent: NodeId) -> bool {
        let has_listing = |entry: &Entry| entry.listing.get().is_some();
        self.cache().is_some_and(|cache| cache.entries.get(&parent).is_some_and(has_listing))
    }

    /// A view may wait for another view that is encoding the same children. The live tree never
    /// does, since its lock is held.
    pub(super) fn get(&self, parent: NodeId, encode: impl FnOnce() -> Listing) -> Listing {
        if let Source::Frozen(Some((id, listing))) = &self.0
            && *id == parent
        {
            return Arc::clone(listing.get_or_init(encode));
        }
        let cached = self.cache().and_then(|mut cache| cache.entry(parent).listing.get().cloned());
        cached.unwrap_or_else(|| {
            let listing = encode();
            if let Some(mut cache) = self.cache() {
                cache.entry(parent).listing = Arc::new(Arc::clone(&listing).into());
                cache.trim();
            }
            listing
        })
    }

    pub(super) fn invalidate(&mut self, parent: NodeId) {
        if let Some(mut cache) = self.cache() {
            cache.entries.remove(&parent);
        }
    }

    pub(super) fn clear(&mut self) {
        self.cache().iter_mut().for_each(|cache| cache.entries.clear());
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
        if let Some(mut cache) = self.cache() {
            cache.max_bytes = bytes;
            cache.trim();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(listings: &Listings, parent: u32, bytes: usize) -> Listing {
        listings.get(NodeId(parent), || vec![0; bytes].into())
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

    #[test]
    fn a_view_fills_the_cache_only_if_the_children_are_unchanged() {
        let mut live = Listings::new();
        let outdated = live.freeze(Some(NodeId(1)));
        live.invalidate(NodeId(1));
        let [first, second] = [(); 2].map(|()| live.freeze(Some(NodeId(1))));
        assert_eq!(fill(&outdated, 1, 10).len(), 10);
        assert_eq!(cached(&live), []);
        let listing = fill(&first, 1, 20);
        assert!([&second, &live].iter().all(|it| Arc::ptr_eq(&fill(it, 1, 30), &listing)));
        assert_eq!(fill(&outdated, 1, 30).len(), 10);
    }
}
