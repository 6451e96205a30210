//! Reads and writes the *record*, the file `lastLog` in `dataDir`, and its *copy* in `dataLogDir`.
//! Both identify the newest transaction log, so they show at startup whether the two directories
//! belong together ([`mismatch`]). A log is identified by its content, so it can be moved or
//! copied. Format and rules: `FORMATS.md`.
//!
//! Invariant: the record may name an earlier log than the newest, because it is not always synced
//! and other programs ignore it. It may also name a deleted log that a snapshot covers, but never a
//! transaction that this server has discarded: it is written after that transaction, and removed
//! before the history is truncated or replaced. A standalone server durably overwrites
//! [`LogState::Superseded`] before it acknowledges the next write, since that state permits a start
//! without the logs.

mod continuation;
mod mismatch;
mod refresh;
mod truncation;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

pub(in crate::storage) use self::continuation::record_continuation;
pub(crate) use self::mismatch::Mismatch;
pub(in crate::storage) use self::mismatch::{
    check, has_absent_log_returned, is_superseded, record_absent,
};
pub(in crate::storage) use self::refresh::{Records, Update};
pub(in crate::storage) use self::truncation::Truncation;
use super::Mode;
use crate::storage::damage::LAST_LOG_COPY;
use crate::storage::disk::{self, Disk};
use crate::storage::error::{Result, StorageError};
use crate::storage::layout::{self, Layout};
use crate::storage::log_reader::{LogCursor, RawTxn, log_files};
use crate::storage::state_file::{self, Durability};

pub(in crate::storage) const FILE_NAME: &str = "lastLog";
const COPY_NAME: &str = LAST_LOG_COPY;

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

    pub(in crate::storage) fn zxid(self) -> i64 {
        self.zxid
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

/// Whether the next start may find the recorded log missing. The numbers are part of the format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LogState {
    /// With `forceSync=no`, a power failure may keep the record and lose the log.
    Unsynced = 0,
    Durable = 1,
    /// The server has stopped cleanly, with a snapshot that has every logged transaction.
    Superseded = 2,
}

impl LogState {
    fn of_new_log(is_durable: bool) -> Self {
        if is_durable { Self::Durable } else { Self::Unsynced }
    }
}

/// The content of both files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::storage) struct Record {
    log: LogId,
    state: LogState,
    writer: Mode,
}

impl Record {
    /// The length is fixed, so that one write within a sector replaces a record.
    fn to_text(self) -> String {
        let LogId { zxid, checksum } = self.log;
        let state = self.state as u8;
        let is_member = u8::from(self.writer == Mode::Member);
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
        let writer = if fields.next()? == "1" { Mode::Member } else { Mode::Standalone };
        let record = Self { log: LogId { zxid, checksum }, state, writer };
        (record.to_text() == text).then_some(record)
    }

    /// An invalid file counts as absent: a crash during its creation leaves one.
    fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Self>> {
        Ok(layout::read_if_present(disk, path)?.and_then(|bytes| Self::parse(&bytes)))
    }

    fn write(self, disk: &dyn Disk, path: &Path, sync: bool) -> Result<()> {
        match state_file::write(disk, path, self.to_text().as_bytes(), Durability::synced_if(sync))
        {
            // A full or deleted directory must not stop the server. The next log is recorded
            // anyway.
            Err(e) if disk::is_full(e.kind()) || e.kind() == ErrorKind::NotFound => {
                log::warn!("Failed to record the newest log in {}: {e}", path.display());
                Ok(())
            }
            written => written.map_err(StorageError::io("writing", path)),
        }
    }
}

/// Whether a standalone server wrote the record. The log that it names may be missing.
pub(in crate::storage) fn record_is_standalone(disk: &dyn Disk, layout: &Layout) -> Result<bool> {
    let record = Record::read(disk, &record_path(layout))?;
    Ok(record.is_some_and(|it| it.writer == Mode::Standalone))
}

/// Whether a standalone server wrote the record, and that names the newest log in `log_dir`.
pub(crate) fn newest_log_is_standalone(disk: &dyn Disk, snap_dir: &Path, log_dir: &Path) -> bool {
    let Ok(Some(record)) = Record::read(disk, &snap_dir.join(FILE_NAME)) else { return false };
    record.writer == Mode::Standalone && Some(record.log) == LogId::newest(disk, log_dir)
}

fn record_path(layout: &Layout) -> PathBuf {
    layout.snap_dir().join(FILE_NAME)
}

pub(in crate::storage) fn copy_path(layout: &Layout) -> PathBuf {
    layout.log_dir().join(COPY_NAME)
}

/// Records a log after its first commit. To spare clients an fsync, the record is synced only if a
/// standalone server has none that demands a log. Otherwise the previous record, or a member's high
/// watermark, already makes the next start notice a missing `dataLogDir`.
pub(in crate::storage) fn record(
    disk: &dyn Disk,
    layout: &Layout,
    log: LogId,
    is_durable: bool,
    writer: Mode,
) -> Result<()> {
    let record = Record { log, state: LogState::of_new_log(is_durable), writer };
    let path = record_path(layout);
    let sync = is_durable && writer == Mode::Standalone && !is_needed(disk, layout)?;
    record.write(disk, &path, sync)?;
    record.write(disk, &copy_path(layout), false)
}

/// As [`record`], but syncs both files, so that a power failure leaves them at most one log apart.
/// A standalone server calls this on a thread that no client waits for.
pub(crate) fn record_synced(
    disk: &dyn Disk,
    layout: &Layout,
    log: LogId,
    is_durable: bool,
) -> Result<()> {
    let record = Record { log, state: LogState::of_new_log(is_durable), writer: Mode::Standalone };
    // A repair may have removed the previous log. While the record names that log, only an equal
    // copy excuses its absence, so the copy must not change first.
    record.write(disk, &record_path(layout), true)?;
    record.write(disk, &copy_path(layout), true)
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
    let record = Record { log, state: LogState::Durable, writer: Mode::Standalone };
    record.write(disk, &copy_path(layout), false)?;
    Record { state: LogState::Superseded, ..record }.write(disk, &record_path(layout), true)
}

pub(in crate::storage) fn exists(disk: &dyn Disk, layout: &Layout) -> bool {
    disk.stat(&record_path(layout)).is_ok()
}

/// Removes the record and `standaloneAfter`. The caller syncs the snapshot directory.
pub(in crate::storage) fn forget(disk: &dyn Disk, layout: &Layout) -> Result<()> {
    super::standalone_run::forget(disk, layout)?;
    let path = record_path(layout);
    match disk.remove(&path) {
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(StorageError::io("removing", &path)),
    }
}

/// Makes both files equal and durable. A start then accepts that the recorded log is absent, if a
/// snapshot has its first transaction.
pub(in crate::storage) fn restore_copy(disk: &dyn Disk, layout: &Layout) -> Result<()> {
    let path = record_path(layout);
    let Some(record) = Record::read(disk, &path)? else { return Ok(()) };
    record.write(disk, &copy_path(layout), true)?;
    let synced = disk.open(&path).and_then(|mut file| file.sync_data());
    synced.map(drop).map_err(StorageError::io("syncing", &path))
}

#[cfg(test)]
mod tests;
