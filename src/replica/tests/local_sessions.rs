//! Local sessions that create an ephemeral znode.

use super::*;
use crate::wire::quorum::packet::REQUEST;

const REFUSED: i32 = ErrorCode::EphemeralOnLocalSession as i32;

fn without_upgrades(settings: &mut ReplicaSettings) {
    (settings.local_sessions, settings.local_sessions_upgrading) = (true, false);
}

#[test]
fn a_leader_refuses_an_ephemeral_znode_if_upgrades_are_disabled() {
    let mut bench = leader(without_upgrades);
    let session = bench.open_session();
    bench.request(session, 1, code::CREATE, create_request("/ephemeral", EPHEMERAL));
    bench.request(session, 2, code::CREATE, create_request("/persistent", 0));
    bench.log_done();
    assert_eq!(bench.replies(), [(1, REFUSED), (2, 0)]);
    assert!(!bench.has_znode("/ephemeral"));
}

#[test]
fn a_follower_refuses_an_ephemeral_znode_in_its_turn_if_upgrades_are_disabled() {
    let (mut bench, link) = follower(without_upgrades);
    let session = bench.open_session();
    bench.request(session, 1, code::CREATE, create_request("/persistent", 0));
    bench.request(session, 2, code::CREATE, create_request("/ephemeral", EPHEMERAL));
    assert_eq!(bench.sent(link), [(REQUEST, -1)]);
    assert_eq!(bench.replies(), []);
    bench.hear_commit(link, &record(FIRST, session, 1, create_txn("/persistent")));
    assert_eq!(bench.replies(), [(1, 0), (2, REFUSED)]);
}

#[test]
fn a_create_whose_upgrade_takes_the_last_zxid_is_answered_in_the_next_epoch() {
    let mut bench = leased_leader(|settings| {
        (settings.local_sessions, settings.local_sessions_upgrading) = (true, true);
        settings.last_counter = 2;
    });
    let session = bench.open_session();
    bench.request(session, 1, code::SET_DATA, set_data("/"));
    bench.request(session, 2, code::CREATE, create_request("/ephemeral", EPHEMERAL));
    (0..6).for_each(|_| bench.log_done());
    assert_eq!(bench.replies(), [(1, 0), (2, 0)]);
    assert!(bench.has_logged(epoch_start(EPOCH + 1) + 1));
}
