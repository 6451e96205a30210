//! Tests of point-in-time reads, and of restores that crash, on an in-memory disk.

use super::*;
use crate::storage::data_dir::DataDir;
use crate::storage::mem_disk::{Fault, MemDisk, Unsynced};
use crate::storage::offline::restore::Restore;
use crate::storage::state::restore_target::Target;
use crate::storage::{LogOptions, MemberState, RecoveryOptions, SnapshotOptions, TxnLog, epoch};
use crate::tree::{TreeBuilder, TreeOptions, ZxidDigest};
use crate::wire::txn::{CloseSessionTxn, CreateTxn, SetAclTxn, SetDataTxn};
use crate::wire::{Acl, StatPersisted, Txn, TxnDigest, TxnHeader, code, epoch_start};

const FIRST: i64 = 1 << 32;
const SECOND: i64 = 2 << 32;

fn dirs() -> Layout {
    Layout::new("/data", Some("/logs".into()))
}

fn save(disk: &MemDisk, tree: &DataTree) {
    snap_store::save(disk, &dirs().snap_dir(), &tree.freeze(), SnapshotOptions::default()).unwrap();
}

/// Creates a znode for each zxid, at ten times the number of znodes so far, and rolls the log.
fn append(log: &mut TxnLog, tree: &mut DataTree, zxids: impl Iterator<Item = i64>) {
    for zxid in zxids {
        let parent_cversion = created(tree) as i32 + 1;
        let (path, acl) = (format!("/é{zxid:x}"), Acl::open_unsafe().into());
        let txn = Txn::Create(CreateTxn {
            path: path.into(),
            data: None,
            acl,
            ephemeral: false,
            parent_cversion,
        });
        let time = 10 * i64::from(parent_cversion);
        let header = TxnHeader { client_id: 1, cxid: 1, zxid, time, op: code::CREATE };
        tree.apply(&header, &txn, &mut |_| {});
        let digest = Some(TxnDigest { version: 2, digest: tree.digest() });
        log.append(zxid, &TxnRecord { header, txn, digest }.to_bytes());
    }
    log.roll().unwrap();
}

/// Three logs of two transactions each, at times 10 to 60. The last is of the second epoch, and
/// snapshots precede the first two.
fn disk() -> MemDisk {
    let (disk, mut tree) = (MemDisk::new(), DataTree::new(TreeOptions::default()));
    dirs().prepare(&disk, true).unwrap();
    let options = LogOptions { preallocate: 0, ..LogOptions::default() };
    let mut log = TxnLog::new(disk.shared(), dirs().log_dir(), options, 0);
    for first in [FIRST + 1, FIRST + 3] {
        save(&disk, &tree);
        append(&mut log, &mut tree, first..first + 2);
    }
    append(&mut log, &mut tree, SECOND + 1..SECOND + 3);
    for name in [epoch::ACCEPTED, epoch::CURRENT] {
        epoch::write(&disk, &dirs().snap_dir(), name, 2).unwrap();
    }
    disk
}

fn history(disk: &MemDisk) -> History {
    History::in_directories(disk, &dirs().snap_dir(), &dirs().log_dir()).unwrap()
}

fn tree_at(disk: &MemDisk, zxid: Option<i64>) -> Result<DataTree> {
    Ok(history(disk).state_at(disk, zxid, TreeOptions::default())?.replay.tree)
}

fn created(tree: &DataTree) -> usize {
    tree.node(tree.root()).num_children() - 1
}

#[test]
fn every_point_is_read_without_a_change() {
    let disk = disk();
    let files = disk.files();
    for (zxid, count) in [(0, 0), (FIRST + 1, 1), (FIRST + 4, 4), (SECOND, 4), (SECOND + 1, 5)] {
        assert_eq!(created(&tree_at(&disk, Some(zxid)).unwrap()), count, "{zxid:#x}");
    }
    assert_eq!(created(&tree_at(&disk, None).unwrap()), 6);
    for zxid in [5, FIRST + 5, SECOND + 3] {
        assert!(matches!(tree_at(&disk, Some(zxid)), Err(HistoryError::NotHeld)), "{zxid:#x}");
    }
    assert_eq!(disk.files(), files);
}

