//! What a learner accepts in each phase. Its log ends at 1:5, and the leader has epoch 2.

use super::*;
use crate::wire::quorum::packet::{
    ACK, COMMIT, DIFF, INFORM, LEADERINFO, NEWLEADER, PING, PROPOSAL, SNAP, UPTODATE,
};
use crate::wire::txn::{SetDataTxn, TxnHeader, TxnRecord};

const LAST: i64 = 0x1_0000_0005;
const START: i64 = 0x2_0000_0000;

fn bare(kind: i32, zxid: i64) -> QuorumPacket {
    QuorumPacket::bare(kind, zxid)
}

fn with_txn(kind: i32, zxid: i64, txn: Txn) -> QuorumPacket {
    let header = TxnHeader { client_id: 7, cxid: 1, zxid, time: 0, op: txn.op() };
    QuorumPacket::new(kind, zxid, TxnRecord { header, txn, digest: None }.to_bytes())
}

fn delete(kind: i32, zxid: i64) -> QuorumPacket {
    with_txn(kind, zxid, Txn::Delete("/a".into()))
}

/// A learner that an ordinary sync has brought to `phase`.
fn learner_in(phase: Phase, observer: bool) -> LearnerCore {
    let settings = LearnerSettings {
        my_id: 2,
        observer,
        tick_ms: 100,
        init_limit: 10,
        sync_limit: 5,
        config_version: 0,
        has_oracle: false,
        voted_epoch: 0,
    };
    let log = LogState {
        accepted_epoch: 1,
        current_epoch: 1,
        last_logged: LAST,
        last_zxid: LAST,
        needs_snapshot: false,
    };
    let out = &mut Vec::new();
    let mut core = LearnerCore::new(settings, log, 0, out);
    while core.phase != phase {
        match core.phase {
            Phase::AwaitsLeaderInfo => core.packet(bare(LEADERINFO, START), 0, out),
            Phase::AcceptingEpoch => core.accepted_epoch_durable(out),
            Phase::AwaitsSync => core.packet(bare(DIFF, LAST), 0, out),
            Phase::Syncing => core.packet(bare(NEWLEADER, START), 0, out),
            Phase::AcksNewLeader => core.current_epoch_durable(out),
            Phase::AwaitsUpToDate => core.packet(bare(UPTODATE, -1), 0, out),
            Phase::Serving | Phase::Ended => panic!("{out:?}"),
        }
    }
    core
}

fn outputs(core: &mut LearnerCore, packet: QuorumPacket) -> Vec<LearnerOutput> {
    let mut out = Vec::new();
    core.packet(packet, 0, &mut out);
    out
}

/// Asserts that the learner leaves, and neither stores nor acknowledges anything.
#[track_caller]
fn assert_leaves(core: &mut LearnerCore, packet: QuorumPacket, expected: &str) {
    let out = outputs(core, packet);
    let [LearnerOutput::StepDown { reason }] = &out[..] else { panic!("{expected}: {out:?}") };
    assert!(reason.contains(expected), "{reason}");
}

#[test]
fn a_packet_out_of_turn_or_range_ends_the_role_without_any_effect() {
    let beyond = epoch_start(LAST_EPOCH + 1);
    for (phase, packet, reason) in [
        (Phase::AwaitsLeaderInfo, bare(NEWLEADER, START), "expected LEADERINFO"),
        (Phase::AwaitsLeaderInfo, bare(LEADERINFO, beyond), "epoch out of range"),
        (Phase::AcceptingEpoch, delete(PROPOSAL, LAST + 1), "premature PROPOSAL"),
        (Phase::AwaitsSync, bare(NEWLEADER, START), "expected DIFF, TRUNC or SNAP"),
        (Phase::Syncing, bare(NEWLEADER, epoch_start(3)), "unexpected NEWLEADER"),
        (Phase::Syncing, bare(UPTODATE, -1), "unexpected UPTODATE"),
        (Phase::AcksNewLeader, bare(UPTODATE, -1), "unexpected UPTODATE"),
        (Phase::Serving, bare(NEWLEADER, START), "unexpected NEWLEADER"),
        (Phase::Serving, bare(ACK, START + 1), "unexpected ACK"),
        (Phase::Serving, bare(COMMIT, START + 1), "Committing 0x200000001"),
    ] {
        let mut core = learner_in(phase, false);
        assert_leaves(&mut core, packet, reason);
        assert!(!core.leader_reuses_zxids(), "{reason}");
        assert_eq!(outputs(&mut core, delete(PROPOSAL, START + 1)), [], "{reason}");
    }
}

