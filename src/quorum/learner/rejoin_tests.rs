//! A follower rejoins the leader of epoch 1 with proposals 2 to 4 in its log, of which the leader
//! has committed the first.

use super::*;
use crate::wire::quorum::PROTOCOL_VERSION;
use crate::wire::{TxnHeader, TxnRecord};

fn zxid(counter: i64) -> i64 {
    epoch_start(1) + counter
}

fn logged(counter: i64, session: i64) -> EncodedTxn {
    let txn = Txn::Error(0);
    let header =
        TxnHeader { client_id: session, cxid: 1, zxid: zxid(counter), time: 0, op: txn.op() };
    EncodedTxn::parse(TxnRecord { header, txn, digest: None }.to_bytes().into()).unwrap()
}

fn proposal(counter: i64, session: i64) -> QuorumPacket {
    QuorumPacket::new(packet::PROPOSAL, zxid(counter), logged(counter, session).into_bytes())
}

/// Returns the follower once `currentEpoch` is durable, and its outputs since TRUNC.
fn rejoined() -> (LearnerCore, Vec<LearnerOutput>) {
    let settings = LearnerSettings {
        my_id: 2,
        observer: false,
        tick_ms: 100,
        init_limit: 10,
        sync_limit: 5,
        config_version: 0,
        has_oracle: false,
        voted_epoch: 1,
    };
    let log = LogState {
        accepted_epoch: 1,
        current_epoch: 1,
        last_logged: zxid(4),
        last_zxid: zxid(4),
        needs_snapshot: false,
    };
    let mut out = Vec::new();
    let mut core = LearnerCore::new(settings, log, 0, &mut out);
    let version = PROTOCOL_VERSION.to_be_bytes().to_vec();
    core.packet(QuorumPacket::new(packet::LEADERINFO, zxid(0), version), 0, &mut out);
    out.clear();
    core.restore_uncommitted((2..=4).map(|counter| logged(counter, 7)));
    core.packet(QuorumPacket::bare(packet::TRUNC, zxid(2)), 0, &mut out);
    core.packet(QuorumPacket::bare(packet::NEWLEADER, zxid(0)), 0, &mut out);
    core.current_epoch_durable(&mut out);
    (core, out)
}

fn ack(counter: i64) -> LearnerOutput {
    LearnerOutput::Send(QuorumPacket::bare(packet::ACK, zxid(counter)))
}

fn commit(counter: i64) -> LearnerOutput {
    LearnerOutput::Commit(logged(counter, 7))
}

#[test]
fn proposals_are_acknowledged_without_a_write_once_the_leader_has_repeated_them() {
    let (mut core, mut out) = rejoined();
    core.packet(proposal(3, 7), 0, &mut out);
    assert_eq!(std::mem::take(&mut out), [commit(2), LearnerOutput::SetCurrentEpoch(1)]);
    core.packet(proposal(4, 7), 0, &mut out);
    core.packet(QuorumPacket::bare(packet::COMMIT, zxid(3)), 0, &mut out);
    assert_eq!(out, [ack(0), ack(3), ack(4), commit(3)]);
}

#[test]
fn nothing_is_acknowledged_or_applied_if_the_leader_has_other_proposals() {
    let skipping_commit = QuorumPacket::bare(packet::COMMIT, zxid(3));
    for packet in [proposal(3, 8), proposal(4, 7), skipping_commit] {
        let (mut core, _) = rejoined();
        let (mut out, is_proposal) = (Vec::new(), packet.kind == packet::PROPOSAL);
        core.packet(packet, 0, &mut out);
        assert!(matches!(out[..], [LearnerOutput::StepDown { .. }]), "{out:?}");
        assert_eq!(core.tree_in_doubt(), is_proposal);
    }
}

#[test]
fn an_interrupted_sync_returns_all_uncommitted_proposals() {
    let (mut core, mut out) = rejoined();
    core.packet(proposal(3, 7), 0, &mut out);
    let zxids = Vec::from_iter(core.into_uncommitted().map(|txn| txn.header().zxid));
    assert_eq!(zxids, [zxid(3), zxid(4)]);
}