/// The zxids before and after a time, and the one at which it comes again.
fn locate(disk: &MemDisk, time: i64) -> [Option<i64>; 3] {
    let Position { before, after, again } = Position::of(disk, history(disk).logs(), time);
    [before, after, again].map(|stamp| Some(stamp?.zxid))
}

#[test]
fn a_time_is_located_between_two_transactions() {
    let disk = disk();
    assert_eq!(locate(&disk, 9), [None, Some(FIRST + 1), None]);
    assert_eq!(locate(&disk, 10), [Some(FIRST + 1), Some(FIRST + 2), None]);
    assert_eq!(locate(&disk, 49), [Some(FIRST + 4), Some(SECOND + 1), None]);
    assert_eq!(locate(&disk, 60), [Some(SECOND + 2), None, None]);
}

#[test]
fn a_gap_at_the_end_of_an_epoch_is_found_and_its_neighbours_are_named() {
    let options = TreeOptions::default();
    for snapshot in [None, Some(FIRST + 4), Some(SECOND)] {
        let disk = disk();
        if let Some(zxid) = snapshot {
            let mut tree = tree_at(&disk, Some(FIRST + 4)).unwrap();
            tree.set_last_zxid(zxid);
            save(&disk, &tree);
        }
        let prove = |last| history(&disk).prove_adjacent(&disk, (last, SECOND + 1), options);
        prove(FIRST + 4).unwrap();
        disk.remove(&dirs().log_dir().join(layout::log_name(FIRST + 3))).unwrap();
        assert!(matches!(prove(FIRST + 2), Err(HistoryError::Gap { .. })), "{snapshot:?}");
        assert_eq!(tree_at(&disk, Some(SECOND)).ok().map(|it| created(&it)), snapshot.and(Some(4)));
        assert_eq!(history(&disk).nearest(&disk, FIRST + 3, options), [Some(FIRST + 2), snapshot]);
    }
}

/// Appends a log with the first transaction of an epoch. Its digest, if any, matches the files.
fn start_epoch(disk: &MemDisk, epoch: i64, txn: Txn, has_digest: bool) -> (i64, i64) {
    let (mut tree, zxid) = (tree_at(disk, None).unwrap(), epoch_start(epoch) + 1);
    let options = LogOptions { preallocate: 0, ..LogOptions::default() };
    let last = tree.last_zxid();
    let mut log = TxnLog::new(disk.shared(), dirs().log_dir(), options, last);
    let header = TxnHeader { client_id: 1, cxid: 1, zxid, time: 70, op: txn.op() };
    tree.apply(&header, &txn, &mut |_| {});
    let digest = has_digest.then(|| TxnDigest { version: 2, digest: tree.digest() });
    log.append(zxid, &TxnRecord { header, txn, digest }.to_bytes());
    log.roll().unwrap();
    (last, zxid)
}

#[test]
fn without_digests_a_new_epoch_is_unproven_and_a_skipped_one_is_refused() {
    let (disk, options) = (disk(), TreeOptions::default());
    let boundary = start_epoch(&disk, 3, Txn::Error(-101), false);
    assert!(matches!(tree_at(&disk, Some(epoch_start(3))), Err(HistoryError::Unproven { .. })));
    assert_eq!(history(&disk).state_at(&disk, None, options).unwrap().replay.unproven, [boundary]);
    start_epoch(&disk, 5, Txn::Error(-101), false);
    assert!(matches!(tree_at(&disk, None), Err(HistoryError::Unproven { .. })));
    assert_eq!(history(&disk).nearest(&disk, i64::MAX, options), [Some(boundary.1), None]);
}

