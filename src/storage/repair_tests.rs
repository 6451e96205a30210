//! Tests of retention, verification, quarantine and compaction on an in-memory disk.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::log_reader::{LogFile, RawTxn};
use super::manifest::{Finding, Manifest};
use super::mem_disk::{Fault, MemDisk, Unsynced};
use super::state::last_log::LogId;
use super::state::watermark::Watermark;
use super::tests::{load, run_batch};
use super::verify::Defect;
use super::*;
use crate::tree::{DataTree, FrozenTree, TreeBuilder, TreeOptions, Values};
use crate::wire::{Txn, TxnHeader, TxnRecord, code, epoch_start};

fn dirs() -> Layout {
    Layout::new("/d", None)
}

fn path(name: &str) -> PathBuf {
    dirs().snap_dir().join(name)
}

fn tree(zxid: i64) -> Box<FrozenTree> {
    let mut tree = DataTree::new(TreeOptions::default());
    tree.set_last_zxid(zxid);
    Box::new(tree.freeze())
}

struct Store {
    mem: MemDisk,
    worker: LogWorker,
    manifest: Arc<Manifest>,
}

impl Store {
    /// `snapshot.0`, `log.1` with zxids 1 to 4, and an open `log.5` with 5 to 8.
    fn new() -> Self {
        let mem = MemDisk::new();
        load(&mem, &dirs(), &RecoveryOptions::default()).unwrap();
        let log = LogOptions { preallocate: 4096, ..LogOptions::default() };
        let mut worker = LogWorker::new(mem.shared(), dirs(), log, SnapshotOptions::default(), 0);
        let manifest = Arc::new(Manifest::scan(&mem, &dirs(), 0, 0).unwrap());
        worker.report_to(Arc::clone(&manifest));
        let mut store = Self { mem, worker, manifest };
        store.append(1..=4);
        store.run(LogCommand::Roll).unwrap();
        store.append(5..=8);
        store
    }

    fn run(&mut self, command: LogCommand) -> Result<()> {
        run_batch(&mut self.worker, [command, LogCommand::Flush(1)], &mut Vec::new())
    }

    fn append(&mut self, zxids: impl IntoIterator<Item = i64>) {
        for zxid in zxids {
            self.run(append(zxid)).unwrap();
        }
    }

    /// Takes a snapshot the way the replica and the snapshot thread do.
    fn snapshot(&mut self) {
        self.run(LogCommand::Roll).unwrap();
        self.manifest.begin_snapshot();
        let (tree, options) = (tree(self.worker.last_zxid()), SnapshotOptions::default());
        let file = snap_store::save(&self.mem, &dirs().snap_dir(), &tree, options).unwrap();
        let defective = self.manifest.saved(&self.mem, &file, true);
        quarantine::superseded_by(&self.mem, &dirs(), &file, &defective).unwrap();
        self.manifest.end_snapshot(&defective);
    }

    fn inspect(&self) -> Option<Finding> {
        let expected = self.manifest.expected().unwrap();
        let scrub = || expected.scrub(&self.mem, &dirs().log_dir(), &mut |_| {});
        let found = expected.check(&self.mem).pop().or_else(scrub);
        self.manifest.confirm(&expected, Vec::from_iter(found.clone()));
        found
    }

    fn restart(&self, unsynced: Unsynced) -> i64 {
        self.mem.crash(unsynced);
        let recovered = load(&self.mem, &dirs(), &RecoveryOptions::default()).unwrap();
        assert_eq!(recovered.stats.flaw, None);
        recovered.last_zxid
    }

    /// The finished files whose names contain `part`.
    fn names(&self, part: &str) -> Vec<String> {
        let names = self.mem.list(&dirs().snap_dir()).unwrap().into_iter().map(|file| file.name);
        names.filter(|name| name.contains(part) && !name.ends_with(".tmp")).collect()
    }

    fn zxids(&self, name: &str) -> Vec<i64> {
        let mut log = LogFile::open(&self.mem, &path(name)).unwrap();
        std::iter::from_fn(|| log.advance().unwrap().then(|| log.record().zxid)).collect()
    }

