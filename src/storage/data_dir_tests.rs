//! Tests what a start makes of a directory that another program has used, on an in-memory disk.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use super::*;
use crate::storage::log_reader::RawTxn;
use crate::storage::mem_disk::{Fault, MemDisk, Unsynced};
use crate::storage::offline::restore::Restore;
use crate::storage::recovery::Flaw;
use crate::storage::state::{Mode, epoch_floor, last_log, member_state};
use crate::storage::tests::run_batch;
use crate::storage::{LogCommand, LogOptions, LogWorker, RealDisk, SnapshotOptions, TxnLog};
use crate::storage::{disk, layout, set_aside};
use crate::tree::{DIGEST_VERSION, DataTree, TreeOptions};
use crate::wire::data_report::Condition;
use crate::wire::txn::CreateTxn;
use crate::wire::{Txn, TxnDigest, TxnHeader, TxnRecord, epoch_start};

struct Member {
    disk: MemDisk,
    layout: Layout,
    options: RecoveryOptions,
    tree: DataTree,
    /// The time of its transactions, which distinguishes two histories.
    time: i64,
    /// The start of its znodes' names. Unless it is ASCII, digests depend on the charset.
    name: &'static str,
}

fn log_options() -> LogOptions {
    LogOptions { preallocate: 0, ..LogOptions::default() }
}

impl Member {
    fn new() -> Self {
        let (disk, layout) = (MemDisk::new(), Layout::new("/d", None));
        let tree = DataTree::new(TreeOptions::default());
        let options = RecoveryOptions::default();
        let member = Self { disk, layout, options, tree, time: 0, name: "café" };
        assert_eq!(member.open(), (Condition::New, 0));
        member
    }

    fn dir(&self) -> DataDir<'_> {
        DataDir { disk: &self.disk, layout: &self.layout, options: &self.options, clock: &|| 0 }
    }

    fn open(&self) -> (Condition, i64) {
        let (recovered, _, state) = self.dir().open_member(true).unwrap();
        (state.condition, recovered.last_zxid)
    }

    /// Applies and encodes a create. `offset` is added to the digest, as an unknown charset would.
    fn create(&mut self, zxid: i64, offset: i64) -> Vec<u8> {
        let (path, acl) = (format!("/{}-{zxid}", self.name), Vec::new().into());
        let txn = Txn::Create(CreateTxn {
            path: path.into(),
            data: None,
            acl,
            ephemeral: false,
            parent_cversion: -1,
        });
        let header = TxnHeader { client_id: 1, cxid: 1, zxid, time: self.time, op: txn.op() };
        self.tree.apply(&header, &txn, &mut |_| {});
        let digest =
            Some(TxnDigest { version: DIGEST_VERSION, digest: self.tree.digest() + offset });
        TxnRecord { header, txn, digest }.to_bytes()
    }

    /// Joins an epoch and logs its first transaction, using only Java's files.
    fn run_java(&mut self, epoch: i64, offset: i64) {
        for name in [epoch::ACCEPTED, epoch::CURRENT] {
            epoch::write(&self.disk, &self.layout.snap_dir(), name, epoch).unwrap();
        }
        self.log_as_java(epoch_start(epoch) + 1, offset);
    }

    /// Writes a log with one transaction, and updates no other file.
    fn log_as_java(&mut self, zxid: i64, offset: i64) {
        let dir = self.layout.log_dir();
        let mut log = TxnLog::new(self.disk.shared(), dir, log_options(), self.tree.last_zxid());
        log.append(zxid, &self.create(zxid, offset));
        log.commit().unwrap();
    }

    fn state(&self) -> MemberState {
        MemberState::load(&self.disk, &self.layout).unwrap()
    }

    fn save_snapshot(&self, tree: &DataTree) {
        let dir = self.layout.snap_dir();
        snap_store::save(&self.disk, &dir, &tree.freeze(), self.options.snapshot).unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.layout.snap_dir().join(name)
    }

    fn remove(&self, name: &str) {
        self.disk.remove(&self.path(name)).unwrap();
    }

    fn remove_log(&self, epoch: i64) {
        self.remove(&layout::log_name(epoch_start(epoch) + 1));
    }
}