#[test]
fn a_transaction_that_can_hide_a_gap_proves_nothing() {
    let path = || std::borrow::Cow::from("/é100000001");
    let set = |version| Txn::SetData(SetDataTxn { path: path(), data: None, version });
    let set_acl = |version| Txn::SetAcl(SetAclTxn { path: path(), acl: [].into(), version });
    let close = |paths| Txn::CloseSession(Some(CloseSessionTxn { paths: Some(paths) }));
    let create_child = |parent_cversion| {
        let (path, acl) = (format!("{}/child", path()), [].into());
        Txn::Create(CreateTxn {
            path: path.into(),
            data: None,
            acl,
            ephemeral: false,
            parent_cversion,
        })
    };
    for (txn, is_proof) in [
        (create_child(1), true),
        (create_child(7), false),
        (set(1), true),
        (set(2), false),
        (set_acl(1), true),
        (set_acl(2), false),
        (close(vec![]), true),
        (close(vec![path()]), false),
        (Txn::Delete(path()), false),
    ] {
        let disk = disk();
        let boundary = start_epoch(&disk, 3, txn, true);
        let proof = history(&disk).prove_adjacent(&disk, boundary, TreeOptions::default());
        assert_eq!(proof.is_ok(), is_proof);
    }
}

#[test]
fn no_charset_explains_the_snapshot_of_another_history() {
    let disk = disk();
    let mut other = tree_at(&disk, Some(FIRST + 1)).unwrap();
    other.set_last_zxid(SECOND + 1);
    save(&disk, &other);
    assert!(matches!(tree_at(&disk, None), Err(HistoryError::DigestMismatch(_))));
}

#[test]
fn a_time_that_the_clocks_passed_twice_is_found_twice() {
    let disk = disk();
    // The next leader's clock is slow: its transactions have the times 10 to 30.
    let mut tree = DataTree::new(TreeOptions::default());
    let options = LogOptions { preallocate: 0, ..LogOptions::default() };
    let mut log = TxnLog::new(disk.shared(), dirs().log_dir(), options, SECOND + 2);
    append(&mut log, &mut tree, (1..=3).map(|counter| epoch_start(3) + counter));
    assert_eq!(locate(&disk, 15), [FIRST + 1, FIRST + 2, epoch_start(3) + 1].map(Some));
    assert_eq!(locate(&disk, 65), [Some(epoch_start(3) + 3), None, None]);
}

#[test]
fn a_digest_reveals_the_lost_end_of_an_epoch() {
    let disk = disk();
    disk.remove(&dirs().log_dir().join(layout::log_name(FIRST + 3))).unwrap();
    assert!(
        matches!(tree_at(&disk, None), Err(HistoryError::DigestMismatch(z)) if z == SECOND + 1)
    );
}

#[test]
fn a_corrupt_snapshot_is_skipped_only_if_logs_replace_it() {
    let disk = disk();
    disk.poke(&dirs().snap_dir().join("snapshot.100000002"), 60, b"rot");
    assert_eq!(created(&tree_at(&disk, None).unwrap()), 6);
    for (_, path) in log_files(&disk, &dirs().log_dir()).unwrap() {
        disk.remove(&path).unwrap();
    }
    assert!(matches!(tree_at(&disk, None), Err(HistoryError::Snapshot(..))));
}

#[test]
fn a_fuzzy_snapshot_is_avoided_for_points_that_it_has_passed() {
    let disk = disk();
    let mut fuzzy = tree_at(&disk, Some(FIRST + 4)).unwrap().freeze();
    fuzzy.set_last_zxid(FIRST + 2);
    snap_store::save(&disk, &dirs().snap_dir(), &fuzzy, SnapshotOptions::default()).unwrap();
    assert_eq!(created(&tree_at(&disk, Some(FIRST + 3)).unwrap()), 3);
    disk.remove(&dirs().snap_dir().join("snapshot.0")).unwrap();
    let state = |zxid| history(&disk).state_at(&disk, Some(zxid), TreeOptions::default()).unwrap();
    assert!(!state(FIRST + 3).is_exact);
    assert!(state(FIRST + 4).is_exact);
}

/// The znodes that a server finds at startup, and the epoch that its next zxid exceeds or has.
/// `None` if it does not trust its data.
fn start(disk: &MemDisk, is_member: bool) -> Option<(usize, i64)> {
    let (layout, options) = (&dirs(), &RecoveryOptions::default());
    let dir = DataDir { disk, layout, options, clock: &|| 0 };
    if !is_member {
        return dir.open_standalone().ok().map(|it| (created(&it.tree), epoch_of(it.last_zxid)));
    }
    let (recovered, epochs, state) = dir.open_member(true).unwrap();
    assert!(epochs.accepted >= 2);
    (!state.is_recovering()).then(|| (created(&recovered.tree), state.epoch_floor))
}

