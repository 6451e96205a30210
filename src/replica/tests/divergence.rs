//! A learner whose history is not its leader's.

use super::*;
use crate::wire::TxnDigest;
use crate::wire::data_report::Condition;

fn sets_files_aside(bench: &Bench) -> bool {
    bench.log_commands().any(|it| matches!(it, LogCommand::ReplaceHistory { .. }))
}

/// Server 2 has `/a` at version 0, and gets a DIFF without a digest.
fn in_java_diff() -> (Bench, LinkId) {
    let prepare = |replica, tree: &mut _| {
        apply(tree, FIRST, &create_txn("/a"));
        with_log(EPOCH, FIRST)(replica, tree)
    };
    let mut bench = Bench::prepared(2, THREE, |_| {}, prepare);
    let link = bench.follow();
    bench.hear(link, QuorumPacket::bare(packet::DIFF, FIRST + 2));
    (bench, link)
}

fn write_of(version: i32) -> Txn {
    Txn::SetData(SetDataTxn { path: "/a".into(), data: None, version })
}

#[test]
fn a_java_diff_with_a_gap_or_a_malformed_transaction_is_no_proof_of_divergence() {
    let malformed = QuorumPacket::new(packet::PROPOSAL, FIRST + 1, [0; 3]);
    for packet in [proposal(FIRST + 2, write_of(2)), malformed] {
        let (mut bench, link) = in_java_diff();
        bench.hear(link, packet);
        assert!(bench.has_closed(link) && !bench.reload_ordered());
    }
}

/// The write would overwrite any difference between the two trees.
#[test]
fn a_java_diff_is_not_logged_if_it_was_prepared_on_another_version_of_a_znode() {
    for (version, is_logged) in [(1, true), (2, false)] {
        let (mut bench, link) = in_java_diff();
        bench.hear(link, proposal(FIRST + 1, write_of(version)));
        assert_eq!((bench.has_logged(FIRST + 1), bench.has_closed(link)), (is_logged, !is_logged));
    }
}

/// A Java leader computes the digests of non-ASCII paths in a charset that this server cannot know.
#[test]
fn a_follower_stays_if_digests_still_differ_after_a_snapshot_of_the_same_leader() {
    let paths = ["/ä", "/b", "/c", "/d", "/e", "/f"];
    let mut bench = Bench::new(2, THREE);
    let mut has_snapshot = false;
    let hear_next = |bench: &mut Bench, link, known: usize| {
        let digest = Some(TxnDigest { version: 2, digest: 7 });
        let create = record(FIRST + known as i64, 1, 1, create_txn(paths[known]));
        bench.hear_commit(link, &TxnRecord { digest, ..create });
    };
    for known in 0..paths.len() - 1 {
        bench.hear_of_leader(EPOCH);
        let link = bench.connect();
        let tree = tree_with(FIRST, &paths[..known]);
        if bench.sent(link).last() == Some(&(packet::ACKEPOCH, tree.last_zxid())) {
            bench.hear(link, QuorumPacket::bare(packet::DIFF, tree.last_zxid()));
        } else {
            bench.hear_snapshot(link, tree);
            has_snapshot = true;
        }
        bench.finish_sync(link);
        bench.step(Event::SnapshotDone { zxid: 0 });
        hear_next(&mut bench, link, known);
        assert_eq!(bench.has_closed(link), !has_snapshot);
        assert_eq!(bench.condition(), Condition::Intact, "such a digest proves nothing");
        if has_snapshot {
            hear_next(&mut bench, link, known + 1);
            return assert!(bench.has_znode(paths[known + 1]) && !bench.has_closed(link));
        }
        bench.look_again(tree_with(FIRST, &paths[..=known]));
    }
    panic!("no snapshot was requested");
}

/// The order skips epochs, so this server would win the next election with its old data.
#[test]
fn a_recovery_order_is_revoked_by_a_leader_that_a_quorum_has_established() {
    let zxid = epoch_start(EPOCH + 5) + 1;
    for (established, condition, vote) in
        [(EPOCH, Condition::Damaged, -1), (0, Condition::LossAccepted, zxid)]
    {
        let state = in_condition(Condition::LossAccepted);
        let prepare =
            |it, tree: &mut _| with_log(EPOCH + 5, zxid)(it, tree).with_member_state(state);
        let mut bench = Bench::prepared(2, THREE, |_| {}, prepare);
        bench.hear_of_leader(established);
        let link = bench.connect();
        assert!(bench.has_closed(link));
        bench.look_again(tree_with(zxid, &["/a"]));
        assert_eq!((bench.condition(), bench.voted_for()), (condition, vote));
    }
}

/// A former standalone server with two znodes gets the snapshot of a leader with other ones.
fn standalone_data_meets(paths: &[&str]) -> (Bench, LinkId) {
    let prepare = |replica, tree: &mut DataTree| {
        *tree = *tree_with(1, &["/a", "/b"]);
        with_log(0, 2)(replica, tree)
    };
    let mut bench = Bench::prepared(2, THREE, |_| {}, prepare);
    bench.hear_of_leader(EPOCH);
    let link = bench.connect();
    bench.hear_snapshot(link, tree_with(FIRST, paths));
    (bench, link)
}

#[test]
fn standalone_data_is_kept_against_a_leader_with_fewer_znodes() {
    let (mut bench, link) = standalone_data_meets(&["/x"]);
    assert!(bench.has_closed(link) && !sets_files_aside(&bench));
    bench.look_again(tree_with(1, &["/a", "/b"]));
    bench.hear_of_leader(EPOCH);
    assert!(!bench.dials());
}

#[test]
fn standalone_data_is_set_aside_for_a_leader_with_as_many_znodes() {
    let (bench, link) = standalone_data_meets(&["/x", "/y"]);
    assert!(!bench.has_closed(link) && sets_files_aside(&bench));
    assert!(bench.has_znode("/x") && !bench.has_znode("/a"));
}
