//! Decides which paths a report may show to its caller: those that the caller could find by listing
//! children from the root, and then read.

use std::collections::HashMap;
use std::sync::Arc;

use crate::admin::access;
use crate::admin::facts::AdminContext;
use crate::base::background;
use crate::tree::{AclId, AclLists, DataTree, FrozenTree, NodeId};
use crate::wire::{Acl, Id, perms};

type AclCheck<'a> = Box<dyn Fn(&[Acl]) -> bool + 'a>;

/// Bounds the memory of a viewer if most znodes have an ACL of their own.
const MAX_VERDICTS: usize = 4_096;

/// The caller of a report.
pub struct Viewer<'a> {
    may_read: AclCheck<'a>,
    /// A superuser may also see paths whose ACL is unknown because they do not exist.
    sees_everything: bool,
    /// By the address of the ACL, which the clone keeps from being reused.
    verdicts: HashMap<*const Acl, (Arc<[Acl]>, bool)>,
}

impl<'a> Viewer<'a> {
    /// Applies the rules of the client port.
    pub fn of(context: &'a AdminContext, ids: &'a [Id]) -> Self {
        if !access::may_use_client_port(context, ids) {
            return Self::nobody();
        }
        Self::new(move |acl| {
            context.auth.check_acl(acl, perms::READ, ids)
                && access::check_read(context, acl, ids).is_ok()
        })
    }

    pub fn new(may_read: impl Fn(&[Acl]) -> bool + 'a) -> Self {
        let sees_everything = may_read(&Acl::world(0));
        Self { may_read: Box::new(may_read), sees_everything, verdicts: HashMap::new() }
    }

    pub fn nobody() -> Self {
        Self::new(|_| false)
    }

    pub fn may_read(&self, acl: &[Acl]) -> bool {
        (self.may_read)(acl)
    }

    /// Whether every ACL of a tree is readable, so that none of its `rows` paths needs a check.
    /// That is examined only while it is cheaper than those checks.
    pub(crate) fn may_read_all(&self, acls: &AclLists, rows: usize) -> bool {
        let mut lists = acls.iter().map(|(_, acl)| acl).inspect(|_| background::step());
        self.may_read(acls.get(AclId::OPEN))
            && lists.by_ref().take(rows).all(|acl| self.may_read(acl))
            && lists.next().is_none()
    }

    /// The part of `path` that may be shown, with "" for the root. For a znode that does not exist,
    /// that is its nearest ancestor, since the name may be that of a deleted secret. `None` if that
    /// znode or any ancestor is unreadable.
    pub fn visible_prefix<'p>(&mut self, tree: &DataTree, path: &'p str) -> Option<&'p str> {
        if self.sees_everything {
            return Some(path);
        }
        if !tree.has_data() {
            return None;
        }
        let slashes = path.match_indices('/').map(|(at, _)| at);
        let ends: Vec<usize> = slashes.chain([path.len()]).collect();
        let existing = ends.partition_point(|end| tree.lookup(&path[..*end]).is_some());
        let prefix = ends[..existing].last().map_or("", |end| path[..*end].trim_end_matches('/'));
        let mut chain =
            std::iter::successors(Some(tree.lookup(prefix)?), |id| tree.node(*id).parent());
        chain.all(|id| self.verdict(tree.acl(tree.node(id).acl_id()))).then_some(prefix)
    }

    /// Whether a znode and all its ancestors are readable.
    pub fn may_see(&mut self, tree: &FrozenTree, id: NodeId) -> bool {
        let mut chain = std::iter::successors(Some(id), |id| tree.node(*id).parent());
        self.sees_everything || chain.all(|id| self.verdict(tree.acl(tree.node(id).acl_id())))
    }

    fn verdict(&mut self, acl: &Arc<[Acl]>) -> bool {
        if self.verdicts.len() == MAX_VERDICTS {
            self.verdicts.clear();
        }
        let check = || (Arc::clone(acl), (self.may_read)(acl));
        self.verdicts.entry(acl.as_ptr()).or_insert_with(check).1
    }
}