#[test]
fn a_crash_during_a_restore_leaves_the_old_data_the_new_or_none() {
    let (layout, options) = (&dirs(), &RecoveryOptions::default());
    let restore = |target: &MemDisk, is_member| {
        let mut tree = tree_at(&disk(), Some(FIRST + 1)).unwrap();
        let dir = DataDir { disk: target, layout, options, clock: &|| 0 };
        dir.restore(&mut tree, Restore { is_member, source_epoch: 1 })
    };
    for (is_member, unsynced) in
        [(true, Unsynced::Lost), (true, Unsynced::Kept), (false, Unsynced::Some(7))]
    {
        for nth in 1.. {
            let disk = disk();
            disk.fail(nth, Fault::PowerCut);
            let is_complete = restore(&disk, is_member).is_ok();
            disk.crash(unsynced);
            let is_restored = |it| matches!(it, Some((1, floor)) if floor >= 2 + (1 << 16));
            let found = start(&disk.copy(), is_member);
            let is_old = found.is_none_or(|(znodes, _)| znodes == 6);
            assert!(is_restored(found) || is_old && !is_complete, "{nth}: {found:?}");
            if is_complete {
                break;
            }
            restore(&disk, is_member).unwrap();
            assert!(is_restored(start(&disk, is_member)), "{nth}");
            let logs = disk.files().into_iter().filter(|(path, _)| path.starts_with("/logs"));
            assert_eq!(logs.filter(|(_, bytes)| bytes.starts_with(b"ZKLG")).count(), 3);
        }
    }
}

#[test]
fn epochs_that_would_overflow_are_refused() {
    let (disk, layout, options) = (&disk(), &dirs(), &RecoveryOptions::default());
    let (files, mut tree) = (disk.files(), DataTree::new(TreeOptions::default()));
    tree.set_last_zxid(epoch_start(1 << 30));
    let dir = DataDir { disk, layout, options, clock: &|| 0 };
    assert!(dir.restore(&mut tree, Restore { is_member: true, source_epoch: 0 }).is_err());
    assert_eq!(disk.files(), files);
}

#[test]
fn an_interrupted_restore_can_be_resumed_from_its_commit_point_on_even_after_a_start() {
    let (layout, options, mut resumable) = (&dirs(), &RecoveryOptions::default(), 0);
    let original = disk();
    for nth in 1.. {
        let (disk, mut tree) = (&original.copy(), tree_at(&original, Some(FIRST + 1)).unwrap());
        let dir = DataDir { disk, layout, options, clock: &|| 0 };
        let interrupted = || dir.interrupted_restore().map(|file| file.zxid);
        let target = Target::of(&tree);
        disk.fail(nth, Fault::PowerCut);
        let _ = dir.restore(&mut tree, Restore { is_member: true, source_epoch: 1 });
        disk.crash(Unsynced::Kept);
        let znodes = created(&tree_at(disk, None).unwrap());
        if znodes == 6 {
            assert_eq!(interrupted(), None, "{nth}");
            continue;
        }
        assert_eq!(znodes, 1, "{nth}");
        if dir.unfinished_target().is_none() {
            assert_eq!((interrupted(), start(disk, true).map(|it| it.0)), (None, Some(1)));
            break;
        }
        assert_eq!((interrupted(), dir.unfinished_target()), (Some(FIRST + 1), Some(target)));
        // A running member clears the alert.
        let (_, _, state) = dir.open_member(true).unwrap();
        MemberState { alert: String::new(), ..state }.save(disk, layout).unwrap();
        assert_eq!(interrupted(), Some(FIRST + 1), "{nth}");
        resumable += 1;
    }
    assert!(resumable > 0);
}

fn log_path(first: i64) -> PathBuf {
    dirs().log_dir().join(layout::log_name(first))
}

