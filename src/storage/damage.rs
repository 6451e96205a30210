//! Files that are missing or contradict each other, which proves that a server has lost data. A
//! member then resyncs, and a standalone server exits.

use std::fmt;
use std::path::PathBuf;

pub(super) const LAST_LOG_COPY: &str = "lastLog.copy";

#[derive(Debug)]
pub enum Damage {
    MissingFile(PathBuf),
    /// An epoch file does not begin with a number.
    InvalidEpoch {
        path: PathBuf,
        line: String,
    },
    AcceptedEpochBehind {
        dir: PathBuf,
        accepted: i64,
        current: i64,
    },
    /// The log has transactions of an epoch that this server has not accepted.
    EpochBehindLog {
        dir: PathBuf,
        current: i64,
        last_zxid: i64,
    },
    /// `currentEpoch` is below an epoch that `highWatermark` shows this server to have joined.
    EpochBehind {
        dir: PathBuf,
        current: i64,
        joined: i64,
    },
    /// The server has joined an epoch, but has neither a snapshot nor a log.
    EpochWithoutData {
        dir: PathBuf,
        current: i64,
    },
    /// The log that `lastLog` names is in `dataLogDir` itself, instead of its `version-2`.
    MisplacedLog {
        zxid: i64,
        found_in: PathBuf,
        log_dir: PathBuf,
    },
    /// `dataDir` and `dataLogDir` do not belong together.
    Directories {
        problem: Problem,
        snap_dir: PathBuf,
        log_dir: PathBuf,
    },
}

/// How the directories contradict `lastLog`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Problem {
    /// The logs lack the transaction with this zxid.
    MissingLog(i64),
    /// The logs have another transaction with this zxid.
    ForeignLog(i64),
    /// `dataLogDir` has been used, but `dataDir` has no snapshot.
    MissingSnapshots,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MissingFile(path) => write!(f, "{} is missing", path.display()),
            Self::InvalidEpoch { path, line } => write!(f, "Found {line:?} in {}", path.display()),
            Self::AcceptedEpochBehind { dir, accepted, current } => write!(
                f,
                "The accepted epoch, {accepted:x} is less than the current epoch, {current:x}, \
                 in {}",
                dir.display()
            ),
            Self::EpochBehindLog { dir, current, last_zxid } => write!(
                f,
                "The current epoch, {current:x}, is older than the last zxid, 0x{last_zxid:x}, \
                 in {}",
                dir.display()
            ),
            Self::EpochBehind { dir, current, joined } => write!(
                f,
                "currentEpoch in {} is {current}, but this server had joined epoch {joined}",
                dir.display()
            ),
            Self::EpochWithoutData { dir, current } => write!(
                f,
                "currentEpoch in {} is {current}, but there is no snapshot and no transaction log",
                dir.display()
            ),
            Self::MisplacedLog { zxid, found_in, log_dir } => write!(
                f,
                "Missing transaction log: log.{zxid:x} is in {}, but logs belong in its \
                 subdirectory version-2. Before a start, move log.* and {LAST_LOG_COPY} to {}",
                found_in.display(),
                log_dir.display()
            ),
            Self::Directories { problem, snap_dir, log_dir } => {
                problem.describe(f, snap_dir.display(), log_dir.display())
            }
        }
    }
}

impl Problem {
    fn describe(
        self,
        f: &mut fmt::Formatter<'_>,
        snap_dir: impl fmt::Display,
        log_dir: impl fmt::Display,
    ) -> fmt::Result {
        match self {
            Self::MissingLog(zxid) => write!(
                f,
                "Missing transaction log: the data in {snap_dir} had log.{zxid:x}, which is \
                 missing or empty in {log_dir}"
            ),
            Self::ForeignLog(zxid) => write!(
                f,
                "Foreign transaction log: transaction {zxid:#x} in {log_dir} is not the one that \
                 was logged for the data in {snap_dir}"
            ),
            Self::MissingSnapshots => write!(
                f,
                "Missing snapshots: a server has used {log_dir}, but {snap_dir} has no snapshot"
            ),
        }
    }
}
