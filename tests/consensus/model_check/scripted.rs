//! Single executions of the model that are too long for a search, under the same checks.

use super::Search;
use super::clients::Host;
use super::ensemble::{Direction, Ensemble, SERVERS, Scenario, Step};

/// Whether a step is neither a fault, nor the end of one, nor the passing of time.
fn is_progress(step: &Step) -> bool {
    !step.is_optional() && !matches!(step, Step::Heal | Step::Timeout)
}

/// Java's acknowledgement of NEWLEADER establishes the leader, but is none of the ID.
#[test]
fn an_id_is_committed_only_once_a_quorum_has_stored_it() {
    let mut ensemble = Ensemble::new(Scenario::ChoosingIdBesideJava);
    ensemble.deliver_while(|step| is_progress(step) && *step != Step::Disk(1));
    assert_eq!(ensemble.leader(), 2);
    assert!(!ensemble.checks.is_id_committed());
    ensemble.deliver_while(is_progress);
    assert!(ensemble.checks.is_id_committed());
}

/// Whether a follower's client gets its replies, if the follower is cut off while the other two
/// servers pass leadership back and forth.
fn resumes_after(transfers: usize) -> bool {
    let mut ensemble = Ensemble::new(Scenario::Transfer);
    let leader = ensemble.leader();
    let [follower, other] = [1, 2].map(|n| (leader + n) % SERVERS);
    ensemble.take(Step::Partition(follower, Direction::Both));
    for [from, to] in [[leader, other], [other, leader]].into_iter().cycle().take(transfers) {
        ensemble.take(Step::Transfer { from, to });
        ensemble.deliver_while(is_progress);
        assert_eq!(ensemble.leader(), to);
    }
    ensemble.deliver_while(|step| !step.is_optional());
    assert!(!ensemble.has_waiting_client());
    ensemble.coverage.iter().any(|(host, _)| *host == Host::Follower)
}

/// The leader of an epoch in between might not have logged that the session has moved.
#[test]
fn held_connections_resume_only_in_the_next_epoch() {
    assert_eq!([1, 3].map(resumes_after), [true, false]);
}

/// The search reaches this state only in its long form.
#[test]
fn a_new_ensemble_serves_again_once_its_only_synced_follower_returns() {
    let mut ensemble = Ensemble::new(Scenario::ChoosingId);
    let breaks_second_link = |step: &Step| matches!(step, Step::BreakLink((1, ..)));
    ensemble.take(ensemble.steps().into_iter().find(breaks_second_link).expect("a link"));
    ensemble.deliver_while(|step| {
        is_progress(step) && !matches!(step, Step::Vote { .. } | Step::Disk(1))
    });
    assert_eq!(ensemble.leader(), 2);
    ensemble.take(Step::Crash(0));
    ensemble.deliver_while(|step| is_progress(step) && *step != Step::Restart(0));
    assert_eq!(ensemble.awaited_server(), Some(0));
    Search::default().finish(&mut ensemble);
}
