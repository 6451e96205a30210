//! `ironkeeper restore --output`: saves a restore point as a backup of one snapshot.
//!
//! Unlike a bare snapshot, a backup keeps the point's time and the source's highest epoch. Its
//! manifest also names the right snapshot after it is copied over an earlier output.

use std::mem;
use std::path::Path;

use crate::admin::Json;
use crate::storage::offline::point_in_time::History;
use crate::storage::{Compression, RealDisk, snapshot};
use crate::tools::console::output::{Report, printable};
use crate::tools::operations::backups::error::{Error, Result};
use crate::tools::operations::backups::source::{Loaded, Source, absolute};
use crate::tools::operations::backups::store::{Store, as_owner, load_options};
use crate::tools::remote;
use crate::tree::Values;

pub(super) fn run(source: &Source, dir: &Path, dry_run: bool) -> remote::Result<Report> {
    require_replaceable(&Store::open_or_empty(dir)?)?;
    let loaded = source.load(load_options(Values::All))?;
    if !dry_run {
        let saved = as_owner(dir, |path, writer| {
            let (mut store, _lock) = Store::lock(path, writer)?;
            save(&loaded, &mut store)
        });
        // The usual remedy is an option of `backup`.
        if saved.as_ref().is_err_and(Error::is_disk_full) {
            return Err(remote::Error::failed(format_args!(
                "No space left for a snapshot in {}. Give --output a directory on another disk",
                dir.display()
            )));
        }
        saved?;
    }
    let report = report(&loaded, dir, dry_run);
    // Freeing a large tree takes a while, and the process is about to exit.
    mem::forget(loaded);
    Ok(report)
}

/// Only an earlier output may be replaced, and only if no backup has continued it.
fn require_replaceable(store: &Store) -> Result<()> {
    // In a copy of a server's files, a manifest would hide all other restore points.
    let dir = &store.dir;
    if History::in_directories(&RealDisk, dir, dir).is_ok_and(|files| files.has_snapshots()) {
        return Err(Error::OutputIsBackup(dir.clone()));
    }
    match &store.manifest.generations[..] {
        [] => Ok(()),
        [only] if only.logs.is_empty() && store.source_epoch()?.is_some() => Ok(()),
        _ => Err(Error::OutputIsBackup(dir.clone())),
    }
}

fn save(loaded: &Loaded, store: &mut Store) -> Result<()> {
    // Again, now that the directory is locked.
    require_replaceable(store)?;
    let mut file = store.incoming()?;
    snapshot::write_file(&loaded.tree.freeze(), true, &mut file).map_err(Error::io(&file.path))?;
    store.record_source_epoch(loaded.highest_epoch)?;
    let time = loaded.time().unwrap_or(0);
    let generation = store.add_snapshot(&loaded.tree, (file, Compression::None), time)?;
    store.manifest.discard_newest();
    store.manifest.generations.push(generation);
    // Pruning alone would delete the earlier output even if a full disk prevents the commit.
    store.commit()?;
    store.commit_and_prune()
}

fn report(loaded: &Loaded, dir: &Path, dry_run: bool) -> Report {
    let znodes = loaded.tree.node_count();
    let dir = absolute(dir).display().to_string();
    let (verb, next_step) = if dry_run {
        ("Dry run: would save", "")
    } else {
        ("Saved", "Copy that directory to every server, and restore it there.")
    };
    let text = format!(
        "{verb} {znodes} znodes as of {}\n{}Output: {}\n{next_step}",
        loaded.describe(),
        loaded.describe_source(),
        printable(&dir)
    );
    let fields = [("dry_run", dry_run.into()), ("znodes", znodes.into()), ("output", dir.into())];
    Report::new(text, Json::object(fields.into_iter().chain(loaded.json_fields())))
}
