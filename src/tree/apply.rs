//! What a transaction does to the tree: the one way in which state changes, at boot, when syncing
//! and when committing. Java: `DataTree.processTxn`.
//!
//! Applying again what a fuzzy snapshot of Java's already contains gives the same tree:
//! errors are results here, not failures.

use std::borrow::Cow;
use std::sync::Arc;

use crate::wire::encoded_acl::EncodedAcl;
use crate::wire::txn::{CreateTtlTxn, SetAclTxn, SetDataTxn};
use crate::wire::{
    Acl, ErrorCode, EventType, Stat, StatPersisted, Txn, TxnDigest, TxnHeader, TxnRecord, code,
    path as paths,
};

use super::data_tree::{CONFIG_NODE, DataTree, split_path};
use super::digest::ZxidDigest;
use super::index::PREFETCH_GROUP;
use super::node::{CONTAINER_OWNER, NodeId, ttl_owner};
use super::quota;

/// What applying one (sub-)transaction gave; replies are built of it. Java: `ProcessTxnResult`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Applied<'a> {
    /// An [`ErrorCode`], 0 for success. Of a multi, the first of its parts' that is not 0.
    pub err: i32,
    /// Op code. The parts of a multi that fails are errors (−1), whatever they were.
    pub op: i32,
    pub path: Option<&'a str>,
    /// Of the node created or changed, as it is afterwards.
    pub stat: Option<Stat>,
    /// The parts of a multi.
    pub sub: Vec<Self>,
}

/// A change to a node that watches may wait for; [`super::Watches::fire`] makes the events of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trigger<'a> {
    /// `NodeCreated`, `NodeDeleted` or `NodeDataChanged`; the first two change the parent, too.
    pub kind: EventType,
    pub path: &'a str,
    pub zxid: i64,
    /// Who may not read the node by this list is not told: the node's list, for a deleted
    /// node its last one.
    pub acl: &'a Arc<[Acl]>,
    /// The same for the children event of the parent; `None` for `NodeDataChanged`.
    pub parent_acl: Option<&'a Arc<[Acl]>>,
}

impl Trigger<'_> {
    /// The path of the parent, "/" for the root.
    pub fn parent_path(&self) -> &str {
        match paths::split(self.path) {
            Some((parent, _)) if !parent.is_empty() => parent,
            _ => "/",
        }
    }
}

/// Whoever is told of changes as they are made.
pub type OnTrigger<'f> = &'f mut dyn FnMut(&Trigger<'_>);

/// For each operation of a transaction, the znode that prep has found for it: the parent of a
/// create, or else the znode that it changes. Without one, applying looks the path up.
pub type Found<'f> = &'f mut dyn Iterator<Item = Option<NodeId>>;

type Outcome = Result<Option<Stat>, ErrorCode>;

/// A node to be created.
struct NewNode<'a> {
    path: &'a str,
    data: Option<&'a [u8]>,
    acl: &'a EncodedAcl<'a>,
    owner: i64,
    parent_cversion: i32,
}

