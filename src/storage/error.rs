//! What can be wrong with the disk or with what is on it. Every text names the file, where in it,
//! and what to do. The process exits, unless it is an ensemble member that can resync.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use super::damage::Damage;

pub type Result<T> = std::result::Result<T, StorageError>;

pub(super) const WATERMARK_FILE: &str = "highWatermark";

#[derive(Debug)]
pub enum StorageError {
    /// The system refused an operation. After a failed write or fsync nobody knows what the
    /// medium holds, so it is never retried.
    Io { doing: &'static str, path: PathBuf, source: io::Error },
    /// The directories are not as configured (Java: `DatadirException` and its kin; exit code 3).
    Datadir(String),
    /// Bytes that were once written whole are now wrong.
    Corrupt { path: PathBuf, offset: u64, why: String },
    /// Transactions between these two are missing, in a file or behind its damaged end. If the end
    /// of the log is missing, `path` is the high watermark, which proves that.
    Gap { path: PathBuf, last: i64, next: i64 },
    /// Logs without any snapshot (ZOOKEEPER-2325, 3056).
    NoSnapshot { dir: PathBuf, last_logged: i64 },
    /// A snapshot is of no use, and nothing else has all that it held.
    NoValidSnapshot { dir: PathBuf, zxid: i64, why: String },
    /// A state file is missing, or contradicts the database or another file.
    Damage(Damage),
    /// The log cannot be cut to this zxid.
    Truncate { dir: PathBuf, zxid: i64, why: String },
}

impl StorageError {
    /// For `map_err`: what was being done to which file.
    pub fn io(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_path_buf();
        move |source| Self::Io { doing, path, source }
    }

    pub fn corrupt(path: &Path, offset: u64, why: impl Into<String>) -> Self {
        Self::Corrupt { path: path.into(), offset, why: why.into() }
    }

    /// The message without the advice, for a caller that handles the error itself.
    pub(crate) fn finding(&self) -> String {
        let mut text = self.to_string();
        text.truncate(text.rfind(ADVICE).unwrap_or(text.len()));
        text
    }
}

impl From<Damage> for StorageError {
    fn from(damage: Damage) -> Self {
        Self::Damage(damage)
    }
}

/// Separates the description of an error from its remedy.
const ADVICE: &str = ". To recover: ";

/// The remedy for lost or corrupt data.
const RESYNC: &str = "an ensemble member resyncs from the leader at its next start; on a \
    standalone server, restore dataDir and dataLogDir from a backup, or accept the loss with \
    'ironkeeper recover CONFIG'";

impl fmt::Display for StorageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io { doing, path, source } => {
                write!(f, "Disk error while {doing} {}: {source}", path.display())
            }
            Self::Datadir(text) => f.write_str(text),
            Self::Corrupt { path, offset, why } => {
                write!(f, "Corrupt file {} at byte {offset}: {why}{ADVICE}{RESYNC}", path.display())
            }
            Self::Gap { path, last, next } if path.ends_with(WATERMARK_FILE) => write!(
                f,
                "Missing transactions: the log in dataLogDir ends at {last:#x}, but this server \
                 had logged {:#x} according to {}. This may be a live copy of a running server's \
                 files: to start an ensemble from one, stop one member, run 'ironkeeper recover \
                 CONFIG' there and start it again{ADVICE}{RESYNC}",
                next.saturating_sub(1),
                path.display()
            ),
            Self::Gap { path, last, next } => write!(
                f,
                "Missing transactions: 0x{last:x} is followed by 0x{next:x} in {}{ADVICE}if a log \
                 file was removed, put it back; otherwise {RESYNC}",
                path.display()
            ),
            Self::NoSnapshot { dir, last_logged } => write!(
                f,
                "No snapshot found, but there are log entries. Something is broken! There is no \
                 complete snapshot in {}, but the logs reach 0x{last_logged:x}{ADVICE}{RESYNC}. \
                 Only if this server has never completed a snapshot (an upgrade from a version \
                 before 3.5.3), start it once with -Dzookeeper.snapshot.trust.empty=true",
                dir.display()
            ),
            Self::NoValidSnapshot { dir, zxid, why } => write!(
                f,
                "Not able to find valid snapshots in {}: snapshot 0x{zxid:x} is unusable ({why}), \
                 and the logs do not cover it{ADVICE}if the file is not readable, fix its \
                 permissions; otherwise {RESYNC}",
                dir.display()
            ),
            Self::Damage(damage) => write!(f, "{damage}{ADVICE}{RESYNC}"),
            Self::Truncate { dir, zxid, why } => {
                let dir = dir.display();
                write!(
                    f,
                    "Not able to truncate the log in {dir} to 0x{zxid:x}: {why}{ADVICE}{RESYNC}"
                )
            }
        }
    }
}

impl std::error::Error for StorageError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Io { source, .. } => Some(source),
            _ => None,
        }
    }
}