#[test]
fn a_lost_epoch_is_detected_despite_non_ascii_paths() {
    let mut member = Member::new();
    (1..=3).for_each(|epoch| member.run_java(epoch, 0));
    member.remove_log(2);
    assert_eq!(member.open(), (Condition::Damaged, -1));
}

#[test]
fn digests_in_an_unknown_charset_are_no_gap() {
    let mut member = Member::new();
    (1..=3).for_each(|epoch| member.run_java(epoch, 7));
    assert_eq!(member.open(), (Condition::Intact, 0x3_0000_0001));
}

/// A member that has logged the first transaction of epoch 1 itself.
fn with_own_log() -> Member {
    let mut member = Member::new();
    MemberState::default().save(&member.disk, &member.layout).unwrap();
    let (disk, layout, zxid) = (member.disk.shared(), member.layout.clone(), epoch_start(1) + 1);
    let mut worker = LogWorker::new(disk, layout, log_options(), SnapshotOptions::default(), 0);
    let append = LogCommand::Append { zxid, txn: member.create(zxid, 0).into() };
    run_batch(&mut worker, vec![append, LogCommand::Flush(1)], &mut Vec::new()).unwrap();
    member
}

/// The commands that join an epoch and log its first transaction. `offset` is added to its digest.
fn joining(member: &mut Member, epoch: i64, offset: i64) -> [LogCommand; 4] {
    let zxid = epoch_start(epoch) + 1;
    [
        LogCommand::SetAcceptedEpoch { epoch, token: 1 },
        LogCommand::SetCurrentEpoch { epoch, token: 2 },
        LogCommand::Append { zxid, txn: member.create(zxid, offset).into() },
        LogCommand::Flush(3),
    ]
}

/// A running member with ASCII paths, whose open log has the first transaction of epoch 1.
fn running(force_sync: bool) -> (Member, LogWorker) {
    let mut member = Member { name: "ascii", ..Member::new() };
    MemberState::default().save(&member.disk, &member.layout).unwrap();
    let (disk, layout) = (member.disk.shared(), member.layout.clone());
    let options = LogOptions { force_sync, ..log_options() };
    let mut worker = LogWorker::new(disk, layout, options, SnapshotOptions::default(), 0);
    run_batch(&mut worker, joining(&mut member, 1, 0), &mut Vec::new()).unwrap();
    (member, worker)
}

/// A diverged leader's digests are wrong from the first transaction of its epoch.
#[test]
fn a_wrong_first_digest_of_an_epoch_is_no_gap_after_any_crash() {
    for (force_sync, is_in_diff) in [(true, false), (true, true), (false, false), (false, true)] {
        for nth in 1.. {
            let (mut member, mut worker) = running(force_sync);
            let mut commands = joining(&mut member, 2, 7);
            if is_in_diff {
                commands.swap(1, 2);
            }
            member.disk.fail(nth, Fault::PowerCut);
            let is_logged = run_batch(&mut worker, commands, &mut Vec::new()).is_ok();
            member.disk.crash(Unsynced::Kept);
            for start in 1..=2 {
                let (recovered, _, state) = member.dir().open_member(force_sync).unwrap();
                let case = format!("{force_sync}, {is_in_diff}, operation {nth}, start {start}");
                assert_eq!(state.condition, Condition::Intact, "{case}");
                assert!(recovered.last_zxid == 0x2_0000_0001 || !is_logged, "{case}");
            }
            if is_logged {
                break;
            }
        }
    }
}

#[test]
fn the_first_write_of_an_epoch_waits_for_one_fsync() {
    let (mut member, mut worker) = running(true);
    let [accepted, current, append, flush] = joining(&mut member, 2, 0);
    run_batch(&mut worker, [accepted, current], &mut Vec::new()).unwrap();
    let before = member.disk.syncs();
    run_batch(&mut worker, [append, flush], &mut Vec::new()).unwrap();
    assert_eq!(member.disk.syncs() - before, 1);
    member.disk.crash(Unsynced::Lost);
    let watermark = Watermark::load(&member.disk, &member.layout).unwrap();
    assert_eq!(watermark.has_gap(0x1_0000_0001, 0x2_0000_0001), Some(false));
}

