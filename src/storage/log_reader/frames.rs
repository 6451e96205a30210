//! Reads the records of a log as they are stored, for tools that print or repair it. Unlike
//! [`LogFile::advance`], this accepts wrong checksums, and does not distinguish a torn write from
//! corruption.

use std::fmt;
use std::io::{self, Read, Write};
use std::path::Path;

use super::{END_OF_RECORD, HEADER, Head, LogFile, RECORD_HEAD, Source};
use crate::storage::StorageError;
use crate::storage::adler::adler32;

/// A greater transaction length indicates corruption.
const MAX_TXN: u64 = 1 << 30;

/// A record whose checksum has not been verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Frame {
    checksum: i64,
    pub txn: Vec<u8>,
}

impl Frame {
    pub fn has_valid_checksum(&self) -> bool {
        self.checksum == i64::from(adler32(&self.txn))
    }

    pub fn fix_checksum(&mut self) {
        self.checksum = i64::from(adler32(&self.txn));
    }

    pub fn write(&self, to: &mut impl Write) -> io::Result<()> {
        to.write_all(&self.checksum.to_be_bytes())?;
        to.write_all(&(self.txn.len() as u32).to_be_bytes())?;
        to.write_all(&self.txn)?;
        to.write_all(&[END_OF_RECORD])
    }
}

/// Why a record cannot be read. Each `offset` is that of the record's first byte.
#[derive(Debug)]
pub(crate) enum FrameError {
    Io(io::Error),
    InvalidLength {
        offset: u64,
    },
    /// The input ends inside a transaction of `len` bytes.
    Truncated {
        offset: u64,
        len: u64,
    },
    /// No end-of-record marker follows the transaction.
    Unterminated {
        offset: u64,
        frame: Frame,
    },
}

impl fmt::Display for FrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) => error.fmt(f),
            Self::InvalidLength { offset } => {
                write!(f, "the record at offset {offset} has an invalid length")
            }
            Self::Truncated { offset, len } => {
                write!(f, "the file ends inside the {len}-byte transaction at offset {offset}")
            }
            Self::Unterminated { offset, .. } => write!(
                f,
                "Last transaction was partial. The record at offset {offset} has no end marker"
            ),
        }
    }
}

impl std::error::Error for FrameError {}

impl From<StorageError> for FrameError {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Io { source, .. } => Self::Io(source),
            other => Self::Io(io::Error::other(other)),
        }
    }
}

impl From<FrameError> for io::Error {
    fn from(error: FrameError) -> Self {
        Self::other(error)
    }
}

/// A [`LogFile`] that is read strictly in order, so that it may be a pipe.
pub(crate) struct Frames(LogFile);

impl Frames {
    /// `records` is the content of the log after its header.
    pub fn new(path: &Path, records: impl Read + Send + 'static) -> Self {
        let mut log = LogFile::new(path, Source::Stream(Box::new(records)), u64::MAX);
        log.next = HEADER.len() as u64;
        log.window_at = log.next;
        Self(log)
    }

    /// Returns `None` at a record of length 0, or if the input ends before a length is complete.
    pub fn read(&mut self) -> Result<Option<Frame>, FrameError> {
        let (offset, log) = (self.0.next, &mut self.0);
        let (checksum, len) = match log.next_head()? {
            Head::Padding | Head::Partial | Head::NoLength => return Ok(None),
            Head::Record { checksum, len } if len <= MAX_TXN => (checksum, len),
            Head::Record { .. } | Head::NegativeLength(_) => {
                return Err(FrameError::InvalidLength { offset });
            }
        };
        let record = log.view(offset, RECORD_HEAD + len + 1)?;
        let Some((txn, mark)) = record[RECORD_HEAD as usize..].split_at_checked(len as usize)
        else {
            return Err(FrameError::Truncated { offset, len });
        };
        let frame = Frame { checksum, txn: txn.to_vec() };
        if mark != [END_OF_RECORD] {
            return Err(FrameError::Unterminated { offset, frame });
        }
        log.next = offset + RECORD_HEAD + len + 1;
        Ok(Some(frame))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(checksum: i64, txn: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        Frame { checksum, txn: txn.to_vec() }.write(&mut bytes).unwrap();
        bytes
    }

    fn frames(bytes: Vec<u8>) -> Frames {
        Frames::new(Path::new("log.1"), io::Cursor::new(bytes))
    }

    #[test]
    fn a_wrong_checksum_does_not_stop_the_reader() {
        let large = vec![7; 1 << 20];
        let valid = i64::from(adler32(&large));
        let mut log = frames([encode(-1, b"short"), encode(valid, &large)].concat());
        let mut first = log.read().unwrap().unwrap();
        assert!(first.txn == b"short" && !first.has_valid_checksum());
        first.fix_checksum();
        assert!(first.has_valid_checksum());
        let second = log.read().unwrap().unwrap();
        assert!(second.txn == large && second.has_valid_checksum());
        assert_eq!(log.read().unwrap(), None);
    }

    #[test]
    fn the_log_ends_at_a_missing_or_zero_length() {
        for tail in [vec![], vec![0; 100], vec![1; 11], encode(5, b"")] {
            let mut log = frames([encode(1, b"txn"), tail].concat());
            assert!(log.read().unwrap().is_some());
            assert_eq!(log.read().unwrap(), None);
        }
    }

    #[test]
    fn an_incomplete_record_is_an_error() {
        let record = encode(1, b"txn");
        let unmarked = [&record[..15], &[0]].concat();
        let error = |bytes: &[u8]| frames(bytes.to_vec()).read().unwrap_err();
        for bytes in [&record[..12], &record[..14]] {
            assert!(matches!(error(bytes), FrameError::Truncated { offset: 16, len: 3 }));
        }
        for bytes in [&record[..15], &unmarked] {
            let FrameError::Unterminated { offset: 16, frame } = error(bytes) else {
                panic!("{bytes:?}")
            };
            assert_eq!(frame.txn, b"txn");
        }
        for bytes in [[0x7f; 20], [0xff; 20]] {
            assert!(matches!(error(&bytes), FrameError::InvalidLength { offset: 16 }));
        }
    }

    #[test]
    fn a_read_error_is_not_the_end_of_the_log() {
        let directory = std::fs::File::open("/").unwrap();
        let read = Frames::new(Path::new("log.1"), directory).read();
        assert!(matches!(read, Err(FrameError::Io(e)) if e.kind() == io::ErrorKind::IsADirectory));
    }
}
