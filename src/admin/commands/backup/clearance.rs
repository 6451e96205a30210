//! Decides whether a caller that is not a superuser may copy a range of the logs. The ACLs of the
//! tree cannot tell: the logs keep the data of a private znode after it is deleted, which anyone
//! can do if its parent is open. So this checks the ACLs of the last snapshot before the range, and
//! every ACL that a transaction has set since. Whatever cannot be read counts as private.

use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::admin::access::Denied;
use crate::storage::log_range::LogRange;
use crate::storage::log_reader::Bookmark;
use crate::storage::{Layout, RealDisk, SnapshotFile, StorageError, snap_store, verify};
use crate::wire::{Acl, Id, Txn, TxnRecord};

/// Enough for several backups that follow one member.
const MAX_CLEARANCES: usize = 16;

/// These identities could copy every znode that existed between a snapshot and a zxid.
#[derive(Clone)]
struct Clearance {
    ids: Vec<Id>,
    snapshot: SnapshotFile,
    upto: i64,
}

/// Why a caller does not get a range.
#[derive(Debug)]
pub(super) enum Refusal {
    /// A znode that the caller may not copy has existed since the snapshot before the range.
    PrivateZnode,
    /// Nothing shows the ACLs at the start of the range.
    NoSnapshot,
    Storage(StorageError),
}

impl From<StorageError> for Refusal {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PrivateZnode => Denied::ClosedHistory.fmt(f),
            Self::NoSnapshot => f.write_str(
                "Superuser required: no readable snapshot shows the ACLs that applied to these \
                 transactions. Authenticate as a superuser",
            ),
            Self::Storage(error) => f.write_str(&error.finding()),
        }
    }
}

/// The latest results, so that a continuous backup has only its new transactions checked.
#[derive(Default)]
pub(super) struct Clearances(Mutex<Vec<Clearance>>);

/// A caller and the logs that it asks for.
pub(super) struct Reader<'a> {
    pub ids: &'a [Id],
    pub may_copy: &'a dyn Fn(&[Acl]) -> bool,
    pub layout: &'a Layout,
    pub bookmarks: &'a [Bookmark],
}

impl Clearances {
    fn all(&self) -> MutexGuard<'_, Vec<Clearance>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks that the reader may copy the transactions after `after`, up to `upto`.
    pub fn permit(&self, reader: &Reader<'_>, (after, upto): (i64, i64)) -> Result<(), Refusal> {
        let mut snapshots = snap_store::snapshots(&RealDisk, &reader.layout.snap_dir())?;
        snapshots.retain(|file| file.zxid <= after);
        let nearest = snapshots.first().ok_or(Refusal::NoSnapshot)?.zxid;
        // A resync that replaces the history also removes the snapshot.
        let is_usable = |it: &&Clearance| {
            it.ids == reader.ids && it.upto >= nearest && snapshots.contains(&it.snapshot)
        };
        let known = self.all().iter().find(is_usable).cloned();
        let clearance = match known {
            Some(clearance) => clearance,
            None => reader.check_snapshot(snapshots)?,
        };
        // Also if the logs are refused, so that a retry does not read the snapshot again.
        self.remember(clearance.clone());
        reader.check_logs((clearance.upto, upto))?;
        self.remember(Clearance { upto: upto.max(clearance.upto), ..clearance });
        Ok(())
    }

    fn remember(&self, clearance: Clearance) {
        let mut all = self.all();
        all.retain(|other| other.ids != clearance.ids);
        all.insert(0, clearance);
        all.truncate(MAX_CLEARANCES);
    }
}

impl Reader<'_> {
    /// Checks the ACLs of the first readable snapshot.
    fn check_snapshot(&self, snapshots: Vec<SnapshotFile>) -> Result<Clearance, Refusal> {
        for snapshot in snapshots {
            match snap_store::all_acls(&RealDisk, &snapshot, self.may_copy) {
                Ok(false) => return Err(Refusal::PrivateZnode),
                // A corrupt file can seem to have no ACLs.
                Ok(true) if verify::snapshot(&RealDisk, &snapshot, &mut |_| {}).is_ok() => {
                    return Ok(Clearance { ids: self.ids.into(), upto: snapshot.zxid, snapshot });
                }
                Ok(true) | Err(_) => {}
            }
        }
        Err(Refusal::NoSnapshot)
    }

    fn check_logs(&self, (after, upto): (i64, i64)) -> Result<(), Refusal> {
        if after >= upto {
            return Ok(());
        }
        let mut range = LogRange::after(&RealDisk, self.layout, (after, upto), self.bookmarks)?;
        while range.advance(&RealDisk)? {
            let record = TxnRecord::from_bytes(range.record().bytes);
            if !record.is_ok_and(|record| self.may_copy_txn(&record.txn)) {
                return Err(Refusal::PrivateZnode);
            }
        }
        Ok(())
    }

    fn may_copy_txn(&self, txn: &Txn) -> bool {
        let acl = match txn {
            Txn::Create(it) | Txn::Create2(it) => &it.acl,
            Txn::CreateContainer(it) => &it.acl,
            Txn::CreateTtl(it) => &it.acl,
            Txn::SetAcl(it) => &it.acl,
            Txn::Multi(parts) => return parts.iter().all(|part| self.may_copy_txn(part)),
            _ => return true,
        };
        (self.may_copy)(&acl.list())
    }
}
