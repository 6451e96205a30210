//! Which requests a server answers itself, and which transaction answers the others.

use super::*;
use crate::wire::quorum::ForwardedRequest;

#[test]
fn a_standalone_server_answers_a_sync_after_the_earlier_writes_of_all_sessions() {
    let mut bench = leader(standalone);
    let sessions = [bench.open_session(), bench.open_session()];
    bench.request(sessions[0], 1, code::SET_DATA, set_data("/"));
    bench.request(sessions[1], 2, code::SYNC, exists_request("/"));
    assert_eq!(bench.replies(), []);
    bench.log_done();
    assert_eq!(bench.replies(), [(1, 0), (2, 0)]);
}

#[test]
fn a_flush_is_acknowledged_once_unless_the_leader_runs_java() {
    use crate::wire::quorum::{LeaderInfo, PacketBatch};
    for (epoch_before, acknowledged) in
        [(Some(0), FIRST + 2..=FIRST + 2), (None, FIRST..=FIRST + 2)]
    {
        let mut bench = Bench::new(2, THREE);
        bench.hear_of_leader(0);
        let link = bench.connect_silently();
        let info = LeaderInfo {
            protocol_version: PROTOCOL_VERSION,
            epoch_before,
            last_proposed: epoch_before,
        };
        bench
            .hear(link, QuorumPacket::new(packet::LEADERINFO, epoch_start(EPOCH), info.to_bytes()));
        bench.log_done();
        bench.sync(link);
        let proposals = [0, 1, 2].map(|n| proposal(FIRST + n, Txn::Error(-101)));
        bench.step(Input::Link { link, event: LinkEvent::packets(proposals) });
        let Some(LogOrder::Send { bytes, .. }) = bench.host.out.log.pop() else { panic!("no ACK") };
        let acks = Vec::from_iter(PacketBatch::from_encoded(bytes).packets());
        assert_eq!(
            acks,
            Vec::from_iter(acknowledged.map(|zxid| QuorumPacket::bare(packet::ACK, zxid)))
        );
    }
}

/// Its client would take that for the success of its write.
#[test]
fn the_close_of_a_session_does_not_answer_a_write_with_the_same_xid() {
    let (mut bench, link) = follower(|_| {});
    let session = bench.open_session_through(link, FIRST);
    bench.request(session, 1, code::SET_DATA, set_data("/"));
    bench.hear_commit(link, &record(FIRST + 1, session, 1, Txn::CloseSession(None)));
    let told = bench.told();
    assert!(matches!(told[..], [ToIo::Close { reason: CloseReason::SessionExpired, .. }]));
}

#[test]
fn with_the_eager_acl_check_a_follower_forwards_only_permitted_writes() {
    let (mut bench, link) = follower(|settings| settings.eager_acl_check = true);
    let session = bench.open_session_through(link, FIRST);
    let readable = Acl::world(1).into();
    let create = CreateTxn { path: "/a".into(), acl: readable, ..CreateTxn::default() };
    bench.hear_commit(link, &record(FIRST + 1, 1, 1, Txn::Create(create)));
    bench.request(session, 1, code::SET_DATA, set_data("/a"));
    assert_eq!(bench.replies(), [(1, ErrorCode::NoAuth as i32)]);
    assert!(!bench.has_sent(link, packet::REQUEST));
    bench.request(session, 2, code::SET_DATA, set_data("/"));
    assert!(bench.has_sent(link, packet::REQUEST));
}

#[test]
fn an_observer_master_relays_the_answer_to_an_observers_sync() {
    let (mut bench, link) = follower(as_observer_master);
    bench.sync_observer(4);
    let body = exists_request("/");
    let sync = ForwardedRequest { session_id: SESSION, cxid: 1, op: code::SYNC, body: &body };
    bench.hear(LEARNER, QuorumPacket::new(packet::REQUEST, -1, sync.to_bytes()));
    assert!(bench.has_sent(link, packet::REQUEST) && !bench.has_sent(LEARNER, packet::SYNC));
    bench.hear(link, QuorumPacket::bare(packet::SYNC, 0));
    assert!(bench.has_sent(LEARNER, packet::SYNC));
}
