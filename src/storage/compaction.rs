//! Replaces a whole history with one snapshot, to free a full disk. A file is deleted only when a
//! durable, verified snapshot covers it, so a crash or an error at any point loses nothing.

use std::path::Path;

use super::disk::{Disk, parent};
use super::error::{Result, StorageError};
use super::layout::Layout;
use super::log_reader::{LogFile, files_after, log_files, logs_and_copies};
use super::snap_store::{self, SnapshotOptions};
use super::state::last_log;
use super::{purge, txnlog, verify};
use crate::tree::FrozenTree;

/// Compacts the files from which recovery has just built `tree`. No log may be open. `newest` is
/// the zxid of the snapshot that was loaded; it is updated as soon as there is a newer one.
pub(crate) fn compact(
    disk: &dyn Disk,
    layout: &Layout,
    tree: &FrozenTree,
    options: SnapshotOptions,
    newest: &mut i64,
) -> Result<()> {
    let (log_dir, snap_dir) = (layout.log_dir(), layout.snap_dir());
    purge::remove_unfinished(disk, &log_dir, &snap_dir)?;
    if tree.last_zxid() > *newest {
        // First free what can be freed without writing anything.
        let logs = log_files(disk, &log_dir)?;
        let needed = files_after(&logs, *newest);
        remove_covered(disk, layout, *newest, needed.first().map_or(0, |(first, _)| *first))?;
        for (_, path) in needed {
            trim_padding(disk, path)?;
        }
        *newest = snap_store::save(disk, &snap_dir, tree, options)?.zxid;
    }
    last_log::forget(disk, layout)?;
    remove_covered(disk, layout, *newest, newest.saturating_add(1))
}

/// Deletes the logs that begin before `first_log`, and the snapshots before `zxid`.
fn remove_covered(disk: &dyn Disk, layout: &Layout, zxid: i64, first_log: i64) -> Result<()> {
    let dir = layout.snap_dir();
    let snapshots = snap_store::snapshots(disk, &dir)?;
    let mut candidates = snapshots.iter().filter(|file| file.zxid == zxid);
    let Some(base) = candidates.find(|file| verify::snapshot(disk, file, &mut |_| {}).is_ok())
    else {
        return Err(StorageError::NoValidSnapshot { dir, zxid, why: "checksum mismatch".into() });
    };
    // Java does not sync its snapshots.
    let synced = disk.open(&base.path).and_then(|mut file| file.sync_data());
    synced.and_then(|_| disk.sync_dir(&dir)).map_err(StorageError::io("syncing", &base.path))?;
    let logs = logs_and_copies(disk, &layout.log_dir())?;
    let logs = logs.iter().filter(|(first, _)| *first < first_log).map(|(_, path)| path);
    for path in logs.chain(snapshots.iter().filter(|file| file.zxid < zxid).map(|f| &f.path)) {
        log::info!("Removing file: {}", path.display());
        let removed = disk.remove(path).and_then(|()| disk.sync_dir(parent(path)));
        removed.map_err(StorageError::io("removing", path))?;
    }
    Ok(())
}

fn trim_padding(disk: &dyn Disk, path: &Path) -> Result<()> {
    let mut file = LogFile::open(disk, path)?;
    while file.advance()? {}
    // A log that belongs to another user can still be deleted later.
    if disk.open_write(path).is_ok() {
        txnlog::cut_file(disk, path, file.position())?;
    }
    Ok(())
}
