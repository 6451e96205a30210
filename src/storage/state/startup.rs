//! Decides from the state files what a starting server does with its data. Pure: `data_dir.rs`
//! reads the files and executes the [`Plan`].
//!
//! # Invariants
//!
//! The writers keep these at every crash point, so files that violate one prove damage.
//!
//! 1. If `highWatermark` exists, so does `memberState`.
//! 2. If `memberState` lists voters, `highWatermark` and both epoch files exist.
//! 3. `currentEpoch` is at least the epoch in `highWatermark`.
//! 4. If `currentEpoch` is above 0, there is a snapshot or a log.
//! 5. `dataLogDir` has the log that `lastLog` names, unless a snapshot covers it or a leader has
//!    had it truncated. If it has `lastLog.copy`, `dataDir` has a snapshot.
//! 6. The logs reach the zxid in `highWatermark`. Replay checks this, with [`Plan::watermark`].
//!
//! Java and operators' scripts ignore our files. So the invariants apply only after `data_dir.rs`
//! has discarded state that is obsolete or describes replaced data, and not to a wiped directory.
//! The loss of `ensembleId`, `epochFloor` or `restoreTarget` is never damage.

use std::path::PathBuf;

use super::Mode;
use super::last_log::Mismatch;
use super::member_state::{self, MemberState};
use super::watermark::{self, Watermark};
use crate::storage::damage::{Damage, Problem};
use crate::storage::epoch::{ACCEPTED, CURRENT};
use crate::storage::error::{Result, StorageError};
use crate::wire::data_report::Condition;

/// The files whose existence matters.
pub(in crate::storage) const NAMES: [&str; 4] =
    [member_state::FILE_NAME, watermark::FILE_NAME, CURRENT, ACCEPTED];

/// What is on disk. An error counts only if a rule needs that file.
pub(in crate::storage) struct Found {
    pub files: Files,
    pub state: Result<MemberState>,
    pub watermark: Result<Watermark>,
    /// `currentEpoch`, if both epoch files are readable or absent.
    pub current_epoch: Result<Option<i64>>,
    /// Whether `lastLog` is a standalone server's.
    pub was_standalone: bool,
    /// Whether the snapshot of a clean stop covers the log that [`Files::mismatch`] lacks.
    pub is_superseded: Result<bool>,
}

/// Which files exist.
pub(in crate::storage) struct Files {
    pub snap_dir: PathBuf,
    /// A subset of [`NAMES`].
    pub present: Vec<&'static str>,
    pub has_snapshot: bool,
    /// The first zxid of the newest log.
    pub newest_log: Option<i64>,
    pub mismatch: Option<Mismatch>,
}

/// What startup does, in the order of the fields.
#[derive(Default)]
pub(in crate::storage) struct Plan {
    pub warning: Option<Warning>,
    /// A script that knows only Java's files has wiped or restored the directory.
    pub removes_state_files: bool,
    /// Why the data must not be loaded.
    pub obstacle: Option<Obstacle>,
    /// What to continue with, as far as it is readable.
    pub watermark: Watermark,
    pub state: MemberState,
}

/// Why a server without a peer starts despite invariant 5.
pub(in crate::storage) enum Warning {
    Superseded(Mismatch),
    FilesReplaced(Mismatch),
}

pub(in crate::storage) enum Obstacle {
    /// An earlier run has found damage, and the member has not resynced since.
    Recovering,
    /// The error proves that data is lost.
    Damage(StorageError),
    /// The operator has to act. Nothing is recorded.
    Refusal(StorageError),
}

impl From<StorageError> for Obstacle {
    /// A file that cannot be accessed proves nothing.
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Io { .. } | StorageError::Datadir(_) => Self::Refusal(error),
            _ => Self::Damage(error),
        }
    }
}

impl From<Damage> for Obstacle {
    fn from(damage: Damage) -> Self {
        Self::Damage(damage.into())
    }
}

type Check = std::result::Result<(), Obstacle>;

/// `trust_empty` is the setting `snapshot.trust.empty`.
pub(in crate::storage) fn plan(found: Found, mode: Mode, trust_empty: bool) -> Plan {
    let mut plan = Plan::default();
    let checked = match mode {
        Mode::Standalone => plan.check_standalone(found),
        Mode::Member => plan.check_member(found, trust_empty),
    };
    Plan { obstacle: checked.err(), ..plan }
}

