//! Snapshots that the state of the disk calls for: to replace lost or corrupt files, and to keep a
//! filling disk purgeable.

use super::{Cx, LogMark, Outputs, Replica, Role};
use crate::storage::LogCommand;
use crate::storage::epoch::Epochs;
use crate::tree::DataTree;

/// A shorter log is never worth an early snapshot.
const MIN_EARLY_LOG_BYTES: u64 = 256 << 10;

impl Replica {
    /// Rewrites from memory everything that a restart needs: writes the epoch files, rolls the log
    /// and takes a snapshot. If the server is synchronizing or is writing another snapshot, the
    /// repair starts as soon as that changes.
    pub fn repair_files(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        self.repair_wanted = true;
        self.maybe_snapshot(&cx.db.tree, out);
    }

    /// Memory may hold the last copy of acknowledged writes, so this cannot wait for a leader. The
    /// snapshot may include uncommitted transactions; a TRUNC below it turns into a SNAP.
    pub(super) fn repair_without_leader(&mut self, tree: &DataTree, out: &mut Outputs) {
        let is_ready = !self.snapshot_running && tree.last_zxid() == self.appended;
        if is_ready && self.waits_with_data() && self.begin_repair(out) {
            self.roll_and_snapshot(tree, out);
        }
    }

    fn waits_with_data(&self) -> bool {
        matches!(self.role, Role::Looking(_))
            && self.appended > 0
            && !self.unlogged
            && !self.recovery.is_recovering()
    }

    /// Rewrites the small state files if a repair is due. Returns whether the caller must roll the
    /// log and take a snapshot.
    pub(super) fn begin_repair(&mut self, out: &mut Outputs) -> bool {
        // With a newer epoch on its way to the disk, the rewrite would move the epoch backwards.
        if !self.repair_wanted || !self.is_only_appending() {
            return false;
        }
        self.repair_wanted = false;
        if self.settings.quorum.is_some() {
            self.recovery.save_again();
            let epoch = self.accepted_epoch;
            self.order(LogMark::Repair, |token| LogCommand::SetAcceptedEpoch { epoch, token }, out);
            let epoch = self.current_epoch;
            self.order(LogMark::Repair, |token| LogCommand::SetCurrentEpoch { epoch, token }, out);
        }
        true
    }

    /// The epochs that must be on disk, or `None` if the files may not be checked now.
    pub(crate) fn checkable_epochs(&self) -> Option<Epochs> {
        let settled = self.is_only_appending() && !self.repair_wanted && self.recovery.is_saved();
        let epochs = Epochs { accepted: self.accepted_epoch, current: self.current_epoch };
        let has_files = self.role_serves() && !self.unlogged || self.waits_with_data();
        (has_files && settled).then_some(epochs)
    }

    fn is_only_appending(&self) -> bool {
        self.marks.iter().all(|(_, mark)| matches!(mark, LogMark::Appended { .. } | LogMark::Probe))
    }

    /// Takes a snapshot whenever the log has used a third of the space that was left to it. A purge
    /// can only delete logs that precede the retained snapshots, so a disk must not fill up without
    /// any. A snapshot that is not much smaller than the log would only fill the disk sooner.
    pub(crate) fn on_free_log_space(&mut self, free: u64, cx: Cx<'_>, out: &mut Outputs) {
        let limit = (free / 2).max(2 * cx.db.tree.snapshot_bytes()).max(MIN_EARLY_LOG_BYTES);
        if self.snapshot_at.is_none() && self.snapshots.logged_bytes() > limit {
            self.begins = true;
            self.maybe_snapshot(&cx.db.tree, out);
        }
    }
}
