//! Measures subtrees and child lists in a frozen view of the tree. The walk is iterative, because
//! clients control the depth, and keeps only the largest results.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use crate::base::background;
use crate::tree::{AclId, FrozenTree, NodeId};
use crate::wire::Acl;

/// The header, the count and the stat of a `getChildren2` response.
const CHILD_LIST_OVERHEAD: u64 = 16 + 4 + 68;
/// A longer path is shown truncated.
const MAX_SHOWN_PATH_BYTES: usize = 1_024;

/// The `limit` greatest items of those added.
pub struct Largest<T> {
    limit: usize,
    heap: BinaryHeap<Reverse<T>>,
}

impl<T: Ord> Largest<T> {
    pub fn new(limit: usize) -> Self {
        Self { limit, heap: BinaryHeap::new() }
    }

    pub fn add(&mut self, item: T) {
        if self.heap.len() < self.limit {
            self.heap.push(Reverse(item));
        } else if let Some(mut least) = self.heap.peek_mut().filter(|least| least.0 < item) {
            least.0 = item;
        }
    }

    /// Greatest first.
    pub fn into_sorted(self) -> impl Iterator<Item = T> {
        self.heap.into_sorted_vec().into_iter().map(|item| item.0)
    }
}

/// A number of znodes and of bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Size {
    pub znodes: u64,
    pub bytes: u64,
}

#[derive(Debug, Clone, Copy)]
pub struct Query {
    /// Subtrees are listed down to this many levels below the top.
    pub depth: usize,
    /// The length of each list.
    pub limit: usize,
    /// Sorts by the number of znodes instead of bytes.
    pub by_znodes: bool,
}

/// Covers only the znodes that can be reached from the top through readable znodes.
#[derive(Debug, PartialEq, Eq)]
pub struct Sizes {
    /// The bytes are those of the data, as in quotas.
    pub total: Size,
    /// Unreadable children of readable znodes. Nothing else about them is counted.
    pub unreadable: u64,
    pub subtrees: Vec<(String, Size)>,
    /// The number of children, and the size of the response that lists them.
    pub child_lists: Vec<(String, Size)>,
}

/// `top` itself must be readable.
pub fn measure(
    tree: &FrozenTree,
    top: NodeId,
    may_read: impl Fn(&[Acl]) -> bool,
    query: Query,
) -> Sizes {
    let open = Acl::open_unsafe().into();
    let acls = tree.acls().chain([(AclId::OPEN.snapshot_index(), &open)]);
    let readable: BTreeSet<i64> =
        acls.filter(|(_, acl)| may_read(acl)).map(|(index, _)| index).collect();
    let ranked = |size: Size, id: NodeId| {
        let rank = if query.by_znodes { size.znodes } else { size.bytes };
        (rank, size, Reverse(id))
    };
    let enter = |id: NodeId| {
        (id, Size { znodes: 1, bytes: tree.node(id).data_len() as u64 }, tree.child_ids(id))
    };
    let (mut subtrees, mut child_lists) = (Largest::new(query.limit), Largest::new(query.limit));
    let (mut total, mut unreadable) = (Size::default(), 0);
    let mut stack = vec![enter(top)];
    while let Some((id, size, children)) = stack.last_mut() {
        if let Some(child) = children.next() {
            match readable.contains(&tree.node(child).acl_id().snapshot_index()) {
                true => stack.push(enter(child)),
                false => unreadable += 1,
            }
            continue;
        }
        let (id, size) = (*id, *size);
        stack.pop();
        background::step();
        if (1..=query.depth).contains(&stack.len()) {
            subtrees.add(ranked(size, id));
        }
        if let Some(list) = child_list(tree, id) {
            child_lists.add(ranked(list, id));
        }
        let sum = stack.last_mut().map_or(&mut total, |(_, parent, _)| parent);
        sum.znodes += size.znodes;
        sum.bytes += size.bytes;
    }
    let [subtrees, child_lists] = [subtrees, child_lists].map(|largest| {
        let row = |(_, size, Reverse(id))| (shorten(&path_of(tree, id)), size);
        largest.into_sorted().map(row).collect()
    });
    Sizes { total, unreadable, subtrees, child_lists }
}

/// The number of children and the size of the response that lists them; `None` for a leaf.
pub fn child_list(tree: &FrozenTree, id: NodeId) -> Option<Size> {
    let znodes = tree.node(id).num_children() as u64;
    let names = tree.child_ids(id).map(|child| 4 + tree.node(child).name_bytes().len() as u64);
    (znodes > 0).then(|| Size { znodes, bytes: CHILD_LIST_OVERHEAD + names.sum::<u64>() })
}

pub fn path_of(tree: &FrozenTree, id: NodeId) -> String {
    let chain = std::iter::successors(Some(id), |id| tree.node(*id).parent());
    let mut names: Vec<&str> = chain.map(|id| tree.node(id).name()).collect();
    names.reverse();
    if names.len() == 1 { "/".to_owned() } else { names.join("/") }
}

/// Bounds the length of a path for display.
pub fn shorten(path: &str) -> String {
    match path.char_indices().find(|(at, _)| *at >= MAX_SHOWN_PATH_BYTES) {
        Some((end, _)) => format!("{}…", &path[..end]),
        None => path.to_owned(),
    }
}