#[test]
fn a_leader_that_reuses_zxids_is_refused_for_the_rest_of_its_epoch() {
    for (phase, packet) in [
        (Phase::AwaitsSync, bare(SNAP, epoch_start(3) + 1)),
        (Phase::AwaitsSync, bare(SNAP, -1)),
        (Phase::Serving, delete(PROPOSAL, LAST)),
    ] {
        let mut core = learner_in(phase, false);
        assert_leaves(&mut core, packet, "Leader reuses zxids");
        assert!(core.leader_reuses_zxids());
    }
    let [mut same, mut later] = [(); 2].map(|()| {
        let mut core = learner_in(Phase::AwaitsLeaderInfo, false);
        core.set_rejected_epoch(Some(2));
        core
    });
    assert_leaves(&mut same, bare(LEADERINFO, START), "Leader reuses zxids");
    let out = outputs(&mut later, bare(LEADERINFO, epoch_start(3)));
    assert_eq!(out, [LearnerOutput::SetAcceptedEpoch(3)]);
}

/// A sync may repeat a transaction, and Java reuses a zxid for a request that it cannot decode.
#[test]
fn a_harmless_repetition_is_neither_logged_nor_applied_again() {
    for (phase, observer, packet) in [
        (Phase::Syncing, false, delete(PROPOSAL, LAST)),
        (Phase::Syncing, true, delete(INFORM, LAST)),
        (Phase::Serving, false, with_txn(PROPOSAL, LAST, Txn::Error(-5))),
        (Phase::Serving, true, with_txn(INFORM, LAST, Txn::Error(-5))),
        (Phase::Serving, false, bare(COMMIT, LAST)),
    ] {
        assert_eq!(outputs(&mut learner_in(phase, observer), packet), [], "{phase:?}");
    }
}

#[test]
fn a_learner_that_has_left_acknowledges_and_reports_nothing_more() {
    let mut core = learner_in(Phase::AcceptingEpoch, false);
    assert_leaves(&mut core, bare(PING, START), "premature PING");
    let mut out = Vec::new();
    core.accepted_epoch_durable(&mut out);
    core.tick(60_000, &mut out);
    assert_eq!(out, []);
}

#[test]
fn the_progress_of_a_transfer_counts_as_contact_only_until_the_learner_serves() {
    for (phase, heard) in [(Phase::AwaitsSync, 400), (Phase::Serving, 0)] {
        let mut core = learner_in(phase, false);
        core.progress(400);
        assert_eq!(core.heard(), heard, "{phase:?}");
    }
}

#[test]
fn the_tree_is_given_up_only_before_the_sync_has_begun() {
    let mut waiting = learner_in(Phase::AwaitsSync, false);
    assert!(waiting.give_up_tree() && waiting.tree_in_doubt());
    assert_leaves(&mut waiting, bare(DIFF, LAST), "asked for SNAP");
    for phase in [Phase::AcceptingEpoch, Phase::Syncing, Phase::Serving] {
        let mut core = learner_in(phase, false);
        assert!(!core.give_up_tree() && !core.tree_in_doubt(), "{phase:?}");
    }
}

/// In copied data, a reconfiguration in the history names the servers of the original ensemble.
#[test]
fn a_reconfiguration_in_a_sync_is_pending_unless_something_has_replaced_it() {
    for (what, config_version, zxid, is_pending) in [
        ("a later one than the committed", LAST, LAST + 1, true),
        ("an earlier one than the committed", LAST + 2, LAST + 1, false),
        ("one before the server lines", 0, LAST + 1, false),
        ("one of this leader", 0, START + 1, true),
    ] {
        let mut core = learner_in(Phase::Syncing, false);
        core.settings.config_version = config_version;
        let (path, data) = ("/zookeeper/config".into(), Some(b"text".as_slice().into()));
        let reconfig = Txn::Reconfig(SetDataTxn { path, data, version: -1 });
        let out = outputs(&mut core, with_txn(PROPOSAL, zxid, reconfig));
        assert_eq!(out[0] == LearnerOutput::LastSeenConfig("text".into()), is_pending, "{what}");
        assert!(matches!(out.last(), Some(LearnerOutput::Append { .. })), "{what}");
    }
}
