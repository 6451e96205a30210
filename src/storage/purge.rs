//! Which old files may go, and deleting them. Java: `PurgeTxnLog`, `DatadirCleanupManager`.

use std::path::{Path, PathBuf};

use super::disk::{DirEntry, Disk};
use super::error::{Result, StorageError};
use super::layout;
use super::snap_store::{self, SnapshotFile};
use super::{excluded_files, verify};

/// A file that is not needed any more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OldFile {
    pub path: PathBuf,
    /// If it cannot be removed, those behind it stay, too: what is in the logs must go on from file
    /// to file, or learners would be sent a history with a hole.
    pub is_log: bool,
    /// Milliseconds since 1970.
    pub modified: i64,
}

/// The files that `keep` snapshots do not need: snapshots older than the oldest of the `keep`
/// newest valid ones, and logs that end before it. Nothing while there are none valid.
pub fn old_files(
    disk: &dyn Disk,
    log_dir: &Path,
    snap_dir: &Path,
    keep: usize,
) -> Result<Vec<OldFile>> {
    let snapshots = snap_store::snapshots(disk, snap_dir)?.into_iter();
    let kept = snapshots.filter(|snapshot| is_valid(disk, snapshot)).take(keep);
    let Some(oldest) = kept.last() else { return Ok(Vec::new()) };
    let mut files = named(disk, log_dir, layout::log_zxid)?;
    // The newest log that begins before the snapshot may go on behind it.
    let needed = files.iter().map(|(_, zxid)| *zxid).filter(|zxid| *zxid <= oldest.zxid).max();
    files.retain(|(_, zxid)| Some(*zxid) < needed);
    let snapshots = named(disk, snap_dir, layout::snapshot_zxid)?.into_iter();
    files.extend(snapshots.filter(|(_, zxid)| *zxid < oldest.zxid));
    assert!(files.iter().all(|(_, zxid)| *zxid < oldest.zxid), "purging a file that is needed");
    Ok(files.into_iter().map(|(file, _)| file).collect())
}

/// Whether a snapshot counts towards those to keep. A stub that is too short to hold a tree has no
/// checksum, and is judged by its end alone, as Java judges every snapshot.
fn is_valid(disk: &dyn Disk, snapshot: &SnapshotFile) -> bool {
    const STUB_BYTES: u64 = 64;
    if !snap_store::is_whole(disk, snapshot) {
        return false;
    }
    let warn = |defect: &verify::Defect| {
        let path = snapshot.path.display();
        log::warn!("Invalid snapshot {path}: it {defect}. Keeping an older one in its place");
    };
    snapshot.size <= STUB_BYTES
        || verify::snapshot(disk, snapshot, &mut |_| {}).inspect_err(warn).is_ok()
}

/// Deletes what a kill has left of logs and snapshots that were being written. Nobody may be
/// writing there.
pub fn remove_unfinished(disk: &dyn Disk, log_dir: &Path, snap_dir: &Path) -> Result<()> {
    fn finished(name: &str) -> Option<&str> {
        excluded_files::original_name(name).unwrap_or(name).strip_suffix(".tmp")
    }
    let logs = named(disk, log_dir, |name| layout::log_zxid(finished(name)?))?;
    let snapshots = named(disk, snap_dir, |name| layout::snapshot_zxid(finished(name)?))?;
    logs.iter().chain(&snapshots).try_for_each(|(file, _)| remove(disk, file))
}

/// Logs or snapshots by zxid: by name, log.10 would come before log.9.
fn named(
    disk: &dyn Disk,
    dir: &Path,
    zxid_of: impl Fn(&str) -> Option<i64>,
) -> Result<Vec<(OldFile, i64)>> {
    let file = |e: DirEntry| {
        let zxid = zxid_of(&e.name)?;
        let (path, is_log) = (dir.join(&e.name), e.name.starts_with("log."));
        Some((OldFile { path, is_log, modified: e.modified }, zxid))
    };
    let mut files: Vec<_> = layout::list(disk, dir)?.into_iter().filter_map(file).collect();
    files.sort_by_key(|(_, zxid)| *zxid);
    Ok(files)
}

