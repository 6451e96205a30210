//! Keeps a full log disk recoverable.
//!
//! A running server samples the free space and takes early snapshots, so that a purge has logs to
//! delete. If the disk is still full after `zkCleanup.sh`, that command requests a compaction. The
//! next start carries it out, because only a starting server holds the lock and has proved that the
//! files load.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::boot::StorageSettings;
use crate::base::{disk_calls, sys};
use crate::replica::Boot;
use crate::storage::compaction;
use crate::storage::disk::{Disk, Existing};
use crate::storage::{Layout, layout, snap_store};
use crate::tree::DataTree;

/// An empty file in the log directory: the operator allows the next start to compact.
const MARKER: &str = ".compact";
/// A disk that has this much space beyond one snapshot is not full.
const HEADROOM: u64 = 64 << 20;
const NO_SAMPLE: u64 = u64::MAX;

/// Free space of the log disk, sampled by the log thread for the commit thread.
pub(crate) struct FreeSpace {
    dir: PathBuf,
    /// Counted in logged bytes, since a small disk can fill up faster than any timer.
    until_next_sample: AtomicU64,
    sample: AtomicU64,
}

impl FreeSpace {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir, until_next_sample: 0.into(), sample: NO_SAMPLE.into() }
    }

    pub(super) fn logged(&self, bytes: u64) {
        let left = self.until_next_sample.load(Relaxed).checked_sub(bytes).unwrap_or_else(|| {
            // Some file systems report 0 when they do not know.
            let free =
                disk_calls::track(|| sys::free_space(&self.dir)).ok().filter(|free| *free > 0);
            self.sample.store(free.unwrap_or(NO_SAMPLE), Relaxed);
            free.map_or(HEADROOM, |free| (free / 32).min(HEADROOM))
        });
        self.until_next_sample.store(left, Relaxed);
    }

    pub(super) fn take_sample(&self) -> Option<u64> {
        (self.sample.load(Relaxed) != NO_SAMPLE).then(|| self.sample.swap(NO_SAMPLE, Relaxed))
    }
}

/// Asks the next start to compact if the log disk is full. Returns whether it did.
pub(crate) fn request_compaction(disk: &dyn Disk, layout: &Layout) -> io::Result<bool> {
    let snapshots = snap_store::snapshots(disk, &layout.snap_dir()).unwrap_or_default();
    let marker = layout.log_dir().join(MARKER);
    if is_full(layout, snapshots.first().map_or(0, |file| file.size))? {
        return disk.create(&marker, Existing::Replace).map(|_| true);
    }
    Ok(false)
}

/// Runs a requested compaction if the disk is still full. After a failure the files still hold all
/// data, and the request remains.
pub(super) fn compact_if_requested(settings: &StorageSettings, tree: &DataTree, boot: &mut Boot) {
    let StorageSettings { disk, layout, snapshot, .. } = settings;
    let marker = layout.log_dir().join(MARKER);
    if boot.member_state.is_recovering() || disk.stat(&marker).is_err() {
        return;
    }
    if is_full(layout, tree.snapshot_bytes()).unwrap_or(false) {
        log::warn!(
            "Compacting data files: the disk of {} is still full after a purge. Replacing all \
             logs and snapshots with one snapshot",
            layout.log_dir().display()
        );
        let newest = &mut boot.newest_snapshot;
        if let Err(error) = compaction::compact(&**disk, layout, &tree.freeze(), *snapshot, newest)
        {
            return log::error!(
                "Compaction failed: {error}. No data was lost. Free {} KB in {} and restart",
                (tree.snapshot_bytes() >> 10) + 64,
                layout.snap_dir().display()
            );
        }
    }
    // A leftover marker has no effect unless the disk is full again.
    let _ = disk.remove(&marker);
}

/// Whether the space left after another snapshot is small, also in relation to the logs.
fn is_full(layout: &Layout, snapshot_bytes: u64) -> io::Result<bool> {
    let dir = layout.log_dir();
    let same_disk = fs::metadata(&dir)?.dev() == fs::metadata(layout.snap_dir())?.dev();
    let needed = if same_disk { snapshot_bytes } else { 0 };
    let needed = needed + HEADROOM.min(allocated_log_bytes(&dir)? / 4);
    Ok(sys::free_space(&dir).is_ok_and(|free| free < needed))
}

/// Logs are sparse, so their lengths overstate the space that they use.
fn allocated_log_bytes(dir: &Path) -> io::Result<u64> {
    let is_log = |file: &fs::DirEntry| file.file_name().to_str().and_then(layout::log_zxid);
    let logs = fs::read_dir(dir)?.flatten().filter(|file| is_log(file).is_some());
    Ok(logs.flat_map(|file| file.metadata()).map(|meta| meta.blocks() * 512).sum())
}