impl DataTree {
    /// As [`Self::apply_prepared`], without prep's znodes and without a comparison of digests.
    pub fn apply<'a>(
        &mut self,
        header: &TxnHeader,
        txn: &'a Txn,
        triggers: OnTrigger<'_>,
    ) -> Applied<'a> {
        self.apply_whole(header, txn, &mut std::iter::empty(), triggers)
    }

    #[inline]
    fn apply_whole<'a>(
        &mut self,
        header: &TxnHeader,
        txn: &'a Txn,
        found: Found<'_>,
        triggers: OnTrigger<'_>,
    ) -> Applied<'a> {
        let applied = self.apply_one(header, txn, found, triggers);
        // Only now, not with the first part of a multi (ZOOKEEPER-3127): a snapshot must never
        // claim a transaction of which it has only half.
        self.last_zxid = self.last_zxid.max(header.zxid);
        let now = ZxidDigest { zxid: header.zxid, ..self.zxid_digest() };
        self.history.applied(now);
        self.review_snapshot_digest();
        applied
    }

    /// As [`Self::apply_prepared`], without prep's znodes.
    #[cfg(feature = "internals")]
    pub fn apply_record<'a>(
        &mut self,
        record: &'a TxnRecord,
        triggers: OnTrigger<'_>,
    ) -> Applied<'a> {
        self.apply_prepared(record, &mut std::iter::empty(), triggers)
    }

    /// Applies a transaction, and compares digests if the record has one. `triggers` is told of
    /// changes that watches may wait for, in the order in which Java fires them.
    pub fn apply_prepared<'a>(
        &mut self,
        record: &'a TxnRecord,
        found: Found<'_>,
        triggers: OnTrigger<'_>,
    ) -> Applied<'a> {
        let applied = self.apply_whole(&record.header, &record.txn, found, triggers);
        if let Some(digest) = &record.digest {
            self.compare_digest(record.header.zxid, digest);
        } else if !matches!(record.txn, Txn::Error(_)) {
            self.history.last_verified = record.header.zxid;
        }
        applied
    }

    /// Compares the digest that came with the transaction just applied with the tree's own. A
    /// mismatch is counted and `false`, and the shell's to report.
    pub fn compare_digest(&mut self, zxid: i64, digest: &TxnDigest) -> bool {
        let theirs = ZxidDigest { zxid, version: digest.version, digest: digest.digest };
        let ours = self.zxid_digest();
        if !self.options.digest_enabled {
            return true;
        }
        if !self.has_digest(theirs.digest) || theirs.digest == ours.digest {
            return self.history.compare(theirs, ours);
        }
        // It verifies the tree, but is in another charset and so cannot stand for the tree's own.
        self.history.compare(ours, ours);
        self.history.verified_from = i64::MAX;
        true
    }

    fn apply_multi<'a>(
        &mut self,
        header: &TxnHeader,
        parts: &'a [Txn],
        found: Found<'_>,
        triggers: OnTrigger<'_>,
    ) -> Applied<'a> {
        let failed = parts.iter().any(|txn| matches!(txn, Txn::Error(_)));
        let sub = Vec::with_capacity(parts.len());
        let mut whole = Applied { op: code::MULTI, sub, ..Applied::default() };
        let mut error_seen = false;
        for txn in parts {
            error_seen |= matches!(txn, Txn::Error(_));
            let part = match txn {
                Txn::Error(err) => error(*err),
                // One error undoes all: what comes before it is harmless, what comes
                // after was never tried.
                _ if failed && error_seen => error(ErrorCode::RuntimeInconsistency.code()),
                _ if failed => error(ErrorCode::Ok.code()),
                Txn::CreateSession(_)
                | Txn::CloseSession(_)
                | Txn::SetAcl(_)
                | Txn::Reconfig(_)
                | Txn::Multi(_) => break, // no leader makes these; Java stops here, too
                _ => self.apply_one(header, txn, found, triggers),
            };
            if whole.err == 0 {
                whole.err = part.err;
            }
            whole.sub.push(part);
        }
        whole
    }

    fn apply_one<'a>(
        &mut self,
        header: &TxnHeader,
        txn: &'a Txn,
        all_found: Found<'_>,
        triggers: OnTrigger<'_>,
    ) -> Applied<'a> {
        let found = if matches!(txn, Txn::Multi(_)) { None } else { all_found.next().flatten() };
        let (path, outcome) = match txn {
            Txn::Create(t) | Txn::Create2(t) => {
                let owner = if t.ephemeral { header.client_id } else { 0 };
                let node = NewNode {
                    path: &t.path,
                    data: t.data.as_deref(),
                    acl: &t.acl,
                    owner,
                    parent_cversion: t.parent_cversion,
                };
                (Some(&t.path), self.create(header, &node, found, triggers))
            }
            Txn::CreateContainer(t) => {
                let node = NewNode {
                    path: &t.path,
                    data: t.data.as_deref(),
                    acl: &t.acl,
                    owner: CONTAINER_OWNER,
                    parent_cversion: t.parent_cversion,
                };
                (Some(&t.path), self.create(header, &node, found, triggers))
            }
            Txn::CreateTtl(t) => (Some(&t.path), self.create_ttl(header, t, found, triggers)),
            Txn::Delete(path) | Txn::DeleteContainer(path) => {
                (Some(path), self.delete(path, found, header.zxid, triggers).map(|()| None))
            }
            Txn::SetData(t) | Txn::Reconfig(t) => {
                if matches!(txn, Txn::Reconfig(_)) {
                    self.previous_config = Some(self.config().unwrap_or_default().into());
                }
                (Some(&t.path), self.set_data(t, found, header.zxid, header.time, triggers))
            }
            Txn::SetAcl(t) => (Some(&t.path), self.set_acl(t)),
            Txn::Check(path, _) => (Some(path), Ok(None)),
            Txn::CreateSession(t) => {
                self.sessions.insert(header.client_id, t.timeout);
                (None, Ok(None))
            }
            Txn::CloseSession(t) => {
                let paths = t.as_ref().and_then(|t| t.paths.as_deref());
                self.close_session(header.client_id, header.zxid, paths, triggers);
                (None, Ok(None))
            }
            Txn::Error(err) => return error(*err),
            Txn::Multi(parts) => return self.apply_multi(header, parts, all_found, triggers),
        };
        let (err, stat) = match outcome {
            Ok(stat) => (0, stat),
            Err(err) => (err.code(), None),
        };
        Applied { err, op: txn.op(), path: path.map(AsRef::as_ref), stat, sub: Vec::new() }
    }

    /// As [`Self::lookup`]. A znode that prep has found is used only if it still has that name.
    #[inline]
    fn locate(&self, path: &str, found: Option<NodeId>) -> Option<NodeId> {
        debug_assert!(found.is_none() || found == self.lookup(path), "{path} has moved");
        let has_name = |id: &NodeId| {
            let node = self.slab.get(*id);
            !node.is_vacant() && path.as_bytes().ends_with(node.name_bytes())
        };
        found.filter(has_name).or_else(|| self.lookup(path))
    }

    fn create(
        &mut self,
        header: &TxnHeader,
        new: &NewNode<'_>,
        found: Option<NodeId>,
        triggers: OnTrigger<'_>,
    ) -> Outcome {
        let (parent_path, name) = split_path(new.path).ok_or(ErrorCode::BadArguments)?;
        let parent = self.locate(parent_path, found).ok_or(ErrorCode::NoNode)?;
        self.raise_cversion(parent, parent_path, new.parent_cversion, header.zxid);
        let acl = self.acls.acquire_encoded(new.acl);
        let stat = StatPersisted {
            czxid: header.zxid,
            mzxid: header.zxid,
            pzxid: header.zxid,
            ctime: header.time,
            mtime: header.time,
            ephemeral_owner: new.owner,
            ..StatPersisted::default()
        };
        let mut buffer = Default::default();
        let data = self.options.values.stored(new.path, new.data, &mut buffer);
        let Some(id) = self.add_node(parent, new.path, name, data, acl, &stat) else {
            self.acls.release(acl);
            self.find_created(new);
            return Err(ErrorCode::NodeExists);
        };
        if let Some(target) = quota::quota_target(parent_path, name, quota::LIMITS) {
            self.quota_paths.insert(target);
            self.recount_quota(target);
        }
        if let Some(target) = quota::quota_target(parent_path, name, quota::STATS) {
            self.recount_quota(target);
        }
        self.count_for_quota(new.path, data.map_or(0, |d| d.len() as i64), 1);
        let node = self.slab.get(id);
        triggers(&Trigger {
            kind: EventType::NodeCreated,
            path: new.path,
            zxid: header.zxid,
            acl: self.acl(node.acl_id()),
            parent_acl: Some(self.acl(self.slab.get(parent).acl_id())),
        });
        Ok(Some(node.visible(&stat)))
    }

    fn create_ttl(
        &mut self,
        header: &TxnHeader,
        txn: &CreateTtlTxn,
        found: Option<NodeId>,
        triggers: OnTrigger<'_>,
    ) -> Outcome {
        let node = NewNode {
            path: &txn.path,
            data: txn.data.as_deref(),
            acl: &txn.acl,
            owner: ttl_owner(txn.ttl).ok_or(ErrorCode::BadArguments)?,
            parent_cversion: txn.parent_cversion,
        };
        let stat = self.create(header, &node, found, triggers)?;
        self.ttls_created += 1;
        Ok(stat)
    }

    /// Replay over a fuzzy snapshot that has the node already, perhaps with an ACL that the
    /// snapshot lacks, perhaps as another session's.
    fn find_created(&mut self, new: &NewNode<'_>) {
        let id = self.lookup(new.path).expect("the index has just rejected this path as present");
        let aversion = self.slab.get(id).persisted().aversion;
        self.set_acl_of(id, new.path, &new.acl.list(), aversion);
    }

    /// A child was created: sets cversion (−1: one more than now) and pzxid, never back.
    fn raise_cversion(&mut self, parent: NodeId, path: &str, cversion: i32, zxid: i64) {
        let stat = self.slab.get(parent).persisted();
        let cversion = if cversion == -1 { stat.cversion.wrapping_add(1) } else { cversion };
        if cversion > stat.cversion {
            self.set_stat(parent, path, &StatPersisted { cversion, pzxid: zxid, ..stat });
        }
    }

    fn delete(
        &mut self,
        path: &str,
        found: Option<NodeId>,
        zxid: i64,
        triggers: OnTrigger<'_>,
    ) -> Result<(), ErrorCode> {
        let (parent_path, _) = split_path(path).ok_or(ErrorCode::BadArguments)?;
        let id = self.locate(path, found);
        let parent = id.and_then(|id| self.slab.get(id).parent());
        let parent = parent.or_else(|| self.lookup(parent_path)).ok_or(ErrorCode::NoNode)?;
        // Even when the child is gone already, which it may be in a fuzzy snapshot.
        let stat = self.slab.get(parent).persisted();
        if zxid > stat.pzxid {
            self.set_stat(parent, parent_path, &StatPersisted { pzxid: zxid, ..stat });
        }
        let id = id.ok_or(ErrorCode::NoNode)?;
        // Told now, while the node's ACL is at hand; nobody can look before this is over.
        triggers(&Trigger {
            kind: EventType::NodeDeleted,
            path,
            zxid,
            acl: self.acl(self.slab.get(id).acl_id()),
            parent_acl: Some(self.acl(self.slab.get(parent).acl_id())),
        });
        // There are children only when a fuzzy snapshot has some that were created after this.
        if self.slab.get(id).num_children() > 0 {
            let descendants: Vec<NodeId> = self.slab.subtree(id).skip(1).collect();
            for id in descendants.into_iter().rev() {
                self.delete_leaf(id, &self.slab.path_of(id));
            }
        }
        self.delete_leaf(id, path);
        Ok(())
    }

    fn delete_leaf(&mut self, id: NodeId, path: &str) {
        let bytes = self.slab.get(id).data_len() as i64;
        self.remove_node(id, path);
        if let Some(target) = quota::target_of(path, quota::LIMITS) {
            self.quota_paths.remove(target);
        }
        self.count_for_quota(path, -bytes, -1);
    }

    fn set_data(
        &mut self,
        txn: &SetDataTxn,
        found: Option<NodeId>,
        zxid: i64,
        time: i64,
        triggers: OnTrigger<'_>,
    ) -> Outcome {
        let id = self.locate(&txn.path, found).ok_or(ErrorCode::NoNode)?;
        let old = self.slab.get(id);
        let (old_len, version) = (old.data_len() as i64, txn.version);
        let stat = StatPersisted { mtime: time, mzxid: zxid, version, ..old.persisted() };
        let mut buffer = Default::default();
        let data = self.options.values.stored(&txn.path, txn.data.as_deref(), &mut buffer);
        self.replace_data(id, &txn.path, data, &stat);
        if let Some(target) = quota::target_of(&txn.path, quota::STATS)
            && self.quota_prefix(target) == Some(target)
        {
            self.recount_quota(target);
        }
        let node = self.slab.get(id);
        let (stat, acl) = (node.visible(&stat), node.acl_id());
        self.count_for_quota(&txn.path, i64::from(stat.data_length) - old_len, 0);
        triggers(&Trigger {
            kind: EventType::NodeDataChanged,
            path: &txn.path,
            zxid,
            acl: self.acl(acl),
            parent_acl: None,
        });
        Ok(Some(stat))
    }

    fn set_acl(&mut self, txn: &SetAclTxn) -> Outcome {
        let id = self.lookup(&txn.path).ok_or(ErrorCode::NoNode)?;
        self.set_acl_of(id, &txn.path, &txn.acl.list(), txn.version);
        Ok(Some(self.slab.get(id).stat()))
    }

    /// Ends a session: deletes the paths of the transaction, then whatever else it owns; without
    /// paths, the latter alone.
    fn close_session(
        &mut self,
        session: i64,
        zxid: i64,
        paths: Option<&[Cow<'_, str>]>,
        triggers: OnTrigger<'_>,
    ) {
        self.sessions.remove(&session);
        let owned = self.take_ephemerals(session);
        self.delete_all(paths.unwrap_or_default(), zxid, triggers);
        for group in owned.chunks(PREFETCH_GROUP) {
            // Nothing is created meanwhile, so no id is reused.
            let left = group.iter().filter(|id| !self.slab.get(**id).is_vacant());
            let left: Vec<String> = left.map(|id| self.path_of(*id)).collect();
            self.delete_all(&left, zxid, triggers);
        }
    }

    fn delete_all(&mut self, paths: &[impl AsRef<str>], zxid: i64, triggers: OnTrigger<'_>) {
        for group in paths.chunks(PREFETCH_GROUP) {
            self.prefetch(group.iter().map(|path| path.as_ref().as_bytes()));
            for path in group {
                // Gone already: fine, when replaying.
                let _ = self.delete(path.as_ref(), None, zxid, triggers);
            }
        }
    }

    /// Writes the membership into its node at start, outside transactions: `version` is the
    /// configuration's, `now` wall clock in ms. Java: `initConfigInZKDatabase`.
    pub fn init_config(&mut self, config: &str, version: i64, now: i64, triggers: OnTrigger<'_>) {
        self.ensure_config_node();
        let data = Some(config.as_bytes().into());
        let txn = SetDataTxn { path: CONFIG_NODE.into(), data, version: -1 };
        // It is there.
        let _ = self.set_data(&txn, None, version, now, triggers);
    }
}

fn error(err: i32) -> Applied<'static> {
    Applied { err, op: code::ERROR, ..Applied::default() }
}