#[test]
fn elections_without_writes_do_not_displace_an_epoch_boundary() {
    let (member, mut worker) = running(true);
    let elections = (2..100).map(|epoch| LogCommand::SetCurrentEpoch { epoch, token: 1 });
    run_batch(&mut worker, elections, &mut Vec::new()).unwrap();
    let watermark = Watermark::load(&member.disk, &member.layout).unwrap();
    assert_eq!(watermark.has_gap(0, 0x1_0000_0001), Some(false));
}

#[test]
fn java_may_continue_the_history_in_an_unknown_charset() {
    let mut member = with_own_log();
    member.run_java(2, 7);
    assert_eq!(member.open(), (Condition::Intact, 0x2_0000_0001));
}

#[test]
fn a_missing_end_of_the_log_is_a_gap() {
    let member = with_own_log();
    member.remove_log(1);
    let error = member.dir().load().err().unwrap();
    assert!(matches!(error, StorageError::Gap { last: 0, next: 0x1_0000_0002, .. }), "{error:?}");
    assert!(error.finding().contains("ends at 0x0, but this server had logged 0x100000001"));
}

#[test]
fn the_boundaries_of_a_history_that_java_has_replaced_are_ignored() {
    let mut member = Member::new();
    let (disk, layout) = (member.disk.shared(), member.layout.clone());
    let mut worker = LogWorker::new(disk, layout, log_options(), SnapshotOptions::default(), 0);
    for zxid in [0x1_0000_0001, 0x1_0000_0002, 0x2_0000_0001] {
        let append = LogCommand::Append { zxid, txn: member.create(zxid, 0).into() };
        run_batch(&mut worker, [append, LogCommand::Flush(1)], &mut Vec::new()).unwrap();
    }
    MemberState::default().save(&member.disk, &member.layout).unwrap();
    member.remove_log(1);
    member.tree = DataTree::new(TreeOptions::default());
    (1..=3).for_each(|epoch| member.run_java(epoch, 0));
    assert_eq!(member.open(), (Condition::Intact, 0x3_0000_0001));
}

#[test]
fn an_interrupted_restore_never_replaces_what_java_has_written_since() {
    let mut unfinished = 0;
    for operations in 1.. {
        let mut member = Member::new();
        member.run_java(1, 0);
        member.disk.fail(operations, Fault::PowerCut);
        let restore = Restore { is_member: true, source_epoch: 0 };
        if member.dir().restore(&mut DataTree::new(TreeOptions::default()), restore).is_ok() {
            break;
        }
        member.disk.crash(Unsynced::Kept);
        if ["snapshot.0", "log.100000001"]
            .iter()
            .all(|it| member.disk.stat(&member.path(it)).is_ok())
        {
            unfinished += u32::from(set_aside::is_in_progress(&member.disk, &member.layout));
            member.run_java(2, 0);
            assert_eq!(member.open(), (Condition::Intact, 0x2_0000_0001), "{operations}");
        }
    }
    assert!(unfinished > 0);
}

#[test]
fn a_rollback_to_java_with_an_unknown_charset_is_no_gap() {
    let mut member = Member::new();
    member.run_java(1, 0);
    member.open();
    member.run_java(2, 7);
    assert_eq!([member.open(), member.open()], [(Condition::Intact, 0x2_0000_0001); 2]);
    assert_eq!(MemberState::load(&member.disk, &member.layout).unwrap().foreign_epoch, 2);
}

#[test]
fn a_repair_notices_java_without_a_start_in_between() {
    let mut member = Member::new();
    member.run_java(1, 0);
    assert_eq!(member.dir().state_before_repair().foreign_epoch, 0, "there is no watermark");
    member.open();
    MemberState::default().save(&member.disk, &member.layout).unwrap();
    assert_eq!(member.dir().state_before_repair().foreign_epoch, 0);
    member.run_java(2, 0);
    assert_eq!(member.dir().state_before_repair().foreign_epoch, 2);
    assert_eq!(member.dir().state_during_replacement(2).unwrap().foreign_epoch, 2);
}

#[test]
fn damage_persists_unless_the_digests_show_that_java_has_repaired_it() {
    for (offset, expected) in [(0, Condition::Intact), (7, Condition::Damaged)] {
        let mut member = Member::new();
        member.run_java(1, 0);
        MemberState::damaged().save(&member.disk, &member.layout).unwrap();
        assert_eq!(member.open().0, Condition::Damaged);
        member.run_java(2, offset);
        assert_eq!([member.open().0, member.open().0], [expected; 2]);
    }
}