    fn inject(&self, name: &str, defect: Defect) {
        match defect {
            Defect::Missing => self.mem.remove(&path(name)).unwrap(),
            Defect::Replaced => disk::write_atomically(&self.mem, &path(name), &[7; 9000]).unwrap(),
            Defect::Shortened => self.mem.open_write(&path(name)).unwrap().set_len(65).unwrap(),
            Defect::Corrupt => self.mem.poke(&path(name), 30, b"rot"),
            Defect::Unchecked => self.mem.make_unreadable(&path(name)),
        }
    }
}

fn append(zxid: i64) -> LogCommand {
    let header = TxnHeader { client_id: 1, cxid: 2, zxid, time: 3, op: code::ERROR };
    let record = TxnRecord { header, txn: Txn::Error(-101), digest: None };
    LogCommand::Append { zxid, txn: record.to_bytes().into() }
}

fn truncate(zxid: i64) -> LogCommand {
    LogCommand::Truncate { zxid, token: 1 }
}

fn install(zxid: i64) -> LogCommand {
    LogCommand::InstallSnapshot { tree: tree(zxid), token: 1 }
}

fn replace(zxid: i64) -> LogCommand {
    LogCommand::ReplaceHistory { tree: tree(zxid), token: 1 }
}

/// Runs `attempt` with a fault at each disk operation in turn, until it reports success.
fn at_each_operation(mut attempt: impl FnMut(u64, Fault) -> bool) {
    for fault in [Fault::PowerCut, Fault::NoSpace] {
        let operations = (1..200).find(|nth| attempt(*nth, fault));
        assert!(operations > Some(5), "{operations:?}");
    }
}

#[test]
fn truncation_keeps_everything_whenever_it_is_interrupted() {
    for command in [truncate, install] {
        at_each_operation(|nth, fault| {
            let mut store = Store::new();
            store.snapshot();
            store.mem.fail(nth, fault);
            let done = store.run(command(2)).is_ok();
            assert!(store.restart(Unsynced::Some(nth)) == 2 || !done);
            let kept: BTreeSet<_> =
                store.names("log.").iter().flat_map(|n| store.zxids(n)).collect();
            assert!(kept.into_iter().eq(1..=8), "operation {nth}");
            assert_eq!(store.names("snapshot.8").len(), 1);
            done
        });
    }
}

/// These transactions have no digest, so only the watermark shows where epoch 0 ended.
#[test]
fn an_epoch_boundary_between_logs_survives_every_crash() {
    let first = epoch_start(1) + 1;
    at_each_operation(|nth, fault| {
        let mut store = Store::new();
        Watermark::default().save(&store.mem, &dirs()).unwrap();
        let (log, snapshot) = Default::default();
        store.worker = LogWorker::new(store.mem.shared(), dirs(), log, snapshot, 8);
        store.mem.fail(nth, fault);
        let done = store.run(append(first)).and_then(|()| store.run(truncate(8))).is_ok();
        if store.restart(Unsynced::Some(nth)) == first {
            let watermark = Watermark::load(&store.mem, &dirs()).unwrap();
            assert_eq!(watermark.has_gap(7, first), Some(true), "operation {nth}");
            assert_eq!(watermark.has_gap(8, first), Some(false));
        }
        done
    });
}

#[test]
fn a_second_truncation_does_not_overwrite_the_first() {
    let mut store = Store::new();
    store.run(truncate(6)).unwrap();
    store.append([7]);
    store.run(truncate(6)).unwrap();
    store.run(truncate(6)).unwrap();
    assert_eq!(store.zxids("truncated.20261219T124102.log.7"), [7, 8]);
    assert_eq!(store.zxids("truncated.20261219T124102-2.log.7"), [7]);
    assert_eq!(set_aside::inventory(&store.mem, &dirs()).len(), 2);
    assert!(set_aside::reminders(&store.mem, &dirs()).is_empty());
}

#[test]
fn a_leaders_snapshot_supersedes_corrupt_logs() {
    for zxid in [2, 6, 20] {
        let mut store = Store::new();
        store.inject("log.1", Defect::Corrupt);
        store.inject("log.5", Defect::Corrupt);
        store.run(install(zxid)).unwrap();
        assert_eq!(store.restart(Unsynced::Lost), zxid);
        assert_eq!(store.names(".log.").len(), 2);
    }
}

