//! Decides whether one tree can be a later state of another. A learner that receives a snapshot
//! uses this to detect that its history has diverged from the leader's.

use std::collections::BTreeSet;

use super::CONFIG_NODE;
use super::data_tree::DataTree;
use crate::base::hash::{IdMap, Seed};
use crate::wire::{StatPersisted, Txn, counter_of, epoch_of, epoch_start};

/// The result of comparing the histories of two trees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Descent {
    /// There is no evidence of divergence.
    Possible,
    /// Proof of divergence: one zxid denotes two transactions, a committed update is missing, or a
    /// znode is missing although its parent shows that it was not deleted.
    Impossible,
    /// The trees share no znode. That proves nothing: all may have been deleted.
    NothingLeft,
}

/// The approximate number of znodes sampled from each tree.
const SAMPLE: usize = 100_000;

/// Creation times by czxid.
type Creations = IdMap<i64, i64>;

impl DataTree {
    /// Whether `later` can be a later state of this tree, which is committed at least up to
    /// `known`. Relies on the zxids and times of each znode, and on pzxid, which records the last
    /// creation or deletion of a child.
    pub(crate) fn descent_given(&self, later: &DataTree, known: i64) -> Descent {
        let largest = self.node_count().max(later.node_count());
        let step = (largest / SAMPLE + 1).next_multiple_of(self.sample_step.unwrap_or(1)) as i64;
        let known = if self.is_fuzzy() { 0 } else { known.min(self.last_zxid) };
        let committed = self.committed_under(later.last_zxid()).max(known.min(later.last_zxid()));
        let ours = self.creations(step, committed, |path, stat| {
            later.has_lost(path, stat, committed, stat.czxid - 1)
                || self.has_missed_creation(later, path, stat)
        });
        let Some(ours) = ours else { return Descent::Impossible };
        // Saves a new member the walk of the other tree.
        if ours.is_empty() && committed <= 0 {
            return Descent::Possible;
        }
        let is_lost = |path: &str, stat: &_| self.has_lost(path, stat, committed, committed);
        let Some(theirs) = later.creations(step, committed, is_lost) else {
            return Descent::Impossible;
        };
        let mut shared = 0;
        for (zxid, time) in &theirs {
            match ours.get(zxid) {
                Some(our_time) if our_time == time => shared += 1,
                Some(_) => return Descent::Impossible,
                None => {}
            }
        }
        match shared {
            0 if !ours.is_empty() => Descent::NothingLeft,
            _ => Descent::Possible,
        }
    }

    /// Whether this tree still shows the last change of a znode in `earlier`, or any creation or
    /// update from the zxid `since` on. False proves nothing: those znodes may have changed again.
    pub(crate) fn shows_change_of(&self, earlier: &DataTree, since: i64) -> bool {
        let frozen = earlier.freeze();
        let mut walk = frozen.walk();
        let (mut latest, mut is_shown) = ((0, 0), true);
        while let Some(node) = walk.next_node() {
            let (stat, path) = (node.stat, std::str::from_utf8(node.path).unwrap_or_default());
            // The servers rewrite their configuration outside transactions too.
            if path == CONFIG_NODE {
                continue;
            }
            let own = self.lookup(if path.is_empty() { "/" } else { path });
            let own = own.map(|id| self.node(id).persisted());
            let changes = |it: &StatPersisted| [(it.czxid, it.ctime), (it.mzxid, it.mtime)];
            let is_shared = |change: &_| own.is_some_and(|own| changes(&own).contains(change));
            if changes(&stat).iter().any(|change| change.0 >= since && is_shared(change)) {
                return true;
            }
            // A new znode ranks above its parent, which lacks the time of that change.
            let rank = (stat.mzxid.max(stat.pzxid), stat.mzxid);
            if rank > latest {
                (latest, is_shown) = (rank, own == Some(stat));
            }
        }
        is_shown && earlier.has_data()
    }

    /// Whether `txn`, as the next transaction, was prepared on another version of a znode than this
    /// tree has. It would overwrite the difference, so no later digest could show it.
    pub(crate) fn contradicts(&self, txn: &Txn) -> bool {
        let operations = match txn {
            Txn::Multi(operations) => operations.as_slice(),
            single => std::slice::from_ref(single),
        };
        let mut changed = BTreeSet::new();
        let mut contradicts = |operation| {
            let Some(path) = changed_path(operation) else { return false };
            // The servers change the znodes in `/zookeeper` outside transactions too.
            if !changed.insert(path) || path.starts_with("/zookeeper/") {
                return false;
            }
            let stat = self.lookup(path).map(|id| self.node(id).persisted());
            match (operation, stat) {
                (Txn::SetData(txn), Some(stat)) => !is_next_version(stat.version, txn.version),
                (Txn::SetAcl(txn), Some(stat)) => !is_next_version(stat.aversion, txn.version),
                _ => false,
            }
        };
        !self.is_fuzzy() && operations.iter().any(&mut contradicts)
    }

