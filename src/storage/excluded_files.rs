//! Files that are no longer part of the history but are kept for the operator:
//! `version-2/<reason>.<date>.<original name>`. Recovery, purge and scripts that match `log.*` or
//! `snapshot.*` ignore them. Such a file is never overwritten.

use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::disk::{Disk, parent};
use super::error::{Result, StorageError};
use super::log_reader::HEADER;
use super::{layout, snap_store};

/// Why a file left the history.
#[derive(Debug, Clone, Copy)]
pub(super) enum Reason {
    /// The leader's history does not contain it.
    Truncated,
    /// It is corrupt or precedes a corrupt log, and a snapshot has superseded it.
    Quarantined,
}

impl Reason {
    fn prefix(self) -> &'static str {
        match self {
            Self::Truncated => "truncated.",
            Self::Quarantined => "quarantined.",
        }
    }
}

/// Returns the original name of an excluded file, or `None` for any other file.
pub(crate) fn original_name(name: &str) -> Option<&str> {
    let reasons = [Reason::Truncated, Reason::Quarantined];
    let dated = reasons.iter().find_map(|reason| name.strip_prefix(reason.prefix()))?;
    dated.split_once('.').map(|(_, name)| name).filter(|name| layout::is_log_or_snapshot(name))
}

/// Renames a log or snapshot out of the history, if it exists. The caller syncs the directory.
pub(super) fn retain(disk: &dyn Disk, path: &Path, reason: Reason) -> Result<()> {
    retain_as(disk, path, &path.file_name().unwrap_or_default().to_string_lossy(), reason)
}

/// As [`retain`], for a file whose original name is `name`.
pub(super) fn retain_as(disk: &dyn Disk, path: &Path, name: &str, reason: Reason) -> Result<()> {
    let target = unused_path(disk, parent(path), reason, name)?;
    match disk.rename(path, &target) {
        Ok(()) => log::info!("Retaining file: {} as {}", path.display(), target.display()),
        Err(e) if e.kind() == ErrorKind::NotFound => {}
        Err(e) => return Err(StorageError::io("renaming", path)(e)),
    }
    Ok(())
}

/// Durably copies the records at `bytes` of a log, starting with zxid `first`, to a log of their
/// own.
pub(super) fn retain_tail(
    disk: &dyn Disk,
    path: &Path,
    first: i64,
    bytes: Range<u64>,
) -> Result<()> {
    assert!(bytes.start >= HEADER.len() as u64, "a record inside the log header");
    let target = unused_path(disk, parent(path), Reason::Truncated, &layout::log_name(first))?;
    let copy = |out: &mut dyn Write| -> io::Result<()> {
        let (file, mut chunk, mut at) = (disk.open(path)?, vec![0; 64 << 10], bytes.start);
        out.write_all(&HEADER)?;
        while at < bytes.end {
            let wanted = (bytes.end - at).min(chunk.len() as u64) as usize;
            let read = file.read_at(at, &mut chunk[..wanted])?;
            if read == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            out.write_all(&chunk[..read])?;
            at += read as u64;
        }
        Ok(())
    };
    snap_store::write_whole(disk, &target, |out| copy(out))
        .map_err(StorageError::io("writing", &target))?;
    log::info!("Retaining file: the tail of {} as {}", path.display(), target.display());
    Ok(())
}

fn unused_path(disk: &dyn Disk, dir: &Path, reason: Reason, name: &str) -> Result<PathBuf> {
    let (prefix, date, files) = (reason.prefix(), disk.date(), layout::list(disk, dir)?);
    let (mut candidate, mut attempt) = (format!("{prefix}{date}.{name}"), 1);
    while files.iter().any(|file| file.name == candidate) {
        attempt += 1;
        candidate = format!("{prefix}{date}-{attempt}.{name}");
    }
    assert!(!layout::is_log_or_snapshot(&candidate), "recovery would read {candidate}");
    Ok(dir.join(candidate))
}
