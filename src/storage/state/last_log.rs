//! The `lastLog` file in `dataDir`, which identifies the newest transaction log, and its copy in
//! `dataLogDir`. They show at startup whether the two directories belong together. A log is
//! identified by its content, so it can be moved or copied. Format and rules: `FORMATS.md`.
//!
//! The record may be outdated, because it is not synced and other programs ignore it. It is written
//! after the transaction that it names, and removed before the history is truncated or replaced.
//! Only [`LogState::Superseded`] is withdrawn durably, before the next write is acknowledged.

use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::storage::disk::{self, Disk};
use crate::storage::error::{Result, StorageError};
use crate::storage::layout::{self, Layout};
use crate::storage::log_reader::{LogCursor, RawTxn, log_files};
use crate::storage::snap_store::{self, SnapshotFile};
use crate::storage::state_file::{self, Durability};
use crate::tree::LoadOptions;
use crate::wire::{Reader, Record as _, TxnRecord, epoch_of};

const FILE_NAME: &str = "lastLog";
const COPY_NAME: &str = "lastLog.copy";
const ABSENT_NAME: &str = "lastLog.absent";

/// Session, cxid, zxid and time: the part of a transaction that every program encodes alike.
const IDENTIFYING_BYTES: usize = 28;

/// Identifies a log by its first transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogId {
    zxid: i64,
    checksum: u32,
}

impl LogId {
    pub(in crate::storage) fn of(RawTxn { zxid, bytes }: RawTxn<'_>) -> Self {
        Self { zxid, checksum: crc32fast::hash(bytes.get(..IDENTIFYING_BYTES).unwrap_or(bytes)) }
    }

    /// The newest log in `dir`; `None` if there is none, or its first transaction is unreadable.
    pub(crate) fn newest(disk: &dyn Disk, dir: &Path) -> Option<Self> {
        let (zxid, _) = log_files(disk, dir).ok()?.pop()?;
        Some(Self::of(LogCursor::at(disk, dir, zxid).ok()??.record()))
    }

    /// The log that the `lastLog` in `dir` names.
    pub(crate) fn recorded_in(disk: &dyn Disk, dir: &Path) -> Option<Self> {
        Some(Record::read(disk, &dir.join(FILE_NAME)).ok()??.log)
    }

    /// The log that the snapshot of the last clean stop has superseded.
    pub(in crate::storage) fn superseded(disk: &dyn Disk, layout: &Layout) -> Option<Self> {
        let record = Record::read(disk, &record_path(layout)).ok()??;
        (record.state == LogState::Superseded).then_some(record.log)
    }
}

/// The values are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LogState {
    /// With `forceSync=no`, a power failure may keep the record and lose the log.
    Unsynced = 0,
    Durable = 1,
    /// The server has stopped with a snapshot of all logs.
    Superseded = 2,
}

impl LogState {
    fn of_new_log(is_durable: bool) -> Self {
        if is_durable { Self::Durable } else { Self::Unsynced }
    }
}

/// The content of both files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Record {
    log: LogId,
    state: LogState,
    is_member: bool,
}

impl Record {
    /// The length is fixed, so that one write within a sector replaces a record.
    fn to_text(self) -> String {
        let LogId { zxid, checksum } = self.log;
        let state = self.state as u8;
        let is_member = u8::from(self.is_member);
        let body = format!("{zxid:016x} {checksum:08x} {state} {is_member}");
        format!("{body} {:08x}\n", crc32fast::hash(body.as_bytes()))
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let text = str::from_utf8(bytes).ok()?;
        let mut fields = text.split(' ');
        let zxid = i64::from_str_radix(fields.next()?, 16).ok().filter(|zxid| *zxid >= 0)?;
        let checksum = u32::from_str_radix(fields.next()?, 16).ok()?;
        let state = match fields.next()? {
            "0" => LogState::Unsynced,
            "1" => LogState::Durable,
            "2" => LogState::Superseded,
            _ => return None,
        };
        let is_member = fields.next()? == "1";
        let record = Self { log: LogId { zxid, checksum }, state, is_member };
        (record.to_text() == text).then_some(record)
    }

    /// An invalid file counts as absent: a crash during its creation leaves one.
    fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Self>> {
        Ok(layout::read_if_present(disk, path)?.and_then(|bytes| Self::parse(&bytes)))
    }

