//! What must hold in every state: what is committed is on a quorum's disks and stays there, all
//! servers have one history, and an epoch has one leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ironkeeper::storage::LogCommand;
use ironkeeper::tree::DataTree;
use ironkeeper::wire::epoch_start;

use super::ensemble::SERVERS;

/// What a disk holds, though the power goes.
#[derive(Default, Clone)]
struct Kept {
    /// A snapshot has everything up to here.
    snapshot: i64,
    txns: BTreeSet<i64>,
}

#[derive(Default)]
pub struct Checks {
    /// Each transaction, and the one before it in the log of whoever made it.
    txns: BTreeMap<i64, (Arc<[u8]>, i64)>,
    /// What each server has given to its log last.
    last: [i64; SERVERS],
    kept: [Kept; SERVERS],
    epochs: [i64; SERVERS],
    leaders: BTreeMap<i64, (usize, u64)>,
    committed: BTreeSet<i64>,
    digests: BTreeMap<i64, i64>,
}

impl Checks {
    /// An empty disk says −1.
    pub fn started(&mut self, s: usize, last: i64) {
        let last = last.max(0);
        let kept = &self.kept[s];
        let expected = kept.txns.last().copied().unwrap_or_default().max(kept.snapshot);
        assert!(last >= expected, "server {} has lost {expected:#x}, has {last:#x}", s + 1);
        self.last[s] = last;
    }

    /// The log is told to do this.
    pub fn ordered(&mut self, s: usize, command: &LogCommand) {
        match command {
            LogCommand::Append { zxid, txn } => {
                let parent = std::mem::replace(&mut self.last[s], *zxid);
                let known = self.txns.entry(*zxid).or_insert_with(|| (Arc::clone(txn), parent));
                assert!(
                    *known == (Arc::clone(txn), parent),
                    "server {} has another history at {zxid:#x}",
                    s + 1
                );
            }
            LogCommand::Truncate { zxid, .. } => self.last[s] = *zxid,
            LogCommand::InstallSnapshot { tree, .. } => self.last[s] = tree.last_zxid(),
            _ => {}
        }
    }

    /// The log has done this, durably.
    pub fn done(&mut self, s: usize, command: &LogCommand) {
        let kept = &mut self.kept[s];
        match command {
            LogCommand::Append { zxid, .. } => _ = kept.txns.insert(*zxid),
            LogCommand::Truncate { zxid, .. } => {
                kept.txns.retain(|kept| kept <= zxid);
                kept.snapshot = kept.snapshot.min(*zxid);
            }
            LogCommand::InstallSnapshot { tree, .. } => {
                *kept = Kept { snapshot: tree.last_zxid(), txns: BTreeSet::new() };
            }
            LogCommand::SetCurrentEpoch { epoch, .. } => self.epochs[s] = *epoch,
            _ => {}
        }
    }

    pub fn leads(&mut self, s: usize, inc: u64, tree: &DataTree) {
        let epoch = self.epochs[s];
        let leader = *self.leaders.entry(epoch).or_insert((s, inc));
        assert_eq!(leader, (s, inc), "two leaders are established in epoch {epoch}");
        let older = self.committed.range(..epoch_start(epoch)).last().copied().unwrap_or_default();
        let has = tree.last_zxid();
        assert!(has >= older, "server {} leads without {older:#x}, has {has:#x}", s + 1);
    }

    /// A server serves this tree: what is in it is committed.
    pub fn serves(&mut self, s: usize, tree: &DataTree) {
        let (mut zxid, digest) = (tree.last_zxid().max(0), tree.digest());
        let known = *self.digests.entry(zxid).or_insert(digest);
        assert_eq!(digest, known, "server {} has another tree at {zxid:#x}", s + 1);
        let last = self.committed.last().copied().unwrap_or_default();
        while zxid > last {
            self.committed.insert(zxid);
            zxid = self.txns[&zxid].1;
        }
        assert!(
            zxid == 0 || self.committed.contains(&zxid),
            "server {} serves {zxid:#x}, which is not in the history up to {last:#x}",
            s + 1
        );
    }

    /// After every step.
    pub fn check(&self) {
        for zxid in &self.committed {
            let has = |kept: &&Kept| *zxid <= kept.snapshot || kept.txns.contains(zxid);
            let disks = self.kept.iter().filter(has).count();
            assert!(2 * disks > SERVERS, "{zxid:#x} is committed, and on disk of {disks} only");
        }
    }
}