#[test]
fn files_are_set_aside_inside_a_mounted_directory() {
    at_each_operation(|nth, fault| {
        let mut store = Store::new();
        store.mem.mount(&dirs().snap_dir());
        store.mem.fail(nth, fault);
        let done = store.run(replace(2)).is_ok();
        let last = store.restart(Unsynced::Some(nth));
        if done || last != 8 {
            let kept = store.mem.list(&path("set-aside.20261219T124102/version-2")).unwrap();
            assert_eq!((last, kept.len()), (2, 3));
            assert_eq!(set_aside::reminders(&store.mem, &dirs()).len(), 1);
            assert_eq!(set_aside::inventory(&store.mem, &dirs()).len(), 1);
        }
        done
    });
}

#[test]
fn nothing_to_set_aside_leaves_no_folder() {
    let mem = MemDisk::new();
    set_aside::replace(&mem, &dirs(), &tree(2), SnapshotOptions::default()).unwrap();
    assert_eq!(mem.list_dirs(Path::new("/d")).unwrap(), ["version-2"]);
    assert!(mem.list_dirs(&dirs().snap_dir()).unwrap().is_empty());
}

#[test]
fn each_defect_of_each_file_is_found_and_repaired() {
    for name in ["snapshot.0", "log.1", "log.5"] {
        for defect in [Defect::Missing, Defect::Replaced, Defect::Shortened, Defect::Corrupt] {
            let mut store = Store::new();
            store.inject(name, defect);
            assert_eq!(store.inspect().map(|found| found.0), Some(path(name)), "{defect}");
            assert!(store.manifest.take_repair_request());
            store.snapshot();
            assert_eq!((store.inspect(), store.manifest.has_defects()), (None, false));
            assert_eq!(store.names("quarantined").len(), usize::from(defect != Defect::Missing));
            assert_eq!(store.restart(Unsynced::Lost), 8);
        }
    }
}

#[test]
fn nothing_is_appended_to_a_lost_log() {
    for defect in [Defect::Missing, Defect::Replaced, Defect::Shortened] {
        let mut store = Store::new();
        store.inject("log.5", defect);
        store.append([9]);
        assert!(store.manifest.take_repair_request());
        assert_eq!(store.zxids("log.9"), [9]);
    }
}

#[test]
fn the_superseded_log_that_recovery_reads_is_scrubbed() {
    let mut store = Store::new();
    store.snapshot();
    store.inject("log.5", Defect::Corrupt);
    assert_eq!(store.inspect(), Some((path("log.5"), Defect::Corrupt)));
    store.snapshot();
    assert_eq!(store.restart(Unsynced::Lost), 8);
}

/// Without the lost log, recovery reads the one before it.
#[test]
fn a_repair_quarantines_an_older_corrupt_log_that_no_scrub_has_found() {
    let mut store = Store::new();
    store.inject("log.1", Defect::Corrupt);
    store.inject("log.5", Defect::Missing);
    assert_eq!(store.inspect(), Some((path("log.5"), Defect::Missing)));
    store.snapshot();
    assert_eq!(store.names(".log.").len(), 1);
    assert_eq!(store.restart(Unsynced::Lost), 8);
}

#[test]
fn a_repair_leaves_no_hidden_gap_at_the_end_of_an_epoch() {
    let mut store = Store::new();
    store.inject("log.5", Defect::Missing);
    store.append([epoch_start(1) + 1]);
    store.snapshot();
    let logs = log_reader::log_files(&store.mem, &dirs().log_dir()).unwrap();
    assert_eq!(logs, [(epoch_start(1) + 1, path("log.100000001"))]);
}

#[test]
fn the_servers_own_changes_are_not_defects() {
    for command in [truncate, install, replace] {
        let mut store = Store::new();
        let stale = store.manifest.expected().unwrap();
        store.run(command(2)).unwrap();
        store.manifest.confirm(&stale, stale.check(&store.mem));
        for zxid in 3..8 {
            assert_eq!(store.inspect(), None);
            store.append([zxid]);
            store.snapshot();
            for old in purge::old_files(&store.mem, &path(""), &path(""), 1).unwrap() {
                purge::remove(&store.mem, &old).unwrap();
            }
        }
        store.inject("snapshot.7", Defect::Unchecked);
        assert_eq!((store.inspect(), store.manifest.take_repair_request()), (None, false));
    }
}

