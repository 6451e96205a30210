//! What backups have reported about themselves, for the alerts in `conf/monitoring/alerts.yml`.
//!
//! The members export it, because Prometheus scrapes them already, and because a backup that has
//! stopped, or runs on a schedule, has no process to scrape.

use std::collections::BTreeMap;
use std::fmt;

use crate::base::duration::DAY;
use crate::base::text::abbreviate;

const MAX_BACKUPS: usize = 16;
const MAX_DIRECTORY_BYTES: usize = 256;
/// A backup that was stopped on purpose must not raise its alert for ever.
const FORGET_AFTER_MS: i64 = 7 * DAY;

/// The parameters of the `backup_status` command. Times are in ms since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BackupStatus {
    /// Tells backups apart. It is not the host, which changes when a backup moves, or is a pod.
    pub directory: String,
    /// The backup has every transaction up to this time. 0 if it is empty.
    pub until: i64,
    /// How far it may fall behind.
    pub max_lag_ms: i64,
    /// When its latest gap ended. 0 if it has none.
    pub gap: i64,
}

#[derive(Debug)]
pub(super) struct InvalidParameter(&'static str);

impl fmt::Display for InvalidParameter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Missing or invalid parameter {}", self.0)
    }
}

impl BackupStatus {
    pub fn parameters(&self) -> [(&'static str, String); 4] {
        [
            ("directory", self.directory.clone()),
            ("until", self.until.to_string()),
            ("max_lag_ms", self.max_lag_ms.to_string()),
            ("gap", self.gap.to_string()),
        ]
    }

    pub(super) fn parse(parameters: &BTreeMap<String, String>) -> Result<Self, InvalidParameter> {
        let text = |name| parameters.get(name).ok_or(InvalidParameter(name));
        let number = |name| text(name)?.parse().map_err(|_| InvalidParameter(name));
        Ok(Self {
            directory: abbreviate(text("directory")?, MAX_DIRECTORY_BYTES),
            until: number("until")?,
            max_lag_ms: number("max_lag_ms")?,
            gap: number("gap")?,
        })
    }
}

/// The latest status of each backup and when it arrived, newest first.
#[derive(Debug, Default)]
pub(super) struct Backups(Vec<(BackupStatus, i64)>);

impl Backups {
    pub fn record(&mut self, status: BackupStatus, now: i64) {
        self.0.retain(|(other, _)| other.directory != status.directory);
        self.0.insert(0, (status, now));
        self.0.truncate(MAX_BACKUPS);
    }

    pub fn recent(&self, now: i64) -> Vec<BackupStatus> {
        let is_recent = |(status, received): &&(BackupStatus, i64)| {
            now - received < FORGET_AFTER_MS.saturating_add(status.max_lag_ms)
        };
        self.0.iter().filter(is_recent).map(|(status, _)| status.clone()).collect()
    }
}
