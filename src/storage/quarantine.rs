//! Takes corrupt files out of the history once a snapshot has superseded them.

use std::path::{Path, PathBuf};

use super::disk::{Disk, parent};
use super::error::{Result, StorageError};
use super::excluded_files::{Reason, retain};
use super::layout::{self, Layout};
use super::log_reader::logs_and_copies;
use super::snap_store::SnapshotFile;
use super::state::last_log;
use super::verify::{self, Defect};
use crate::wire::epoch_of;

/// Completes a repair. `snapshot` must be durable, and the log must have been rolled at its zxid.
/// Quarantines the `defective` logs and snapshots that it supersedes (list missing ones, too), and
/// any corrupt log that recovery would still read.
pub fn superseded_by(
    disk: &dyn Disk,
    layout: &Layout,
    snapshot: &SnapshotFile,
    defective: &[PathBuf],
) -> Result<()> {
    last_log::restore_copy(disk, layout)?;
    let covered = |zxid: &i64| *zxid <= snapshot.zxid;
    for path in defective.iter().filter(|path| **path != snapshot.path) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if let Some(first) = layout::log_zxid(&name).filter(covered) {
            quarantine_log(disk, parent(path), first, snapshot.zxid)?;
        } else if layout::snapshot_zxid(&name).filter(covered).is_some() {
            retain(disk, path, Reason::Quarantined)?;
            sync(disk, parent(path))?;
        }
    }
    corrupt_logs_before(disk, &layout.log_dir(), snapshot.zxid)
}

/// Recovery reads the last log that begins before its snapshot. Quarantines logs until that one
/// is intact.
pub(super) fn corrupt_logs_before(disk: &dyn Disk, dir: &Path, snapshot: i64) -> Result<()> {
    let logs = super::log_reader::log_files(disk, dir)?;
    for (first, path) in logs.iter().rev().filter(|(first, _)| *first <= snapshot) {
        match verify::log(disk, path, None, &mut |_| {}) {
            Err(Defect::Corrupt) => quarantine_log(disk, dir, *first, snapshot)?,
            _ => break,
        }
    }
    Ok(())
}

/// A gap in the snapshot's own epoch shows in the zxids. One at the end of an earlier epoch does
/// not, and a learner could be sent a DIFF across it. In that case all earlier logs are
/// quarantined too, oldest first.
fn quarantine_log(disk: &dyn Disk, dir: &Path, first: i64, snapshot: i64) -> Result<()> {
    assert!(first <= snapshot, "log.{first:x} is not superseded by snapshot.{snapshot:x}");
    let from = if epoch_of(first) < epoch_of(snapshot) { 0 } else { first };
    for (zxid, path) in logs_and_copies(disk, dir)? {
        if (from..=first).contains(&zxid) {
            retain(disk, &path, Reason::Quarantined)?;
        }
    }
    sync(disk, dir)
}

fn sync(disk: &dyn Disk, dir: &Path) -> Result<()> {
    disk.sync_dir(dir).map_err(StorageError::io("syncing", dir))
}
