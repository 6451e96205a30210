//! Decides whether a caller that is not a superuser may copy a range of the logs. The ACLs of the
//! tree cannot tell: the logs keep the data of a private znode after it is deleted, which anyone
//! can do if its parent is open. So this checks the ACLs of the last snapshot before the range, and
//! every ACL that a transaction has set since.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::storage::log_range::LogRange;
use crate::storage::log_reader::Bookmark;
use crate::storage::{Layout, RealDisk, StorageError, snap_store};
use crate::wire::{Acl, Id, Record, Txn, TxnRecord};

/// Enough for several backups that follow one member.
const MAX_CLEARANCES: usize = 16;

/// These identities could copy every znode that existed between two zxids.
struct Clearance {
    ids: Vec<Id>,
    from: i64,
    upto: i64,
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

    /// Whether the reader may copy the transactions after `after`, up to `upto`.
    pub fn permit(
        &self,
        reader: &Reader<'_>,
        (after, upto): (i64, i64),
    ) -> Result<bool, StorageError> {
        let mut snapshots = snap_store::snapshots(&RealDisk, &reader.layout.snap_dir())?;
        // The nearest one that precedes the range comes first. The oldest log may precede them all.
        snapshots.sort_by_key(|file| (file.zxid > after, file.zxid.abs_diff(after)));
        let nearest = snapshots.first().map_or(after, |file| file.zxid.min(after));
        let is_usable = |it: &&Clearance| it.ids == reader.ids && it.from <= after;
        let known = self.all().iter().find(is_usable).map(|it| (it.from, it.upto));
        let (from, checked) = match known.filter(|(_, checked)| *checked >= nearest) {
            Some(known) => known,
            None => {
                let mut verdicts = snapshots.iter().filter_map(|file| {
                    Some((file.zxid, snap_store::all_acls(&RealDisk, file, reader.may_copy).ok()?))
                });
                match verdicts.next().unwrap_or((after, true)) {
                    (zxid, true) => (zxid.min(after), zxid.min(after)),
                    (_, false) => return Ok(false),
                }
            }
        };
        // No client can damage the earlier logs, and their loss must not cost a backup its history.
        let is_permitted = reader.may_copy_logs((checked, after)).unwrap_or(true)
            && reader.may_copy_logs((checked.max(after), upto))?;
        if is_permitted {
            let mut all = self.all();
            all.retain(|other| other.ids != reader.ids);
            all.insert(0, Clearance { ids: reader.ids.into(), from, upto: upto.max(checked) });
            all.truncate(MAX_CLEARANCES);
        }
        Ok(is_permitted)
    }
}

impl Reader<'_> {
    fn may_copy_logs(&self, (after, upto): (i64, i64)) -> Result<bool, StorageError> {
        if after >= upto {
            return Ok(true);
        }
        let mut range = LogRange::after(&RealDisk, self.layout, (after, upto), self.bookmarks)?;
        while range.advance(&RealDisk)? {
            let record = TxnRecord::from_bytes(range.record().bytes);
            if !record.is_ok_and(|record| self.may_copy_txn(&record.txn)) {
                return Ok(false);
            }
        }
        Ok(true)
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
        (self.may_copy)(acl)
    }
}