impl Plan {
    fn check_standalone(&mut self, found: Found) -> Check {
        if found.state?.condition == Condition::Damaged {
            return Err(Obstacle::Recovering);
        }
        self.check_only_copy(&found.files, found.is_superseded)?;
        found.files.check_directories()?;
        self.watermark = found.watermark?;
        Ok(())
    }

    fn check_member(&mut self, found: Found, trust_empty: bool) -> Check {
        let files = &found.files;
        let has_epochs = files.has(CURRENT) || files.has(ACCEPTED);
        if !has_epochs && found.was_standalone {
            self.check_only_copy(files, found.is_superseded)?;
        }
        if !has_epochs && files.newest_log.is_none() {
            self.removes_state_files = true;
            return Ok(());
        }
        // The plan gets each of the two files that is readable, before an error in the other ends
        // it.
        let watermark = found.watermark.map(|it| self.watermark = it);
        let state = found.state.map(|it| self.state = it);
        watermark.and(state)?;
        if self.state.condition == Condition::Damaged {
            // Data of ZooKeeper 3.4 may have no snapshot, so a start without `snapshot.trust.empty`
            // has marked it as damaged. That setting withdraws the mark.
            let is_upgrade =
                trust_empty && self.state.voters.is_empty() && self.watermark.zxid == 0;
            if !is_upgrade || files.has_snapshot {
                return Err(Obstacle::Recovering);
            }
            self.state.condition = Condition::Intact;
        }
        files.check_existence(&self.state)?;
        if let Some(current) = found.current_epoch? {
            files.check_epoch(current, self.watermark.current_epoch)?;
        }
        files.check_directories()
    }

    /// Invariant 5, for data that no peer has.
    fn check_only_copy(&mut self, files: &Files, is_superseded: Result<bool>) -> Check {
        let Some(mismatch) = files.mismatch.clone() else { return Ok(()) };
        if is_superseded.map_err(Obstacle::Refusal)? {
            self.warning = Some(Warning::Superseded(mismatch));
        } else if mismatch.is_import() {
            self.warning = Some(Warning::FilesReplaced(mismatch));
        } else {
            return Err(Obstacle::Refusal(mismatch.as_refusal()));
        }
        Ok(())
    }
}

impl Files {
    fn has(&self, name: &str) -> bool {
        self.present.contains(&name)
    }

    /// Invariants 1 and 2.
    fn check_existence(&self, state: &MemberState) -> Check {
        let required: &[&str] = match state.voters.is_empty() {
            false => &[watermark::FILE_NAME, CURRENT, ACCEPTED],
            true if self.has(watermark::FILE_NAME) => &[member_state::FILE_NAME],
            true => &[],
        };
        match required.iter().find(|name| !self.has(name)) {
            Some(name) => Err(Damage::MissingFile(self.snap_dir.join(name)).into()),
            None => Ok(()),
        }
    }

    /// Invariants 3 and 4.
    fn check_epoch(&self, current: i64, joined: i64) -> Check {
        let dir = self.snap_dir.clone();
        if current < joined {
            return Err(Damage::EpochBehind { dir, current, joined }.into());
        }
        if current > 0 && !self.has_snapshot && self.newest_log.is_none() {
            return Err(Damage::EpochWithoutData { dir, current }.into());
        }
        Ok(())
    }

    /// Invariant 5, for a member. A missing log proves nothing, since a leader may have had it
    /// truncated: invariant 6 decides that. An operator who deletes the watermark vouches for the
    /// logs.
    pub fn check_directories(&self) -> Check {
        let is_damage = |mismatch: &Mismatch| match mismatch.problem {
            Problem::MissingLog(_) => false,
            Problem::ForeignLog(_) => self.has(watermark::FILE_NAME),
            Problem::MissingSnapshots => self.newest_log > Some(0),
        };
        match self.mismatch.clone().filter(is_damage) {
            Some(mismatch) => Err(mismatch.as_damage().into()),
            None => Ok(()),
        }
    }
}
