//! Finds in the logs when a znode was deleted, so that an operator can restore the point before.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::slice;

use super::point_in_time::Stamp;
use crate::storage::disk::Disk;
use crate::storage::log_reader::LogCursor;
use crate::wire::{EncodedTxn, Txn, TxnRecord};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Deletion {
    pub stamp: Stamp,
    /// A recursive deletion can take many transactions. This is the first one, if the same session
    /// had deleted descendants since its last other write to the subtree.
    pub began: Option<Stamp>,
    /// The last write to the subtree before all that, if it deleted a descendant too.
    pub preceded_by: Option<Stamp>,
}

/// The last deletion of `path` up to `zxid`. It may have begun in any earlier log.
pub(crate) fn last(
    disk: &dyn Disk,
    logs: &[(i64, PathBuf)],
    path: &str,
    zxid: i64,
) -> Option<Deletion> {
    find(records(disk, logs, zxid), path)
}

/// The readable transactions up to `zxid`.
fn records(
    disk: &dyn Disk,
    logs: &[(i64, PathBuf)],
    zxid: i64,
) -> impl Iterator<Item = EncodedTxn> {
    logs.chunks(1).flat_map(move |log| {
        let mut cursor = LogCursor::over(log, None);
        std::iter::from_fn(move || {
            let has_record = cursor.advance(disk).ok()?;
            if !has_record || cursor.record().zxid > zxid {
                return None;
            }
            EncodedTxn::parse(cursor.record().bytes.into()).ok()
        })
    })
}

fn find(records: impl Iterator<Item = EncodedTxn>, top: &str) -> Option<Deletion> {
    let is_within =
        |path: &str| path.strip_prefix(top).is_some_and(|it| it.is_empty() || it.starts_with('/'));
    let (mut found, mut first_deletes, mut last_delete) = (None, BTreeMap::new(), None);
    for encoded in records {
        let TxnRecord { header, txn, .. } = encoded.record();
        let (session, stamp) = (header.client_id, Stamp { zxid: header.zxid, time: header.time });
        for part in applied_parts(&txn) {
            match part {
                Txn::Delete(path) | Txn::DeleteContainer(path) if path == top => {
                    let (first, preceded_by) =
                        first_deletes.remove(&session).unwrap_or((stamp, last_delete));
                    let began = Some(first).filter(|first| *first != stamp);
                    found = Some(Deletion { stamp, began, preceded_by });
                    first_deletes.clear();
                    last_delete = None;
                }
                Txn::Delete(path) if is_within(path) => {
                    first_deletes.entry(session).or_insert((stamp, last_delete));
                    last_delete = Some(stamp);
                }
                Txn::CloseSession(_) => _ = first_deletes.remove(&session),
                _ if written_path(part).is_some_and(is_within) => {
                    first_deletes.remove(&session);
                    last_delete = None;
                }
                _ => {}
            }
        }
    }
    found
}

/// The log keeps the operations before the failed one of a multi, although none was applied.
fn applied_parts<'a>(txn: &'a Txn<'a>) -> &'a [Txn<'a>] {
    match txn {
        Txn::Multi(parts) if parts.iter().any(|part| matches!(part, Txn::Error(_))) => &[],
        Txn::Multi(parts) => parts,
        _ => slice::from_ref(txn),
    }
}

fn written_path<'a>(txn: &'a Txn) -> Option<&'a str> {
    Some(match txn {
        Txn::Create(it) | Txn::Create2(it) => &it.path,
        Txn::CreateContainer(it) => &it.path,
        Txn::CreateTtl(it) => &it.path,
        Txn::SetData(it) => &it.path,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::TxnHeader;
    use crate::wire::encoded_acl::EncodedAcl;
    use crate::wire::txn::{CreateContainerTxn, CreateTtlTxn, SetDataTxn};

    fn delete(path: &str) -> Txn<'static> {
        Txn::Delete(path.to_owned().into())
    }

    /// The deletion of /a. Each row has a session.
    fn deletion(rows: Vec<(i64, Txn)>) -> Option<Deletion> {
        let records = rows.into_iter().zip(1..).map(|((client_id, txn), zxid)| {
            let header = TxnHeader { client_id, cxid: 1, zxid, time: zxid, op: txn.op() };
            EncodedTxn::parse(TxnRecord { header, txn, digest: None }.to_bytes().into()).unwrap()
        });
        find(records, "/a")
    }

    /// The zxids of the deletion and of its start.
    fn found(rows: Vec<(i64, Txn)>) -> Option<(i64, Option<i64>)> {
        deletion(rows).map(|it| (it.stamp.zxid, it.began.map(|began| began.zxid)))
    }

    #[test]
    fn a_deletion_that_another_session_has_begun_is_reported() {
        let set = Txn::SetData(SetDataTxn { path: "/a".into(), data: None, version: 1 });
        for (between, expected) in [(Txn::CloseSession(None), Some(1)), (set, None)] {
            let rows =
                vec![(2, delete("/a/b")), (2, between), (1, delete("/a/c")), (1, delete("/a"))];
            assert_eq!(deletion(rows).unwrap().preceded_by.map(|it| it.zxid), expected);
        }
    }

    #[test]
    fn a_recursive_deletion_begins_with_the_first_delete_of_its_session() {
        let set = |path: &'static str| {
            Txn::SetData(SetDataTxn { path: path.into(), data: None, version: 1 })
        };
        let rows = vec![
            (2, delete("/a/by-another")),
            (1, delete("/ab")),
            (1, delete("/a/b/c")),
            (2, set("/a")),
            (1, set("/other")),
            (1, Txn::Multi(vec![delete("/a/b"), delete("/a")])),
        ];
        assert_eq!(found(rows), Some((6, Some(3))));
        let (path, acl) = (std::borrow::Cow::from("/a/c"), EncodedAcl::default());
        let container = CreateContainerTxn {
            path: path.clone(),
            data: None,
            acl: acl.clone(),
            parent_cversion: 1,
        };
        let ttl = CreateTtlTxn { path, data: None, acl, parent_cversion: 1, ttl: 1 };
        for between in [
            set("/a"),
            Txn::CreateContainer(container),
            Txn::CreateTtl(ttl),
            Txn::CloseSession(None),
        ] {
            let rows = vec![(1, delete("/a/b")), (1, between), (1, delete("/a"))];
            assert_eq!(found(rows), Some((3, None)));
        }
    }

    #[test]
    fn the_last_deletion_that_was_applied_counts() {
        let failed = || (1, Txn::Multi(vec![delete("/a"), Txn::Error(-101)]));
        assert_eq!(found(vec![failed()]), None);
        let whole = (1, Txn::Multi(vec![delete("/a/b"), delete("/a")]));
        assert_eq!(found(vec![(1, delete("/a")), whole, failed()]), Some((2, None)));
    }
}