#[test]
fn a_recovery_order_does_not_apply_to_an_earlier_backup() {
    let mut member = Member::new();
    member.run_java(4, 0);
    member.dir().accept_loss(true, None).unwrap();
    assert_eq!(member.open().0, Condition::Survivor);
    member.remove_log(4);
    member.tree = DataTree::new(TreeOptions::default());
    member.run_java(2, 0);
    assert_eq!(member.open(), (Condition::Intact, 0x2_0000_0001));
}

#[test]
fn a_restart_without_force_sync_is_not_taken_for_another_program() {
    let mut member = Member::new();
    member.run_java(1, 0);
    let foreign_epoch = || member.dir().open_member(false).unwrap().2.foreign_epoch;
    assert_eq!(foreign_epoch(), 1);
    MemberState::default().save(&member.disk, &member.layout).unwrap();
    assert_eq!(foreign_epoch(), 0);
}

/// A member that has logged `own`, and whose logs were then replaced with two other epochs.
fn with_imported_logs(own: &[i64], digest_offset: i64) -> Member {
    let mut member = Member::new();
    MemberState::default().save(&member.disk, &member.layout).unwrap();
    let (disk, layout) = (member.disk.shared(), member.layout.clone());
    let mut worker = LogWorker::new(disk, layout, log_options(), SnapshotOptions::default(), 0);
    for &zxid in own {
        let append = LogCommand::Append { zxid, txn: member.create(zxid, 0).into() };
        run_batch(&mut worker, [append, LogCommand::Flush(1)], &mut Vec::new()).unwrap();
    }
    member.disk.crash(Unsynced::Kept);
    member.remove_log(1);
    (member.tree, member.time) = (DataTree::new(TreeOptions::default()), 1);
    member.run_java(1, 0);
    member.run_java(2, digest_offset);
    member
}

#[test]
fn consistent_imported_files_count_as_restored_despite_a_crash() {
    for operations in 1.. {
        let member = with_imported_logs(&[0x1_0000_0001, 0x5_0000_0001], 0);
        member.disk.fail(operations, Fault::PowerCut);
        if member.dir().open_member(true).is_ok() {
            break;
        }
        member.disk.crash(Unsynced::Lost);
        assert_eq!(member.open(), (Condition::New, 0x2_0000_0001), "{operations}");
    }
    assert_eq!(with_imported_logs(&[0x1_0000_0001], 7).open(), (Condition::Damaged, -1));
}

#[test]
fn a_recovery_keeps_what_the_digests_confirm_against_any_state_file() {
    // Without the copy the logs are foreign. Without the record the first epoch lacks its end.
    for (removed, unconfirmed) in [("lastLog.copy", 0), ("lastLog", 0x1_0000_0001)] {
        for (offset, expected) in [(0, 0x2_0000_0001), (7, unconfirmed)] {
            let member = with_imported_logs(&[0x1_0000_0001, 0x1_0000_0002, 0x2_0000_0001], offset);
            member.disk.remove(&member.layout.snap_dir().join(removed)).unwrap();
            assert_eq!(member.open().0, Condition::Damaged);
            member.dir().accept_loss(true, None).unwrap();
            assert_eq!(member.open(), (Condition::Survivor, expected), "{removed}, {offset}");
        }
    }
}

/// A `memberState` as 793a6fb writes it, without a scope.
fn state_without_scope(condition: Condition, epoch_floor: i64) -> Vec<u8> {
    let body = format!(
        "condition={}\nvoters=\nconfigVersion=0\nepochFloor={epoch_floor}\ndamagedAt=0\nalert=\n",
        condition.name()
    );
    format!("{body}crc32={}\n", crc32fast::hash(body.as_bytes())).into_bytes()
}

/// A member of 793a6fb in epoch 1. `has_joined`: its watermark has that epoch.
fn of_793a6fb(condition: Condition, has_joined: bool) -> Member {
    let mut member = Member::new();
    member.run_java(1, 0);
    if has_joined {
        member.open();
    }
    let path = member.layout.snap_dir().join(member_state::FILE_NAME);
    disk::write_atomically(&member.disk, &path, &state_without_scope(condition, 0)).unwrap();
    member
}