#[test]
fn a_corrupt_log_is_skipped_only_if_a_snapshot_is_known_to_end_its_epoch() {
    let (disk, layout, options) = (&disk(), &dirs(), &RecoveryOptions::default());
    let dir = DataDir { disk, layout, options, clock: &|| 0 };
    save(disk, &tree_at(disk, Some(FIRST + 4)).unwrap());
    disk.poke(&log_path(FIRST + 3), 30, b"rot");
    let error = tree_at(disk, None).map(drop).unwrap_err();
    assert!(matches!(error, HistoryError::Storage(StorageError::Corrupt { .. })), "{error}");
    assert_eq!(created(&dir.salvage().unwrap().tree), 4);

    let mut watermark = Watermark::default();
    watermark.add_boundary(FIRST + 4, SECOND + 1);
    // The end of the last log is lost, so that a start would fail in any case.
    watermark.zxid = SECOND + 3;
    watermark.save(disk, layout).unwrap();
    assert_eq!(created(&tree_at(disk, None).unwrap()), 6);
    assert_eq!(created(&dir.salvage().unwrap().tree), 6);
}

#[test]
fn a_log_that_has_lost_its_end_is_a_gap() {
    let disk = disk();
    disk.remove(&dirs().snap_dir().join("snapshot.100000002")).unwrap();
    let len = disk.stat(&log_path(FIRST + 1)).unwrap().len;
    disk.open_write(&log_path(FIRST + 1)).unwrap().set_len(len - 10).unwrap();
    let error = tree_at(&disk, None).map(drop).unwrap_err();
    assert_eq!(error.to_string(), "Missing transactions between 0x100000001 and 0x100000003");
}

#[test]
fn the_watermark_of_a_server_does_not_apply_to_a_backup_in_its_data_dir() {
    let (disk, backup) = (disk(), Path::new("/data/backup"));
    let mut watermark = Watermark::default();
    watermark.zxid = SECOND + 2;
    watermark.save(&disk, &dirs()).unwrap();
    assert_eq!(history(&disk).known_zxid(), SECOND + 2);
    disk.create_dir_all(backup).unwrap();
    let name = "snapshot.100000002";
    disk.rename(&dirs().snap_dir().join(name), &backup.join(name)).unwrap();
    let history = History::in_directories(&disk, backup, backup).unwrap();
    assert_eq!((history.known_zxid(), history.snapshot_zxids()), (FIRST + 2, vec![FIRST + 2]));
}

/// Replays a create whose digest is wrong in every charset that can be verified.
fn replay_with_wrong_digest(replay: &mut Replay, zxid: i64, path: &str) -> Result<bool> {
    let (path, acl) = (path.into(), Acl::open_unsafe().into());
    let txn =
        Txn::Create(CreateTxn { path, data: None, acl, ephemeral: false, parent_cversion: -1 });
    let header = TxnHeader { client_id: 1, cxid: 1, zxid, time: 0, op: code::CREATE };
    let digest = Some(TxnDigest { version: 2, digest: 7 });
    replay.apply(RawTxn { zxid, bytes: &TxnRecord { header, txn, digest }.to_bytes() })
}

#[test]
fn a_charset_explains_only_a_mismatch_that_begins_with_a_non_ascii_path() {
    for (paths, is_explained) in [(["/é", "/a"], true), (["/a", "/é"], false)] {
        let mut replay = Replay::new(DataTree::new(TreeOptions::default()));
        for (zxid, path) in (1..).zip(paths) {
            assert_eq!(replay_with_wrong_digest(&mut replay, zxid, path).unwrap(), is_explained);
        }
        assert_eq!(replay.has_unknown_charset(), is_explained);
        assert_eq!(replay.verify().ok(), is_explained.then_some(true));
    }
}

/// A busy Java leader's digests can stay wrong up to the end of a backup.
#[test]
fn the_digest_of_a_servers_tree_outweighs_the_logged_ones_up_to_its_zxid() {
    let disk = disk();
    let mut tree = tree_at(&disk, None).unwrap();
    let options = LogOptions { preallocate: 0, ..LogOptions::default() };
    let mut log = TxnLog::new(disk.shared(), dirs().log_dir(), options, SECOND + 2);
    let (before, last) = (SECOND + 3, SECOND + 4);
    for (zxid, version) in [(before, 1), (last, 2)] {
        let txn = Txn::SetData(SetDataTxn { path: "/".into(), data: None, version });
        let header = TxnHeader { client_id: 1, cxid: 1, zxid, time: 70, op: code::SET_DATA };
        tree.apply(&header, &txn, &mut |_| {});
        let digest = Some(TxnDigest { version: 2, digest: tree.digest() + 7 });
        log.append(zxid, &TxnRecord { header, txn, digest }.to_bytes());
    }
    log.roll().unwrap();
    for (error, nearest) in [(0, last), (1, SECOND + 2)] {
        let history = history(&disk).with_known_state(last, tree.digest() + error);
        let is_restored = |zxid| history.state_at(&disk, zxid, TreeOptions::default()).is_ok();
        assert_eq!([None, Some(before)].map(is_restored), [error == 0; 2]);
        assert_eq!(history.nearest(&disk, last, TreeOptions::default())[0], Some(nearest));
    }
}