#[test]
fn purge_does_not_count_a_corrupt_snapshot() {
    for compression in [Compression::None, Compression::Gzip, Compression::Snappy] {
        let (store, dir) = (Store::new(), dirs().snap_dir());
        let options = SnapshotOptions { compression, ..SnapshotOptions::default() };
        for zxid in 1..=3 {
            snap_store::save(&store.mem, &dir, &tree(zxid), options).unwrap();
        }
        assert_eq!(purge::old_files(&store.mem, &dir, &dir, 3).unwrap().len(), 1);
        store.inject(&layout::snapshot_name(2, compression), Defect::Corrupt);
        assert_eq!(purge::old_files(&store.mem, &dir, &dir, 3).unwrap(), []);
    }
}

#[test]
fn files_written_by_java_have_no_defects() {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/disk");
    let mut checked = 0;
    for name in RealDisk.list_dirs(&golden).unwrap() {
        let (mem, from) = (MemDisk::new(), golden.join(&name).join("version-2"));
        for file in RealDisk.list(&from).unwrap_or_default() {
            mem.poke(
                &path(&file.name),
                0,
                &disk::read_all(&RealDisk, &from.join(&file.name)).unwrap(),
            );
        }
        let Ok(found) = load(&mem, &dirs(), &RecoveryOptions::default()) else {
            continue;
        };
        mem.poke(&path("snapshot.7f00000000"), 0, &snapshot::HEADER);
        let manifest = Manifest::scan(&mem, &dirs(), found.snapshot.unwrap().zxid, found.last_zxid);
        let expected = manifest.unwrap().expected().unwrap();
        assert_eq!(expected.check(&mem), [], "{name}");
        assert_eq!(expected.scrub(&mem, &dirs().log_dir(), &mut |_| {}), None, "{name}");
        checked += usize::from(found.last_zxid > 0);
    }
    assert!(checked >= 3, "{checked}");
}

#[test]
fn compaction_loses_nothing_whenever_it_is_interrupted() {
    at_each_operation(|nth, fault| {
        let (mut store, options) = (Store::new(), SnapshotOptions::default());
        store.snapshot();
        store.append([9]);
        store.mem.fail(nth, fault);
        let done = compaction::compact(&store.mem, &dirs(), &tree(9), options, &mut 8).is_ok();
        assert_eq!(store.restart(Unsynced::Some(nth)), 9);
        assert!(!done || store.names("") == ["lastLog.copy", "snapshot.9"]);
        done
    });
}

#[test]
fn compaction_deletes_nothing_for_a_corrupt_snapshot() {
    let (mut store, options) = (Store::new(), SnapshotOptions::default());
    store.snapshot();
    store.inject("snapshot.8", Defect::Corrupt);
    let result = compaction::compact(&store.mem, &dirs(), &tree(8), options, &mut 8);
    assert!(matches!(result, Err(StorageError::NoValidSnapshot { zxid: 8, .. })), "{result:?}");
    assert_eq!(store.restart(Unsynced::Lost), 8);
}

#[test]
fn truncation_keeps_the_records_behind_a_corrupt_one() {
    let store = Store::new();
    let mut log = LogFile::open(&store.mem, &path("log.5")).unwrap();
    let [_, sixth, seventh] = [(); 3].map(|()| {
        assert!(log.advance().unwrap());
        log.record_start() as usize
    });
    store.mem.poke(&path("log.5"), seventh + 14, b"rot");
    let before = store.mem.peek(&path("log.5")).unwrap();
    txnlog::truncate(&store.mem, &dirs().log_dir(), 5).unwrap();
    assert_eq!(store.restart(Unsynced::Lost), 5);
    let kept = store.mem.peek(&path("truncated.20261219T124102.log.6")).unwrap();
    assert!(kept[log_reader::HEADER.len()..] == before[sixth..]);
}

#[test]
fn truncation_removes_a_log_that_begins_later_than_its_name_says() {
    let store = Store::new();
    store.mem.rename(&path("log.5"), &path("log.4")).unwrap();
    txnlog::truncate(&store.mem, &dirs().log_dir(), 4).unwrap();
    store.mem.crash(Unsynced::Lost);
    let kept = "truncated.20261219T124102.log.5";
    assert_eq!(store.names("log."), ["log.1", kept]);
    assert_eq!(store.zxids(kept), [5, 6, 7, 8]);
}

