//! Whether one tree can have grown out of another: a server that is sent another's tree finds out
//! so that its own history is not the sender's.

use super::data_tree::DataTree;
use crate::base::hash::{IdMap, Seed};
use crate::wire::{counter_of, epoch_of, epoch_start};

/// What two trees tell about their histories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Descent {
    /// Nothing speaks against it.
    Possible,
    /// Proof of divergence: one zxid stands for two transactions, or a znode is missing although
    /// its parent shows that it was not deleted.
    Impossible,
    /// The trees share no znode. That proves nothing: all may have been deleted.
    NothingLeft,
}

/// About so many nodes of either tree are looked at.
const SAMPLE: usize = 100_000;

/// The transactions that created nodes, by number: when.
type Creations = IdMap<i64, i64>;

impl DataTree {
    /// Whether `later` can be a later state of this tree. A transaction stamps what it creates with
    /// its number and its time, and the parent of what it creates or deletes with its number.
    pub fn descent_of(&self, later: &DataTree) -> Descent {
        let largest = self.node_count().max(later.node_count());
        let step = (largest / SAMPLE + 1) as i64;
        let committed = self.committed_under(later.last_zxid());
        let (Some(here), Some(there)) = (
            self.creations(step, committed, |path, czxid| later.has_lost(path, czxid, czxid - 1)),
            later.creations(step, committed, |path, czxid| self.has_lost(path, czxid, committed)),
        ) else {
            return Descent::Impossible;
        };
        let mut shared = 0;
        for (zxid, time) in &there {
            match here.get(zxid) {
                Some(ours) if ours == time => shared += 1,
                Some(_) => return Descent::Impossible,
                None => {}
            }
        }
        match shared {
            0 if !here.is_empty() => Descent::NothingLeft,
            _ => Descent::Possible,
        }
    }

    /// Up to where all that is here was committed, if a leader at `last` has this history. Behind
    /// that there may be what a dead leader has proposed in its epoch.
    fn committed_under(&self, last: i64) -> i64 {
        match epoch_of(last) == epoch_of(self.last_zxid) {
            // A Java leader sends a snapshot at counter 0 before it is established.
            _ if self.is_fuzzy() || counter_of(self.last_zxid) == 0 => 0,
            true => last.min(self.last_zxid),
            false => epoch_start(epoch_of(self.last_zxid)),
        }
    }

    /// Whether a node that was created by this transaction is not here, though no child of its
    /// parent has come or gone after `untouched`.
    fn has_lost(&self, path: &str, czxid: i64, untouched: i64) -> bool {
        if self.lookup(path).is_some_and(|id| self.node(id).persisted().czxid == czxid) {
            return false;
        }
        let parent = path.rsplit_once('/').map_or("/", |(parent, _)| parent);
        self.lookup(if parent.is_empty() { "/" } else { parent })
            .is_some_and(|id| self.node(id).persisted().pzxid <= untouched)
    }

    /// What created the nodes, but for those that every tree begins with; of every `step`th number.
    /// `None` if one of them up to `committed` is `impossible`.
    fn creations(
        &self,
        step: i64,
        committed: i64,
        impossible: impl Fn(&str, i64) -> bool,
    ) -> Option<Creations> {
        let frozen = self.freeze();
        let mut walk = frozen.walk();
        let mut creations = Creations::with_hasher(Seed::default());
        while let Some(node) = walk.next_node() {
            let czxid = node.stat.czxid;
            if czxid > 0 && czxid % step == 0 {
                let path = std::str::from_utf8(node.path).unwrap_or_default();
                if czxid <= committed && impossible(path, czxid) {
                    return None;
                }
                creations.insert(czxid, node.stat.ctime);
            }
        }
        Some(creations)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::TreeOptions;
    use crate::wire::txn::CreateTxn;
    use crate::wire::{Txn, TxnHeader};

    fn apply(tree: &mut DataTree, zxid: i64, time: i64, txn: &Txn) {
        let header = TxnHeader { client_id: 1, cxid: 1, zxid, time, op: txn.op() };
        tree.apply(&header, txn, &mut |_| {});
    }

    fn create(tree: &mut DataTree, zxid: i64, time: i64) {
        let acl = Vec::new().into();
        let path = format!("/n{zxid:x}");
        let txn = CreateTxn { path, data: None, acl, ephemeral: false, parent_cversion: -1 };
        apply(tree, zxid, time, &Txn::Create(txn));
    }

    /// A tree with the nodes that these transactions create, a thousand ms apart from `began` on.
    fn tree(zxids: impl IntoIterator<Item = i64>, began: i64) -> DataTree {
        let mut tree = DataTree::new(TreeOptions::default());
        zxids.into_iter().for_each(|zxid| create(&mut tree, zxid, began + zxid * 1_000));
        tree
    }

    #[test]
    fn a_tree_that_went_on_descends() {
        let old = tree(1..=20, 0);
        assert_eq!(old.descent_of(&tree(1..=30, 0)), Descent::Possible);
        assert_eq!(old.descent_of(&tree(5..=30, 0)), Descent::Possible, "some were deleted");
        assert_eq!(tree([], 0).descent_of(&old), Descent::Possible, "nothing is every tree's past");
    }

    #[test]
    fn one_number_for_two_transactions_is_another_history() {
        let old = tree(1..=20, 0);
        assert_eq!(old.descent_of(&tree(20..=30, 7)), Descent::Impossible);
        assert_eq!(tree([3], 0).descent_of(&tree([3], 7)), Descent::Impossible);
    }

    #[test]
    fn sharing_no_znode_is_no_proof() {
        let (odd, even) = ((1..60).step_by(2), (2..60).step_by(2));
        assert_eq!(tree(odd, 0).descent_of(&tree(even, 0)), Descent::NothingLeft);
    }

    #[test]
    fn one_node_that_should_be_in_the_other_tree_is_enough() {
        let (ours, theirs) = (tree([1, 3], 0), tree([1, 2, 3, 4], 0));
        assert_eq!(ours.descent_of(&theirs), Descent::Impossible, "2 came and did not go");
    }

    /// A leader's last transactions, which nobody has committed, may change all of a small tree.
    #[test]
    fn a_small_tree_may_have_changed_altogether() {
        let theirs = tree([1], 0);
        let mut ours = tree([1], 0);
        apply(&mut ours, 2, 0, &Txn::Delete("/n1".into()));
        create(&mut ours, 3, 0);
        assert_eq!(ours.descent_of(&theirs), Descent::NothingLeft);
    }

    #[test]
    fn what_is_gone_altogether_is_told() {
        let later = tree((1 << 32 | 1)..(1 << 32 | 5), 0);
        assert_eq!(tree(1..=4, 0).descent_of(&later), Descent::NothingLeft);
        assert_eq!(tree(1..=4, 0).descent_of(&tree([], 0)), Descent::NothingLeft);
        assert_eq!(tree(1..=40, 0).descent_of(&later), Descent::NothingLeft, "a drained queue");
    }
}