#[test]
fn damage_from_793a6fb_persists_until_java_is_known_to_have_joined_a_later_epoch() {
    assert_eq!(of_793a6fb(Condition::Damaged, true).open(), (Condition::Damaged, -1));

    let mut member = of_793a6fb(Condition::Damaged, true);
    member.run_java(2, 0);
    assert_eq!(member.open(), (Condition::Intact, 0x2_0000_0001));

    // Without an epoch in the watermark, the damage may have been found in epoch 2.
    let mut member = of_793a6fb(Condition::Damaged, false);
    member.run_java(2, 0);
    assert_eq!(member.open(), (Condition::Damaged, -1));
    member.run_java(3, 0);
    assert_eq!(member.open(), (Condition::Intact, 0x3_0000_0001));
}

#[test]
fn a_recovery_order_from_793a6fb_ends_if_java_has_continued_the_log() {
    assert_eq!(of_793a6fb(Condition::Survivor, true).open().0, Condition::Survivor);
    let mut member = of_793a6fb(Condition::Survivor, true);
    member.log_as_java(0x1_0000_0002, 0);
    assert_eq!(member.open(), (Condition::Intact, 0x1_0000_0002));
}

#[test]
fn an_unused_recovery_order_from_793a6fb_ends_if_java_has_synced_since() {
    let root = std::env::temp_dir().join(format!("ironkeeper-order-{}", std::process::id()));
    let layout = Layout::new(&root, None);
    fs::create_dir_all(layout.snap_dir()).unwrap();
    let write = |name, bytes: &[u8], seconds| {
        let path = layout.snap_dir().join(name);
        fs::write(&path, bytes).unwrap();
        let time = UNIX_EPOCH + Duration::from_secs(seconds);
        fs::File::open(path).unwrap().set_modified(time).unwrap();
    };
    let floor = epoch_floor::after_rollback(&RealDisk, &layout, 4);
    write(member_state::FILE_NAME, &state_without_scope(Condition::Survivor, floor), 200);
    let conditions = [(b"4", 100), (b"4", 300), (b"5", 100)].map(|(epoch, written_at)| {
        for name in [epoch::ACCEPTED, epoch::CURRENT] {
            write(name, epoch, written_at);
        }
        MemberState::load(&RealDisk, &layout).unwrap().condition
    });
    fs::remove_dir_all(&root).unwrap();
    assert_eq!(conditions, [Condition::Survivor, Condition::Intact, Condition::Intact]);
}

#[test]
fn trusting_logs_without_a_snapshot_withdraws_only_the_damage_of_a_first_start() {
    for (has_started, expected) in
        [(false, (Condition::Intact, 0x1_0000_0001)), (true, (Condition::Damaged, -1))]
    {
        let mut member = Member::new();
        member.run_java(1, 0);
        if has_started {
            member.open();
        }
        member.disk.remove(&member.layout.snap_dir().join("snapshot.0")).unwrap();
        assert_eq!(member.open(), (Condition::Damaged, -1));
        member.options.trust_empty = true;
        assert_eq!(member.open(), expected);
    }
}

#[test]
fn an_epoch_that_no_leader_could_exceed_is_damage_and_is_not_reported_to_peers() {
    let limit = i64::from(i32::MAX);
    for (stored, expected) in
        [(limit - 1, (Condition::Intact, limit - 1)), (limit, (Condition::Damaged, 0))]
    {
        let mut member = Member::new();
        member.run_java(1, 0);
        epoch::write(&member.disk, &member.layout.snap_dir(), epoch::ACCEPTED, stored).unwrap();
        let (_, epochs, state) = member.dir().open_member(true).unwrap();
        assert_eq!((state.condition, epochs.accepted), expected);
    }
}

#[test]
fn a_reload_gives_up_damaged_data_but_not_inaccessible_data() {
    let member = with_own_log();
    assert_eq!(member.dir().reload().unwrap().last_zxid, 0x1_0000_0001);
    member.disk.make_unreadable(&member.layout.log_dir().join("log.100000001"));
    assert!(matches!(member.dir().reload(), Err(StorageError::Io { .. })));
    member.remove_log(1);
    assert_eq!(member.dir().reload().unwrap().last_zxid, -1);
}

