//! Votes of servers that may belong to another ensemble.

use super::*;
use crate::wire::data_report::{Condition, DataReport};
use crate::wire::identity::{Ensemble, EnsembleId, Identity};

/// Whether the membership in this vote replaces the server's own.
fn adopts(bench: &mut Bench, from: i64, notification: Notification) -> bool {
    bench.step(Event::Vote { from, notification });
    bench.replica().membership().version == FIRST
}

/// A clone's pod can get an address that the original still dials. Java sends no identity.
#[test]
fn with_initial_lines_a_membership_without_a_common_server_is_ignored() {
    let ours = THREE.replace("version=0", &format!("version={FIRST:x}"));
    let clone = ours.replace("=h", "=clone");
    let start = |is_initial, proposed: Option<&str>| {
        let proposed = proposed.map(|text| Arc::new(QuorumConfig::parse(text, false).unwrap()));
        let change = |it: &mut ReplicaSettings| it.quorum.as_mut().unwrap().last_seen = proposed;
        Bench::prepared(2, THREE, change, |it, _| it.with_initial_membership(is_initial))
    };
    for (mut bench, theirs, expected) in [
        (start(true, None), &clone, false),
        (start(true, None), &ours, true),
        (start(false, None), &clone, true),
        (start(true, Some(&clone)), &clone, true),
    ] {
        assert_eq!(adopts(&mut bench, 1, ballot(1, ServerState::Looking, theirs)), expected);
    }
}

/// Only data shows that a server which the other membership lacks belongs to an ensemble already.
#[test]
fn with_initial_lines_only_an_empty_server_adopts_a_membership_that_lacks_it() {
    let theirs = format!("server.1=other1:1:2\nserver.3=other3:1:2\nversion={FIRST:x}");
    for zxid in [0, 1] {
        let prepare = |it, tree: &mut _| with_log(0, zxid)(it, tree).with_initial_membership(true);
        let mut bench = Bench::prepared(2, THREE, |_| {}, prepare);
        assert_eq!(adopts(&mut bench, 1, ballot(1, ServerState::Looking, &theirs)), zxid == 0);
    }
}

/// Server 4 was added after this server's lines were written, and is the only one left with data.
#[test]
fn an_empty_server_accepts_an_unlisted_survivor_that_lists_a_quorum_of_its_voters() {
    let four = format!("server.4=h4:1:2\n{}", THREE.replace("=0", &format!("={FIRST:x}")));
    let one_in_common = four.replace("h1", "other1").replace("h3", "other3");
    for (condition, members, expected) in [
        (Condition::Survivor, &four, true),
        (Condition::LossAccepted, &four, true),
        (Condition::Intact, &four, false),
        (Condition::Survivor, &one_in_common, false),
    ] {
        let prepare = |mut replica, _: &mut _| {
            set_identity(&mut replica, None, 2);
            replica
        };
        let mut bench = Bench::prepared(2, THREE, |_| {}, prepare);
        let address = Identity::take_from(&mut bench.last_vote()).unwrap().address;
        let ensemble = Ensemble { id: EnsembleId(7), epoch: 1, is_committed: true, previous: None };
        let survivor = Identity {
            sid: 4,
            current_epoch: EPOCH,
            ensemble: Some(ensemble),
            receiver_address: Some(address),
            ..Identity::default()
        };
        let mut vote = ballot(4, ServerState::Looking, members);
        survivor.attach_to(&mut vote);
        DataReport { condition, zxid: FIRST, ..DataReport::default() }.attach_to(&mut vote);
        assert_eq!(adopts(&mut bench, 4, vote), expected, "{condition:?}");
    }
}
