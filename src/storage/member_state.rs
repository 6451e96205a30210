//! The `memberState` file: whether an ensemble member can trust its data, and which of its
//! peers may have acknowledged writes. The format is in `FORMATS.md`.

use std::collections::BTreeSet;

use super::disk::{self, Disk};
use super::error::{Result, StorageError};
use super::layout::{self, Layout};
use crate::wire::data_report::Condition;

pub(crate) const FILE_NAME: &str = "memberState";

/// The durable state of the recovery protocol.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberState {
    pub(crate) condition: Condition,
    /// The voters of the configuration under which this member last served, and its version.
    pub(crate) voters: BTreeSet<i64>,
    pub(crate) config_version: i64,
    /// The next epoch must be greater than this; 0 unless history was rolled back on purpose.
    pub(crate) epoch_floor: i64,
    /// The last zxid that a damaged member is known to have logged. Only for display.
    pub(crate) damaged_at: i64,
    /// What the operator needs to know about the missing quorum, for `status`; usually empty.
    pub(crate) alert: String,
}

impl MemberState {
    pub(crate) fn damaged() -> Self {
        Self { condition: Condition::Damaged, ..Self::default() }
    }

    /// Whether the member has to resync from a leader before it votes or serves.
    pub fn is_recovering(&self) -> bool {
        self.condition.is_recovering()
    }

    /// What to show the operator, if anything.
    pub(crate) fn alert(&self) -> Option<String> {
        let waiting = "Recovering: this server serves again once it has resynced from a leader";
        match self.alert.as_str() {
            "" => self.is_recovering().then(|| waiting.into()),
            alert => Some(alert.into()),
        }
    }

    /// Reads the state. Directories written by Java or an earlier release yield the default.
    pub(crate) fn load(disk: &dyn Disk, layout: &Layout) -> Result<Self> {
        let path = layout.snap_dir().join(FILE_NAME);
        let Some(bytes) = layout::read_if_present(disk, &path)? else { return Ok(Self::default()) };
        Self::parse(&bytes).ok_or_else(|| StorageError::corrupt(&path, 0, "checksum mismatch"))
    }

    /// Whether the member is damaged, so that `ironkeeper recover` may need any of its files.
    pub(crate) fn forbids_purge(disk: &dyn Disk, layout: &Layout) -> bool {
        Self::load(disk, layout).is_ok_and(|state| state.condition == Condition::Damaged)
    }

    /// Replaces the file atomically and durably.
    pub fn save(&self, disk: &dyn Disk, layout: &Layout) -> Result<()> {
        let Self { condition, voters, config_version, epoch_floor, damaged_at, alert } = self;
        let voters: Vec<String> = voters.iter().map(i64::to_string).collect();
        let body = format!(
            "condition={}\nvoters={}\nconfigVersion={config_version}\nepochFloor={epoch_floor}\n\
             damagedAt={damaged_at}\nalert={alert}\n",
            condition.name(),
            voters.join(",")
        );
        let text = format!("{body}crc32={}\n", crc32fast::hash(body.as_bytes()));
        let path = layout.snap_dir().join(FILE_NAME);
        layout::recreating(disk, &layout.snap_dir(), || {
            disk::write_atomically(disk, &path, text.as_bytes())
                .map_err(StorageError::io("writing", &path))
        })
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let (body, crc) = str::from_utf8(bytes).ok()?.rsplit_once("crc32=")?;
        if crc.trim_end().parse() != Ok(crc32fast::hash(body.as_bytes())) {
            return None;
        }
        let field = |key| body.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        let voters = field("voters")?.split_terminator(',').map(|id| id.parse().ok());
        Some(Self {
            condition: Condition::parse(field("condition")?)?,
            voters: voters.collect::<Option<_>>()?,
            config_version: field("configVersion")?.parse().ok()?,
            epoch_floor: field("epochFloor")?.parse().ok()?,
            damaged_at: field("damagedAt")?.parse().ok()?,
            alert: field("alert")?.into(),
        })
    }
}
