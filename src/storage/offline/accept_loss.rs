//! Finds what remains if the operator accepts data loss: the longest consistent prefix of the
//! history. Transactions after a gap are not applied, because the result would be a tree that never
//! existed. `startup/plan/accept_loss.rs` makes that prefix the server's data.

use crate::storage::damage::Problem;
use crate::storage::data_dir::DataDir;
use crate::storage::error::{Result, StorageError};
use crate::storage::log_reader::{LogCursor, files_after, log_files};
use crate::storage::recovery::is_first;
use crate::storage::snap_store::{self, SnapshotFile};
use crate::storage::state::last_log::Mismatch;
use crate::storage::state::watermark::Watermark;
use crate::tree::DataTree;
use crate::wire::{TxnRecord, counter_of};

/// The data that can be kept.
pub(crate) struct Salvage {
    pub tree: DataTree,
    /// What is wrong with the logs or snapshots; `None` if the tree holds all that they do.
    pub damage: Option<StorageError>,
}

impl DataDir<'_> {
    /// Reads as much of the history as is consistent.
    pub(crate) fn salvage(&self) -> Result<Salvage> {
        let (mismatch, watermark) = self.begin_salvage()?;
        let salvage = self.salvage_as_recorded(mismatch.as_ref(), &watermark)?;
        if salvage.damage.is_none() {
            return Ok(salvage);
        }
        // The state files only describe the data, so digests that confirm more of it prevail. Two
        // trees may not fit in memory.
        let Salvage { tree, damage } = salvage;
        let recorded_end = tree.last_zxid();
        drop(tree);
        let tree = self.consistent_prefix(i64::MAX, &Watermark::default())?;
        if tree.last_zxid() == recorded_end || tree.last_zxid() > recorded_end && tree.is_verified()
        {
            return Ok(Salvage { tree, damage });
        }
        drop(tree);
        self.salvage_as_recorded(mismatch.as_ref(), &watermark)
    }

    /// Reads the history up to where it contradicts itself or the state files.
    fn salvage_as_recorded(
        &self,
        mismatch: Option<&Mismatch>,
        watermark: &Watermark,
    ) -> Result<Salvage> {
        if let Some(foreign) = mismatch
            && let Problem::ForeignLog(_) = foreign.problem
        {
            return self.without_logs(foreign);
        }
        match (self.load_with(watermark), mismatch) {
            // The logs lack the recorded one, and their digests show another history.
            (Ok(recovered), Some(mismatch))
                if recovered.stats.flaw.is_some() && recovered.tree.digest_is_conclusive() =>
            {
                self.without_logs(mismatch)
            }
            (Ok(recovered), _) => {
                let damage = mismatch.map(|it| it.as_damage().into());
                Ok(Salvage { tree: recovered.tree, damage })
            }
            (Err(error), _) if self.is_damage(&error) => {
                let limit =
                    if let StorageError::Gap { last, .. } = error { last } else { i64::MAX };
                Ok(Salvage { tree: self.consistent_prefix(limit, watermark)?, damage: Some(error) })
            }
            (Err(error), _) => Err(error),
        }
    }

    fn without_logs(&self, mismatch: &Mismatch) -> Result<Salvage> {
        let tree = self.consistent_prefix(0, &Watermark::default())?;
        Ok(Salvage { tree, damage: Some(mismatch.as_damage().into()) })
    }

    fn consistent_prefix(&self, limit: i64, watermark: &Watermark) -> Result<DataTree> {
        let disk = self.disk;
        let snapshots = snap_store::snapshots(disk, &self.layout.snap_dir())?;
        for file in &snapshots {
            let Ok(base) = snap_store::load(disk, file, self.options.tree) else { continue };
            let tree = self.prefix_from(Some(base), &snapshots, limit, watermark)?;
            if !tree.contradicts_its_snapshot() {
                return Ok(tree);
            }
        }
        self.prefix_from(None, &snapshots, limit, watermark)
    }

    fn prefix_from(
        &self,
        base: Option<DataTree>,
        snapshots: &[SnapshotFile],
        limit: i64,
        watermark: &Watermark,
    ) -> Result<DataTree> {
        let disk = self.disk;
        let mut has_base = base.is_some();
        let mut tree = base.unwrap_or_else(|| DataTree::new(self.options.tree));
        let mut cursor = self.logs_after(tree.last_zxid(), watermark)?;
        while cursor
            .advance(disk)
            .or_else(|e| if self.is_damage(&e) { Ok(false) } else { Err(e) })?
        {
            let last = tree.last_zxid();
            let next = cursor.record().zxid;
            let has_gap = cursor.gap().is_some()
                || watermark.has_gap(last, next).unwrap_or(!has_base && !is_first(next))
                || snapshots.iter().any(|file| last < file.zxid && file.zxid < next - 1);
            match TxnRecord::from_bytes(cursor.record().bytes) {
                Ok(record) if !has_gap && next <= limit => {
                    tree.apply(&record.header, &record.txn, &mut |_| {});
                    if let Some(digest) = &record.digest {
                        tree.compare_digest(next, digest);
                    }
                    has_base = true;
                }
                _ => break,
            }
        }
        Ok(tree)
    }

    /// Skips the last log of an epoch if the snapshot at `zxid` covers it: it may be corrupt.
    fn logs_after(&self, zxid: i64, watermark: &Watermark) -> Result<LogCursor> {
        let logs = log_files(self.disk, &self.layout.log_dir())?;
        let mut logs = files_after(&logs, zxid);
        if let [_, (next, _), ..] = logs
            && counter_of(*next) == 1
            && watermark.has_gap(zxid, *next) == Some(false)
        {
            logs = &logs[1..];
        }
        Ok(LogCursor::over(logs, Some(zxid)))
    }
}
