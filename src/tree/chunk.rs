//! Places for znodes that frozen views share. While they do, a write goes to a copy of that one
//! znode. The copies are merged back once no view is left.

use std::sync::{Arc, LazyLock};

use super::footprint::znode_bytes;
use super::node::Znode;

/// The number of places.
pub(super) const CHUNK: usize = u64::BITS as usize;

/// The gap that a larger znode leaves consists mostly of whole pages, which can be returned.
const MAX_MOVED_BYTES: usize = 32 << 10;

type Copies = [Option<Arc<Znode>>; CHUNK];

#[derive(Debug, Clone)]
pub(super) struct Chunk {
    places: Arc<[Znode; CHUNK]>,
    /// These take precedence. Later views share them too.
    copies: Option<Arc<Copies>>,
}

impl Chunk {
    /// The places after these znodes are vacant.
    pub fn new(nodes: impl ExactSizeIterator<Item = Znode>) -> Self {
        let vacant = (nodes.len()..CHUNK).map(|_| Znode::vacant());
        let places: Arc<[Znode]> = nodes.chain(vacant).collect();
        Self { places: places.try_into().expect("the znodes fit into a chunk"), copies: None }
    }

    /// Vacant places that take no memory, and must not be written.
    pub fn released() -> Self {
        static VACANT: LazyLock<Chunk> = LazyLock::new(|| Chunk::new(std::iter::empty()));
        VACANT.clone()
    }

    #[inline]
    pub fn get(&self, place: usize) -> &Znode {
        self.copy_at(place).unwrap_or(&self.places[place])
    }

    #[inline]
    fn copy_at(&self, place: usize) -> Option<&Znode> {
        self.copies.as_ref()?[place].as_deref()
    }

    /// Adds the memory of an outdated version to `outdated`, if this leaves one.
    #[inline]
    pub fn get_mut(&mut self, place: usize, outdated: &mut usize) -> &mut Znode {
        if self.copy_at(place).is_some() || Arc::strong_count(&self.places) > 1 {
            return self.copy(place, outdated);
        }
        &mut Arc::make_mut(&mut self.places)[place]
    }

    #[cold]
    fn copy(&mut self, place: usize, outdated: &mut usize) -> &mut Znode {
        let copies = self.copies.get_or_insert_with(|| {
            *outdated += size_of::<Copies>();
            Arc::new([const { None }; CHUNK])
        });
        let copy = Arc::make_mut(copies)[place].get_or_insert_with(|| {
            *outdated += bytes(&self.places[place]);
            Arc::new(self.places[place].clone())
        });
        Arc::make_mut(copy)
    }

    /// Moves this chunk and its small znodes to new heap blocks, unless it is released. Returns
    /// the bytes moved.
    pub fn reallocate(&mut self) -> usize {
        if Arc::strong_count(&self.places) > 1 {
            return 0;
        }
        let is_small = |node: &Znode| bytes(node) <= MAX_MOVED_BYTES;
        let copy = |node: &Znode| if is_small(node) { node.deep_copy() } else { node.clone() };
        self.places = Self::new(self.places.iter().map(copy)).places;
        self.places.iter().filter(|node| is_small(node)).map(bytes).sum()
    }

    pub fn has_copies(&self) -> bool {
        self.copies.is_some()
    }

    /// Frees the outdated versions, and returns their memory. No view should share this chunk.
    pub fn merge(&mut self) -> usize {
        let copies = self.copies.take().expect("only a chunk with copies is merged");
        let mut freed = size_of::<Copies>();
        let places = Arc::make_mut(&mut self.places);
        for (place, copy) in places.iter_mut().zip(Arc::unwrap_or_clone(copies)) {
            if let Some(copy) = copy {
                freed += bytes(place);
                *place = Arc::unwrap_or_clone(copy);
            }
        }
        freed
    }
}

fn bytes(node: &Znode) -> usize {
    znode_bytes(if node.is_vacant() { 0 } else { node.name_bytes().len() + node.data_len() })
}
