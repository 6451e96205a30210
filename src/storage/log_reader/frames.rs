//! Reads the records of a log as they are stored, for tools that print or repair it. Unlike
//! [`LogFile::advance`], this accepts wrong checksums, and does not distinguish a torn write from
//! corruption.

use std::io::{self, Read, Write};
use std::path::Path;

use super::{END_OF_RECORD, HEADER, Head, LogFile, RECORD_HEAD, Source};
use crate::storage::StorageError;
use crate::storage::adler::adler32;

/// A greater transaction length indicates corruption.
const MAX_TXN: u64 = 1 << 30;

/// A record whose checksum has not been verified.
#[derive(Debug, PartialEq, Eq)]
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
    pub fn read(&mut self) -> io::Result<Option<Frame>> {
        let log = &mut self.0;
        let incomplete = || io::Error::other("the last transaction is incomplete");
        let (checksum, len) = match log.next_head().map_err(into_io)? {
            Head::Padding | Head::Partial | Head::NoLength => return Ok(None),
            Head::Record { checksum, len } if len <= MAX_TXN => (checksum, len),
            Head::Record { .. } | Head::NegativeLength(_) => return Err(incomplete()),
        };
        let record = log.whole_record(len).map_err(into_io)?;
        let Some((txn, END_OF_RECORD)) = record else { return Err(incomplete()) };
        let txn = txn.to_vec();
        log.next = log.start + RECORD_HEAD + len + 1;
        Ok(Some(Frame { checksum, txn }))
    }
}

fn into_io(error: StorageError) -> io::Error {
    match error {
        StorageError::Io { source, .. } => source,
        other => io::Error::other(other),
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
        for bytes in [&record[..12], &record[..15], &unmarked, &[0x7f; 20], &[0xff; 20]] {
            let error = frames(bytes.to_vec()).read().unwrap_err();
            assert_eq!(error.to_string(), "the last transaction is incomplete");
        }
    }
}
