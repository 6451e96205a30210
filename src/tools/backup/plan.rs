//! Decides which writes put a subtree back into a live ensemble. The plan depends only on the
//! source and on the live znodes, so planning again continues an interrupted restore.

use std::collections::BTreeMap;

use crate::auth::mask_digests;
use crate::tree::{DataTree, EphemeralKind, NodeId};
use crate::wire::{Acl, Record, Stat, perms};

/// The default `jute.maxbuffer`, which limits a request.
const MAX_REQUEST: usize = 0xf_ffff;
/// The size of a create request's header, lengths, flags and TTL.
const CREATE_OVERHEAD: usize = 28;
/// The digits that a server appends to the name of a sequential znode.
const SEQUENCE_DIGITS: usize = 10;
/// The largest advance of a counter that no restored name depends on.
const MAX_OPTIONAL_ADVANCE: u32 = 100_000;
/// The number of paths that a report lists for each kind of entry.
const EXAMPLES: usize = 10;

/// A znode of the live ensemble.
pub(super) struct Live {
    pub data: Option<Box<[u8]>>,
    pub acl: Vec<Acl>,
    pub stat: Stat,
}

impl Live {
    /// The next sequence number. Clients see twice that number, minus the number of children.
    fn counter(&self) -> u32 {
        self.stat.cversion.wrapping_add(self.stat.num_children) as u32 / 2
    }

    /// See [`Write::CreateMarked`].
    fn is_marked(&self) -> bool {
        self.stat.version == 1 && self.stat.mzxid == self.stat.czxid
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Write {
    /// Data that does not fit into the request follows in a `SetData`.
    Create {
        has_data: bool,
    },
    /// Creates a sequential znode and sets its data in one multi. That marks it as a restored copy,
    /// since a client does not know the name of such a znode until it exists.
    CreateMarked,
    SetData {
        version: i32,
    },
    SetAcl {
        version: i32,
    },
    /// Raises the sequence counter by creating and deleting a child so many times.
    Advance(u32),
}

/// What is not restored, or not as it was.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Exception {
    Ephemeral,
    Ttl,
    Counter,
    Kept,
    /// The ACL may differ in a password hash, which only a caller with ADMIN permission sees.
    HiddenAcl,
    /// The path now belongs to an ephemeral znode, or to another one with the same sequence number.
    Conflict,
}

/// A number of znodes, and the paths of the first few.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub count: usize,
    pub paths: Vec<String>,
}

impl Tally {
    pub fn add(&mut self, path: impl FnOnce() -> String) {
        self.count += 1;
        if self.paths.len() < EXAMPLES {
            self.paths.push(path());
        }
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Policy {
    pub keeps_existing: bool,
    pub ignores_counters: bool,
    pub is_dry_run: bool,
}

/// The writes for the znodes visited so far.
pub(super) struct Plan<'a> {
    pub tree: &'a DataTree,
    policy: Policy,
    /// The path from the root to the top of the subtree, without the top.
    ancestors: BTreeMap<NodeId, NodeId>,
    writes: Vec<(NodeId, Write)>,
    /// A restored ACL may forbid the other writes, so these come last.
    acl_writes: Vec<(NodeId, Write)>,
    /// The existing znodes whose data or ACL is replaced.
    pub overwritten: Tally,
    pub exceptions: BTreeMap<Exception, Tally>,
}

impl<'a> Plan<'a> {
    /// An empty plan for the subtree at `top`. The visit begins at the root.
    pub fn new(tree: &'a DataTree, top: NodeId, policy: Policy) -> Self {
        let (mut ancestors, mut child) = (BTreeMap::new(), top);
        while let Some(parent) = tree.node(child).parent() {
            ancestors.insert(parent, child);
            child = parent;
        }
        let (writes, acl_writes, overwritten, exceptions) = Default::default();
        Self { tree, policy, ancestors, writes, acl_writes, overwritten, exceptions }
    }