#[test]
fn the_tail_of_a_log_that_has_shrunk_does_not_count_as_retained() {
    let store = Store::new();
    store.inject("log.5", Defect::Shortened);
    assert!(excluded_files::retain_tail(&store.mem, &path("log.5"), 5, 16..200).is_err());
    assert_eq!(store.names("truncated"), [""; 0]);
}

#[test]
fn a_committed_replacement_is_finished_even_if_its_empty_folder_was_deleted() {
    let store = Store::new();
    snap_store::save(&store.mem, &path(""), &tree(2), SnapshotOptions::default()).unwrap();
    store.mem.rename(&path("snapshot.2"), &path("set-aside.20261219T124102.snapshot.2")).unwrap();
    assert_eq!(store.restart(Unsynced::Kept), 2);
    let kept = store.mem.list(&path("set-aside.20261219T124102/version-2")).unwrap();
    assert!(kept.iter().map(|file| &file.name).eq(["log.1", "log.5", "snapshot.0"]));
}

#[test]
fn a_compressed_snapshot_that_begins_with_zeros_is_unfinished_and_any_other_start_is_damage() {
    for (byte, expected) in [(0, Some(8)), (7, None)] {
        let store = Store::new();
        store.mem.poke(&path(&layout::snapshot_name(20, Compression::Gzip)), 0, &[byte; 100]);
        let recovered = load(&store.mem, &dirs(), &RecoveryOptions::default());
        assert_eq!(recovered.ok().map(|it| it.last_zxid), expected);
    }
}

#[test]
fn a_read_error_is_a_defect_only_if_it_says_something_about_the_content() {
    let store = Store::new();
    let options = SnapshotOptions { compression: Compression::Gzip, ..SnapshotOptions::default() };
    let file = snap_store::save(&store.mem, &path(""), &tree(8), options).unwrap();
    let verify = || verify::snapshot(&store.mem, &file, &mut |_| {});
    assert_eq!(verify(), Ok(()));
    store.mem.open_write(&file.path).unwrap().set_len(file.size / 2).unwrap();
    assert_eq!(verify(), Err(Defect::Shortened));
    store.mem.poke(&file.path, 0, b"rot");
    assert_eq!(verify(), Err(Defect::Corrupt));

    for (name, defect) in [("log.1", Defect::Missing), ("log.5", Defect::Unchecked)] {
        store.inject(name, defect);
        assert_eq!(verify::log(&store.mem, &path(name), None, &mut |_| {}), Err(defect));
    }
}

#[test]
fn changed_and_missing_epoch_files_are_found() {
    let (store, dir) = (Store::new(), dirs().snap_dir());
    let check =
        || manifest::check_epochs(&store.mem, &dir, epoch::Epochs { accepted: 3, current: 2 });
    epoch::write(&store.mem, &dir, epoch::ACCEPTED, 2).unwrap();
    let defects =
        [(path(epoch::ACCEPTED), Defect::Corrupt), (path(epoch::CURRENT), Defect::Missing)];
    assert_eq!(check(), defects);
    epoch::write(&store.mem, &dir, epoch::ACCEPTED, 3).unwrap();
    epoch::write(&store.mem, &dir, epoch::CURRENT, 2).unwrap();
    assert_eq!(check(), []);
}

#[test]
fn of_two_snapshots_with_one_zxid_the_valid_one_is_expected() {
    let compressions = [Compression::None, Compression::Gzip];
    for corrupt in compressions {
        let store = Store::new();
        for compression in compressions {
            let options = SnapshotOptions { compression, ..SnapshotOptions::default() };
            snap_store::save(&store.mem, &path(""), &tree(8), options).unwrap();
        }
        store.inject(&layout::snapshot_name(8, corrupt), Defect::Corrupt);
        let manifest = Arc::new(Manifest::scan(&store.mem, &dirs(), 8, 8).unwrap());
        let store = Store { manifest, ..store };
        assert_eq!(store.inspect(), None);
        store.names("snapshot.8").iter().for_each(|name| store.inject(name, Defect::Missing));
        assert_eq!(store.inspect().map(|found| found.1), Some(Defect::Missing));
    }
}

