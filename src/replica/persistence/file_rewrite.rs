//! Snapshots triggered by the state of the disk: to replace lost or corrupt files, and to let a
//! purge free space on a disk that is filling up.

use crate::replica::{Cx, Outputs, Replica, Role};
use crate::storage::epoch::Epochs;
use crate::tree::DataTree;

impl Replica {
    /// Rewrites from memory everything that a restart needs: writes the epoch files, rolls the log
    /// and takes a snapshot. If the server is synchronizing or is writing another snapshot, the
    /// repair starts as soon as that changes.
    pub fn repair_files(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        self.snapshots.request_repair();
        self.maybe_snapshot(&cx.db.tree, out);
    }

    /// Memory may hold the last copy of acknowledged writes, so this cannot wait for a leader. The
    /// snapshot may include uncommitted transactions; a TRUNC below it turns into a SNAP.
    pub(in crate::replica) fn repair_without_leader(&mut self, tree: &DataTree, out: &mut Outputs) {
        let is_ready = !self.snapshots.is_running() && tree.last_zxid() == self.log.last_zxid();
        if is_ready && self.is_looking_with_data() && self.begin_repair(out) {
            self.roll_and_snapshot(tree, out);
        }
    }

    fn is_looking_with_data(&self) -> bool {
        matches!(self.role, Role::Looking(_))
            && self.log.last_zxid() > 0
            && !self.log.has_unlogged()
            && !self.recovery.is_recovering()
    }

    /// Rewrites the small state files if a repair is due. Returns whether the caller must roll the
    /// log and take a snapshot.
    pub(in crate::replica) fn begin_repair(&mut self, out: &mut Outputs) -> bool {
        // With a newer epoch on its way to the disk, the rewrite would move the epoch backwards.
        if !self.snapshots.needs_repair() || !self.log.is_only_appending() {
            return false;
        }
        self.snapshots.repair_started();
        if self.settings.quorum.is_some() {
            self.recovery.save_again();
            self.identity.iter().for_each(|tracker| tracker.save_again(out));
            self.epochs.rewrite_files(&mut self.log, out);
        }
        if let Some(key) = self.key.begin_save() {
            self.save_key(key, out);
        }
        true
    }

    /// The epochs that must be on disk, or `None` if the files may not be checked now.
    pub(crate) fn checkable_epochs(&self) -> Option<Epochs> {
        let settled = self.log.is_only_appending()
            && !self.snapshots.needs_repair()
            && self.recovery.is_saved();
        let has_files =
            self.role_serves() && !self.log.has_unlogged() || self.is_looking_with_data();
        (has_files && settled).then_some(self.epochs.durable())
    }

    /// Takes an early snapshot if the log disk, which has `free` bytes left, is filling up.
    pub(in crate::replica) fn on_free_log_space(
        &mut self,
        free: u64,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        if self.snapshots.is_due_for_space(free, &cx.db.tree) {
            self.snapshots.force();
            self.maybe_snapshot(&cx.db.tree, out);
        }
    }
}
