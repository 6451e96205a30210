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
    let readable = Acl::open_unsafe().into_iter().map(|it| Acl { perms: 1, ..it }).collect();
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
