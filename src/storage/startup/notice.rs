//! What startup tells the operator about its decisions.

use std::path::PathBuf;

use crate::storage::state::last_log::{Mismatch, Truncation};
use crate::storage::state::member_state::ORDER_PENDING;
use crate::wire::data_report::Condition;

pub(super) enum Notice {
    ObsoleteState { condition: Condition, data_dir: PathBuf },
    Imported(Mismatch),
    Superseded(Mismatch),
    FilesReplaced(Mismatch),
    Truncated(Truncation),
    SnapshotAlone { log_dir: PathBuf },
    Replayed { txns: u64, ms: i64 },
    UnexpectedlyEmpty,
    InitializeMarker,
    Damaged { data_dir: PathBuf, finding: String },
    MisplacedLog(Mismatch),
    OrderPending,
}

impl Notice {
    pub fn log(&self) {
        match self {
            Self::ObsoleteState { condition, data_dir } => log::info!(
                "Discarding obsolete member state '{}': another server program has used {} since",
                condition.name(),
                data_dir.display()
            ),
            Self::Imported(mismatch) => log::warn!(
                "{mismatch}. The logs and snapshots are consistent, so they count as restored"
            ),
            Self::Superseded(mismatch) => log::warn!(
                "{mismatch}. Starting from the snapshot of the last clean stop, which has all \
                 writes unless Java has run since. Check the mount of dataLogDir"
            ),
            Self::FilesReplaced(mismatch) => log::warn!(
                "{mismatch}. Starting from the files as they are. Unless you have restored or \
                 replaced them, writes are missing"
            ),
            Self::Truncated(truncation) => log::warn!("{truncation}"),
            Self::SnapshotAlone { log_dir } => log::warn!(
                "Starting from a snapshot alone: {} has no transaction log. Unless you have \
                 restored that snapshot, stop the server, and check dataLogDir and its mount",
                log_dir.display()
            ),
            Self::Replayed { txns, ms } => log::info!("{txns} txns loaded in {ms} ms"),
            Self::UnexpectedlyEmpty => log::warn!("Unexpected empty data tree, setting zxid to -1"),
            Self::InitializeMarker => log::info!(
                "Initialize file found, an empty database will not block voting participation"
            ),
            Self::Damaged { data_dir, finding } => log::error!(
                "Unable to load database on disk. Data directory is damaged: {}: {finding}. This \
                 server is recovering: it will resync from a leader automatically, and does not \
                 vote or serve until then",
                data_dir.display()
            ),
            Self::MisplacedLog(mismatch) => log::error!("{mismatch}"),
            Self::OrderPending => log::warn!("{ORDER_PENDING}"),
        }
    }
}
