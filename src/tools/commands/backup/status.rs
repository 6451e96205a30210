//! Reports to a member how current the backup is. The member exports that to Prometheus.

use std::path::Path;

use crate::admin::Json;
use crate::admin::backup_status::BackupStatus;
use crate::tools::operations::backups::manifest::Manifest;
use crate::tools::operations::backups::source::absolute;
use crate::tools::remote::{Admin, Result};

pub(super) fn of(dir: &Path, manifest: &Manifest, max_lag_ms: i64) -> BackupStatus {
    // A trailing slash must not make it another backup, for which an alert would stay behind.
    let directory = absolute(dir).components().as_path().display().to_string();
    BackupStatus {
        directory,
        until: manifest.generations.last().map_or(0, |newest| newest.until),
        max_lag_ms,
        gap: manifest.latest_gap().unwrap_or(0),
    }
}

/// Returns the member's `last_zxid` and `ensemble_id`.
pub(super) fn send(admin: &Admin, status: &BackupStatus) -> Result<Json> {
    let parameters = status.parameters();
    let parameters = parameters.each_ref().map(|(name, value)| (*name, value.as_str()));
    admin.post("backup_status", &parameters, b"")
}
