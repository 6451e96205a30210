//! `acceptedEpoch` and `currentEpoch`: what this server has promised, one decimal number a file.
//! Java: `QuorumPeer.{read,write}LongToFile`, `loadDataBase`.

use std::path::Path;

use super::damage::Damage;
use super::disk::{self, Disk};
use super::error::{Result, StorageError};
use super::layout;
use super::overlap::Overlap;
use super::state_file::{self, Durability};
use crate::wire::epoch_of;

/// The epoch this server has joined: its log is that of this epoch's leader.
pub const CURRENT: &str = "currentEpoch";
/// The newest epoch whose leader this server has promised to listen to.
pub const ACCEPTED: &str = "acceptedEpoch";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Epochs {
    pub accepted: i64,
    pub current: i64,
}

/// Reads an epoch file; `None` if there is none.
pub fn read(disk: &dyn Disk, snap_dir: &Path, name: &str) -> Result<Option<i64>> {
    let path = snap_dir.join(name);
    let Some(bytes) = layout::read_if_present(disk, &path)? else { return Ok(None) };
    let text = String::from_utf8_lossy(&bytes);
    let line = text.lines().next().unwrap_or_default();
    match line.parse() {
        Ok(epoch) => Ok(Some(epoch)),
        Err(_) => Err(Damage::InvalidEpoch { path, line: line.to_owned() }.into()),
    }
}

/// A leader could not choose a later epoch than one that is out of range.
fn is_valid(epoch: i64) -> bool {
    (-1..i64::from(i32::MAX)).contains(&epoch)
}

pub(super) fn valid_or_zero(epoch: Option<i64>) -> i64 {
    epoch.filter(|epoch| is_valid(*epoch)).unwrap_or(0)
}

/// As [`read`], but an epoch that is out of range is corruption.
pub(super) fn read_valid(disk: &dyn Disk, snap_dir: &Path, name: &str) -> Result<Option<i64>> {
    match read(disk, snap_dir, name)? {
        Some(epoch) if !is_valid(epoch) => {
            Err(StorageError::corrupt(&snap_dir.join(name), 0, "the epoch is out of range"))
        }
        epoch => Ok(epoch),
    }
}

/// Writes an epoch file; when this returns, the number is durable.
pub fn write(disk: &dyn Disk, snap_dir: &Path, name: &str, epoch: i64) -> Result<()> {
    let path = snap_dir.join(name);
    super::layout::recreating(disk, snap_dir, || {
        disk::write_atomically(disk, &path, epoch.to_string().as_bytes())
            .map_err(StorageError::io("writing", &path))
    })
}

/// As [`write`](fn@write), in the time of one fsync if the number is as long as the previous one:
/// an overwrite within a sector is atomic.
pub(super) fn update(
    disk: &dyn Disk,
    overlap: &Overlap,
    snap_dir: &Path,
    name: &str,
    epoch: i64,
) -> Result<()> {
    let (path, text) = (snap_dir.join(name), epoch.to_string());
    layout::recreating(disk, snap_dir, || {
        state_file::write(disk, &path, text.as_bytes(), Durability::Synced(overlap))
            .map_err(StorageError::io("writing", &path))
    })
}

/// What a starting server knows of epochs: `last_zxid` is the last transaction of its database.
/// Writes what is missing, repairs what a crash left half done, refuses contradictions.
pub fn load(disk: &dyn Disk, snap_dir: &Path, last_zxid: i64) -> Result<Epochs> {
    let (updates, epochs) = EpochFiles::read(disk, snap_dir)?.complete(snap_dir, last_zxid);
    updates.into_iter().try_for_each(|update| update.execute(disk, snap_dir))?;
    epochs
}

/// The content of the epoch files; `None` for a missing one.
pub(super) struct EpochFiles {
    pub current: Option<i64>,
    pub accepted: Option<i64>,
    /// `currentEpoch.tmp`. An empty or partial one was never synced, so it counts as missing.
    unrenamed: Option<i64>,
}