/// Deletes one of [`old_files`].
pub fn remove(disk: &dyn Disk, file: &OldFile) -> Result<()> {
    disk.remove(&file.path).map_err(StorageError::io("removing", &file.path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::Compression;
    use crate::storage::compress::{Finish, SnappyWriter, gzip_writer};
    use crate::storage::mem_disk::MemDisk;

    fn packed(name: &str) -> Vec<u8> {
        let (bytes, mut out) = (b"01234567890123456789\x00\x00\x00\x01/", Vec::new());
        let mut writer: Box<dyn Finish> = match Compression::of_file(name) {
            Compression::None => return bytes.to_vec(),
            Compression::Gzip => Box::new(gzip_writer(&mut out)),
            Compression::Snappy => Box::new(SnappyWriter::new(&mut out).unwrap()),
        };
        writer.write_all(bytes).unwrap();
        writer.finish().unwrap();
        drop(writer);
        out
    }

    fn purged(logs: &[&str], snapshots: &[&str], keep: usize) -> Vec<String> {
        let mem = MemDisk::new();
        for name in logs {
            mem.poke(&Path::new("/l").join(name), 0, b"x");
        }
        for name in snapshots {
            let content = match name.strip_suffix('!') {
                Some(name) => packed(name)[..16].to_vec(),
                None => packed(name),
            };
            mem.poke(&Path::new("/s").join(name.trim_end_matches('!')), 0, &content);
        }
        mem.create_dir_all(Path::new("/l")).unwrap();
        mem.create_dir_all(Path::new("/s")).unwrap();
        let old = old_files(&mem, Path::new("/l"), Path::new("/s"), keep).unwrap();
        for file in &old {
            remove(&mem, file).unwrap();
        }
        old.into_iter().map(|f| f.path.display().to_string()).collect()
    }

    #[test]
    fn the_oldest_kept_snapshot_decides() {
        type Row<'a> = (&'a [&'a str], &'a [&'a str], &'a [&'a str]);
        let rows: [Row; 9] = [
            (&["log.1"], &[], &[]),
            (
                &["log.1", "log.9", "log.10", "log.20"],
                &["snapshot.20", "snapshot.21", "snapshot.22"],
                &["/l/log.1", "/l/log.9", "/l/log.10"],
            ),
            (&["log.1"], &["snapshot.0"], &[]),
            (
                &["log.1", "log.b", "log.15", "log.1f"],
                &["snapshot.0", "snapshot.a", "snapshot.14", "snapshot.1e"],
                // log.1 may hold transactions after snapshot.a only if log.b did not exist.
                &["/s/snapshot.0"],
            ),
            (
                &["log.1", "log.a", "log.15", "log.1f"],
                &["snapshot.0", "snapshot.a", "snapshot.14", "snapshot.1e"],
                &["/l/log.1", "/s/snapshot.0"],
            ),
            // Damaged ones do not count, but go when they are old.
            (
                &["log.1", "log.a", "log.15"],
                &["snapshot.5!", "snapshot.a", "snapshot.14!", "snapshot.1e", "snapshot.28"],
                &["/l/log.1", "/s/snapshot.5"],
            ),
            // Java leaves these when the disk is full.
            (&[], &["snapshot.1", "snapshot.2", "snapshot.3.gz!", "snapshot.4.snappy!"], &[]),
            (
                &[],
                &["snapshot.1", "snapshot.2", "snapshot.3.gz", "snapshot.4.snappy"],
                &["/s/snapshot.1"],
            ),
            // Somebody may be writing them.
            (&["log.5.tmp"], &["snapshot.5.tmp", "snapshot.a", "snapshot.b", "snapshot.c"], &[]),
        ];
        for (logs, snapshots, expected) in rows {
            assert_eq!(purged(logs, snapshots, 3), expected, "{logs:?} {snapshots:?}");
        }
    }
    #[test]
    fn what_was_never_finished_goes() {
        let mem = MemDisk::new();
        let gone = ["log.5.tmp", "snapshot.6.tmp", "snapshot.7.gz.tmp"];
        let stays = ["log.5", "snapshot.5", "currentEpoch.tmp"];
        for name in gone.iter().chain(&stays) {
            mem.poke(&Path::new("/d").join(name), 0, b"x");
        }
        remove_unfinished(&mem, Path::new("/d"), Path::new("/d")).unwrap();
        let left: Vec<_> = mem.list(Path::new("/d")).unwrap().into_iter().map(|e| e.name).collect();
        assert_eq!(left, ["currentEpoch.tmp", "log.5", "snapshot.5"]);
    }
}
