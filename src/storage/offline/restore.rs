//! Replaces the data of a stopped server with a restored tree.
//!
//! The directory is marked as damaged from just before the commit point of [`set_aside::replace`]
//! until all files are consistent again. So after a crash the server has its old data, or has the
//! restored data, or claims none.

use std::io;

use crate::storage::data_dir::DataDir;
use crate::storage::error::{Result, StorageError};
use crate::storage::log_reader::log_files;
use crate::storage::snap_store::{self, SnapshotFile};
use crate::storage::state::member_state::{MemberState, Scope};
use crate::storage::state::restore_target::Target;
use crate::storage::state::{epoch_floor, watermark};
use crate::storage::{epoch, layout, set_aside};
use crate::tree::DataTree;
use crate::wire::data_report::{Condition, MAX_EPOCH_FLOOR};
use crate::wire::{epoch_of, epoch_start};

/// The `alert` of a directory whose restore has not finished.
const INTERRUPTED: &str = "Restore interrupted: run 'ironkeeper restore' again";

/// What a restore has to know besides the tree.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Restore {
    pub is_member: bool,
    /// The highest epoch in the source, which may be later than the restore point.
    pub source_epoch: i64,
}

impl DataDir<'_> {
    /// The highest epoch of the discarded history, and one beyond every epoch that it may have had.
    pub(crate) fn epochs_of_restore(&self, restore: Restore) -> Result<(i64, i64)> {
        let dirs = [self.layout.snap_dir(), self.layout.log_dir()];
        let has_files = dirs.iter().all(|dir| self.disk.is_dir(dir));
        let known = if has_files { self.highest_epoch()? } else { 0 }.max(restore.source_epoch);
        let floor = epoch_floor::after_rollback(self.disk, self.layout, known);
        if floor > MAX_EPOCH_FLOOR {
            let why = format!("Epoch out of range: zxids cannot continue after epoch {known:#x}");
            return Err(StorageError::Datadir(why));
        }
        Ok((known, floor))
    }

    /// The snapshot of a restore that was interrupted after its commit point.
    pub(crate) fn interrupted_restore(&self) -> Option<SnapshotFile> {
        let disk = self.disk;
        let dir = self.layout.snap_dir();
        let state = MemberState::load(disk, self.layout).ok()?;
        let snapshot = set_aside::pending_snapshot(disk, &dir).ok()?.or_else(|| {
            log_files(disk, &self.layout.log_dir()).ok().filter(Vec::is_empty)?;
            snap_store::snapshots(disk, &dir).ok()?.into_iter().next()
        })?;
        let is_target = state.condition != Condition::Intact
            && self.unfinished_target().is_some_and(|target| target.zxid == snapshot.zxid);
        (is_target || state.alert == INTERRUPTED).then_some(snapshot)
    }

    /// The target of the last restore, if that has not finished, whatever the member did since.
    pub(crate) fn unfinished_target(&self) -> Option<Target> {
        Target::load(self.disk, self.layout)
    }

    /// Makes `tree` the server's data, and sets the previous logs and snapshots aside.
    pub(crate) fn restore(&self, tree: &mut DataTree, restore: Restore) -> Result<()> {
        let disk = self.disk;
        let layout = self.layout;
        let dir = self.layout.snap_dir();
        self.discard_obsolete_state()?;
        set_aside::finish(disk, layout)?;
        let source_epoch = restore.source_epoch.max(epoch_of(tree.last_zxid()));
        let (known, floor) = self.epochs_of_restore(Restore { source_epoch, ..restore })?;
        let target = Target::of(tree);
        // The source's membership must not reach clients. A member publishes its own at startup.
        tree.init_config("", 0, 0, &mut |_| {});
        // A client that resumed its session would not learn that its locks have reverted.
        tree.end_sessions();
        if !restore.is_member {
            // No election will move the zxids past those that clients have seen.
            epoch_floor::record(disk, layout, floor);
            tree.set_last_zxid(epoch_start(floor));
        }
        // A standalone server with epoch files was a member, and may become one again.
        let has_epochs = restore.is_member || self.readable_epoch(epoch::ACCEPTED) > 0;
        let current = epoch_of(tree.last_zxid());
        let mark = || {
            if restore.is_member {
                target.save(disk, layout)?;
            }
            let state = self.state_during_replacement(known.max(current))?;
            MemberState { alert: INTERRUPTED.into(), ..state }.save(disk, layout)?;
            // Before the files that show the highest epoch are moved.
            match has_epochs {
                true => epoch::write(disk, &dir, epoch::ACCEPTED, known.max(current)),
                false => Ok(()),
            }
        };
        let prepare = || mark().map_err(io::Error::other);
        set_aside::replace_after(disk, layout, &tree.freeze(), self.options.snapshot, prepare)?;
        layout::remove_if_present(disk, &dir.join(watermark::FILE_NAME))?;
        if has_epochs {
            epoch::write(disk, &dir, epoch::CURRENT, current)?;
        }
        // A new member never outvotes a peer that remembers it: it may have lost acknowledged
        // writes. So the restored data prevails only in a quorum of restored members.
        let state = match restore.is_member {
            true => MemberState {
                condition: Condition::New,
                scope: Some(Scope::up_to(known)),
                epoch_floor: floor,
                ..MemberState::default()
            },
            false => MemberState::default(),
        };
        state.save(disk, layout)?;
        Target::remove(disk, layout)
    }
}
