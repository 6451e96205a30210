//! Verifies the checksums of one log or snapshot without building a tree.

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::Path;

use super::adler::Adler32;
use super::disk::Disk;
use super::error::StorageError;
use super::log_reader::LogFile;
use super::snap_store::{self, SnapshotFile};
use super::snapshot::{SEAL, TERMINATOR};

/// Receives the number of bytes just read, and may sleep to limit the rate.
pub(crate) type Pace<'a> = &'a mut dyn FnMut(usize);

/// Why a file did not pass a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Defect {
    Missing,
    Replaced,
    Shortened,
    Corrupt,
    /// The check failed for a reason that says nothing about the content, such as a lack of file
    /// descriptors or permissions.
    Unchecked,
}

impl fmt::Display for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Missing => "is missing",
            Self::Replaced => "was replaced",
            Self::Shortened => "was truncated",
            Self::Corrupt => "is corrupt",
            Self::Unchecked => "could not be read",
        })
    }
}

impl From<io::Error> for Defect {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::NotFound | ErrorKind::StaleNetworkFileHandle => Self::Missing,
            ErrorKind::UnexpectedEof => Self::Shortened,
            ErrorKind::InvalidData => Self::Corrupt,
            _ if error.raw_os_error() == Some(libc::EIO) => Self::Corrupt,
            _ => Self::Unchecked,
        }
    }
}

impl From<StorageError> for Defect {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Io { source, .. } => source.into(),
            _ => Self::Corrupt,
        }
    }
}

/// Verifies a log up to the transaction `last`, after which a write may be in progress. Without
/// `last`, reads the whole file and accepts a torn tail, as recovery does.
pub(super) fn log(
    disk: &dyn Disk,
    path: &Path,
    last: Option<i64>,
    pace: Pace<'_>,
) -> Result<(), Defect> {
    let mut file = LogFile::open(disk, path)?;
    while file.advance()? {
        pace(file.record().bytes.len());
        if Some(file.record().zxid) == last {
            return Ok(());
        }
    }
    last.map_or(Ok(()), |_| Err(Defect::Corrupt))
}

/// Verifies the last seal of a snapshot, which covers every byte before it.
pub(crate) fn snapshot(disk: &dyn Disk, file: &SnapshotFile, pace: Pace<'_>) -> Result<(), Defect> {
    let (mut input, mut adler) = (snap_store::unpacked(disk, file)?, Adler32::new());
    // The last `SEAL` bytes read so far are held back at the front of the buffer.
    let (mut buffer, mut held) = (vec![0; 256 << 10], 0);
    loop {
        let read = input.read(&mut buffer[held..])?;
        if read == 0 {
            break;
        }
        let filled = held + read;
        held = filled.min(SEAL);
        adler.write(&buffer[..filled - held]);
        buffer.copy_within(filled - held..filled, 0);
        pace(read);
    }
    let seal = [&i64::from(adler.finish()).to_be_bytes()[..], &TERMINATOR].concat();
    if buffer[..held] == seal { Ok(()) } else { Err(Defect::Corrupt) }
}
