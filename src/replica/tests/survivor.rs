//! A server on which the operator has run `ironkeeper recover`.

use super::*;
use crate::wire::data_report::Condition;

fn leading_alone() -> Bench {
    let state = in_condition(Condition::Survivor);
    let prepare = |it: Setup, tree: &mut _| with_failover(it.with_member_state(state), tree);
    let mut bench = Bench::prepared(2, THREE, |_| {}, prepare);
    bench.wait(2_900);
    assert!(!bench.leads(), "running peers get time to answer");
    bench.wait(400);
    bench.establish_alone();
    bench
}

#[test]
fn a_survivor_commits_writes_alone_and_raises_an_alert() {
    let mut bench = leading_alone();
    let session = bench.open_session();
    bench.wait(1_000);
    bench.request(session, 1, code::CREATE, create_request("/a", 0));
    bench.log_done();
    assert_eq!(bench.replies(), [(1, 0)]);
    assert!(bench.replica().member_state().alert.starts_with("Leading without a quorum"));
}

/// Peers would follow it on its own word, and it accepts no learners.
#[test]
fn a_survivor_that_leads_alone_does_not_claim_a_quorum() {
    let status = leading_alone().vote_to(1).extensions.status.unwrap();
    assert!(!status.can_lead);
}

#[test]
fn a_survivor_stands_for_election_once_a_quorum_is_reachable() {
    let mut bench = leading_alone();
    bench.vote(1, ServerState::Looking, None);
    assert!(!bench.replica().role_serves());
    bench.log_done();
    assert_eq!(bench.last_vote().state, ServerState::Looking);
    assert_eq!(bench.condition(), Condition::LossAccepted);
}
