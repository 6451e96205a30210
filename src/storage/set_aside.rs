//! Putting a leader's snapshot in the place of a history that is not the leader's. Nothing is
//! deleted: logs and snapshots move to a folder beside `version-2`, on which a server can be
//! started, and come back by hand. What the epoch files promise holds for any history: they stay.
//! If files cannot leave `version-2` by a rename, the folder is created inside it.
//!
//! One rename decides: that of the finished snapshot to a name that says for which folder all else
//! is to make way. Whoever finds that name carries it out.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::disk::{Disk, Existing};
use super::error::{Result, StorageError};
use super::layout::{self, Layout, VERSION_DIR};
use super::retained;
use super::snap_store::{self, SnapshotFile, SnapshotOptions};
use crate::tree::FrozenTree;

/// Neither a purge nor a script that looks for `log.*` or `snapshot.*` takes what begins so.
const PREFIX: &str = "set-aside.";

/// Makes a leader's tree all that there is. An error before the decision leaves the old history as
/// it was; after it, the next start goes on.
pub fn replace(
    disk: &dyn Disk,
    layout: &Layout,
    tree: &FrozenTree,
    options: SnapshotOptions,
) -> Result<SnapshotFile> {
    let snap_dir = layout.snap_dir();
    for dir in [&snap_dir, &layout.log_dir()].into_iter().filter(|dir| !disk.is_dir(dir)) {
        disk.create_dir_all(dir).map_err(StorageError::io("creating", dir))?;
    }
    let mut saved = snap_store::save_by(disk, &snap_dir, tree, options, |tmp, path| {
        let folder = new_folder(disk, layout);
        for above in roots(layout) {
            let from = above.join(VERSION_DIR);
            if history_files(disk, &from)?.iter().any(|name| from.join(name) != tmp) {
                let parent = if is_movable(disk, &from, above)? { above } else { &from };
                disk.create_dir_all(&parent.join(&folder).join(VERSION_DIR))?;
            }
        }
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        disk.rename(tmp, &snap_dir.join(format!("{folder}.{name}")))
    })?;
    if let Some(path) = finish(disk, layout)? {
        saved.path = path;
    }
    Ok(saved)
}

/// Carries out what [`replace`] has decided; returns where the snapshot is. Every start does so,
/// before it reads anything: a crash may have come in between.
pub fn finish(disk: &dyn Disk, layout: &Layout) -> Result<Option<PathBuf>> {
    let snap_dir = layout.snap_dir();
    let files = layout::list(disk, &snap_dir)?;
    let Some((folder, name)) = files.iter().find_map(|file| decided(&file.name)) else {
        return Ok(None);
    };
    for above in roots(layout) {
        let from = above.join(VERSION_DIR);
        let names = history_files(disk, &from).map_err(StorageError::io("listing", &from))?;
        let parent = if disk.is_dir(&above.join(folder)) { above } else { &from };
        let to = parent.join(folder).join(VERSION_DIR);
        if !disk.is_dir(&to) {
            if names.is_empty() {
                continue;
            }
            disk.create_dir_all(&to).map_err(StorageError::io("creating", &to))?;
        }
        log::warn!("moving logs and snapshots from {} to {}", from.display(), to.display());
        // Newest first: whatever else reads what is left finds the beginning of one history.
        for name in names.iter().rev() {
            let path = from.join(name);
            disk.rename(&path, &to.join(name)).map_err(StorageError::io("setting aside", &path))?;
        }
        for dir in [&to, &from] {
            disk.sync_dir(dir).map_err(StorageError::io("syncing", dir))?;
        }
    }
    let (waiting, path) = (snap_dir.join(format!("{folder}.{name}")), snap_dir.join(name));
    disk.rename(&waiting, &path)
        .and_then(|()| disk.sync_dir(&snap_dir))
        .map_err(StorageError::io("renaming", &waiting))?;
    Ok(Some(path))
}

