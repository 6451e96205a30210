//! A learner whose leader sends what the protocol does not allow.

use super::*;
use crate::wire::data_report::Condition;

const INVALID: &str = "server.1=no-ports";

fn commit_reconfig(bench: &mut Bench, link: LinkId, text: &str, leader: i64) {
    bench.hear(link, proposal(FIRST, reconfig_txn(text)));
    assert!(!bench.has_closed(link));
    bench.hear(link, QuorumPacket::new(packet::COMMIT_AND_ACTIVATE, FIRST, leader.to_be_bytes()));
}

/// The next DIFF would have the same gap.
#[test]
fn a_gap_in_the_proposals_makes_the_next_sync_a_snapshot() {
    let (mut bench, link) = follower(|_| {});
    bench.hear_commit(link, &record(FIRST, 1, 1, create_txn("/a")));
    bench.hear(link, proposal(FIRST + 2, create_txn("/c")));
    assert!(bench.has_closed(link) && !bench.has_logged(FIRST + 2));
    bench.look_again(tree_with(FIRST, &["/a"]));
    let link = bench.follow();
    assert_eq!(bench.sent(link).last(), Some(&(packet::ACKEPOCH, -1)));
}

#[test]
fn a_follower_whose_leader_reuses_a_zxid_abstains_and_avoids_that_epoch_for_a_while() {
    let (mut bench, link) = follower(|_| {});
    bench.hear_commit(link, &record(FIRST, 1, 1, create_txn("/a")));
    bench.hear(link, proposal(FIRST, create_txn("/b")));
    assert!(bench.has_closed(link));
    bench.look_again(tree_with(FIRST, &["/a"]));
    assert_eq!(bench.voted_for(), -1);
    let link = bench.follow();
    assert!(bench.has_closed(link));
    bench.look_again(tree_with(FIRST, &["/a"]));
    bench.wait(10_000);
    let link = bench.follow();
    assert!(bench.has_sent(link, packet::ACKEPOCH));
}

#[test]
fn a_snapshot_from_a_later_epoch_than_its_leaders_leaves_the_learner_intact() {
    let mut bench = Bench::new(2, THREE);
    let link = bench.follow();
    bench.hear_snapshot(link, tree_with(epoch_start(EPOCH + 1), &["/a"]));
    assert!(bench.has_closed(link) && !bench.has_znode("/a"));
    assert_eq!(bench.condition(), Condition::Intact);
}

#[test]
fn a_snap_packet_without_a_tree_is_never_acknowledged() {
    let mut bench = Bench::new(2, THREE);
    let link = bench.follow();
    bench.hear(link, QuorumPacket::bare(packet::SNAP, FIRST));
    bench.finish_sync(link);
    assert!(bench.has_closed(link) && !bench.has_sent(link, packet::ACK));
}

#[test]
fn an_unrequested_sync_does_not_answer_a_later_one() {
    let (mut bench, link, session) = observer_with_client();
    bench.hear(link, QuorumPacket::bare(packet::SYNC, 0));
    bench.request(session, 1, code::SYNC, exists_request("/"));
    assert_eq!(bench.replies(), []);
    bench.hear(link, QuorumPacket::bare(packet::SYNC, 0));
    assert_eq!(bench.replies(), [(1, 0)]);
}

#[test]
fn a_revalidation_that_was_not_requested_ends_the_link_and_admits_no_client() {
    for is_waiting in [false, true] {
        let (mut bench, link) = follower(|_| {});
        if is_waiting {
            bench.greet(SESSION);
        }
        bench.hear_revalidated(link, SESSION + 1);
        assert!(bench.has_closed(link));
        assert!(matches!(bench.told()[..], [ToIo::CloseAll { .. }]));
    }
}

#[test]
fn a_malformed_identity_is_ignored() {
    let mut bench = Bench::prepared(2, THREE, |_| {}, with_identity);
    let link = bench.follow();
    bench.hear(link, QuorumPacket::new(packet::IDENTITY, 0, *b"1 2 three"));
    bench.hear(link, QuorumPacket::bare(packet::DIFF, 0));
    bench.finish_sync(link);
    assert_eq!(bench.serve_orders(), [false]);
}

/// It cannot know which quorums the leader now uses.
#[test]
fn an_invalid_configuration_ends_the_link_once_it_is_committed() {
    let (mut bench, link) = follower(|_| {});
    commit_reconfig(&mut bench, link, INVALID, 1);
    assert!(bench.has_closed(link));
    assert!(!bench.log_commands().any(|it| matches!(it, LogCommand::Members(_))));
}

#[test]
fn an_invalid_configuration_in_a_sync_leaves_the_membership_as_it_is() {
    let mut bench = Bench::new(2, THREE);
    let link = bench.follow();
    bench.hear(link, QuorumPacket::bare(packet::DIFF, 0));
    bench.hear_commit(link, &record(FIRST, 1, 1, reconfig_txn(INVALID)));
    bench.hear(link, QuorumPacket::new(packet::NEWLEADER, epoch_start(EPOCH), INVALID.as_bytes()));
    bench.log_done();
    bench.hear(link, QuorumPacket::bare(packet::UPTODATE, -1));
    assert_eq!(bench.serve_orders(), [false]);
    assert_eq!(bench.replica().report().quorum_size, Some(3));
}

#[test]
fn a_designated_leader_that_is_no_member_leads_to_an_election() {
    let (mut bench, link) = follower(|_| {});
    commit_reconfig(&mut bench, link, &config("participant", FIRST), 9);
    bench.log_done();
    let vote = bench.last_vote();
    assert_eq!((vote.state, vote.leader), (ServerState::Looking, 2));
    assert!(!bench.dials());
}