    fn write(self, disk: &dyn Disk, path: &Path, sync: bool) -> Result<()> {
        match state_file::write(disk, path, self.to_text().as_bytes(), Durability::synced_if(sync))
        {
            // The server outlasts a full or deleted directory, and the next log is recorded again.
            Err(e) if disk::is_full(e.kind()) || e.kind() == ErrorKind::NotFound => {
                log::warn!("Failed to record the newest log in {}: {e}", path.display());
                Ok(())
            }
            written => written.map_err(StorageError::io("writing", path)),
        }
    }
}

/// Whether a standalone server is on record as the writer of the newest log.
pub(crate) fn is_standalone(disk: &dyn Disk, snap_dir: &Path, log_dir: &Path) -> bool {
    let record = Record::read(disk, &snap_dir.join(FILE_NAME)).ok().flatten();
    record.is_some_and(|it| !it.is_member && Some(it.log) == LogId::newest(disk, log_dir))
}

fn record_path(layout: &Layout) -> PathBuf {
    layout.snap_dir().join(FILE_NAME)
}

fn copy_path(layout: &Layout) -> PathBuf {
    layout.log_dir().join(COPY_NAME)
}

/// Records a log after its first commit. Only the first record of a standalone server is synced:
/// an outdated one still shows that there was a log, and so does a member's high watermark.
pub(in crate::storage) fn record(
    disk: &dyn Disk,
    layout: &Layout,
    log: LogId,
    is_durable: bool,
    is_member: bool,
) -> Result<()> {
    let record = Record { log, state: LogState::of_new_log(is_durable), is_member };
    let path = record_path(layout);
    let sync = is_durable && !is_member && !is_needed(disk, layout)?;
    record.write(disk, &path, sync)?;
    record.write(disk, &copy_path(layout), false)
}

/// As [`record`], for a standalone server's thread that no client waits for. A power failure then
/// leaves the two files at most one log apart.
pub(crate) fn record_synced(
    disk: &dyn Disk,
    layout: &Layout,
    log: LogId,
    is_durable: bool,
) -> Result<()> {
    let record = Record { log, state: LogState::of_new_log(is_durable), is_member: false };
    // The copy is last: after a repair, only it explains why the previous log is absent.
    record.write(disk, &record_path(layout), true)?;
    record.write(disk, &copy_path(layout), true)
}

