//! Data that somebody takes along, and a standalone server that goes on with them.
//! Java: `ZooKeeperServer.takeSnapshot`, `ZooKeeperServer.restoreFromSnapshot`.

use std::fmt;

use super::{Command, Cx, Draining, Inspection, LogMark, Outputs, Replica, Role};
use crate::pipeline::commit::Work;
use crate::pipeline::history::CommittedLog;
use crate::storage::{LogCommand, SnapshotFile};
use crate::tree::DataTree;

/// Hears where the snapshot is that was wanted: `None` if the disk is full.
/// Forgotten by a server that does not serve, since what it has may never be committed, and by one
/// that keeps no log.
pub struct SnapshotFor(pub Box<dyn FnOnce(Option<SnapshotFile>) + Send>);

impl fmt::Debug for SnapshotFor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SnapshotFor")
    }
}

/// A tree to go on with.
#[derive(Debug)]
pub struct Restoration {
    /// Taken when the disk has it.
    pub tree: Option<Box<DataTree>>,
    /// Called once the tree is served; never if it is refused.
    pub done: Inspection,
}

impl Replica {
    /// Lets the clients go and sets aside what is here. Clients find their sessions again if the
    /// new tree has them.
    ///
    /// The restored tree gets a zxid above every logged one, in memory and on disk. Otherwise zxids
    /// would be reused, and clients that have seen later ones would be refused.
    pub(super) fn restore(&mut self, mut restoration: Restoration, out: &mut Outputs) {
        // A snapshot that is still being written would appear among the new files.
        let may = matches!(self.role, Role::Standalone(_)) && !self.snapshot_running;
        let Some(tree) = restoration.tree.as_mut().filter(|_| may) else { return };
        let (taken_at, nodes) = (tree.last_zxid(), tree.node_count());
        let zxid = taken_at.max(self.appended.saturating_add(1));
        tree.set_last_zxid(zxid);
        log::warn!(
            "Restoring a snapshot taken at {taken_at:#x} with {nodes} znodes; zxids continue from \
             {zxid:#x}. The previous data is kept in {}/set-aside.*",
            self.settings.data_dir
        );
        let tree = Box::new(tree.freeze());
        self.let_clients_go(out);
        self.ready.retain(|work| matches!(work, Work::Forget(_)));
        self.role = Role::Draining(Draining { restored: Some(restoration), ..Draining::default() });
        self.report_role("", "", out);
        self.order(LogMark::Restored, |token| LogCommand::ReplaceHistory { tree, token }, out);
        (self.appended, self.newest_snapshot, self.snapshot_at) = (zxid, zxid, None);
        self.snapshots.snapshot_taken(out.random);
    }

    /// The disk has the tree: memory is to have it, too.
    pub(super) fn on_restored(&mut self) {
        let Role::Draining(Draining { restored: Some(restoration), .. }) = &mut self.role else {
            return;
        };
        let recent = CommittedLog::new(self.settings.commit_log_count);
        self.replacement = restoration.tree.take().map(|tree| (tree, recent));
    }

    pub(super) fn serve_restored(
        &mut self,
        restoration: Restoration,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        self.start(cx, out);
        out.commands.push(Command::Answer(restoration.done));
    }
}
