//! Checks at startup that `dataLogDir` has the log that `lastLog` names. A server that started
//! with another directory, such as an empty mount point, would silently lose the writes since its
//! last snapshot. Startup's plan decides what follows from a [`Mismatch`].

use std::fmt;

use super::continuation::last_known_zxid;
use super::{LogId, LogState, Record, copy_path, record_path};
use crate::storage::damage::{Damage, Problem};
use crate::storage::disk::Disk;
use crate::storage::error::{Result, StorageError};
use crate::storage::layout::{self, Layout};
use crate::storage::log_reader::{LogCursor, log_files};
use crate::storage::snap_store::{self, SnapshotFile};
use crate::tree::TreeOptions;
use crate::wire::TxnRecord;

const ABSENT_NAME: &str = "lastLog.absent";

/// Files that contradict the record.
#[derive(Debug, Clone)]
pub(crate) struct Mismatch {
    pub problem: Problem,
    /// The copy belongs to the record, so no directory is missing or another server's: the logs in
    /// it were deleted or replaced.
    has_own_dirs: bool,
    layout: Layout,
    /// Whether a snapshot has data that `ironkeeper recover` can keep.
    is_recoverable: bool,
    has_logs: bool,
    /// The missing log is in `dataLogDir` itself, instead of its `version-2`.
    pub is_misplaced: bool,
}

impl Mismatch {
    /// Whether another history was copied into the server's own directories.
    pub fn is_import(&self) -> bool {
        self.has_own_dirs && matches!(self.problem, Problem::ForeignLog(_))
    }

    pub fn as_damage(&self) -> Damage {
        let log_dir = self.layout.log_dir();
        match self.problem {
            Problem::MissingLog(zxid) if self.is_misplaced => {
                Damage::MisplacedLog { zxid, found_in: self.layout.data_log_dir.clone(), log_dir }
            }
            problem => Damage::Directories { problem, snap_dir: self.layout.snap_dir(), log_dir },
        }
    }

    /// The error of a server that has no peer to resync from.
    pub fn as_refusal(&self) -> StorageError {
        if self.is_misplaced {
            return StorageError::Datadir(self.to_string());
        }
        let (setting, file) = match self.problem {
            Problem::MissingSnapshots => ("dataDir", copy_path(&self.layout)),
            _ => ("dataLogDir", record_path(&self.layout)),
        };
        let recover = if self.is_recoverable {
            " If the log is lost, accept that with 'ironkeeper recover CONFIG'."
        } else {
            ""
        };
        let otherwise = match self.problem {
            Problem::ForeignLog(_) => {
                "If this log is the right one, the server has run without it: move away the \
                 snapshots of those runs, and"
            }
            _ => "To start from the files as they are,",
        };
        let remedy = match self.has_own_dirs {
            true => "Put the log back".to_owned(),
            false => format!("Mount the right disk, or correct {setting}"),
        };
        let hint = match self.problem {
            _ if self.has_own_dirs => "",
            Problem::MissingLog(_) if self.has_logs => {
                " If the server has run before this disk was mounted, the log is below the mount \
                 point: unmount the disk, start and stop the server, and mount it again."
            }
            Problem::MissingLog(_) => {
                " A container needs a volume for /datalog; ZOO_ALLOW_MISSING_LOGS=true starts it \
                 without the writes since its last snapshot."
            }
            _ => "",
        };
        StorageError::Datadir(format!(
            "{self}. {remedy}.{hint}{recover} {otherwise} delete {}",
            file.display()
        ))
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_damage().fmt(f)
    }
}

/// Compares the directories with the record, and changes nothing. `has_later_log`: another program
/// has begun a log after the recorded one.
pub(in crate::storage) fn check(
    disk: &dyn Disk,
    layout: &Layout,
    has_later_log: bool,
) -> Result<Option<Mismatch>> {
    let copy = Record::read(disk, &copy_path(layout))?;
    let snapshots = snap_store::snapshots(disk, &layout.snap_dir())?;
    let record = Record::read(disk, &record_path(layout))?;
    let is_one_dir = layout.snap_dir() == layout.log_dir();
    let problem = match record {
        Some(record) => check_log(disk, layout, record, copy, has_later_log)?,
        None if copy.is_some() && snapshots.is_empty() && !is_one_dir => {
            Some(Problem::MissingSnapshots)
        }
        None => None,
    };
    // A single directory without the copy once had a separate `dataLogDir`, and that setting is
    // lost.
    let has_own_dirs = record.zip(copy).is_some_and(|(it, copy)| is_one_dir || it.log == copy.log);
    let is_recoverable = snapshots.iter().any(|file| file.zxid > 0);
    let has_logs = !log_files(disk, &layout.log_dir())?.is_empty();
    let is_in_parent = |zxid| disk.stat(&layout.data_log_dir.join(layout::log_name(zxid))).is_ok();
    let is_misplaced = matches!(problem, Some(Problem::MissingLog(zxid)) if is_in_parent(zxid));
    let layout = layout.clone();
    Ok(problem.map(|problem| Mismatch {
        problem,
        has_own_dirs,
        layout,
        is_recoverable,
        has_logs,
        is_misplaced,
    }))
}

