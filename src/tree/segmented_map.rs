//! A hash map that never rehashes all of its entries at once. It grows by linear hashing: one
//! small segment is split at a time. Segments shrink as their entries are removed.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};
use std::iter;

use crate::base::hash::Seed;

/// The maximum average length of the segments. The longest have about twice as many entries.
const SEGMENT_LEN: usize = 256;

type Segment<K, V> = HashMap<K, V, Seed>;

#[derive(Debug)]
pub(crate) struct SegmentedMap<K, V> {
    /// Inline, so that a small map has only one allocation.
    first: Segment<K, V>,
    rest: Vec<Segment<K, V>>,
    len: usize,
}

/// The segment of a key among the segments `0..=last`.
fn position(seed: Seed, key: impl Hash, last: usize) -> usize {
    if last == 0 {
        return 0;
    }
    let mask = usize::MAX >> last.leading_zeros();
    // A segment uses the lowest and the highest bits of the same hash.
    let position = (seed.hash_one(key) >> 24) as usize & mask;
    if position <= last { position } else { position & (mask >> 1) }
}

/// Without a secret seed, for keys that servers choose.
impl<K: Hash + Eq, V> Default for SegmentedMap<K, V> {
    fn default() -> Self {
        Self::new(Seed::default())
    }
}

impl<K: Hash + Eq, V> SegmentedMap<K, V> {
    pub fn new(seed: Seed) -> Self {
        Self { first: HashMap::with_hasher(seed), rest: Vec::new(), len: 0 }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    fn position(&self, key: impl Hash) -> usize {
        position(*self.first.hasher(), key, self.rest.len())
    }

    fn segment_mut(&mut self, position: usize) -> &mut Segment<K, V> {
        position.checked_sub(1).map_or(&mut self.first, |i| &mut self.rest[i])
    }

    pub fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.position(key).checked_sub(1).map_or(&self.first, |i| &self.rest[i]).get(key)
    }

    pub fn get_mut<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.segment_mut(self.position(key)).get_mut(key)
    }

    pub fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let old = self.segment_mut(self.position(&key)).insert(key, value);
        self.len += usize::from(old.is_none());
        if self.len > SEGMENT_LEN * (self.rest.len() + 1) {
            self.split();
        }
        old
    }

    /// Adds a segment. Its keys all come from the one whose position lacks its highest bit.
    fn split(&mut self) {
        let seed = *self.first.hasher();
        let last = self.rest.len() + 1;
        let old = self.segment_mut(last - (1 << last.ilog2()));
        let mut new = HashMap::with_capacity_and_hasher(old.len() / 2, seed);
        new.extend(old.extract_if(|key, _| position(seed, key, last) == last));
        old.shrink_to_fit();
        self.rest.push(new);
    }

    pub fn remove<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let segment = self.segment_mut(self.position(key));
        let value = segment.remove(key)?;
        if segment.len() < segment.capacity() / 8 {
            segment.shrink_to_fit();
        }
        self.len -= 1;
        Some(value)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        iter::once(&self.first).chain(&self.rest).flatten()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        iter::once(&mut self.first).chain(&mut self.rest).flatten()
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.len = 0;
        for segment in iter::once(&mut self.first).chain(&mut self.rest) {
            segment.retain(&mut keep);
            self.len += segment.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_stay_small_and_shrink_again() {
        const KEYS: usize = 20_000;
        let key = |i| format!("/queue/item-{i:010}");
        let mut map = SegmentedMap::new(Seed(1, 2));
        for i in 0..KEYS {
            assert_eq!([map.insert(key(i), 0), map.insert(key(i), i)], [None, Some(0)]);
            assert_eq!(map.get(key(i / 2).as_str()), Some(&(i / 2)));
        }
        assert_eq!((map.len(), map.iter().count()), (KEYS, KEYS));
        assert_eq!(map.iter_mut().count(), KEYS);
        assert!(map.rest.iter().chain([&map.first]).all(|s| s.len() < 3 * SEGMENT_LEN));
        for i in 1..KEYS {
            assert_eq!([map.remove(&key(i)), map.remove(&key(i))], [Some(i), None]);
        }
        assert!(map.rest.iter().all(|segment| segment.capacity() < 16));
        assert_eq!(map.len(), 1);
        assert!(map.iter().eq([(&key(0), &0)]));
    }
}
