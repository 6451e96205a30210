//! The `highWatermark` file: how far an ensemble member's log is known to reach.
//!
//! In Java's log format, losing the end of the log or the end of an epoch looks like a shorter
//! history. The watermark makes both detectable.
//!
//! Invariant: the file never claims more than is durable. It is raised after the log is synced and
//! lowered, durably, before the log is truncated. A stale value is therefore valid, and a commit
//! does not have to wait for a second fsync. An epoch boundary is the exception: it is durable
//! before the transaction that follows it, even with `forceSync=no`. Without it, a replay would
//! take a diverged leader's first digest for a sign of missing transactions.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::storage::disk::{self, Disk, DiskFile, SECTOR};
use crate::storage::error::{Result, StorageError};
use crate::storage::layout::{self, Layout};
use crate::wire::{Put, Reader, epoch_of};

pub(crate) const FILE_NAME: &str = crate::storage::error::WATERMARK_FILE;

/// The content and its checksum fill one sector, so a crash cannot tear an overwrite.
const CONTENT_LEN: usize = SECTOR as usize - 4;
/// A concurrent read can still be torn, so only a lasting mismatch is corruption. These attempts
/// take milliseconds, which outlasts a writer that is interrupted in the middle of the sector.
const READ_ATTEMPTS: usize = 2_000;
const MAX_BOUNDARIES: usize = 40;

/// Lower bounds for what the data directory holds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Watermark {
    pub zxid: i64,
    pub current_epoch: i64,
    /// For each recent epoch, the zxid that precedes its first transaction.
    boundaries: BTreeMap<i64, i64>,
}

impl Watermark {
    /// Reads the watermark. Without a file, nothing is claimed.
    pub fn load(disk: &dyn Disk, layout: &Layout) -> Result<Self> {
        let path = layout.snap_dir().join(FILE_NAME);
        Self::first_valid(|| layout::read_if_present(disk, &path))?
            .ok_or_else(|| StorageError::corrupt(&path, 0, "checksum mismatch"))
    }

    fn first_valid(mut read: impl FnMut() -> Result<Option<Vec<u8>>>) -> Result<Option<Self>> {
        for _ in 0..READ_ATTEMPTS {
            let Some(bytes) = read()? else { return Ok(Some(Self::default())) };
            let mark = Self::parse(&bytes);
            if mark.is_some() || bytes.len() != SECTOR as usize {
                return Ok(mark);
            }
        }
        Ok(None)
    }

    /// The newest epoch on record.
    pub(super) fn newest_epoch(&self) -> i64 {
        self.boundaries.keys().copied().fold(self.current_epoch.max(epoch_of(self.zxid)), i64::max)
    }

    /// For a history that another program may have replaced.
    pub(in crate::storage) fn forget_boundaries(&mut self) {
        self.boundaries.clear();
    }

    /// Creates or replaces the file, durably.
    pub fn save(&self, disk: &dyn Disk, layout: &Layout) -> Result<()> {
        let path = layout.snap_dir().join(FILE_NAME);
        disk::write_atomically(disk, &path, &self.to_bytes())
            .map_err(StorageError::io("writing", &path))
    }

    /// Whether transactions are missing between `last` and `next`, the first one of a later
    /// epoch. `None` if that boundary is not on record.
    pub fn has_gap(&self, last: i64, next: i64) -> Option<bool> {
        self.boundaries.get(&epoch_of(next)).map(|predecessor| last < *predecessor)
    }

    /// Records that `next` is the first transaction of its epoch, and follows `last`.
    pub(in crate::storage) fn add_boundary(&mut self, last: i64, next: i64) {
        self.boundaries.insert(epoch_of(next), last);
        if self.boundaries.len() > MAX_BOUNDARIES {
            self.boundaries.pop_first();
        }
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(SECTOR as usize);
        bytes.put_i64(self.zxid);
        bytes.put_i64(self.current_epoch);
        bytes.put_i32(self.boundaries.len() as i32);
        for (epoch, predecessor) in &self.boundaries {
            bytes.put_i32(*epoch as i32);
            bytes.put_i64(*predecessor);
        }
        assert!(bytes.len() <= CONTENT_LEN, "a watermark of {} bytes", bytes.len());
        bytes.resize(CONTENT_LEN, 0);
        bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
        bytes
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let (content, crc) = bytes.split_at_checked(CONTENT_LEN)?;
        if crc != crc32fast::hash(content).to_be_bytes() {
            return None;
        }
        let mut r = Reader::new(content);
        let (zxid, current_epoch, count) = (r.i64().ok()?, r.i64().ok()?, r.i32().ok()?);
        let boundaries = (0..count).map(|_| Some((i64::from(r.i32().ok()?), r.i64().ok()?)));
        Some(Self { zxid, current_epoch, boundaries: boundaries.collect::<Option<_>>()? })
    }
}

