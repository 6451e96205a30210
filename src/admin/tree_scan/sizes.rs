//! Measures subtrees and child lists in a frozen view of the tree. The walk is iterative, because
//! clients control the depth, and keeps only the largest results.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use crate::base::background;
use crate::tree::{AclId, FrozenTree, NodeId, acl_bytes, znode_bytes};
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
    /// What a subtree counts towards the memory limit, in bytes. 0 for a child list.
    pub memory: u64,
}

/// What the rows are ranked by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    Bytes,
    Znodes,
    Memory,
}

#[derive(Debug, Clone, Copy)]
pub struct Query {
    /// Subtrees are listed down to this many levels below the top.
    pub depth: usize,
    /// The length of each list.
    pub limit: usize,
    pub order: Order,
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
    let mut readable = readable_acls(tree, may_read);
    let ranked = |size: Size, id: NodeId| {
        let rank = match query.order {
            Order::Znodes => size.znodes,
            Order::Memory if size.memory > 0 => size.memory,
            // Child lists have no memory of their own.
            Order::Memory | Order::Bytes => size.bytes,
        };
        (rank, size, Reverse(id))
    };
    let mut enter = |id: NodeId| {
        let node = tree.node(id);
        // Znodes share equal ACLs, so only the first znode that has one is charged for it.
        let acl = std::mem::take(readable.get_mut(&node.acl_id().snapshot_index())?);
        let memory = znode_bytes(node.name_bytes().len() + node.data_len()) + acl;
        let size = Size { znodes: 1, bytes: node.data_len() as u64, memory: memory as u64 };
        Some((id, size, tree.child_ids(id)))
    };
    let mut subtrees = Largest::new(query.limit);
    let mut child_lists = Largest::new(query.limit);
    let mut total = Size::default();
    let mut unreadable = 0;
    let mut stack = Vec::from_iter(enter(top));
    while let Some((id, size, children)) = stack.last_mut() {
        if let Some(child) = children.next() {
            match enter(child) {
                Some(entered) => stack.push(entered),
                None => unreadable += 1,
            }
            continue;
        }
        let id = *id;
        let size = *size;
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
        sum.memory += size.memory;
    }
    let [subtrees, child_lists] = [subtrees, child_lists].map(|largest| {
        let row = |(_, size, Reverse(id))| (shorten(&path_of(tree, id)), size);
        largest.into_sorted().map(row).collect()
    });
    Sizes { total, unreadable, subtrees, child_lists }
}

/// The memory of each ACL that permits reading, by its index.
fn readable_acls(tree: &FrozenTree, may_read: impl Fn(&[Acl]) -> bool) -> BTreeMap<i64, usize> {
    let acls = tree.acls().filter(|(_, acl)| may_read(acl));
    let mut readable: BTreeMap<_, _> = acls.map(|(index, acl)| (index, acl_bytes(acl))).collect();
    if may_read(&Acl::open_unsafe()) {
        // The open ACL is built in, so the memory limit does not count it.
        readable.insert(AclId::OPEN.snapshot_index(), 0);
    }
    readable
}

/// The number of children and the size of the response that lists them; `None` for a leaf.
pub fn child_list(tree: &FrozenTree, id: NodeId) -> Option<Size> {
    let znodes = tree.node(id).num_children() as u64;
    let names = tree.child_ids(id).map(|child| 4 + tree.node(child).name_bytes().len() as u64);
    let bytes = CHILD_LIST_OVERHEAD + names.sum::<u64>();
    (znodes > 0).then_some(Size { znodes, bytes, memory: 0 })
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