    /// The zxid up to which this tree is known to be committed, if a leader at `last` shares its
    /// history. Later transactions may be uncommitted proposals of a failed leader.
    fn committed_under(&self, last: i64) -> i64 {
        match epoch_of(last) == epoch_of(self.last_zxid) {
            // A Java leader sends a snapshot at counter 0 before it is established.
            _ if self.is_fuzzy() || counter_of(self.last_zxid) == 0 => 0,
            true => last.min(self.last_zxid),
            false => epoch_start(epoch_of(self.last_zxid)),
        }
    }

    /// Whether `later` has another znode at this path, from a transaction that this tree must have
    /// applied. With one transaction of an epoch, a history has all earlier ones that survive.
    fn has_missed_creation(&self, later: &DataTree, path: &str, own: &StatPersisted) -> bool {
        let Some(id) = later.lookup(path) else { return false };
        let created = later.node(id).persisted().czxid;
        counter_of(self.last_zxid) != 0
            && created != own.czxid
            && (1..=self.last_zxid).contains(&created)
    }

    /// Whether a znode of the other tree lacks a `committed` update here, or is missing although
    /// its parent's children have not changed after the zxid `untouched`.
    fn has_lost(&self, path: &str, other: &StatPersisted, committed: i64, untouched: i64) -> bool {
        let own = self.lookup(path).map(|id| self.node(id).persisted());
        if let Some(own) = own.filter(|own| own.czxid == other.czxid) {
            let is_same = (own.mzxid, own.mtime) == (other.mzxid, other.mtime);
            let is_later = own.mzxid > other.mzxid && own.version.wrapping_sub(other.version) > 0;
            return other.mzxid <= committed && !is_same && !is_later;
        }
        let parent = path.rsplit_once('/').map_or("/", |(parent, _)| parent);
        self.lookup(if parent.is_empty() { "/" } else { parent })
            .is_some_and(|id| self.node(id).persisted().pzxid <= untouched)
    }

    /// Samples the znodes whose czxid is a multiple of `step`, except the built-in ones. Returns
    /// `None` if `impossible` holds for one that was created at or before `committed`.
    fn creations(
        &self,
        step: i64,
        committed: i64,
        impossible: impl Fn(&str, &StatPersisted) -> bool,
    ) -> Option<Creations> {
        let frozen = self.freeze();
        let mut walk = frozen.walk();
        let mut creations = Creations::with_hasher(Seed::default());
        while let Some(node) = walk.next_node() {
            let czxid = node.stat.czxid;
            if czxid > 0 && czxid % step == 0 {
                let path = std::str::from_utf8(node.path).unwrap_or_default();
                if czxid <= committed && impossible(path, &node.stat) {
                    return None;
                }
                creations.insert(czxid, node.stat.ctime);
            }
        }
        Some(creations)
    }
}

/// The znode whose versions an operation sets. A znode that exists is deleted before it is created.
fn changed_path<'a>(operation: &'a Txn) -> Option<&'a str> {
    match operation {
        Txn::SetData(txn) => Some(&txn.path),
        Txn::SetAcl(txn) => Some(&txn.path),
        Txn::Delete(path) | Txn::DeleteContainer(path) => Some(path),
        _ => None,
    }
}

