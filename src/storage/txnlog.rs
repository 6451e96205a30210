//! Writing the transaction log: one write and one fdatasync for everything that waited, or several
//! if that is huge.
//! Java: `FileTxnLog`, `FilePadding`. The format: `FORMATS.md`.
//!
//! A file is only ever appended to by the process that created it: every start begins a new one.

use std::io::{self, ErrorKind, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::adler::adler32;
use super::disk::{Disk, DiskFile, Existing, FileReader, KEPT_BUFFER, SMALL_WRITE, SharedDisk};
use super::error::{Result, StorageError};
use super::excluded_files::{self, Reason};
use super::layout;
use super::log_reader::{BATCH_LIMIT, END_OF_RECORD, HEADER, LogFile, RawTxn, logs_and_copies};
use super::manifest::{ExpectedLog, Manifest, finding};
use super::overlap::Overlap;
use super::quarantine;
use super::snap_store::{self, SnapshotFile};
use super::state::last_log::LogId;
use crate::wire::follows;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogOptions {
    /// Bytes by which a file is extended before it is needed; 0 turns that off.
    /// `zookeeper.preAllocSize`, there in KiB.
    pub preallocate: u64,
    /// `zookeeper.forceSync`: off, nothing is fsynced and a power cut loses what was acknowledged.
    pub force_sync: bool,
    /// Bytes after which a new file is begun; 0: only at snapshots.
    /// `zookeeper.txnLogSizeLimitInKb`.
    pub size_limit: u64,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self { preallocate: 64 << 20, force_sync: true, size_limit: 0 }
    }
}

/// What a commit did.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Committed {
    /// Bytes written; 0 if nothing waited.
    pub bytes: u64,
    /// How long the fdatasync took.
    pub sync: Duration,
    /// Size of the file, padding included.
    pub file_size: u64,
}

pub struct TxnLog {
    disk: SharedDisk,
    dir: PathBuf,
    options: LogOptions,
    file: Option<OpenFile>,
    /// Records that wait for the next commit, and the zxid of the first.
    batch: Vec<u8>,
    batch_first: i64,
    /// Identifies a log that begins with the batch.
    batch_id: Option<LogId>,
    new_log: Option<LogId>,
    last_zxid: i64,
    /// A write or fsync has failed: what the medium holds is unknown, nothing more is accepted.
    failed: bool,
    manifest: Option<Arc<Manifest>>,
    pub(super) overlap: Overlap,
}

struct OpenFile {
    path: PathBuf,
    file: Box<dyn DiskFile>,
    first_zxid: i64,
    inode: Option<u64>,
    /// Where the next batch goes.
    position: u64,
    /// Size with padding.
    size: u64,
    /// So far zeros have been written, not only preallocated.
    zeroed: u64,
}

impl TxnLog {
    /// `last_zxid` is what recovery found to be the last transaction; the first append must follow.
    pub fn new(disk: SharedDisk, dir: PathBuf, options: LogOptions, last_zxid: i64) -> Self {
        Self {
            disk,
            dir,
            options,
            file: None,
            batch: Vec::new(),
            batch_first: 0,
            batch_id: None,
            new_log: None,
            last_zxid,
            failed: false,
            manifest: None,
            overlap: Overlap::default(),
        }
    }

    /// Reports all changes to `manifest`, and checks the current file before each commit.
    pub(super) fn report_to(&mut self, manifest: Arc<Manifest>) {
        self.manifest = Some(manifest);
    }

    /// The last transaction appended, durable or not.
    pub fn last_zxid(&self) -> i64 {
        self.last_zxid
    }

    /// Whether the next commit creates a file.
    pub(super) fn begins_file(&self) -> bool {
        self.file.is_none()
    }

    /// The log that was created since the last call, if any.
    pub(super) fn take_new_log(&mut self) -> Option<LogId> {
        self.new_log.take()
    }

    pub(super) fn is_synced(&self) -> bool {
        self.options.force_sync
    }

    /// Bytes that wait for the next commit.
    pub fn waiting(&self) -> u64 {
        self.batch.len() as u64
    }

    /// The database now ends at `zxid` though no such record was appended: it was fetched whole
    /// from a leader. What is appended next goes into a new file.
    pub fn reset_to(&mut self, zxid: i64) {
        assert!(self.batch.is_empty(), "{} bytes wait for a commit", self.batch.len());
        self.file = None;
        self.last_zxid = zxid;
    }