#[test]
fn a_replay_applies_nothing_after_a_gap() {
    let mut replay = Replay::new(DataTree::new(TreeOptions::default()));
    let applied = replay_with_wrong_digest(&mut replay, 2, "/a");
    assert!(matches!(applied, Err(HistoryError::Gap { last: 0, next: 2 })));
    assert_eq!(created(&replay.tree), 0);
}

#[test]
fn a_state_with_a_znode_from_a_later_zxid_is_not_exact_and_its_digest_proves_nothing() {
    for (zxid, is_exact) in [(FIRST + 4, true), (FIRST + 3, false)] {
        let mut tree = tree_at(&disk(), Some(FIRST + 4)).unwrap();
        tree.set_last_zxid(zxid);
        assert_eq!(tree.digest_is_conclusive(), is_exact);
        assert_eq!(Replay::new(tree).verify().unwrap(), is_exact);
    }
}

#[test]
fn the_version_of_the_configuration_does_not_make_a_state_inexact() {
    let mut tree = DataTree::new(TreeOptions::default());
    tree.init_config("", SECOND, 0, &mut |_| {});
    assert!(tree.digest_is_conclusive());
    assert!(Replay::new(tree).verify().unwrap());
}

/// A snapshot at zxid 1 with one znode, and with a wrong digest that was taken at `digest_zxid`.
fn with_wrong_digest(path: &str, mzxid: i64, digest_zxid: i64) -> Replay {
    let mut builder = TreeBuilder::new(TreeOptions::default());
    builder.add_node("", None, -1, &StatPersisted::default()).unwrap();
    builder.add_node(path, None, -1, &StatPersisted { mzxid, ..Default::default() }).unwrap();
    let digest = ZxidDigest { zxid: digest_zxid, version: 2, digest: 7 };
    Replay::new(builder.finish(1, Some(digest)).unwrap())
}

#[test]
fn a_charset_explains_the_digest_of_a_snapshot_only_if_it_has_a_non_ascii_path() {
    for (path, is_explained) in [("/é", true), ("/a", false)] {
        let mut replay = with_wrong_digest(path, 1, 1);
        assert_eq!(replay.has_unknown_charset(), is_explained);
        assert_eq!(replay.verify().ok(), is_explained.then_some(true));
    }
}

#[test]
fn the_digest_of_a_fuzzy_snapshot_is_no_error_while_the_state_is_ahead_of_its_zxid() {
    for (mzxid, is_exact) in [(9, Some(false)), (1, None)] {
        let mut replay = with_wrong_digest("/a", mzxid, 2);
        let header = TxnHeader { zxid: 2, op: code::ERROR, ..TxnHeader::default() };
        let digest = Some(TxnDigest { version: 2, digest: replay.tree.digest() });
        let bytes = &TxnRecord { header, txn: Txn::Error(-101), digest }.to_bytes();
        assert!(replay.apply(RawTxn { zxid: 2, bytes }).unwrap());
        assert_eq!(replay.verify().ok(), is_exact);
    }
}

#[test]
fn a_snapshot_with_later_writes_does_not_hide_the_next_exact_point() {
    for has_later_digest in [true, false] {
        let disk = disk();
        let mut tree = tree_at(&disk, Some(FIRST + 4)).unwrap();
        if !has_later_digest {
            tree.set_last_zxid(FIRST + 2);
        }
        let mut frozen = tree.freeze();
        frozen.set_last_zxid(FIRST + 2);
        snap_store::save(&disk, &dirs().snap_dir(), &frozen, SnapshotOptions::default()).unwrap();
        disk.remove(&dirs().snap_dir().join("snapshot.0")).unwrap();
        let options = TreeOptions::default();
        assert_eq!(history(&disk).nearest(&disk, FIRST + 1, options), [None, Some(FIRST + 4)]);
    }
}

