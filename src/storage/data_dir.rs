//! Opens a data directory at startup, and decides whether the server can vouch for it.
//!
//! Invariants: damage is recorded in `memberState` before the member talks to a peer, and the logs
//! and snapshots of a damaged member are not modified until they are set aside.

use std::io::ErrorKind;

use super::disk::{self, Disk};
use super::epoch::{self, Epochs};
use super::error::{Result, StorageError};
use super::layout::{self, Layout};
use super::member_state::{self, MemberState};
use super::recovery::{Recovered, RecoveryOptions, recover_verified};
use super::watermark::{self, Watermark};
use super::{epoch_floor, set_aside, snap_store};
use crate::wire::data_report::Condition;
use crate::wire::epoch_of;

/// A server's directories, and how to read them.
#[derive(Clone, Copy)]
pub(crate) struct DataDir<'a> {
    pub disk: &'a dyn Disk,
    pub layout: &'a Layout,
    pub options: &'a RecoveryOptions,
    /// Milliseconds, for statistics only.
    pub clock: &'a dyn Fn() -> i64,
}

impl DataDir<'_> {
    /// Loads the database; fails if a transaction is known to be missing.
    pub fn load(&self) -> Result<Recovered> {
        self.load_with(&self.watermark()?)
    }

    fn load_with(&self, watermark: &Watermark) -> Result<Recovered> {
        recover_verified(self.disk, self.layout, self.options, self.clock, Some(watermark))
    }

    /// A standalone server has no peer to resync from, so damage is an error. Its history now
    /// continues outside any ensemble, so it forgets its former peers.
    pub fn open_standalone(&self) -> Result<Recovered> {
        let dir = self.layout.snap_dir();
        let path = dir.join(member_state::FILE_NAME);
        if MemberState::load(self.disk, self.layout)?.condition == Condition::Damaged {
            return Err(StorageError::corrupt(&path, 0, "it marks this server as recovering"));
        }
        let recovered = self.load()?;
        layout::remove_if_present(self.disk, &dir.join(watermark::FILE_NAME))?;
        layout::remove_if_present(self.disk, &path)?;
        Ok(recovered)
    }

    /// Opens the directory of an ensemble member. A damaged one gets an empty tree at zxid −1.
    pub fn open_member(&self, force_sync: bool) -> Result<(Recovered, Epochs, MemberState)> {
        self.layout.prepare(self.disk, self.options.create_dirs)?;
        set_aside::finish(self.disk, self.layout)?;
        let (mut watermark, mut state) = (self.watermark()?, MemberState::default());
        let loaded = MemberState::load(self.disk, self.layout).and_then(|saved| {
            state = saved;
            match state.condition {
                Condition::Damaged => Ok(None),
                _ => self.load_member(&watermark, &mut state).map(Some),
            }
        });
        let (recovered, epochs) = match loaded {
            Ok(Some((recovered, epochs))) => {
                (watermark.zxid, watermark.current_epoch) = (recovered.last_zxid, epochs.current);
                (recovered, epochs)
            }
            Ok(None) => self.recovering("found before the last restart"),
            Err(error) if self.is_damage(&error) => {
                (state.condition, state.damaged_at) = (Condition::Damaged, watermark.zxid);
                state.save(self.disk, self.layout)?;
                self.recovering(&error.finding())
            }
            Err(error) => return Err(error),
        };
        self.keep_watermark(&watermark, force_sync)?;
        Ok((recovered, epochs, state))
    }

    fn load_member(
        &self,
        mark: &Watermark,
        state: &mut MemberState,
    ) -> Result<(Recovered, Epochs)> {
        let (disk, dir) = (self.disk, self.layout.snap_dir());
        let current = epoch::read(disk, &dir, epoch::CURRENT)?;
        let accepted = epoch::read(disk, &dir, epoch::ACCEPTED)?;
        current.map_or(Ok(()), |current| self.check_epoch(current, mark))?;
        let recovered = self.load_with(mark)?;
        let known = epoch_of(recovered.last_zxid).max(current.max(accepted).unwrap_or(0));
        let is_restored = known > 0 && (current.is_none() || accepted.is_none());
        if is_restored {
            // Both come before the epoch files are created, which erases the evidence.
            let condition = if state.is_recovering() { state.condition } else { Condition::New };
            let epoch_floor = epoch_floor::after_rollback(disk, self.layout, known);
            *state = MemberState { condition, epoch_floor, ..MemberState::default() };
            state.save(disk, self.layout)?;
            layout::remove_if_present(disk, &dir.join(watermark::FILE_NAME))?;
        }
        let epochs = epoch::load(disk, &dir, recovered.last_zxid)?;
        if epochs.current == 0 && state.condition == Condition::Intact {
            *state = MemberState { condition: Condition::New, ..MemberState::default() };
        }
        Ok((recovered, epochs))
    }

    /// Checks `currentEpoch`. Every server writes a snapshot before it joins its first epoch.
    fn check_epoch(&self, current: i64, mark: &Watermark) -> Result<()> {
        let dir = self.layout.snap_dir();
        let mut files = layout::list(self.disk, &dir)?;
        files.extend(layout::list(self.disk, &self.layout.log_dir())?);
        let is_data = |name: &str| layout::snapshot_zxid(name).or(layout::log_zxid(name)).is_some();
        let contradiction = if current < mark.current_epoch {
            format!("this server had joined epoch {}", mark.current_epoch)
        } else if current > 0 && !files.iter().any(|file| is_data(&file.name)) {
            "there is no snapshot and no transaction log".into()
        } else {
            return Ok(());
        };
        let dir = dir.display();
        Err(StorageError::Epoch(format!("currentEpoch in {dir} is {current}, but {contradiction}")))
    }

    /// Whether the error proves that data is lost. A file that cannot be accessed proves nothing.
    pub fn is_damage(&self, error: &StorageError) -> bool {
        let is_denied = |file: &snap_store::SnapshotFile| {
            self.disk.open(&file.path).is_err_and(|e| e.kind() == ErrorKind::PermissionDenied)
        };
        match error {
            StorageError::Io { .. } | StorageError::Datadir(_) => false,
            StorageError::NoValidSnapshot { dir, zxid, .. } => {
                snap_store::snapshots(self.disk, dir).is_ok_and(|files| {
                    !files.iter().filter(|file| file.zxid == *zxid).any(is_denied)
                })
            }
            _ => true,
        }
    }

    /// Logs the damage and returns what a recovering member starts with. It keeps the promise in
    /// `acceptedEpoch` if that file is readable.
    pub fn recovering(&self, finding: &str) -> (Recovered, Epochs) {
        log::error!(
            "Data directory is damaged: {}: {finding}. This server is recovering: it does not vote \
             or serve until it has resynced from a leader, which it does automatically",
            self.layout.data_dir.display()
        );
        let accepted = self.readable_epoch(epoch::ACCEPTED);
        (Recovered::lost(self.options.tree), Epochs { accepted, current: 0 })
    }

    pub(super) fn readable_epoch(&self, name: &str) -> i64 {
        let epoch = epoch::read(self.disk, &self.layout.snap_dir(), name).ok().flatten();
        epoch.filter(|epoch| (0..i64::from(i32::MAX)).contains(epoch)).unwrap_or(0)
    }

    /// A corrupt watermark says nothing about the data, which has checksums of its own.
    pub(super) fn watermark(&self) -> Result<Watermark> {
        match Watermark::load(self.disk, self.layout) {
            Err(error @ StorageError::Corrupt { .. }) => {
                log::warn!("Ignoring corrupt high watermark: {}", error.finding());
                Ok(Watermark::default())
            }
            loaded => loaded,
        }
    }

    /// With `forceSync=no` nothing is known to be durable, so there is no watermark.
    fn keep_watermark(&self, watermark: &Watermark, force_sync: bool) -> Result<()> {
        if !force_sync {
            let path = self.layout.snap_dir().join(watermark::FILE_NAME);
            return layout::remove_if_present(self.disk, &path);
        }
        match watermark.save(self.disk, self.layout) {
            // The old file is still valid, and the purge that follows may free disk space.
            Err(StorageError::Io { source, .. }) if disk::is_full(source.kind()) => Ok(()),
            saved => saved,
        }
    }
}
