//! Starts the next generation from the last state of the newest one, without any load on the
//! server and without a gap.
//!
//! Computing the snapshot takes too long for a continuous backup to wait. It goes on adding logs
//! to the old generation, and those move to the new one when the snapshot is complete.

use crate::storage::offline::point_in_time::HistoryError;
use crate::storage::{Compression, RealDisk, layout, snapshot};
use crate::tools::operations::backups::error::{Error, Result};
use crate::tools::operations::backups::manifest::{Entry, Generation};
use crate::tools::operations::backups::store::{Incoming, Store, load_options};
use crate::tree::{DataTree, Values};

const MAX_LOGS: usize = 10_000;

/// Whether a generation should end. That bounds the time of a replay, and lets retention delete
/// it eventually. Logs up to `min_log_bytes` are not worth another snapshot.
pub(super) fn is_full(generation: &Generation, min_log_bytes: u64, keep: i64) -> bool {
    generation.log_bytes() > generation.snapshot.size.max(min_log_bytes)
        || generation.logs.len() >= MAX_LOGS
        || generation.until.saturating_sub(generation.from) > keep && !generation.logs.is_empty()
}

/// Whether this much memory or disk space is enough for the snapshot of a tree, with a margin.
pub(super) fn fits(tree_bytes: usize, available: usize) -> bool {
    tree_bytes + tree_bytes / 8 < available
}

/// A snapshot of the last state of `base`, which no generation lists yet.
pub(super) struct Rollover {
    base: Generation,
    snapshot: Incoming,
}

impl Rollover {
    /// No log of `base` may grow any more. The tree is returned because freeing it takes time.
    pub fn compute(store: &Store, base: Generation) -> Result<(Self, DataTree)> {
        let history = store.history(&base, base.logs.len());
        let tree = history.state_at(&RealDisk, None, load_options(Values::All))?.replay.tree;
        if (tree.last_zxid(), tree.digest()) != (base.last_zxid, base.digest) {
            return Err(HistoryError::DigestMismatch(base.last_zxid).into());
        }
        let mut file = store.incoming_snapshot()?;
        snapshot::write_file(&tree.freeze(), true, &mut file).map_err(Error::io(&file.path))?;
        // Here, so that the thread that commits has nothing left to wait for.
        file.sync()?;
        Ok((Self { base, snapshot: file }, tree))
    }

    /// Splits the newest generation at the snapshot, in one commit. The logs after the snapshot
    /// are copied, because the manifest on disk needs the originals until then.
    pub fn commit(self, store: &mut Store) -> Result<()> {
        let Self { base, snapshot } = self;
        let newest =
            store.manifest.generations.last().filter(|newest| newest.number == base.number);
        // After a gap, the newest generation has a snapshot of its own.
        let Some(newest) = newest.cloned() else { return Ok(()) };
        let number = base.number.saturating_add(1);
        let name = layout::snapshot_name(base.last_zxid, Compression::None);
        let snapshot = add_unlisted(store, number, name, snapshot)?;
        let later_logs = &newest.logs[base.logs.len()..];
        let mut logs = Vec::new();
        for log in later_logs {
            let copy = store.copy(base.number, log)?;
            logs.push(add_unlisted(store, number, log.name.clone(), copy)?);
        }
        let manifest = &mut store.manifest;
        manifest.obsolete.retain(|(generation, _)| *generation != number);
        manifest.obsolete.extend(later_logs.iter().map(|log| (base.number, log.name.clone())));
        let next =
            Generation { number, is_continuous: true, from: base.until, snapshot, logs, ..newest };
        manifest.generations.pop();
        manifest.generations.extend([base, next]);
        // Pruning alone would delete the originals even if a full disk prevents the commit.
        store.commit()?;
        store.commit_and_prune()
    }
}

/// Adds a file that stays obsolete through further commits.
fn add_unlisted(store: &mut Store, number: u32, name: String, file: Incoming) -> Result<Entry> {
    let entry = store.add(number, name, file)?;
    store.manifest.obsolete.push((number, entry.name.clone()));
    Ok(entry)
}