/// Records the boundary, and a later end than the logs have, which a recovery has to accept.
fn record_boundary(disk: &MemDisk, last: i64, next: i64) {
    let mut watermark = Watermark::default();
    watermark.add_boundary(last, next);
    watermark.zxid = SECOND + 3;
    watermark.save(disk, &dirs()).unwrap();
}

fn with_data_dir<T>(disk: &MemDisk, run: impl FnOnce(DataDir<'_>) -> T) -> T {
    let (layout, options) = (&dirs(), &RecoveryOptions::default());
    run(DataDir { disk, layout, options, clock: &|| 0 })
}

#[test]
fn zxids_and_the_watermark_prove_a_gap() {
    let disk = disk();
    record_boundary(&disk, FIRST + 4, SECOND + 1);
    for (last, next, is_adjacent) in [
        (FIRST + 2, FIRST + 4, None),
        (FIRST + 3, SECOND + 1, None),
        (FIRST + 4, SECOND + 1, Some(true)),
    ] {
        assert_eq!(history(&disk).is_adjacent(last, next).ok(), is_adjacent, "{last:#x}");
    }
}

#[test]
fn an_epoch_boundary_skips_no_log_that_begins_after_it() {
    let disk = disk();
    record_boundary(&disk, FIRST + 2, SECOND + 1);
    assert_eq!(created(&tree_at(&disk, None).unwrap()), 6);
}

#[test]
fn a_recovery_without_digests_keeps_every_log_of_an_epoch() {
    let (disk, layout) = (&disk(), &dirs());
    disk.remove(&layout.snap_dir().join("snapshot.100000002")).unwrap();
    record_boundary(disk, 0, FIRST + 1);
    let mut options = RecoveryOptions::default();
    options.tree.digest_enabled = false;
    let dir = DataDir { disk, layout, options: &options, clock: &|| 0 };
    assert_eq!(created(&dir.salvage().unwrap().tree), 6);
}

#[test]
fn a_recovery_does_not_discard_a_log_that_it_may_not_read() {
    let disk = disk();
    disk.poke(&dirs().snap_dir().join("snapshot.100000002"), 60, b"rot");
    disk.make_unreadable(&log_path(FIRST + 1));
    assert!(matches!(with_data_dir(&disk, |it| it.salvage()), Err(StorageError::Io { .. })));
}

#[test]
fn a_former_member_that_is_recovered_as_a_standalone_server_can_become_a_member_again() {
    let disk = disk();
    with_data_dir(&disk, |it| it.accept_loss(false, None)).unwrap();
    let (recovered, epochs, _) = with_data_dir(&disk, |it| it.open_member(true)).unwrap();
    assert_eq!((created(&recovered.tree), epochs.current), (6, 2 + (1 << 16)));
}

#[test]
fn a_restore_is_not_resumed_on_a_member_that_has_resynced_since() {
    let disk = disk();
    let tree = tree_at(&disk, None).unwrap();
    save(&disk, &tree);
    history(&disk).logs().iter().for_each(|(_, path)| disk.remove(path).unwrap());
    Target::of(&tree).save(&disk, &dirs()).unwrap();
    for (state, is_resumed) in [(MemberState::damaged(), true), (MemberState::default(), false)] {
        state.save(&disk, &dirs()).unwrap();
        assert_eq!(with_data_dir(&disk, |it| it.interrupted_restore()).is_some(), is_resumed);
    }
}

#[test]
fn a_transaction_that_java_has_logged_twice_has_one_time() {
    let disk = disk();
    let options = LogOptions { preallocate: 0, ..LogOptions::default() };
    let mut log = TxnLog::new(disk.shared(), dirs().log_dir(), options, SECOND + 1);
    append(&mut log, &mut DataTree::new(TreeOptions::default()), SECOND + 2..SECOND + 3);
    assert_eq!(locate(&disk, 55), [Some(SECOND + 1), Some(SECOND + 2), None]);
}
