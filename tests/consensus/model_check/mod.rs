//! Bounded model checking of three real servers (replica, log worker and recovery): every
//! interleaving of packet deliveries, disk completions, two writes, one crash and one link failure,
//! up to a fixed number of states. The simulator samples long histories; this exhausts short ones.
//!
//! The search is breadth-first. A server's state is a function of the sequence of steps that
//! affected it, so two executions that differ only in the order of steps on different servers
//! reach the same state, which is visited once.
//!
//! `cargo test --test consensus model_check`              about a minute of CPU time
//! `SIM_LONG=1 cargo test --test consensus model_check`   ten times as many states

mod checks;
mod ensemble;

use std::collections::HashSet;
use std::panic::{self, AssertUnwindSafe};

use ensemble::{Ensemble, Scenario, Step};

/// How many states a search visits. A count, so that coverage does not depend on the machine.
const STATES: usize = 30_000;
/// Every search must cover all interleavings of at least this many steps.
const MIN_DEPTH: usize = 3;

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

fn replay(scenario: Scenario, steps: &[Step]) -> Result<Ensemble, String> {
    let run = || {
        let mut ensemble = Ensemble::new(scenario);
        steps.iter().for_each(|step| ensemble.take(*step));
        ensemble
    };
    panic::catch_unwind(AssertUnwindSafe(run)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        text.unwrap_or_else(|| "a server panicked".into())
    })
}

fn search(scenario: Scenario) -> Outcome {
    let limit = if std::env::var_os("SIM_LONG").is_some() { 10 * STATES } else { STATES };
    let mut states = vec![State { parent: 0, step: Step::Timeout }];
    let mut seen = HashSet::new();
    // `level_end` is the index of the first state that is deeper than `depth`.
    let (mut next, mut depth, mut level_end) = (0, 0, 1);
    while next < states.len() && (next < limit || depth <= MIN_DEPTH) {
        if next == level_end {
            (depth, level_end) = (depth + 1, states.len());
        }
        let steps = steps_to(&states, next);
        let ensemble = match replay(scenario, &steps) {
            Ok(ensemble) => ensemble,
            Err(message) => {
                return Outcome { states: next, depth, violation: Some((message, steps)) };
            }
        };
        for step in ensemble.steps() {
            if seen.insert(ensemble.state_after(step)) {
                states.push(State { parent: next, step });
            }
        }
        next += 1;
    }
    Outcome { states: next, depth: depth.saturating_sub(1), violation: None }
}

#[track_caller]
fn assert_safe(scenario: Scenario) {
    let Outcome { states, depth, violation } = search(scenario);
    if let Some((message, steps)) = violation {
        panic!("{scenario:?}: {message}\nafter {steps:#?}");
    }
    println!("{scenario:?}: {states} states, all interleavings of {depth} steps");
}

#[test]
fn broadcast_is_safe_in_every_interleaving() {
    assert_safe(Scenario::Broadcast);
}

#[test]
fn synchronization_is_safe_in_every_interleaving() {
    assert_safe(Scenario::Synchronization);
}

/// Tests the checker itself by injecting ZOOKEEPER-4646: an ACK before the log is durable.
#[test]
fn an_injected_bug_is_found() {
    let outcome = search(Scenario::AcknowledgesTooEarly);
    let (message, steps) = outcome.violation.expect("the injected bug was not found");
    println!("found after {} states: {message}\n{steps:?}", outcome.states);
    assert!(message.contains("durable on only"), "{message}");
}