    pub fn writes(&self) -> impl Iterator<Item = (NodeId, Write)> {
        self.writes.iter().chain(&self.acl_writes).copied()
    }

    /// Whether the znode is above the subtree. It is created if it is missing, but never changed.
    pub fn is_ancestor(&self, id: NodeId) -> bool {
        self.ancestors.contains_key(&id)
    }

    /// Plans one znode, after its parent. Returns the children to visit.
    pub fn visit(&mut self, id: NodeId, live: Option<&Live>) -> Vec<NodeId> {
        let tree = self.tree;
        if tree.node(id).kind() == EphemeralKind::Normal {
            self.except(Exception::Ephemeral, id);
            return Vec::new();
        }
        match live {
            None => self.create(id),
            Some(live) if self.conflicts(id, live) => {
                self.except(Exception::Conflict, id);
                return Vec::new();
            }
            Some(_) if self.is_ancestor(id) => {}
            Some(live) => self.overwrite(id, live),
        }
        let system = tree.lookup("/zookeeper");
        let children: Vec<NodeId> = match self.ancestors.get(&id) {
            Some(child) => vec![*child],
            None => tree.child_ids(id).filter(|child| Some(*child) != system).collect(),
        };
        self.advance(id, live, &children);
        children
    }

    fn except(&mut self, exception: Exception, id: NodeId) {
        self.exceptions.entry(exception).or_default().add(|| self.tree.path_of(id));
    }

    fn create(&mut self, id: NodeId) {
        let has_data = self.fits_create(id);
        let create =
            if self.needs_mark(id) { Write::CreateMarked } else { Write::Create { has_data } };
        self.writes.push((id, create));
        if !has_data {
            self.writes.push((id, Write::SetData { version: 0 }));
        }
        if self.tree.node(id).kind() == EphemeralKind::Ttl {
            self.except(Exception::Ttl, id);
        }
    }

    /// Marking must not exceed the request size. It needs the WRITE permission, so it is left out
    /// where that is uncertain and there are no children to protect.
    fn needs_mark(&self, id: NodeId) -> bool {
        let node = self.tree.node(id);
        let acl = self.tree.acl(node.acl_id());
        let writes = |entry: &Acl| entry.perms & perms::WRITE != 0;
        let is_open = || acl.iter().any(|entry| entry.id.scheme == "world" && writes(entry));
        self.is_sequential(id)
            && node.data_len() < MAX_REQUEST / 2
            && (is_open() || self.has_persistent_children(id))
    }

    fn has_persistent_children(&self, id: NodeId) -> bool {
        self.tree.child_ids(id).any(|child| self.tree.node(child).kind() != EphemeralKind::Normal)
    }

    fn fits_create(&self, id: NodeId) -> bool {
        let node = self.tree.node(id);
        // Most znodes are small, and need no exact size.
        node.data_len() < MAX_REQUEST / 2 || {
            let acl = self.tree.acl(node.acl_id()).to_vec().to_bytes();
            let path = self.tree.path_of(id);
            CREATE_OVERHEAD + path.len() + node.data_len() + acl.len() <= MAX_REQUEST
        }
    }

    /// Whether an interrupted restore has created the znode, but not written its data.
    fn awaits_data(&self, id: NodeId, live: &Live) -> bool {
        live.data.is_none() && live.stat.version == 0 && !self.fits_create(id)
    }

    /// Whether the live znode is the source's, and not another one at its path. Another ensemble
    /// has the same zxids, so the time counts too.
    fn is_original(&self, id: NodeId, live: &Live) -> bool {
        let stat = self.tree.node(id).stat();
        (live.stat.czxid, live.stat.ctime) == (stat.czxid, stat.ctime)
    }