#[test]
fn a_local_snapshot_that_ends_after_a_leaders_later_one_does_not_take_its_place() {
    let mut store = Store::new();
    store.manifest.begin_snapshot();
    store.run(install(0x20)).unwrap();
    let file = snap_store::save(&store.mem, &path(""), &tree(8), SnapshotOptions::default());
    store.manifest.end_snapshot(&store.manifest.saved(&store.mem, &file.unwrap(), true));
    store.inject("snapshot.20", Defect::Missing);
    assert_eq!(store.inspect(), Some((path("snapshot.20"), Defect::Missing)));
}

#[test]
fn a_log_is_the_servers_own_by_its_content() {
    let store = Store::new();
    assert!(store.manifest.is_own_log(LogId::newest(&store.mem, &dirs().log_dir()).unwrap()));
    assert!(!store.manifest.is_own_log(LogId::of(RawTxn { zxid: 5, bytes: &[7; 32] })));
}

#[test]
fn a_write_outlasts_a_recursive_deletion_but_is_not_retried_forever() {
    for (deletions, succeeds) in [(3, true), (4, false)] {
        let (mem, mut attempts) = (MemDisk::new(), 0);
        let written = layout::recreating(&mem, &dirs().snap_dir(), || {
            attempts += 1;
            let path = if attempts > deletions { path("file") } else { "/deleted/file".into() };
            disk::write_atomically(&mem, &path, b"x").map_err(StorageError::io("writing", &path))
        });
        assert_eq!((written.is_ok(), mem.peek(&path("file")).is_some()), (succeeds, succeeds));
    }
}

#[test]
fn a_log_survives_the_deletion_of_its_directory_only_if_a_repair_can_follow() {
    let mut store = Store::new();
    store.run(LogCommand::Roll).unwrap();
    store.mem.make_vanishing(&dirs().log_dir());
    store.run(append(9)).unwrap();

    let (log, snapshot) = Default::default();
    let mut unmonitored = LogWorker::new(store.mem.shared(), dirs(), log, snapshot, 9);
    assert!(
        run_batch(&mut unmonitored, [append(10), LogCommand::Flush(1)], &mut Vec::new()).is_err()
    );
}

#[test]
fn a_log_can_be_truncated_to_the_start_of_an_epoch() {
    let mut store = Store::new();
    store.append([epoch_start(1) + 1]);
    store.run(truncate(epoch_start(1))).unwrap();
    assert_eq!(store.restart(Unsynced::Lost), 8);
}

#[test]
fn a_snapshot_that_is_replaced_with_one_of_the_same_length_is_found_without_a_scrub() {
    let store = Store::new();
    let other = snap_store::save(&store.mem, &path(""), &tree(8), SnapshotOptions::default());
    store.mem.rename(&other.unwrap().path, &path("snapshot.0")).unwrap();
    let found = store.manifest.expected().unwrap().check(&store.mem);
    assert_eq!(found, [(path("snapshot.0"), Defect::Replaced)]);
}

#[test]
fn a_log_that_a_snapshot_has_overtaken_may_be_purged_while_it_is_written() {
    let mut store = Store::new();
    store.run(LogCommand::Roll).unwrap();
    store.manifest.begin_snapshot();
    let file = snap_store::save(&store.mem, &path(""), &tree(10), SnapshotOptions::default());
    store.manifest.end_snapshot(&store.manifest.saved(&store.mem, &file.unwrap(), true));
    store.append([9]);
    store.inject("log.9", Defect::Missing);
    assert_eq!(store.inspect(), None);
    store.append([10]);
    assert!(!store.manifest.take_repair_request());
}

#[test]
fn a_truncated_watermark_is_found() {
    let store = Store::new();
    MemberState::default().save(&store.mem, &dirs()).unwrap();
    Watermark::default().save(&store.mem, &dirs()).unwrap();
    assert_eq!(manifest::check_member_files(&store.mem, &dirs()), []);
    store.inject("highWatermark", Defect::Shortened);
    let found = manifest::check_member_files(&store.mem, &dirs());
    assert_eq!(found, [(path("highWatermark"), Defect::Corrupt)]);
}

#[test]
fn a_repair_needs_no_last_log_and_quarantines_nothing_that_is_newer_than_its_snapshot() {
    let store = Store::new();
    let [file, _] = [4, 8].map(|zxid| {
        snap_store::save(&store.mem, &path(""), &tree(zxid), SnapshotOptions::default()).unwrap()
    });
    store.inject("lastLog", Defect::Missing);
    let defective = ["log.1", "log.5", "snapshot.8"].map(path);
    quarantine::superseded_by(&store.mem, &dirs(), &file, &defective).unwrap();
    assert_eq!(store.names("quarantined"), ["quarantined.20261219T124102.log.1"]);
}