#[test]
fn a_recovery_does_not_discard_a_snapshot_that_it_may_not_read() {
    let mut member = Member::new();
    member.run_java(1, 0);
    member.open();
    member.disk.make_unreadable(&member.layout.snap_dir().join("snapshot.0"));
    let files = member.disk.files();
    assert!(member.dir().accept_loss(true, None).is_err());
    assert!(member.disk.files() == files, "the files have changed");
}

#[test]
fn a_recovery_without_the_recorded_log_keeps_other_logs_only_if_their_digests_match() {
    for (offset, kept) in [(0, 0x1_0000_0001), (7, 0)] {
        let mut member = Member::new();
        member.run_java(1, offset);
        let lost = last_log::LogId::of(RawTxn { zxid: 0x1_0000_0002, bytes: b"" });
        last_log::record(&member.disk, &member.layout, lost, true, Mode::Member).unwrap();
        member.dir().accept_loss(true, None).unwrap();
        assert_eq!(member.open(), (Condition::Survivor, kept));
    }
}

#[test]
fn a_matching_digest_withdraws_an_earlier_mismatch() {
    let mut member = Member::new();
    member.run_java(1, 7);
    assert_eq!(member.dir().load().unwrap().stats.flaw, Some(Flaw::Digest { zxid: 0x1_0000_0001 }));
    member.log_as_java(0x1_0000_0002, 0);
    assert_eq!(member.dir().load().unwrap().stats.flaw, None);
}

#[test]
fn a_disk_error_does_not_let_an_obsolete_restore_replace_what_java_has_written() {
    // The rename that cancels the restore, and its sync. Four operations probe the directories.
    for operations in [5, 6] {
        let mut member = Member::new();
        member.run_java(1, 0);
        member
            .dir()
            .state_during_replacement(1)
            .unwrap()
            .save(&member.disk, &member.layout)
            .unwrap();
        let dir = member.layout.snap_dir();
        let restored = member.disk.peek(&dir.join("snapshot.0")).unwrap();
        member.disk.poke(&dir.join("set-aside.20261219T124102.snapshot.0"), 0, &restored);
        assert!(set_aside::is_in_progress(&member.disk, &member.layout));
        member.run_java(2, 0);
        member.disk.fail(operations, Fault::Io);
        assert!(member.dir().salvage().is_err(), "{operations}");
        assert_eq!(member.open(), (Condition::Intact, 0x2_0000_0001), "{operations}");
    }
}

#[test]
fn a_snapshot_that_may_not_be_read_stops_the_start_and_is_not_recorded_as_damage() {
    let member = with_own_log();
    member.disk.make_unreadable(&member.path("snapshot.0"));
    assert!(matches!(member.dir().open_member(true), Err(StorageError::NoValidSnapshot { .. })));
    assert_eq!(member.state().condition, Condition::Intact);
}

#[test]
fn a_full_disk_does_not_stop_a_start_but_a_broken_one_does() {
    for (fault, starts) in [(Fault::NoSpace, true), (Fault::Io, false)] {
        let member = with_own_log();
        let [before, after] = [(); 2].map(|()| (member.open(), member.disk.ops()).1);
        // The last operation of a start saves the watermark.
        member.disk.fail(after - before, fault);
        assert_eq!(member.dir().open_member(true).is_ok(), starts, "{fault:?}");
    }
}

#[test]
fn a_member_on_a_standalone_servers_backup_skips_the_epochs_that_may_have_followed_it() {
    for (zxid, floor) in [(0, 0), (5, 1 << 16)] {
        let mut member = Member::new();
        member.tree.set_last_zxid(zxid);
        member.save_snapshot(&member.tree);
        member.remove(epoch::ACCEPTED);
        member.remove(epoch::CURRENT);
        assert_eq!((member.open(), member.state().epoch_floor), ((Condition::New, zxid), floor));
    }
}

#[test]
fn a_later_epoch_in_one_file_alone_does_not_withdraw_damage() {
    for name in [epoch::CURRENT, epoch::ACCEPTED] {
        let mut member = Member::new();
        member.run_java(1, 0);
        MemberState::damaged().save(&member.disk, &member.layout).unwrap();
        member.open();
        epoch::write(&member.disk, &member.layout.snap_dir(), name, 9).unwrap();
        assert!(MemberState::forbids_purge(&member.disk, &member.layout), "{name}");
        assert_eq!(member.open(), (Condition::Damaged, -1), "{name}");
    }
}