/// Looks for the recorded log. Its absence is no problem if a purge or `forceSync=no` explains it.
fn check_log(
    disk: &dyn Disk,
    layout: &Layout,
    record: Record,
    copy: Option<Record>,
    has_later_log: bool,
) -> Result<Option<Problem>> {
    let log_dir = layout.log_dir();
    let zxid = record.log.zxid;
    match LogCursor::at(disk, &log_dir, zxid) {
        Ok(Some(found)) if LogId::of(found.record()) == record.log => return Ok(None),
        Ok(Some(_)) => return Ok(Some(Problem::ForeignLog(zxid))),
        Ok(None) => {}
        // Recovery reports an unreadable log if it needs that file.
        Err(_) => return Ok(None),
    }
    let snapshots = snap_store::snapshots(disk, &layout.snap_dir())?;
    let is_own_dir = copy.is_some_and(|copy| copy.log == record.log);
    let may_be_own_dir = copy.is_none() || log_dir == layout.snap_dir();
    let is_continued = may_be_own_dir && has_later_log;
    let last = last_known_zxid(disk, layout, record.log);
    // A torn snapshot has a zxid in its name too, but replaces no log.
    let covers_log = |file: &SnapshotFile| file.zxid >= last && snap_store::is_whole(disk, file);
    let is_purged = (is_own_dir || is_continued) && snapshots.iter().any(covers_log);
    // A power failure can lose an unsynced log, but does not leave an unused directory.
    let is_dir_used = copy.is_some() || !log_files(disk, &log_dir)?.is_empty();
    let is_unsynced = record.state == LogState::Unsynced && is_dir_used;
    Ok((!is_purged && !is_unsynced).then_some(Problem::MissingLog(zxid)))
}

/// Whether the server may start without the recorded log, because the snapshot of a clean stop has
/// all its transactions. Any logs in `dataLogDir` must be this server's earlier ones: those that
/// [`record_absent`] has named, or ones that end at an earlier snapshot, with its digest.
pub(in crate::storage) fn is_superseded(
    disk: &dyn Disk,
    layout: &Layout,
    tree: TreeOptions,
) -> Result<bool> {
    let Some(log) = LogId::superseded(disk, layout) else { return Ok(false) };
    let snapshots = snap_store::snapshots(disk, &layout.snap_dir())?;
    if !snapshots.first().is_some_and(|it| it.zxid >= log.zxid && snap_store::is_whole(disk, it)) {
        return Ok(false);
    }
    let Some(newest) = log_files(disk, &layout.log_dir())?.pop() else { return Ok(true) };
    let mut cursor = LogCursor::over(&[newest], None);
    let mut last = None;
    while cursor.advance(disk)? {
        last =
            TxnRecord::from_bytes(cursor.record().bytes).ok().map(|it| (it.header.zxid, it.digest));
    }
    let Some((zxid, digest)) = last.filter(|(zxid, _)| *zxid < log.zxid) else { return Ok(false) };
    if has_absent_log_returned(disk, layout)? {
        return Ok(true);
    }
    let snapshot = snapshots.iter().find(|it| it.zxid == zxid);
    let tree = snapshot.and_then(|it| snap_store::load(disk, it, tree).ok());
    Ok(tree.is_some_and(|tree| digest.is_none_or(|logged| logged.digest == tree.digest())))
}

/// Saves the record as `lastLog.absent` before a run without the recorded log. If the disk with
/// that log is mounted again, this identifies it, even after a purge of the matching snapshot.
pub(in crate::storage) fn record_absent(disk: &dyn Disk, layout: &Layout) -> Result<()> {
    let record = Record::read(disk, &record_path(layout))?;
    record.map_or(Ok(()), |record| record.write(disk, &layout.snap_dir().join(ABSENT_NAME), true))
}

/// Whether `lastLog.absent` names the newest log.
pub(in crate::storage) fn has_absent_log_returned(
    disk: &dyn Disk,
    layout: &Layout,
) -> Result<bool> {
    let absent = Record::read(disk, &layout.snap_dir().join(ABSENT_NAME))?;
    Ok(absent.is_some_and(|record| Some(record.log) == LogId::newest(disk, &layout.log_dir())))
}