#[test]
fn a_log_of_another_user_does_not_stop_a_compaction() {
    let store = Store::new();
    store.mem.make_read_only(&path("log.5"));
    compaction::compact(&store.mem, &dirs(), &tree(8), SnapshotOptions::default(), &mut 0).unwrap();
    assert_eq!(store.names(""), ["lastLog.copy", "snapshot.8"]);
}

#[test]
fn a_folder_without_data_is_not_listed_as_set_aside() {
    let store = Store::new();
    store.mem.create_dir_all(Path::new("/d/set-aside.20261219T124102")).unwrap();
    assert!(set_aside::inventory(&store.mem, &dirs()).is_empty());
}

#[test]
fn a_few_bytes_are_no_snapshot() {
    let snappy = &compress::SNAPPY_MAGIC[..7];
    for (name, bytes) in [("snapshot.1", &snapshot::TERMINATOR[..]), ("snapshot.1.snappy", snappy)]
    {
        let (mem, path) = (MemDisk::new(), path(name));
        mem.poke(&path, 0, bytes);
        let file = SnapshotFile { zxid: 1, path, size: bytes.len() as u64 };
        assert!(!snap_store::looks_whole(&mem, &file).unwrap(), "{name}");
    }
}

#[test]
fn a_snapshot_that_is_deleted_during_a_start_is_not_corrupt() {
    let store = Store::new();
    snap_store::save(&store.mem, &path(""), &tree(0x20), SnapshotOptions::default()).unwrap();
    store.mem.make_vanishing(&path("snapshot.20"));
    assert_eq!(store.restart(Unsynced::Kept), 8);
}

#[test]
fn a_snapshot_whose_end_marker_cannot_be_repaired_is_loaded() {
    let store = Store::new();
    let file = snap_store::save(&store.mem, &path(""), &tree(0x20), SnapshotOptions::default());
    let SnapshotFile { path, size, .. } = file.unwrap();
    store.mem.poke(&path, size as usize - 1, b"?");
    store.mem.make_read_only(&path);
    assert_eq!(store.restart(Unsynced::Kept), 0x20);
}

#[test]
fn the_size_of_a_compressed_snapshot_does_not_bound_its_memory() {
    let mut builder = TreeBuilder::new(TreeOptions::default());
    builder.add_node("", Some(&[7; 50_000]), -1, &Default::default()).unwrap();
    let (store, tree) = (Store::new(), builder.finish(8, None).unwrap().freeze());
    let options = SnapshotOptions { compression: Compression::Gzip, ..SnapshotOptions::default() };
    let file = snap_store::save(&store.mem, &path(""), &tree, options).unwrap();
    let memory = snap_store::memory_above(&store.mem, &file.path, Values::All, 40_000).unwrap();
    assert!(memory > Some(50_000), "{memory:?}");
}

#[test]
fn a_scrub_reports_its_progress_and_takes_a_bad_sector_for_corruption() {
    let (store, mut paced) = (Store::new(), 0);
    let LogCommand::Append { txn, .. } = append(1) else { panic!("not an append") };
    verify::log(&store.mem, &path("log.1"), None, &mut |bytes| paced += bytes).unwrap();
    assert_eq!(paced, 4 * txn.len());
    store.mem.make_bad_sector(&path("log.1"), 30);
    assert_eq!(store.inspect(), Some((path("log.1"), Defect::Corrupt)));
}

/// The kernel reports a failed write once, so the final sync would not.
#[test]
fn a_large_file_is_written_back_as_it_grows_and_an_error_in_that_fails_it() {
    let (mem, path) = (MemDisk::new(), path("snapshot.1"));
    mem.poke(&disk::tmp_name(&path), 0, b"");
    mem.make_bad_sector(&disk::tmp_name(&path), 1 << 20);
    let written = snap_store::write_whole(&mem, &path, |out| {
        (0..20).try_for_each(|_| std::io::Write::write_all(out, &[7; 100_000]))
    });
    assert!(written.is_err());
    assert_eq!(mem.files(), []);
}