    /// Whether an earlier run has created this sequential znode. One that cannot be marked
    /// qualifies only if there are no children to merge.
    fn is_restored_copy(&self, id: NodeId, live: &Live) -> bool {
        let has_same_data = live.data.as_deref() == self.tree.node(id).data();
        if self.needs_mark(id) {
            return live.is_marked() && (has_same_data || self.is_ancestor(id));
        }
        let acl = self.tree.acl(self.tree.node(id).acl_id());
        (has_same_data || self.awaits_data(id, live))
            && mask_digests(&live.acl) == mask_digests(acl)
            && live.stat.num_children == 0
            && !self.has_persistent_children(id)
    }

    fn conflicts(&self, id: NodeId, live: &Live) -> bool {
        let is_reused = self.is_sequential(id) && !self.is_original(id, live);
        live.stat.ephemeral_owner != 0 || is_reused && !self.is_restored_copy(id, live)
    }

    /// `None` if the ACLs differ at most in the password hashes that the server has masked.
    fn has_other_acl(&self, id: NodeId, live: &Live) -> Option<bool> {
        let node = self.tree.node(id);
        let acl = &self.tree.acl(node.acl_id())[..];
        if live.acl == acl || live.acl != *mask_digests(acl) {
            return Some(live.acl != acl);
        }
        (self.is_original(id, live) && live.stat.aversion == node.stat().aversion).then_some(false)
    }

    fn overwrite(&mut self, id: NodeId, live: &Live) {
        let has_other_data = live.data.as_deref() != self.tree.node(id).data();
        let has_other_acl = match self.has_other_acl(id, live) {
            None if self.policy.is_dry_run || self.policy.keeps_existing => {
                self.except(Exception::HiddenAcl, id);
                false
            }
            // Success must mean that the ACL is the source's.
            differs => differs.unwrap_or(true),
        };
        if (has_other_data || has_other_acl) && !self.awaits_data(id, live) {
            if self.policy.keeps_existing {
                return self.except(Exception::Kept, id);
            }
            self.overwritten.add(|| self.tree.path_of(id));
        }
        if has_other_data {
            self.writes.push((id, Write::SetData { version: live.stat.version }));
        }
        if has_other_acl {
            self.acl_writes.push((id, Write::SetAcl { version: live.stat.aversion }));
        }
    }

    /// Whether the name ends in a number that the parent's counter has passed.
    fn is_sequential(&self, id: NodeId) -> bool {
        let node = self.tree.node(id);
        let counter = node.parent().map_or(0, |parent| self.tree.node(parent).persisted().cversion);
        let digits = node.name_bytes().last_chunk::<SEQUENCE_DIGITS>();
        digits.filter(|digits| digits.iter().all(u8::is_ascii_digit)).is_some_and(|digits| {
            digits.iter().fold(0, |n, digit| 10 * n + i64::from(digit - b'0')) < counter.into()
        })
    }

    /// Raises the znode's counter to its old value. With sequential children, that comes before
    /// they are created, so that no client is given one of their numbers meanwhile.
    fn advance(&mut self, id: NodeId, live: Option<&Live>, children: &[NodeId]) {
        let old = self.tree.node(id).persisted().cversion.max(0) as u32;
        let mut missing = old.saturating_sub(live.map_or(0, Live::counter));
        if missing == 0 {
            return;
        }
        let is_needed = children.iter().any(|child| self.is_sequential(*child));
        if !is_needed {
            // Each created child counts too.
            let is_created = |id: &&NodeId| self.tree.node(**id).kind() != EphemeralKind::Normal;
            let present = live.map_or(0, |live| live.stat.num_children as usize);
            let created = children.iter().filter(is_created).count().saturating_sub(present);
            missing = if self.is_ancestor(id) { 0 } else { missing.saturating_sub(created as u32) };
        }
        match missing {
            0 => {}
            _ if self.policy.ignores_counters || !is_needed && missing > MAX_OPTIONAL_ADVANCE => {
                self.except(Exception::Counter, id);
            }
            _ => self.writes.push((id, Write::Advance(missing))),
        }
    }
}