/// Updates the record after a recovery up to `last_zxid`, which has synced the newest log. Writes
/// nothing if the record is current.
pub(in crate::storage) fn refresh(
    disk: &dyn Disk,
    layout: &Layout,
    last_zxid: i64,
    is_member: bool,
) -> Result<()> {
    let newest = LogId::newest(disk, &layout.log_dir());
    if layout.snap_dir() != layout.log_dir() {
        // From a time with one directory. It would hide the loss of the `dataLogDir` setting.
        layout::remove_if_present(disk, &layout.snap_dir().join(COPY_NAME))?;
    }
    let is_ahead = |it: LogId| it.zxid <= last_zxid && newest.is_some_and(|log| log.zxid < it.zxid);
    if !is_member && LogId::superseded(disk, layout).is_some_and(is_ahead) {
        // The disk with the recorded log may be mounted later.
        return Ok(());
    }
    if newest.is_none()
        && layout.snap_dir() == layout.log_dir()
        && LogId::recorded_in(disk, &layout.snap_dir())
            .is_some_and(|recorded| recorded.zxid <= last_zxid)
    {
        // The record stays, and without its copy the next start would miss a `dataLogDir`.
        return Ok(());
    }
    for path in [copy_path(layout), record_path(layout)] {
        match (Record::read(disk, &path)?, newest) {
            (recorded, Some(log))
                if recorded.is_none_or(|it| it.log != log || it.is_member != is_member) =>
            {
                Record { log, state: LogState::Durable, is_member }.write(disk, &path, true)?;
            }
            (Some(recorded), None) if recorded.log.zxid > last_zxid => {
                layout::remove_if_present(disk, &path)?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Whether the record names a log that the next start will ask for.
pub(crate) fn is_needed(disk: &dyn Disk, layout: &Layout) -> Result<bool> {
    let record = Record::read(disk, &record_path(layout))?;
    Ok(record.is_some_and(|it| it.state != LogState::Superseded))
}

/// Records that a durable snapshot has every logged transaction of a standalone server.
pub(crate) fn supersede(disk: &dyn Disk, layout: &Layout) -> Result<()> {
    let newest = LogId::newest(disk, &layout.log_dir());
    let Some(log) = newest.or_else(|| LogId::recorded_in(disk, &layout.snap_dir())) else {
        return Ok(());
    };
    let record = Record { log, state: LogState::Durable, is_member: false };
    record.write(disk, &copy_path(layout), false)?;
    Record { state: LogState::Superseded, ..record }.write(disk, &record_path(layout), true)
}

pub(in crate::storage) fn exists(disk: &dyn Disk, layout: &Layout) -> bool {
    disk.stat(&record_path(layout)).is_ok()
}

pub(in crate::storage) fn is_of_standalone(disk: &dyn Disk, layout: &Layout) -> Result<bool> {
    Ok(Record::read(disk, &record_path(layout))?.is_some_and(|record| !record.is_member))
}

/// Removes the record. The caller syncs the snapshot directory.
pub(in crate::storage) fn forget(disk: &dyn Disk, layout: &Layout) -> Result<()> {
    super::standalone_run::forget(disk, layout)?;
    let path = record_path(layout);
    match disk.remove(&path) {
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(StorageError::io("removing", &path)),
    }
}

/// Removes the record if a script that knows only Java's files has emptied both directories.
pub(in crate::storage) fn forget_if_wiped(disk: &dyn Disk, layout: &Layout) -> Result<()> {
    let path = record_path(layout);
    let copy = copy_path(layout);
    if exists(disk, layout)
        && snap_store::snapshots(disk, &layout.snap_dir())?.is_empty()
        && log_files(disk, &layout.log_dir())?.is_empty()
    {
        // The copy alone would show a missing `dataDir`.
        layout::remove_if_present(disk, &copy)?;
        layout::remove_if_present(disk, &path)?;
    }
    Ok(())
}

/// Makes both files equal and durable, so that the recorded log may be absent once a snapshot has
/// superseded it.
pub(in crate::storage) fn restore_copy(disk: &dyn Disk, layout: &Layout) -> Result<()> {
    let path = record_path(layout);
    let Some(record) = Record::read(disk, &path)? else { return Ok(()) };
    record.write(disk, &copy_path(layout), true)?;
    let synced = disk.open(&path).and_then(|mut file| file.sync_data());
    synced.map(drop).map_err(StorageError::io("syncing", &path))
}

/// How the directories contradict the record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Problem {
    /// The logs lack the transaction with this zxid.
    MissingLog(i64),
    /// The logs have another transaction with this zxid.
    ForeignLog(i64),
    /// `dataLogDir` has been used, but `dataDir` has no snapshot.
    MissingSnapshots,
}

/// Files that contradict the record.
#[derive(Debug, Clone)]
pub(crate) struct Mismatch {
    pub problem: Problem,
    /// The copy shows that no directory is missing: the files in them were deleted or replaced.
    pub has_own_dirs: bool,
    layout: Layout,
    /// Whether a snapshot has data that `ironkeeper recover` can keep.
    is_recoverable: bool,
    has_logs: bool,
    /// The missing log is in `dataLogDir` itself, instead of its `version-2`.
    pub is_misplaced: bool,
}

impl Mismatch {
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
        let hint = match self.problem {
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
            "{self}. Mount the right disk, or correct {setting}.{hint}{recover} \
             {otherwise} delete {}",
            file.display()
        ))
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let snap_dir = self.layout.snap_dir();
        let log_dir = self.layout.log_dir();
        let snap_dir = snap_dir.display();
        let log_dir = log_dir.display();
        match self.problem {
            Problem::MissingLog(zxid) if self.is_misplaced => write!(
                f,
                "Missing transaction log: log.{zxid:x} is in {}, but logs belong in its \
                 subdirectory version-2. Before a start, move log.* and {COPY_NAME} to {log_dir}",
                self.layout.data_log_dir.display()
            ),
            Problem::MissingLog(zxid) => write!(
                f,
                "Missing transaction log: the data in {snap_dir} had log.{zxid:x}, which is \
                 missing or empty in {log_dir}"
            ),
            Problem::ForeignLog(zxid) => write!(
                f,
                "Foreign transaction log: transaction {zxid:#x} in {log_dir} is not the one that \
                 was logged for the data in {snap_dir}"
            ),
            Problem::MissingSnapshots => write!(
                f,
                "Missing snapshots: a server has used {log_dir}, but {snap_dir} has no snapshot"
            ),
        }
    }
}

/// Compares the directories with the record, and changes nothing.
pub(in crate::storage) fn check(disk: &dyn Disk, layout: &Layout) -> Result<Option<Mismatch>> {
    let copy = Record::read(disk, &copy_path(layout))?;
    let snapshots = snap_store::snapshots(disk, &layout.snap_dir())?;
    let record = Record::read(disk, &record_path(layout))?;
    let is_one_dir = layout.snap_dir() == layout.log_dir();
    let problem = match record {
        Some(record) => check_log(disk, layout, record, copy)?,
        None if copy.is_some() && snapshots.is_empty() && !is_one_dir => {
            Some(Problem::MissingSnapshots)
        }
        None => None,
    };
    // Without the copy, a single directory has lost its `dataLogDir` setting.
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

/// Whether the snapshot of a clean stop has superseded the missing log. Any logs in `dataLogDir`
/// must be those of [`record_absent`], or end at an earlier snapshot, with its digest: otherwise
/// they may be another server's.
pub(in crate::storage) fn is_superseded(
    disk: &dyn Disk,
    layout: &Layout,
    tree: LoadOptions<'_>,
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
        last = TxnRecord::read(&mut Reader::new(cursor.record().bytes)).ok();
    }
    let Some(last) = last.filter(|txn| txn.header.zxid < log.zxid) else { return Ok(false) };
    if has_absent_log_returned(disk, layout)? {
        return Ok(true);
    }
    let snapshot = snapshots.iter().find(|it| it.zxid == last.header.zxid);
    let tree = snapshot.and_then(|it| snap_store::load_with(disk, it, tree).ok());
    Ok(tree.is_some_and(|tree| last.digest.is_none_or(|logged| logged.digest == tree.digest())))
}

/// Remembers the log that this run lacks, so that its disk is recognized even after a purge.
pub(in crate::storage) fn record_absent(disk: &dyn Disk, layout: &Layout) -> Result<()> {
    match Record::read(disk, &record_path(layout))? {
        Some(record) if !has_absent_log_returned(disk, layout)? => {
            record.write(disk, &layout.snap_dir().join(ABSENT_NAME), true)
        }
        _ => Ok(()),
    }
}

fn has_absent_log_returned(disk: &dyn Disk, layout: &Layout) -> Result<bool> {
    let absent = Record::read(disk, &layout.snap_dir().join(ABSENT_NAME))?;
    Ok(absent.is_some_and(|record| Some(record.log) == LogId::newest(disk, &layout.log_dir())))
}

/// Logs that have been shortened since a clean stop. With Java, that undoes writes.
pub(in crate::storage) struct Truncation {
    last_logged: i64,
    /// The snapshot that still has the removed transactions.
    snapshot: PathBuf,
}

impl Truncation {
    /// Call this after a recovery that has loaded `snapshot`, and before [`refresh`].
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
             stop the server, and move away every snapshot and log whose name has a zxid above \
             {zxid:x}"
        )
    }
}

fn check_log(
    disk: &dyn Disk,
    layout: &Layout,
    record: Record,
    copy: Option<Record>,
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
    let newest_log = log_files(disk, &log_dir)?.pop().map(|(first, _)| first);
    let is_own_dir = copy.is_some_and(|copy| copy.log == record.log);
    let may_be_own_dir = copy.is_none() || log_dir == layout.snap_dir();
    let is_purged = (is_own_dir || may_be_own_dir && newest_log > Some(zxid))
        && snapshots.iter().any(|file| file.zxid >= zxid && snap_store::is_whole(disk, file));
    let is_unsynced =
        record.state == LogState::Unsynced && (copy.is_some() || newest_log.is_some());
    Ok((!is_purged && !is_unsynced).then_some(Problem::MissingLog(zxid)))
}

#[cfg(test)]
#[path = "last_log_tests.rs"]
mod tests;