    /// Continues after a snapshot that has replaced the history.
    pub(super) fn continue_after(&mut self, snapshot: &SnapshotFile) {
        self.reset_to(snapshot.zxid);
        self.manifest.iter().for_each(|manifest| manifest.installed(&*self.disk, snapshot));
    }

    /// Adds the bytes of a transaction to the batch.
    pub fn append(&mut self, zxid: i64, txn: &[u8]) {
        let last = self.last_zxid;
        assert!(follows(last, zxid), "0x{zxid:x} appended to a log that ends with 0x{last:x}");
        assert!(!txn.is_empty() && txn.len() < i32::MAX as usize, "a txn of {} bytes", txn.len());
        if self.batch.is_empty() {
            self.batch_first = zxid;
            self.batch_id = Some(LogId::of(RawTxn { zxid, bytes: txn }));
        }
        self.last_zxid = zxid;
        self.batch.extend_from_slice(&i64::from(adler32(txn)).to_be_bytes());
        self.batch.extend_from_slice(&(txn.len() as i32).to_be_bytes());
        self.batch.extend_from_slice(txn);
        self.batch.push(END_OF_RECORD);
    }

    /// Makes everything appended so far durable. After an error the log is dead, and the process
    /// must end: retrying an fsync would report success for pages that the kernel has dropped.
    pub fn commit(&mut self) -> Result<Committed> {
        self.close_if_lost();
        let path = self.current_path();
        if self.failed {
            let dead = io::Error::other("an earlier write to the transaction log failed");
            return Err(StorageError::io("appending to", &path)(dead));
        }
        if self.batch.is_empty() {
            return Ok(Committed::default());
        }
        self.failed = true;
        if self.file.is_none() {
            self.create_file(&path)?;
        }
        let committed = self.write_batch().map_err(StorageError::io("appending to", &path))?;
        self.failed = false;
        if let Some((manifest, open)) = self.manifest.as_ref().zip(self.file.as_ref()) {
            manifest.log_written(open.first_zxid, open.expected(Some(self.last_zxid)));
        }
        if self.options.size_limit > 0 && committed.file_size > self.options.size_limit {
            self.file = None;
        }
        Ok(committed)
    }

    /// Commits; the next append begins a new file.
    pub fn roll(&mut self) -> Result<Committed> {
        let committed = self.commit()?;
        self.file = None;
        Ok(committed)
    }

    /// Cuts everything after `zxid` off the log; see [`truncate`].
    pub fn truncate(&mut self, zxid: i64) -> Result<()> {
        assert!(self.batch.is_empty(), "{} bytes wait for a commit", self.batch.len());
        self.file = None;
        self.failed = true;
        truncate(&*self.disk, &self.dir, zxid)?;
        self.failed = false;
        self.last_zxid = zxid;
        self.manifest.iter().for_each(|manifest| manifest.truncated(&*self.disk, zxid));
        Ok(())
    }

    /// As [`Self::truncate`], given a durable snapshot at `zxid`: a corrupt log is quarantined.
    pub(super) fn truncate_to_snapshot(&mut self, zxid: i64) -> Result<()> {
        let (disk, dir) = (self.disk.clone(), self.dir.clone());
        let files = layout::recreating(&*disk, &dir, || logs_and_copies(&*disk, &dir))?;
        let newer = files.partition_point(|(first, _)| *first <= zxid);
        retain_whole(&*disk, &dir, &files[newer..])?;
        quarantine::corrupt_logs_before(&*disk, &dir, zxid)?;
        self.truncate(zxid)
    }

    /// Sends the batch to a new file if the current one was deleted, moved, replaced or shortened.
    fn close_if_lost(&mut self) {
        if let Some((manifest, open)) = self.manifest.as_ref().zip(self.file.as_ref())
            && !open.file.is_at(&open.path, open.position)
            && let Some(found) = finding(&open.path, open.expected(None).check(&*self.disk))
        {
            manifest.current_log_lost(found);
            self.file = None;
        }
    }

    fn current_path(&self) -> PathBuf {
        match &self.file {
            Some(file) => file.path.clone(),
            None => self.dir.join(layout::log_name(self.batch_first)),
        }
    }

