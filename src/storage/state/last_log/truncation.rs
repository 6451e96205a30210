//! Detects logs that the operator has shortened since a clean stop. With Java, that undoes the
//! removed writes. Here the snapshot of the clean stop still has them, so the server warns.

use std::fmt;
use std::path::PathBuf;

use super::{LogId, Record, copy_path};
use crate::storage::disk::Disk;
use crate::storage::layout::Layout;
use crate::storage::log_reader::{LogCursor, log_files};
use crate::storage::snap_store::{self, SnapshotFile};
use crate::wire::epoch_of;

/// Logs that end before the snapshot that the server has loaded.
pub(in crate::storage) struct Truncation {
    pub(super) last_logged: i64,
    /// The snapshot that still has the removed transactions.
    snapshot: PathBuf,
}

impl Truncation {
    /// Call this after a recovery that has loaded `snapshot`, and before `lastLog` is refreshed.
    pub fn find(disk: &dyn Disk, layout: &Layout, snapshot: &SnapshotFile) -> Option<Self> {
        let log = LogId::superseded(disk, layout)?;
        let is_own_dir = Record::read(disk, &copy_path(layout)).ok()??.log == log;
        let newest = log_files(disk, &layout.log_dir()).ok()?.pop()?;
        // A later log is another program's.
        if !is_own_dir || newest.0 > log.zxid {
            return None;
        }
        let mut cursor = LogCursor::over(&[newest], Some(i64::MAX));
        cursor.advance(disk).ok()?;
        let last_logged = cursor.last_zxid()?;
        // A purge never deletes the newest log and keeps an earlier one.
        let is_deleted = last_logged < log.zxid;
        // If the log ends at a snapshot, or in another epoch, `snapshot` came from elsewhere.
        let snapshots = snap_store::snapshots(disk, &layout.snap_dir()).ok()?;
        let is_shortened = snapshots.iter().all(|it| it.zxid != last_logged)
            && epoch_of(last_logged) == epoch_of(snapshot.zxid);
        (last_logged < snapshot.zxid && (is_deleted || is_shortened))
            .then(|| Self { last_logged, snapshot: snapshot.path.clone() })
    }
}

impl fmt::Display for Truncation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let zxid = self.last_logged;
        let snapshot = self.snapshot.display();
        write!(
            f,
            "Log truncated below a snapshot: the logs end at zxid {zxid:#x}, but the later writes \
             remain in {snapshot}, from the last clean stop. To undo them and all writes since, \
             stop the server, delete lastLog, and move away every snapshot and log whose name has \
             a zxid above {zxid:x}"
        )
    }
}
