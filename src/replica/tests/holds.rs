//! Connections that must not be held for the next leader, or not resumed under it.

use super::*;

fn closes(told: &[ToIo], wanted: ConnId) -> bool {
    told.iter().any(|it| matches!(it, ToIo::Close { conn, .. } if *conn == wanted))
}

#[test]
fn a_connection_is_not_held_if_its_barrier_was_answered_before_an_earlier_write() {
    let (mut bench, link) = leased_follower(|_| {});
    let session = bench.open_session_through(link, FIRST);
    bench.request(session, 1, code::CREATE, create_request("/a", 0));
    let conn = ConnId(8);
    bench.resume_on(conn, session, generate_password(session));
    bench.hear_revalidated(link, session);
    bench.hear(link, QuorumPacket::bare(packet::SYNC, 0));
    bench.hear_commit(link, &record(FIRST + 1, session, 1, create_txn("/a")));
    assert!(!closes(&bench.told(), conn));
    bench.lose(link);
    assert!(closes(&bench.told(), conn));
}

#[test]
fn a_leader_that_serves_no_clients_closes_its_held_connections() {
    let change = |it: &mut ReplicaSettings| (it.leader_serves, it.local_sessions) = (false, true);
    let (mut bench, link) = leased_follower(change);
    bench.open_session();
    bench.hear(link, QuorumPacket::bare(packet::TRANSFER, 2));
    bench.log_done();
    bench.step(Event::LearnerConnected { link: LEARNER });
    let info = learner_info(packet::FOLLOWERINFO, 1);
    bench.hear(LEARNER, QuorumPacket { zxid: epoch_start(EPOCH), ..info });
    bench.log_done();
    bench.hear(LEARNER, QuorumPacket::new(packet::ACKEPOCH, 0, 1i32.to_be_bytes()));
    (0..2).for_each(|_| bench.log_done());
    assert!(bench.told().is_empty());
    bench.hear(LEARNER, QuorumPacket::bare(packet::ACK, epoch_start(EPOCH + 1)));
    bench.log_done();
    assert!(bench.replica().role_serves());
    assert!(matches!(bench.told()[..], [ToIo::CloseAll { .. }]));
    assert!(bench.serve_orders().is_empty());
}
