//! The snapshot that a standalone server with a separate `dataLogDir` takes at a clean stop. Its
//! `dataDir` then has all data, so a container that has no volume for the log can be recreated.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use crossbeam_channel::bounded;

use super::boot::StorageSettings;
use super::snapshots::Snapshots;
use crate::storage::StorageError;
use crate::storage::log_reader::LogCursor;
use crate::storage::state::last_log;
use crate::tree::{DataTree, Db};
use crate::wire::TxnRecord;

/// Counted from the start of the shutdown, and within its limit.
const TIMEOUT: Duration = Duration::from_secs(3);
/// A larger snapshot would often time out, and so only delay each restart.
const MAX_BYTES: u64 = 256 << 20;

pub(super) struct FinalSnapshot {
    storage: StorageSettings,
    snapshots: Snapshots,
}

impl FinalSnapshot {
    /// `None` if this server takes none.
    pub fn new(storage: &StorageSettings, snapshots: &Snapshots, is_member: bool) -> Option<Self> {
        let is_needed = !is_member && storage.layout.log_dir() != storage.layout.snap_dir();
        is_needed.then(|| Self { storage: storage.clone(), snapshots: snapshots.clone() })
    }

    /// Call once the commit thread and the log thread have exited.
    pub fn take(self, db: Arc<Db>, stopping_since: Instant) {
        let (done, result) = bounded(1);
        let work = move || drop(done.send(self.supersede_logs(&db)));
        let _ = thread::Builder::new().name("snapshot-final".into()).spawn(work);
        match result.recv_deadline(stopping_since + TIMEOUT).unwrap_or(Ok(false)) {
            Ok(true) => {}
            Ok(false) => log::info!("No snapshot at shutdown: the next start needs dataLogDir"),
            Err(e) => log::warn!("No snapshot at shutdown: {e}. The next start needs dataLogDir"),
        }
    }

    /// Returns whether the next start needs no log.
    fn supersede_logs(&self, db: &Db) -> Result<bool, StorageError> {
        let StorageSettings { disk, layout, .. } = &self.storage;
        if !last_log::is_needed(&**disk, layout)? {
            return Ok(true);
        }
        let tree = &mut db.write().tree;
        if tree.freeze().snapshot_bytes() > MAX_BYTES {
            return Ok(false);
        }
        self.apply_rest_of_log(tree)?;
        if self.snapshots.take_and_wait(tree.freeze()).is_none() {
            return Ok(false);
        }
        last_log::supersede(&**disk, layout).map(|()| true)
    }

    /// These transactions were not acknowledged, but a start without them would reuse their zxids.
    fn apply_rest_of_log(&self, tree: &mut DataTree) -> Result<(), StorageError> {
        let (disk, dir) = (&*self.storage.disk, self.storage.layout.log_dir());
        let mut cursor = LogCursor::after(disk, &dir, Some(tree.last_zxid()))?;
        while cursor.advance(disk)? {
            let (last, next) = (tree.last_zxid(), cursor.record().zxid);
            match TxnRecord::from_bytes(cursor.record().bytes) {
                Ok(record) if cursor.gap().is_none() => {
                    tree.apply(&record.header, &record.txn, &mut |_| {});
                }
                _ => return Err(StorageError::Gap { path: dir, last, next }),
            }
        }
        Ok(())
    }
}