/// What a start does about an epoch file.
pub(super) enum Update {
    /// The last process may have been killed between an overwrite and its sync.
    Sync(&'static str),
    Create(&'static str, i64),
    /// Writes the epoch of `currentEpoch.tmp` to `currentEpoch`.
    FinishRename(i64),
    /// Only logs that a synchronization was interrupted at this zxid.
    KeepCurrent(i64),
}

impl EpochFiles {
    pub fn read(disk: &dyn Disk, snap_dir: &Path) -> Result<Self> {
        Ok(Self {
            current: read(disk, snap_dir, CURRENT)?,
            accepted: read(disk, snap_dir, ACCEPTED)?,
            unrenamed: read(disk, snap_dir, &format!("{CURRENT}.tmp")).unwrap_or(None),
        })
    }

    /// Plans the updates for a database that ends at `last_zxid`, and applies them to `self`. They
    /// are to be executed even if the files contradict each other.
    pub fn complete(&mut self, dir: &Path, last_zxid: i64) -> (Vec<Update>, Result<Epochs>) {
        let of_zxid = epoch_of(last_zxid).max(0);
        let mut updates = vec![Update::sync_or_create(CURRENT, self.current, of_zxid)];
        let mut current = *self.current.get_or_insert(of_zxid);
        // A learner crashed during its synchronization, which writes `currentEpoch` last. If it was
        // renaming that file, the temporary one has the epoch (ZOOKEEPER-2354). Otherwise the old
        // epoch stands: this server must not pass for one that has the whole history of the new one
        // (ZOOKEEPER-4643). But only a leader that it had accepted can have sent it transactions.
        if of_zxid > current {
            if let Some(epoch) = self.unrenamed.filter(|epoch| *epoch >= epoch_of(last_zxid)) {
                updates.push(Update::FinishRename(epoch));
                current = *self.current.insert(epoch);
            } else if self.accepted >= Some(epoch_of(last_zxid)) {
                updates.push(Update::KeepCurrent(last_zxid));
            } else {
                let damage = Damage::EpochBehindLog { dir: dir.into(), current, last_zxid };
                return (updates, Err(damage.into()));
            }
        }
        updates.push(Update::sync_or_create(ACCEPTED, self.accepted, of_zxid.max(current)));
        let accepted = *self.accepted.get_or_insert(of_zxid.max(current));
        if accepted < current {
            let damage = Damage::AcceptedEpochBehind { dir: dir.into(), accepted, current };
            return (updates, Err(damage.into()));
        }
        (updates, Ok(Epochs { accepted, current }))
    }
}

impl Update {
    fn sync_or_create(name: &'static str, stored: Option<i64>, default: i64) -> Self {
        if stored.is_some() { Self::Sync(name) } else { Self::Create(name, default) }
    }

    pub fn execute(self, disk: &dyn Disk, snap_dir: &Path) -> Result<()> {
        match self {
            Self::Sync(name) => {
                let path = snap_dir.join(name);
                let synced = disk.open(&path).and_then(|mut file| file.sync_data());
                synced.map(drop).map_err(StorageError::io("syncing", &path))
            }
            Self::Create(name, epoch) => {
                log::info!(
                    "{name} not found! Creating with a reasonable default of {epoch}. \
                     This should only happen when you are upgrading your installation"
                );
                write(disk, snap_dir, name, epoch)
            }
            Self::FinishRename(epoch) => {
                let tmp = disk::tmp_name(&snap_dir.join(CURRENT));
                log::info!("{} found. Setting current epoch to {epoch}.", tmp.display());
                write(disk, snap_dir, CURRENT, epoch)
            }
            Self::KeepCurrent(zxid) => {
                log::info!("Interrupted synchronization at zxid 0x{zxid:x}. Keeping currentEpoch");
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::mem_disk::{Fault, MemDisk, Unsynced};

    const DIR: &str = "/d/version-2";

    fn disk(files: &[(&str, &str)]) -> MemDisk {
        let mem = MemDisk::new();
        mem.create_dir_all(Path::new(DIR)).unwrap();
        for (name, text) in files {
            mem.poke(&Path::new(DIR).join(name), 0, text.as_bytes());
        }
        mem
    }

    #[test]
    fn what_files_say_and_what_comes_of_it() {
        const E2: i64 = 2 << 32;
        let ok = |accepted, current| Ok(Epochs { accepted, current });
        type Row<'a> = (&'a [(&'a str, &'a str)], i64, std::result::Result<Epochs, &'a str>);
        let rows: [Row; 11] = [
            (&[], 0, ok(0, 0)),
            (&[], E2 | 5, ok(2, 2)),
            (&[], -1, ok(0, 0)),
            (&[(CURRENT, "2\n"), (ACCEPTED, "3")], E2 | 5, ok(3, 2)),
            (&[(CURRENT, "1"), (ACCEPTED, "2"), ("currentEpoch.tmp", "2")], E2, ok(2, 2)),
            (&[(CURRENT, "0"), (ACCEPTED, "2"), ("currentEpoch.tmp", "1")], E2, ok(2, 0)),
            (&[(CURRENT, "1"), (ACCEPTED, "2")], E2 | 5, ok(2, 1)),
            (&[(CURRENT, "1"), (ACCEPTED, "1")], E2, Err("The current epoch, 1, is older")),
            (&[(CURRENT, "1")], E2, Err("The current epoch, 1, is older")),
            (&[(CURRENT, "2"), (ACCEPTED, "1")], 7, Err("The accepted epoch, 1 is less")),
            (&[(CURRENT, "two"), (ACCEPTED, "1")], 7, Err("Found \"two\" in")),
        ];
        for (files, last_zxid, expected) in rows {
            let mem = disk(files);
            let got = load(&mem, Path::new(DIR), last_zxid).map_err(|e| e.to_string());
            match (&got, &expected) {
                (Ok(got), Ok(expected)) => assert_eq!(got, expected, "{files:?}"),
                (Err(got), Err(start)) => assert!(got.starts_with(start), "{files:?}: {got}"),
                _ => panic!("{files:?}: {got:?}, not {expected:?}"),
            }
        }
    }

    #[test]
    fn a_crash_at_any_operation_leaves_the_old_or_the_new_epoch() {
        for seed in 0..200 {
            let mem = disk(&[(CURRENT, "6"), (ACCEPTED, "7")]);
            mem.fail(1 + seed % 6, Fault::PowerCut);
            let done = write(&mem, Path::new(DIR), CURRENT, 7).is_ok();
            mem.crash(Unsynced::Some(seed));
            let current = read(&mem, Path::new(DIR), CURRENT).unwrap();
            assert!(
                current == Some(7) || (!done && current == Some(6)),
                "seed {seed}: {current:?}"
            );
        }
    }

    #[test]
    fn a_loaded_epoch_survives_a_power_failure() {
        let (disk, dir) = (MemDisk::new(), Path::new("/data"));
        for path in [ACCEPTED, CURRENT].map(|name| dir.join(name)) {
            disk.poke(&path, 0, b"1");
            disk.open_write(&path).unwrap().write_at(0, b"2").unwrap();
        }
        load(&disk, dir, 0).unwrap();
        disk.crash(Unsynced::Lost);
        assert_eq!(load(&disk, dir, 0).unwrap(), Epochs { accepted: 2, current: 2 });
    }

    #[test]
    fn a_crash_during_an_update_leaves_the_old_or_the_new_epoch() {
        let dir = Path::new("/data");
        for (old, new, syncs) in [(19, 20, 1), (9, 10, 2)] {
            for (nth, seed) in (1..8).flat_map(|nth| (0..16).map(move |seed| (nth, seed))) {
                let disk = MemDisk::new();
                disk.poke(&dir.join(CURRENT), 0, old.to_string().as_bytes());
                disk.fail(nth, Fault::PowerCut);
                let overlap = Overlap::Simulated(disk.clone());
                let is_done = update(&disk, &overlap, dir, CURRENT, new).is_ok();
                assert!(!is_done || disk.syncs() == syncs);
                disk.crash(Unsynced::Some(seed));
                let found = read(&disk, dir, CURRENT).unwrap();
                assert!(found == Some(new) || found == Some(old) && !is_done, "{found:?}");
            }
        }
    }
}