    fn create_file(&mut self, path: &Path) -> Result<()> {
        let (disk, first_zxid) = (&*self.disk, self.batch_first);
        log::info!("Creating new log file: {}", layout::log_name(first_zxid));
        let create = || match self.options {
            LogOptions { force_sync: true, preallocate: 1.., .. } => {
                disk.create_direct(path, Existing::Refuse)
            }
            _ => disk.create(path, Existing::Refuse),
        };
        let create = || create().map_err(StorageError::io("appending to", path));
        let file = layout::recreating(disk, &self.dir, create)?;
        let (inode, path) = (disk.stat(path).ok().map(|stat| stat.inode), path.into());
        self.new_log = self.batch_id;
        if let Some((manifest, log)) = self.manifest.as_ref().zip(self.new_log) {
            manifest.log_created(log);
        }
        self.batch.splice(0..0, HEADER);
        self.file =
            Some(OpenFile { path, file, first_zxid, inode, position: 0, size: 0, zeroed: 0 });
        Ok(())
    }

    fn write_batch(&mut self) -> io::Result<Committed> {
        let open = self.file.as_mut().expect("commit() has opened a file");
        let new = open.position == 0;
        assert_eq!(new, self.batch.starts_with(&HEADER), "a log has one header, at its start");
        assert_eq!(new, open.first_zxid == self.batch_first, "a log is named after its first zxid");
        // Each piece is durable before the next one is written: recovery counts on it that little
        // can lie behind the first byte that is missing, however long the last record is.
        let mut write = || -> io::Result<Duration> {
            let pieces = self.batch.chunks(BATCH_LIMIT as usize);
            pieces.map(|piece| open.append(piece, &self.options)).sum()
        };
        let sync_dir = || match self.disk.sync_dir(&self.dir) {
            // The directory was just deleted. The next check finds the log missing.
            Err(e) if e.kind() == ErrorKind::NotFound && self.manifest.is_some() => Ok(()),
            synced => synced,
        };
        let sync = match new && self.options.force_sync {
            true => self.overlap.run(write, sync_dir)?,
            false => write()?,
        };
        let committed = Committed { bytes: self.batch.len() as u64, sync, file_size: open.size };
        self.batch.clear();
        let is_small = committed.bytes <= SMALL_WRITE as u64;
        self.batch.shrink_to(if is_small { KEPT_BUFFER } else { 2 * BATCH_LIMIT as usize });
        Ok(committed)
    }
}

impl OpenFile {
    fn expected(&self, last: Option<i64>) -> ExpectedLog {
        ExpectedLog { path: self.path.clone(), min_len: self.position, last, inode: self.inode }
    }

    /// Makes `bytes` durable, if that is wanted; says how long the fdatasync took.
    fn append(&mut self, bytes: &[u8], options: &LogOptions) -> io::Result<Duration> {
        let end = self.position + bytes.len() as u64;
        self.file.write_at(self.position, bytes)?;
        self.position = end;
        // Padding comes second: Java does not start over a file of zeros without a header, which a
        // kill in between would leave.
        let padded = padded_size(end, self.size, options.preallocate);
        if padded != self.size {
            super::disk::preallocate(&mut *self.file, padded)?;
        }
        self.size = padded.max(end);
        if !options.force_sync {
            return Ok(Duration::ZERO);
        }
        // Writing a large batch twice takes longer than the file system's metadata update.
        if end > self.zeroed && bytes.len() <= SMALL_WRITE {
            self.zeroed = zeroed_size(end, self.size);
            self.file.write_zeros(end, self.zeroed)?;
        }
        self.file.sync_data()
    }
}

/// The size a file should have that is written up to `end`: at least a page ahead.
pub(super) fn padded_size(end: u64, size: u64, preallocate: u64) -> u64 {
    const AHEAD: u64 = 4096;
    if preallocate == 0 || end + AHEAD < size {
        return size;
    }
    ((end + AHEAD) / preallocate + 1) * preallocate
}

/// How far a file is to be zeroed when what it holds, up to `end`, has passed the zeros written so
/// far. A sync of what lay in a hole also waits until the file system has noted, in its journal if
/// there is one, where it is now; one that overwrites zeros does not. As much again as the file
/// holds, so that the first write of a new file, which clients wait for after an election, pays for
/// little; but not so much that everybody waits long.
pub(super) fn zeroed_size(end: u64, size: u64) -> u64 {
    const LEAST: u64 = 64 << 10;
    const MOST: u64 = 512 << 10;
    const PAGE: u64 = 4096;
    ((end + end.clamp(LEAST, MOST)) / PAGE * PAGE).min(size)
}

