//! Bounded model checking of three real servers (replica, log worker and recovery): every
//! interleaving of packet deliveries, disk completions, two writes, one crash and one link failure,
//! to the depth in a test's name. The simulator samples long histories; this exhausts short ones.
//!
//! The search is breadth-first. A server's state is a function of the sequence of steps that
//! affected it, so two executions that differ only in the order of steps on different servers
//! reach the same state, which is visited once.
//!
//! A failover takes more steps than such a search reaches. The scenarios with fast failover
//! therefore start at different stages of it, and run on from each state to the end in one order.
//!
//! `cargo test --test consensus model_check`
//! `SIM_LONG=1 cargo test --test consensus model_check`   two steps deeper

mod checks;
mod clients;
mod ensemble;

use std::collections::HashSet;
use std::panic::{self, AssertUnwindSafe};

use clients::{Coverage, Host, Resumed};
use ensemble::{Ensemble, Scenario, Step};

/// An execution that is longer than this makes no progress.
const MAX_STEPS: usize = 2_000;

/// A discovered state. Servers cannot be cloned, so it is rebuilt by replaying its steps.
struct State {
    parent: usize,
    step: Step,
}

struct Outcome {
    states: usize,
    /// All interleavings of up to this many steps were checked.
    depth: usize,
    /// The violated invariant, and the shortest counterexample.
    violation: Option<(String, Vec<Step>)>,
    coverage: Coverage,
}

fn steps_to(states: &[State], mut index: usize) -> Vec<Step> {
    let mut steps = Vec::new();
    while index > 0 {
        steps.push(states[index].step);
        index = states[index].parent;
    }
    steps.reverse();
    steps
}

/// Returns the message of a violated invariant as an error.
fn checked<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    panic::catch_unwind(AssertUnwindSafe(run)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        text.unwrap_or_else(|| "a server panicked".into())
    })
}

/// Runs on without further faults until the ensemble is stable, and appends the steps.
fn finish(ensemble: &mut Ensemble, steps: &mut Vec<Step>) {
    while let Some(step) = ensemble.steps().into_iter().find(|step| !step.is_optional()) {
        assert!(steps.len() < MAX_STEPS, "no stable leader after {MAX_STEPS} steps");
        steps.push(step);
        ensemble.take(step);
    }
    assert!(!ensemble.has_waiting_client(), "a request is unanswered after {} steps", steps.len());
}

fn search(scenario: Scenario, max_depth: usize) -> Outcome {
    let mut coverage = Coverage::new();
    let mut states = vec![State { parent: 0, step: Step::Timeout }];
    let mut seen = HashSet::new();
    // `level_end` is the index of the first state that is deeper than `depth`.
    let (mut next, mut depth, mut level_end) = (0, 0, 1);
    while next < states.len() && (next < level_end || depth < max_depth) {
        if next == level_end {
            (depth, level_end) = (depth + 1, states.len());
        }
        let mut steps = steps_to(&states, next);
        let visit = || {
            let mut ensemble = Ensemble::new(scenario);
            steps.iter().for_each(|step| ensemble.take(*step));
            for step in ensemble.steps() {
                if seen.insert(ensemble.state_after(step)) {
                    states.push(State { parent: next, step });
                }
            }
            if scenario.has_fast_failover() {
                finish(&mut ensemble, &mut steps);
            }
            coverage.append(&mut ensemble.coverage);
        };
        if let Err(message) = checked(visit) {
            return Outcome { states: next, depth, violation: Some((message, steps)), coverage };
        }
        next += 1;
    }
    Outcome { states: next, depth, violation: None, coverage }
}

#[track_caller]
fn assert_safe(scenario: Scenario, steps: usize) -> Coverage {
    let wanted = if std::env::var_os("SIM_LONG").is_some() { steps + 2 } else { steps };
    let Outcome { states, depth, violation, coverage } = search(scenario, wanted);
    if let Some((message, steps)) = violation {
        panic!("{scenario:?}: {message}\nafter {steps:#?}");
    }
    assert_eq!(depth, wanted, "{scenario:?} has run out of steps");
    println!("{scenario:?}: {states} states, all interleavings of {depth} steps");
    coverage
}

/// Also asserts that the clients of both the leader and the follower have resumed in these ways.
#[track_caller]
fn assert_resumes_safely(scenario: Scenario, steps: usize, ways: &[Resumed]) {
    let on = |host| ways.iter().map(move |way| (host, *way));
    let expected: Coverage = on(Host::Leader).chain(on(Host::Follower)).collect();
    assert_eq!(assert_safe(scenario, steps), expected);
}

#[test]
fn broadcast_is_safe_to_depth_6() {
    assert_safe(Scenario::Broadcast, 6);
}

#[test]
fn synchronization_is_safe_to_depth_7() {
    assert_safe(Scenario::Synchronization, 7);
}

const EVERY_WAY: [Resumed; 3] = [Resumed::Answered, Resumed::Resubmitted, Resumed::Synced];

#[test]
fn requests_survive_a_partition_of_the_leader_to_depth_5() {
    assert_resumes_safely(Scenario::Partition, 5, &EVERY_WAY);
}

#[test]
fn requests_survive_a_leadership_transfer_to_depth_5() {
    assert_resumes_safely(Scenario::Transfer, 5, &EVERY_WAY);
}

#[test]
fn resumption_is_safe_to_depth_5() {
    assert_resumes_safely(Scenario::Resumption, 5, &EVERY_WAY);
}

#[test]
fn a_deposed_leader_answers_no_sync_from_its_own_history_to_depth_5() {
    let coverage = assert_safe(Scenario::DeposedLeader, 5);
    assert!(coverage.contains(&(Host::Leader, Resumed::Synced)), "{coverage:?}");
}

/// Tests the checker itself by injecting ZOOKEEPER-4646: an ACK before the log is durable.
#[test]
fn an_injected_bug_is_found() {
    let outcome = search(Scenario::AcknowledgesTooEarly, 4);
    let (message, steps) = outcome.violation.expect("the injected bug was not found");
    println!("found after {} states: {message}\n{steps:?}", outcome.states);
    assert!(message.contains("durable on only"), "{message}");
}