/// Recent servers skip −1, which means any version.
fn is_next_version(current: i32, next: i32) -> bool {
    next == current.wrapping_add(1) || (current, next) == (-2, 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::TreeOptions;
    use crate::wire::txn::{CreateTxn, SetAclTxn, SetDataTxn};
    use crate::wire::{Txn, TxnHeader};

    fn apply(tree: &mut DataTree, zxid: i64, time: i64, txn: &Txn) {
        let header = TxnHeader { client_id: 1, cxid: 1, zxid, time, op: txn.op() };
        tree.apply(&header, txn, &mut |_| {});
    }

    fn create(tree: &mut DataTree, zxid: i64, time: i64) {
        let acl = Vec::new().into();
        let path = format!("/n{zxid:x}");
        let txn =
            CreateTxn { path: path.into(), data: None, acl, ephemeral: false, parent_cversion: -1 };
        apply(tree, zxid, time, &Txn::Create(txn));
    }

    /// A tree with one znode per zxid, created at `start` plus one second per zxid.
    fn tree(zxids: impl IntoIterator<Item = i64>, start: i64) -> DataTree {
        let mut tree = DataTree::new(TreeOptions::default());
        zxids.into_iter().for_each(|zxid| create(&mut tree, zxid, start + zxid * 1_000));
        tree
    }

    #[test]
    fn a_later_state_is_a_descendant() {
        let old = tree(1..=20, 0);
        assert_eq!(old.descent_given(&tree(1..=30, 0), 0), Descent::Possible);
        assert_eq!(old.descent_given(&tree(5..=30, 0), 0), Descent::Possible, "some were deleted");
        assert_eq!(
            tree([], 0).descent_given(&old, 0),
            Descent::Possible,
            "any tree can follow an empty one"
        );
    }

    #[test]
    fn the_last_change_shows_that_no_write_is_missing() {
        let old = tree(1..=20, 0);
        assert!(tree(1..=30, 0).shows_change_of(&old, i64::MAX));
        assert!(old.shows_change_of(&tree([], 0), i64::MAX));
        assert!(!tree((1..=19).chain(21..=30), 0).shows_change_of(&old, i64::MAX));
        assert!(
            !tree(1..=20, 7).shows_change_of(&old, i64::MAX),
            "another transaction had that zxid"
        );
        let shown = [15, 16].map(|since| tree(1..=15, 0).shows_change_of(&old, since));
        assert_eq!(shown, [true, false]);
        let mut deleted = tree(1..=20, 0);
        apply(&mut deleted, 21, 0, &Txn::Delete("/n1".into()));
        assert!(!old.shows_change_of(&deleted, i64::MAX));
    }

    #[test]
    fn one_zxid_for_two_transactions_is_divergence() {
        let old = tree(1..=20, 0);
        assert_eq!(old.descent_given(&tree(20..=30, 7), 0), Descent::Impossible);
        assert_eq!(tree([3], 0).descent_given(&tree([3], 7), 0), Descent::Impossible);
        let uncommitted = |start| old.descent_given(&tree([20, 1 << 32 | 1], start), 0);
        assert_eq!([0, 7].map(uncommitted), [Descent::Possible, Descent::Impossible]);
    }

    #[test]
    fn the_proofs_need_no_data() {
        let written = |start| {
            let (mut tree, data) = (tree(1..=3, start), Some(vec![7; 5_000].into()));
            apply(
                &mut tree,
                4,
                0,
                &Txn::SetData(SetDataTxn { path: "/n1".into(), data, version: 1 }),
            );
            tree
        };
        let mut ours = written(0);
        ours.discard_data(usize::MAX);
        assert_eq!(ours.memory_bytes(), tree(1..=3, 0).memory_bytes());
        assert_eq!(ours.descent_given(&written(0), 0), Descent::Possible);
        assert_eq!(ours.descent_given(&written(7), 0), Descent::Impossible);
        assert_eq!(
            ours.descent_given(&tree([1, 2, 3, 5], 0), 0),
            Descent::Impossible,
            "a lost update"
        );
    }

    #[test]
    fn a_sample_proves_divergence_and_raises_no_false_alarm() {
        let mut ours = tree(1..=1_000, 0);
        let znodes = ours.node_count();
        ours.discard_data(10_000);
        assert!(ours.memory_bytes() < 11_000);
        assert_eq!(ours.node_count(), znodes);
        assert_eq!(ours.descent_given(&tree(1..=1_100, 0), 0), Descent::Possible);
        assert_eq!(ours.descent_given(&tree(1..=1_100, 7), 0), Descent::Impossible);
    }

    #[test]
    fn sharing_no_znode_is_no_proof() {
        let (odd, even) = ((1..60).step_by(2), (2..60).step_by(2));
        assert_eq!(tree(odd, 0).descent_given(&tree(even, 0), 0), Descent::NothingLeft);
    }

    #[test]
    fn one_missing_znode_proves_divergence() {
        let (ours, theirs) = (tree([1, 3], 0), tree([1, 2, 3, 4], 0));
        assert_eq!(ours.descent_given(&theirs, 0), Descent::Impossible, "/n2 was never deleted");
    }

    #[test]
    fn a_path_that_was_created_again_proves_divergence_only_within_the_own_history() {
        let last = epoch_start(3) + 9;
        let ours = tree([1, last], 0);
        for (created, expected) in
            [(last - 1, Descent::Impossible), (last + 1, Descent::NothingLeft)]
        {
            let mut theirs = tree([], 0);
            let path = "/n1".into();
            let acl = Vec::new().into();
            let txn = CreateTxn { path, data: None, acl, ephemeral: false, parent_cversion: -1 };
            apply(&mut theirs, created, 0, &Txn::Create(txn));
            create(&mut theirs, epoch_start(7) + 1, 0);
            assert_eq!(ours.descent_given(&theirs, 0), expected);
        }
    }

    #[test]
    fn one_missing_update_proves_divergence() {
        let updated = |updates: &[(i64, &str)]| {
            let mut tree = tree([1, 2], 0);
            for (zxid, path) in updates {
                let version = updates.iter().filter(|it| it.1 == *path && it.0 <= *zxid).count();
                let txn = SetDataTxn { path: (*path).into(), data: None, version: version as i32 };
                apply(&mut tree, *zxid, 0, &Txn::SetData(txn));
            }
            tree
        };
        let descent =
            |theirs: &[(i64, &str)]| updated(&[(3, "/n1")]).descent_given(&updated(theirs), 0);
        assert_eq!(descent(&[(3, "/n2"), (4, "/n2")]), Descent::Impossible);
        assert_eq!(descent(&[(3, "/n1"), (4, "/n2")]), Descent::Possible);
        assert_eq!(descent(&[(3, "/n1"), (4, "/n1")]), Descent::Possible);
        assert_eq!(descent(&[(1 << 32 | 1, "/n2")]), Descent::Possible, "it was not committed");
    }

    fn set(path: &str, version: i32) -> Txn<'static> {
        Txn::SetData(SetDataTxn { path: path.to_owned().into(), data: None, version })
    }

    #[test]
    fn an_update_at_the_end_of_an_epoch_is_proof_only_if_it_is_known_to_be_committed() {
        let mut ours = tree([1, 2], 0);
        apply(&mut ours, 3, 0, &set("/n1", 1));
        for (later, expected) in [
            (set("/n2", 1), Descent::Impossible),
            (set("/n1", 1), Descent::Impossible),
            (set("/n1", 2), Descent::Possible),
        ] {
            let mut theirs = tree([1, 2], 0);
            apply(&mut theirs, 1 << 32 | 1, 0, &later);
            assert_eq!(ours.descent_given(&theirs, 2), Descent::Possible);
            assert_eq!(ours.descent_given(&theirs, 3), expected, "{later:?}");
        }
    }

    #[test]
    fn the_next_transaction_must_continue_the_versions() {
        let mut ours = tree([1, 2], 0);
        apply(&mut ours, 3, 0, &set("/n1", 1));
        apply(&mut ours, 4, 0, &set("/n2", -2));
        let set_acl =
            |version| Txn::SetAcl(SetAclTxn { path: "/n1".into(), acl: [].into(), version });
        for (txn, expected) in [
            (set_acl(1), false),
            (set_acl(2), true),
            (set(CONFIG_NODE, 9), false),
            (set("/n1", 2), false),
            (set("/n1", 1), true),
            (set("/n1", 3), true),
            (set("/n2", -1), false),
            (set("/n2", 0), false),
            (Txn::Multi(vec![set("/n1", 2), set("/n1", 3)]), false),
            (Txn::Multi(vec![Txn::Delete("/n1".into()), set("/n1", 1)]), false),
            (Txn::Multi(vec![set("/n2", 0), set("/n1", 3)]), true),
        ] {
            assert_eq!(ours.contradicts(&txn), expected, "{txn:?}");
        }
        ours.set_fuzzy(true);
        assert!(!ours.contradicts(&set("/n1", 1)));
    }

    /// A leader's uncommitted transactions can replace every znode of a small tree.
    #[test]
    fn a_small_tree_may_have_changed_completely() {
        let theirs = tree([1], 0);
        let mut ours = tree([1], 0);
        apply(&mut ours, 2, 0, &Txn::Delete("/n1".into()));
        create(&mut ours, 3, 0);
        assert_eq!(ours.descent_given(&theirs, 0), Descent::NothingLeft);
    }

    #[test]
    fn reports_when_no_znode_survives() {
        let later = tree((1 << 32 | 1)..(1 << 32 | 5), 0);
        assert_eq!(tree(1..=4, 0).descent_given(&later, 0), Descent::NothingLeft);
        assert_eq!(tree(1..=4, 0).descent_given(&tree([], 0), 0), Descent::NothingLeft);
        assert_eq!(
            tree(1..=40, 0).descent_given(&later, 0),
            Descent::NothingLeft,
            "a drained queue"
        );
    }

    #[test]
    fn the_last_committed_creation_must_not_be_missing() {
        let (ours, mut theirs) = (tree([1, 2], 0), tree([1], 0));
        theirs.set_last_zxid(epoch_start(1));
        assert_eq!(ours.descent_given(&theirs, 1), Descent::Possible);
        assert_eq!(ours.descent_given(&theirs, 2), Descent::Impossible);
    }

    #[test]
    fn a_tree_at_the_start_of_an_epoch_may_lack_the_end_of_the_previous_one() {
        let (mut ours, mut theirs) = (tree([1], 0), tree([1], 0));
        ours.set_last_zxid(epoch_start(1));
        apply(&mut theirs, 2, 0, &Txn::Delete("/n1".into()));
        let (path, acl) = ("/n1".into(), Vec::new().into());
        let txn = CreateTxn { path, data: None, acl, ephemeral: false, parent_cversion: -1 };
        apply(&mut theirs, 3, 0, &Txn::Create(txn));
        assert_eq!(ours.descent_given(&theirs, 1), Descent::NothingLeft);
    }
}