/// Cuts everything after `zxid` off the log in `dir`, durably. Never keeps a transaction
/// beyond `zxid`. Newer files go first, newest first, so that a crash in between leaves a log that
/// merely ends later; if anything is wrong with the file to be cut nothing is changed at all. A
/// file with nothing to cut off is not touched: it may be somebody else's.
/// Copies beside the files go, too: one that is left alone is read as a log.
/// Everything that is removed is first retained in `truncated.*` files.
/// Java: `FileTxnLog.truncate`, which keeps the next transaction when `zxid` itself is absent.
pub fn truncate(disk: &dyn Disk, dir: &Path, zxid: i64) -> Result<()> {
    let files = logs_and_copies(disk, dir)?;
    let newer = files.partition_point(|(first, _)| *first <= zxid);
    let (cut, gone) = match files[..newer].last() {
        Some((last, _)) => {
            let at = files.partition_point(|(first, _)| first < last);
            let path = &files[at].1;
            (tail_after(disk, path, zxid)?.map(|tail| (path, tail)), &files[at + 1..])
        }
        None => (None, &files[..]),
    };
    retain_whole(disk, dir, gone)?;
    if let Some((path, (first, bytes))) = cut {
        let offset = bytes.start;
        excluded_files::retain_tail(disk, path, first, bytes)?;
        log::info!("Truncating to 0x{zxid:x}: {} now ends at byte {offset}", path.display());
        match cut_file(disk, path, offset) {
            Err(StorageError::Io { source, .. })
                if source.kind() == ErrorKind::PermissionDenied =>
            {
                replace_by_beginning(disk, path, offset)
                    .map_err(StorageError::io("replacing", path))?;
            }
            cut => cut?,
        }
    }
    Ok(())
}

/// Durably takes sorted logs out of the history, newest first.
fn retain_whole(disk: &dyn Disk, dir: &Path, logs: &[(i64, PathBuf)]) -> Result<()> {
    // Recovery has synced the directory, so no earlier process has left an unsynced rename.
    if logs.is_empty() {
        return Ok(());
    }
    for (_, path) in logs.iter().rev() {
        excluded_files::retain(disk, path, Reason::Truncated)?;
    }
    disk.sync_dir(dir).map_err(StorageError::io("syncing", dir))
}

/// A server that was once started as root leaves files that can be read, and replaced, but not cut.
fn replace_by_beginning(disk: &dyn Disk, path: &Path, len: u64) -> io::Result<()> {
    let mut beginning = FileReader::new(disk.open(path)?).take(len);
    snap_store::write_whole(disk, path, |out| io::copy(&mut beginning, out).map(drop)).map(drop)
}

/// Cuts a log file, durably; one without records goes altogether.
pub fn cut_file(disk: &dyn Disk, path: &Path, offset: u64) -> Result<()> {
    if offset <= HEADER.len() as u64 {
        disk.remove(path).map_err(StorageError::io("removing", path))?;
        let dir = super::disk::parent(path);
        return disk.sync_dir(dir).map_err(StorageError::io("syncing", dir));
    }
    let cut = || -> io::Result<()> {
        let mut file = disk.open_write(path)?;
        file.set_len(offset)?;
        file.sync_data()?;
        Ok(())
    };
    cut().map_err(StorageError::io("cutting", path))
}

/// The first zxid after `zxid` in a file, and the bytes from there to the end of the records.
fn tail_after(disk: &dyn Disk, path: &Path, zxid: i64) -> Result<Option<(i64, Range<u64>)>> {
    let mut file = LogFile::open(disk, path)?;
    while file.advance()? {
        if file.record().zxid > zxid {
            let (first, start) = (file.record().zxid, file.record_start());
            let end = loop {
                match file.advance() {
                    Ok(true) => {}
                    Ok(false) => break file.position(),
                    // Intact records may follow a corrupt one.
                    Err(StorageError::Corrupt { .. }) => break file.size(),
                    Err(error) => return Err(error),
                }
            };
            return Ok(Some((first, start..end)));
        }
    }
    Ok(None)
}
