//! Loads the data directory into what a replica starts with. Java: `QuorumPeer.loadDataBase`.

use std::sync::Arc;
use std::time::Instant;

use super::StorageSettings;
use crate::config::QuorumConfig;
use crate::pipeline::history::{CommittedLog, CommittedTxn};
use crate::replica::{Boot, BootIdentity, BootKey, Input};
use crate::storage::recovery::RecoveryStats;
use crate::storage::startup::{Opened, Start};
use crate::storage::state::ensemble_id::StoredEnsemble;
use crate::storage::{self, MemberState, Recovered, StorageError, epoch};
use crate::tree::DataTree;

/// Reads the database, repairing what a crash may have left. Damage is an error.
pub fn recover_with(
    settings: &StorageSettings,
    distributed: bool,
) -> Result<(DataTree, Boot, RecoveryStats), StorageError> {
    let recovered = settings.data_dir(&stopwatch()).load()?;
    let epochs = match distributed {
        true => epoch::load(&*settings.disk, &settings.layout.snap_dir(), recovered.last_zxid)?,
        false => epoch::Epochs::default(),
    };
    let boot = boot_from(settings, &recovered, epochs);
    Ok((recovered.tree, boot, recovered.stats))
}

/// What a server brings to its start, besides its files.
pub struct Process {
    pub is_member: bool,
    /// A random number.
    pub instance: u64,
    /// Lacks the stored key. `None` for a replica that knows only Java's passwords.
    pub session_key: Option<BootKey>,
}

/// Opens the data directory of a server that starts. Unlike [`recover_with`], this lets a damaged
/// ensemble member start as recovering.
pub fn start(
    settings: &StorageSettings,
    Process { is_member, instance, session_key }: Process,
) -> Result<(DataTree, Boot, RecoveryStats), StorageError> {
    let (tree, boot, stats) = open_with(settings, is_member, session_key)?;
    Ok((tree, Boot { identity: is_member.then(|| identity(settings, instance)), ..boot }, stats))
}

/// As [`start`], without the session key and the ensemble ID, on which no verdict depends.
pub fn open(
    settings: &StorageSettings,
    distributed: bool,
) -> Result<(DataTree, Boot, RecoveryStats), StorageError> {
    open_with(settings, distributed, None)
}

fn open_with(
    settings: &StorageSettings,
    is_member: bool,
    key: Option<BootKey>,
) -> Result<(DataTree, Boot, RecoveryStats), StorageError> {
    let force_sync = settings.log.force_sync;
    let start = Start { is_member, force_sync, takes_session_key: key.is_some() };
    let Opened { recovered, epochs, state, session_key } =
        settings.data_dir(&stopwatch()).open(start)?;
    let boot = Boot {
        member_state: state,
        session_key: key.map(|key| BootKey { stored: session_key, ..key }),
        ..boot_from(settings, &recovered, epochs)
    };
    Ok((recovered.tree, boot, recovered.stats))
}

/// Reads a member's ensemble ID. `instance` is a random number for this process.
pub fn identity(settings: &StorageSettings, instance: u64) -> BootIdentity {
    BootIdentity { stored: StoredEnsemble::load(&*settings.disk, &settings.layout), instance }
}

/// Answers a running member's order to reload its tree. Damaged files give a tree at zxid −1.
pub fn reload(settings: &StorageSettings) -> Result<Input, StorageError> {
    let recovered = settings.data_dir(&stopwatch()).reload()?;
    let recent = ring(&recovered.committed, settings.recovery.committed_log);
    Ok(Input::Reloaded { tree: Box::new(recovered.tree), recent })
}

/// Does the work of `ironkeeper recover` in the data directory of a stopped server. `membership` is
/// recorded as the committed configuration.
pub fn accept_loss(
    settings: &StorageSettings,
    distributed: bool,
    membership: Option<&QuorumConfig>,
) -> Result<(), StorageError> {
    settings.data_dir(&|| 0).accept_loss(distributed, membership)
}

fn stopwatch() -> impl Fn() -> i64 {
    let started = Instant::now();
    move || started.elapsed().as_millis() as i64
}

fn boot_from(settings: &StorageSettings, recovered: &Recovered, epochs: epoch::Epochs) -> Boot {
    log::info!(
        "Snapshot loaded in {} ms, highest zxid is {:#x}: {} znodes, {} sessions, {} transactions \
         replayed",
        recovered.stats.snapshot_ms + recovered.stats.replay_ms,
        recovered.last_zxid,
        recovered.tree.node_count(),
        recovered.tree.sessions().len(),
        recovered.stats.txns
    );
    Boot {
        accepted_epoch: epochs.accepted,
        current_epoch: epochs.current,
        last_logged: recovered.last_zxid,
        newest_snapshot: recovered.snapshot.as_ref().map_or(0, |file| file.zxid),
        recent: ring(&recovered.committed, settings.recovery.committed_log),
        member_state: MemberState::default(),
        identity: None,
        session_key: None,
    }
}

/// The ring of recent transactions, from the last hole on: an old log of Java's may have some.
fn ring<'a>(
    txns: impl IntoIterator<Item = &'a storage::LoggedTxn>,
    capacity: usize,
) -> CommittedLog {
    let mut ring = CommittedLog::new(capacity);
    for (zxid, bytes) in txns {
        if !ring.continues_with(*zxid) {
            ring.clear();
        }
        ring.push(CommittedTxn { zxid: *zxid, bytes: Arc::clone(bytes) });
    }
    ring
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::server::boot::storage_settings;
    use crate::storage::{Layout, LogOptions};

    #[test]
    fn a_log_with_a_gap_is_rejected() {
        use crate::wire::{Txn, TxnHeader, TxnRecord, code};
        let (disk, layout) = (storage::mem_disk::MemDisk::new().shared(), Layout::new("/d", None));
        let settings = StorageSettings { disk, layout, ..storage_settings(&Config::defaults()) };
        recover_with(&settings, true).unwrap();
        for zxid in [1, 3] {
            let (disk, dir) = (settings.disk.clone(), settings.layout.log_dir());
            let options = LogOptions { preallocate: 0, ..settings.log };
            let mut log = storage::TxnLog::new(disk, dir, options, zxid - 1);
            let header = TxnHeader { client_id: 1, cxid: 1, zxid, time: 0, op: code::ERROR };
            log.append(zxid, &TxnRecord { header, txn: Txn::Error(-101), digest: None }.to_bytes());
            log.commit().unwrap();
        }
        for distributed in [false, true] {
            let error = recover_with(&settings, distributed).err();
            assert!(matches!(error, Some(StorageError::Gap { last: 1, next: 3, .. })), "{error:?}");
        }
    }
}