#[test]
fn trusting_logs_withdraws_no_damage_of_a_member_that_has_served_or_has_a_snapshot() {
    for has_served in [true, false] {
        let mut member = Member::new();
        member.run_java(1, 0);
        let mut state = MemberState::damaged();
        if has_served {
            state.voters = [1, 2, 3].into();
            member.remove("snapshot.0");
        }
        state.save(&member.disk, &member.layout).unwrap();
        member.options.trust_empty = true;
        assert_eq!(member.open(), (Condition::Damaged, -1), "{has_served}");
    }
}

#[test]
fn a_crash_during_a_recovery_never_hides_the_loss() {
    for operations in 1.. {
        let member = with_own_log();
        member.remove_log(1);
        member.disk.fail(operations, Fault::PowerCut);
        if member.dir().accept_loss(true, None).is_ok() {
            assert!(member.state().alert().unwrap().starts_with("Recovery order pending"));
            break;
        }
        member.disk.crash(Unsynced::Kept);
        let (condition, _) = member.open();
        assert!(matches!(condition, Condition::Damaged | Condition::Survivor), "{operations}");
    }
}

#[test]
fn a_recovery_stops_at_a_gap_even_if_the_digests_after_it_match() {
    let within_an_epoch: fn(&mut Member) = |member| {
        member.run_java(1, 0);
        member.tree.set_last_zxid(0x1_0000_0002);
        member.log_as_java(0x1_0000_0003, 0);
    };
    let in_a_corrupt_snapshot: fn(&mut Member) = |member| {
        (1..=2).for_each(|epoch| member.run_java(epoch, 0));
        member.disk.poke(&member.path("snapshot.100000005"), 0, b"ZKSN");
    };
    let before_the_first_log: fn(&mut Member) = |member| {
        member.run_java(2, 0);
        member.remove("snapshot.0");
    };
    let without_a_gap: fn(&mut Member) = |member| {
        (1..=2).for_each(|epoch| member.run_java(epoch, 0));
        member.remove("snapshot.0");
    };
    for (prepare, kept) in [
        (within_an_epoch, 0x1_0000_0001),
        (in_a_corrupt_snapshot, 0x1_0000_0001),
        (before_the_first_log, 0),
        (without_a_gap, 0x2_0000_0001),
    ] {
        let mut member = Member::new();
        prepare(&mut member);
        assert_eq!(member.dir().salvage().unwrap().tree.last_zxid(), kept);
    }
}

#[test]
fn a_digest_mismatch_proves_nothing_about_the_logs_if_the_snapshot_is_ahead_of_them() {
    let (mut member, mut ahead) = (Member::new(), Member::new());
    ahead.create(0x1_0000_0009, 0);
    ahead.tree.set_last_zxid(0);
    member.save_snapshot(&ahead.tree);
    member.run_java(1, 0);
    assert_eq!(member.dir().load().unwrap().stats.flaw, Some(Flaw::Digest { zxid: 0x1_0000_0001 }));

    let lost = last_log::LogId::of(RawTxn { zxid: 0x1_0000_0002, bytes: b"" });
    last_log::record(&member.disk, &member.layout, lost, true, Mode::Member).unwrap();
    assert_eq!(member.dir().salvage().unwrap().tree.last_zxid(), 0x1_0000_0001);
}

#[test]
fn epoch_boundaries_count_unless_a_log_begins_in_an_epoch_that_the_watermark_does_not_know() {
    for (zxid, newest_epoch, has_gap) in
        [(0x1_0000_0004, 2, Some(true)), (0x3_0000_0001, 3, Some(true)), (0x2_0000_0001, 3, None)]
    {
        let (mut member, mut watermark) = (Member::new(), Watermark::default());
        watermark.zxid = zxid;
        watermark.add_boundary(0x1_0000_0004, 0x2_0000_0001);
        watermark.save(&member.disk, &member.layout).unwrap();
        member.run_java(newest_epoch, 0);
        let loaded = Watermark::load_for_replay(&member.disk, &member.layout).unwrap();
        assert_eq!(loaded.has_gap(0x1_0000_0003, 0x2_0000_0001), has_gap, "{zxid:#x}");
    }
}