/// Keeps the file in step with the log. A standalone server has no such file.
pub(in crate::storage) struct WatermarkWriter {
    path: PathBuf,
    file: Option<Box<dyn DiskFile>>,
    mark: Watermark,
    /// With `forceSync=no` no transaction is known to be durable.
    force_sync: bool,
    /// The file lacks the newest boundary.
    has_new_boundary: bool,
}

impl WatermarkWriter {
    pub fn open(disk: &dyn Disk, layout: &Layout, force_sync: bool) -> Self {
        let path = layout.snap_dir().join(FILE_NAME);
        let mark = Watermark::load(disk, layout).unwrap_or_default();
        Self { file: disk.open_write(&path).ok(), path, mark, force_sync, has_new_boundary: false }
    }

    pub fn has_file(&self) -> bool {
        self.file.is_some()
    }

    /// Records that the log, which ends at `last`, continues with `next`.
    pub fn continues(&mut self, last: i64, next: i64) {
        let boundaries = &mut self.mark.boundaries;
        if epoch_of(last) < epoch_of(next) && boundaries.get(&epoch_of(next)) != Some(&last) {
            // Epochs without transactions must not displace the others.
            boundaries.retain(|epoch, _| *epoch <= epoch_of(last));
            self.mark.add_boundary(last, next);
            self.has_new_boundary = true;
        }
    }

    /// Makes a new boundary durable. Call before the appended transactions are written.
    pub fn sync_boundary(&mut self) -> Result<()> {
        if self.has_new_boundary { self.write(true) } else { Ok(()) }
    }

    /// Records that the history ends at `zxid` and is durable. `sync` is set for each new log or
    /// snapshot, so that the loss of a whole file is detected even after a power failure.
    pub fn raise(&mut self, zxid: i64, sync: bool) -> Result<()> {
        self.mark.boundaries.retain(|epoch, _| *epoch <= epoch_of(zxid));
        if !self.force_sync {
            return Ok(());
        }
        self.mark.zxid = zxid;
        self.write(sync)
    }

    /// Records that `currentEpoch` durably holds `epoch`. A repair rewrites that file, so this is
    /// also where a watermark file that was removed or replaced is restored.
    pub fn raise_epoch(&mut self, disk: &dyn Disk, layout: &Layout, epoch: i64) -> Result<()> {
        self.mark.current_epoch = epoch;
        self.write(false)?;
        if !Watermark::load(disk, layout).is_ok_and(|m| m == self.mark) {
            self.mark.save(disk, layout)?;
            *self = Self::open(disk, layout, self.force_sync);
        }
        Ok(())
    }

    /// Withdraws the claim beyond `zxid`. Boundaries stay, since a crash may leave the later logs.
    pub fn lower(&mut self, zxid: i64) -> Result<()> {
        self.mark.zxid = self.mark.zxid.min(zxid);
        self.write(true)
    }

    fn write(&mut self, sync: bool) -> Result<()> {
        self.has_new_boundary = false;
        let Some(file) = &mut self.file else { return Ok(()) };
        file.write_at(0, &self.mark.to_bytes())
            .and_then(|()| if sync { file.sync_data().map(drop) } else { Ok(()) })
            .map_err(|error| StorageError::io("writing", &self.path)(error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_torn_read_is_repeated_and_a_lasting_mismatch_is_corruption() {
        let [old, new] = [1, 2].map(|zxid| Watermark { zxid, ..Watermark::default() });
        let torn = [&new.to_bytes()[..64], &old.to_bytes()[64..]].concat();
        let mut reads = [torn.clone(), torn.clone(), new.to_bytes()].into_iter();
        assert_eq!(Watermark::first_valid(|| Ok(reads.next())).unwrap(), Some(new));
        assert_eq!(Watermark::first_valid(|| Ok(Some(torn.clone()))).unwrap(), None);
    }

    #[test]
    fn a_file_of_another_length_is_not_read_again() {
        let mut reads = 0;
        let mark = Watermark::first_valid(|| {
            reads += 1;
            Ok(Some(vec![0; 100]))
        });
        assert_eq!((mark.unwrap(), reads), (None, 1));
    }
}