fn history_files(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<String>> {
    let names = disk.list(dir)?.into_iter().map(|file| file.name);
    Ok(names.filter(|name| layout::is_log_or_snapshot(name)).collect())
}

/// Whether [`finish`] still has files to move.
pub(crate) fn is_in_progress(disk: &dyn Disk, layout: &Layout) -> bool {
    disk.list(&layout.snap_dir()).iter().flatten().any(|file| decided(&file.name).is_some())
}

/// All set-aside folders, truncated files and quarantined files, with their lengths in bytes.
pub(crate) fn inventory(disk: &dyn Disk, layout: &Layout) -> BTreeMap<PathBuf, u64> {
    let mut found = BTreeMap::new();
    for dir in folder_parents(layout) {
        for name in disk.list_dirs(&dir).iter().flatten().filter(|name| date_in(name).is_some()) {
            if let Ok(files) = disk.list(&dir.join(name).join(VERSION_DIR)) {
                found.insert(dir.join(name), files.iter().map(|file| file.len).sum());
            }
        }
    }
    for dir in [layout.log_dir(), layout.snap_dir()] {
        for file in disk.list(&dir).unwrap_or_default() {
            if retained::original_name(&file.name).is_some_and(|name| !name.ends_with(".tmp")) {
                found.insert(dir.join(file.name), file.len);
            }
        }
    }
    found
}

/// The directories that can contain set-aside folders.
fn folder_parents(layout: &Layout) -> Vec<PathBuf> {
    let mut parents = roots(layout).map(PathBuf::from).to_vec();
    parents.extend([layout.log_dir(), layout.snap_dir()]);
    parents.dedup();
    parents
}

/// What is there of earlier histories, for whoever reads the log of a start; one text a folder.
pub fn reminders(disk: &dyn Disk, layout: &Layout) -> Vec<String> {
    let mut texts = Vec::new();
    for dir in folder_parents(layout) {
        for name in disk.list_dirs(&dir).unwrap_or_default() {
            texts.extend(reminder(disk, &dir, &name));
        }
    }
    texts
}

fn reminder(disk: &dyn Disk, above: &Path, name: &str) -> Option<String> {
    let (date, folder) = (date_in(name)?, above.join(name));
    let files = disk.list(&folder.join(VERSION_DIR)).ok().filter(|files| !files.is_empty())?;
    let megabytes = files.iter().map(|file| file.len).sum::<u64>().div_ceil(1 << 20);
    let is_inside = above.ends_with(VERSION_DIR);
    let (above, folder) = (above.display(), folder.display());
    if is_inside {
        return Some(format!(
            "{folder} ({megabytes} MB) has what this server had until {date}, when its history \
             was replaced. Delete it with `ironkeeper set-aside remove`. To go back to it: stop \
             this server, move the logs, snapshots and currentEpoch out of {above}, and move the \
             files of {folder}/{VERSION_DIR} there"
        ));
    }
    Some(format!(
        "{folder} ({megabytes} MB) has what this server had until {date}, when its history was \
         replaced. Delete it with `ironkeeper set-aside remove`. To go back to it: stop this \
         server, move {above}/{VERSION_DIR} away, move {folder}/{VERSION_DIR} into its place, and \
         copy acceptedEpoch, if the old directory has it, into the new one"
    ))
}

/// `2026-12-19 12:41:02`, of a folder's name.
fn date_in(name: &str) -> Option<String> {
    let date = name.strip_prefix(PREFIX)?;
    let part = |from, to| date.get(from..to);
    let (year, month, day) = (part(0, 4)?, part(4, 6)?, part(6, 8)?);
    Some(format!("{year}-{month}-{day} {}:{}:{}", part(9, 11)?, part(11, 13)?, part(13, 15)?))
}

/// The folder and the snapshot that a name decides on.
fn decided(name: &str) -> Option<(&str, &str)> {
    let dot = PREFIX.len() + name.strip_prefix(PREFIX)?.find('.')?;
    Some((&name[..dot], &name[dot + 1..]))
}

/// The directories in which there is a `version-2`: one, or one named twice.
fn roots(layout: &Layout) -> [&Path; 2] {
    [&layout.data_log_dir, &layout.data_dir]
}

/// A name that is free, however often this happens in a second.
fn new_folder(disk: &dyn Disk, layout: &Layout) -> String {
    let first = format!("{PREFIX}{}", disk.date());
    let (mut name, mut n) = (first.clone(), 1);
    while folder_parents(layout).iter().any(|above| disk.is_dir(&above.join(&name))) {
        n += 1;
        name = format!("{first}-{n}");
    }
    name
}

/// `version-2` may be a mount of its own, which files cannot leave by a rename.
fn is_movable(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<bool> {
    let (here, there) = (from.join(".movable"), to.join(".movable"));
    drop(disk.create(&here, Existing::Replace)?);
    if let Err(e) = disk.rename(&here, &there) {
        let _ = disk.remove(&here);
        return match e.kind() {
            ErrorKind::CrossesDevices
            | ErrorKind::PermissionDenied
            | ErrorKind::ReadOnlyFilesystem => Ok(false),
            _ => Err(e),
        };
    }
    disk.remove(&there).map(|()| true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::mem_disk::{Fault, MemDisk, Unsynced};
    use crate::storage::{LogCommand, LogEvent, LogOptions, LogWorker, RecoveryOptions, recover};
    use crate::tree::{DataTree, TreeOptions};
    use crate::wire::{Record, Txn, TxnHeader, TxnRecord, code};

    fn tree(zxid: i64) -> DataTree {
        let mut tree = DataTree::new(TreeOptions::default());
        tree.set_last_zxid(zxid);
        tree
    }

    /// All files of a directory with their bytes.
    fn files(mem: &MemDisk, dir: &Path) -> Vec<(String, Vec<u8>)> {
        let names = mem.list(dir).unwrap().into_iter().map(|file| file.name);
        names.map(|name| (name.clone(), mem.peek(&dir.join(name)).unwrap())).collect()
    }

    /// Transactions up to 7 in two logs, and a snapshot of the name that the leader's will have.
    fn old_history(layout: &Layout) -> MemDisk {
        let mem = MemDisk::new();
        recover(&mem, layout, &RecoveryOptions::default(), &|| 0).unwrap();
        let mut worker = worker(&mem, layout, 0);
        for zxid in 1..=7 {
            let header = TxnHeader { client_id: 1, cxid: 2, zxid, time: 3, op: code::ERROR };
            let record = TxnRecord { header, txn: Txn::Error(-101), digest: None };
            let append = LogCommand::Append { zxid, txn: record.to_bytes().into() };
            let mut commands = vec![append, LogCommand::Flush(1)];
            if zxid == 5 {
                commands.push(LogCommand::Roll);
            }
            worker.execute(commands, &mut Vec::new()).unwrap();
        }
        let frozen = tree(5).freeze();
        snap_store::save(&mem, &layout.snap_dir(), &frozen, SnapshotOptions::default()).unwrap();
        for (dir, name) in [
            (layout.log_dir(), "log.1.bak"),
            (layout.snap_dir(), "snapshot.3.tmp"),
            (layout.snap_dir(), "acceptedEpoch"),
            (layout.snap_dir(), "currentEpoch"),
        ] {
            mem.poke(&dir.join(name), 0, b"7");
        }
        mem
    }

    fn worker(mem: &MemDisk, layout: &Layout, last_zxid: i64) -> LogWorker {
        let log = LogOptions { preallocate: 4096, ..LogOptions::default() };
        LogWorker::new(mem.shared(), layout.clone(), log, SnapshotOptions::default(), last_zxid)
    }

    fn replace_in(mem: &MemDisk, layout: &Layout) -> Result<Vec<LogEvent>> {
        let mut worker = worker(mem, layout, 7);
        let (tree, mut events) = (Box::new(tree(5).freeze()), Vec::new());
        worker.execute([LogCommand::ReplaceHistory { tree, token: 3 }], &mut events)?;
        assert_eq!(worker.last_zxid(), 5);
        Ok(events)
    }

    /// Full disks count: what ends the process there is found by the next start, too.
    #[test]
    fn an_error_at_any_operation_leaves_one_history_whole_and_the_other_aside() {
        let layouts = [None, Some("/l".into())].map(|log_dir| Layout::new("/d", log_dir));
        for (layout, fault) in
            layouts.iter().flat_map(|l| [Fault::PowerCut, Fault::NoSpace].map(|f| (l, f)))
        {
            let (mut old, mut new) = (0, 0);
            for nth in 1.. {
                let mem = old_history(layout);
                let before = roots(layout).map(|above| files(&mem, &above.join(VERSION_DIR)));
                mem.fail(nth, fault);
                let done = replace_in(&mem, layout).is_ok();
                mem.crash(Unsynced::Some(nth));
                match recover(&mem, layout, &RecoveryOptions::default(), &|| 0).unwrap().last_zxid {
                    7 if !done => {
                        old += 1;
                        let is_probe = |name: &str| name == "snapshot.5.tmp" || name == ".movable";
                        for (above, before) in roots(layout).iter().zip(&before) {
                            let mut now = files(&mem, &above.join(VERSION_DIR));
                            now.retain(|(name, _)| !is_probe(name));
                            assert_eq!(now, *before);
                        }
                    }
                    5 => {
                        new += 1;
                        check_replaced(&mem, layout, before);
                    }
                    other => panic!("operation {nth}: {other}"),
                }
                if done {
                    break;
                }
            }
            assert!(old > 5 && new > 5, "{old} {new}");
        }
    }

    fn check_replaced(mem: &MemDisk, layout: &Layout, before: [Vec<(String, Vec<u8>)>; 2]) {
        for (above, mut before) in roots(layout).into_iter().zip(before) {
            before.retain(|(name, _)| !name.ends_with("Epoch"));
            assert_eq!(files(mem, &above.join("set-aside.20261219T124102/version-2")), before);
            let now = files(mem, &above.join(VERSION_DIR)).into_iter().map(|(name, _)| name);
            match *above == layout.data_dir {
                true => assert!(now.eq(["acceptedEpoch", "currentEpoch", "snapshot.5"])),
                false => assert!(now.eq([""; 0])),
            }
        }
    }

    #[test]
    fn two_in_a_second_have_two_folders_of_which_operators_are_told() {
        let layout = Layout::new("/d", Some("/l".into()));
        let mem = old_history(&layout);
        assert_eq!(reminders(&mem, &layout), [""; 0]);
        for _ in 0..2 {
            replace_in(&mem, &layout).unwrap();
        }
        let told = reminders(&mem, &layout);
        // The second history was a snapshot alone.
        let folders = ["/l/set-aside.20261219T124102", "/d/set-aside.20261219T124102"];
        let folders = folders.into_iter().chain(["/d/set-aside.20261219T124102-2"]);
        assert_eq!(told.len(), 3, "{told:?}");
        for (text, folder) in told.iter().zip(folders) {
            assert!(text.starts_with(&format!("{folder} (")), "{text}");
            assert!(text.contains("until 2026-12-19 12:41:02, when"), "{text}");
            assert!(text.contains(&format!("move {folder}/version-2 into its place")), "{text}");
        }
        assert_eq!(files(&mem, Path::new("/d/set-aside.20261219T124102-2/version-2")).len(), 1);
    }
}
