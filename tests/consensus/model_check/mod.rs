//! Bounded model checking of three real servers (replica, log worker and recovery): every
//! interleaving of packet deliveries, disk completions, two writes, one crash and one link failure,
//! to the depth in a test's name. The simulator samples long histories; this exhausts short ones.
//!
//! The search is depth-first. A server's state is a function of the sequence of steps that
//! affected it, so two executions that differ only in the order of steps on different servers
//! reach the same state, which is visited once.
//!
//! A failover takes more steps than such a search reaches. The scenarios with fast failover
//! therefore start at different stages of it, and run on from each state to the end in one order.
//!
//! `cargo test --test consensus model_check`
//! `SIM_FULL=1 cargo test --test consensus model_check`   one step deeper: in CI
//! `SIM_LONG=1 cargo test --test consensus model_check`   three steps deeper

mod checks;
mod clients;
mod ensemble;
mod scripted;

use std::collections::HashSet;
use std::panic::{self, AssertUnwindSafe};

use clients::{Coverage, Host, Resumed};
use ensemble::{Ensemble, Scenario, Step};

/// An execution that is longer than this makes no progress.
const MAX_STEPS: usize = 2_000;

#[derive(Default)]
struct Search {
    /// The fingerprints of the discovered states.
    seen: HashSet<u64>,
    /// The steps to the current state. After a violation, they are the counterexample.
    steps: Vec<Step>,
    /// All interleavings of up to this many steps were checked.
    depth: usize,
    coverage: Coverage,
}

/// Returns the message of a violated invariant as an error.
fn checked<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    panic::catch_unwind(AssertUnwindSafe(run)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        text.unwrap_or_else(|| "a server panicked".into())
    })
}

impl Search {
    fn run(&mut self, scenario: Scenario, max_depth: usize) -> Result<(), String> {
        checked(|| self.visit(Ensemble::new(scenario), scenario, max_depth))
    }

    fn visit(&mut self, mut ensemble: Ensemble, scenario: Scenario, max_depth: usize) {
        let depth = self.steps.len();
        self.depth = self.depth.max(depth);
        let mut next = ensemble.steps();
        let is_stable = next.iter().all(|step| step.is_optional());
        next.retain(|step| depth < max_depth && self.seen.insert(ensemble.state_after(*step)));
        // From any other state, the run to the end begins with a step to a visited state.
        if scenario.has_fast_failover() && (is_stable || depth == max_depth) {
            self.finish(&mut ensemble);
        }
        self.coverage.append(&mut ensemble.coverage);
        if depth + 1 == max_depth && !scenario.has_fast_failover() {
            return self.visit_leaves(ensemble, scenario, &next);
        }
        let mut unused = Some(ensemble);
        for step in next {
            self.steps.truncate(depth);
            let mut ensemble = unused.take().unwrap_or_else(|| self.replay(scenario));
            self.steps.push(step);
            ensemble.take(step);
            self.visit(ensemble, scenario, max_depth);
        }
    }

    /// Last steps that affect different servers share one replay.
    fn visit_leaves(&mut self, ensemble: Ensemble, scenario: Scenario, steps: &[Step]) {
        let mut left = Vec::from_iter(steps.iter().map(|step| (*step, ensemble.affected(*step))));
        let mut unused = Some(ensemble);
        while !left.is_empty() {
            let mut ensemble = unused.take().unwrap_or_else(|| self.replay(scenario));
            let mut changed = Vec::new();
            for (step, affected) in std::mem::take(&mut left) {
                if affected.iter().any(|s| changed.contains(s)) {
                    left.push((step, affected));
                    continue;
                }
                changed.extend(affected);
                self.steps.push(step);
                self.depth = self.depth.max(self.steps.len());
                ensemble.take_last(step);
                self.steps.pop();
            }
        }
    }

    /// Servers cannot be cloned, so a state is rebuilt from its steps. That is most of the cost.
    fn replay(&self, scenario: Scenario) -> Ensemble {
        let mut ensemble = Ensemble::new(scenario);
        self.steps.iter().for_each(|step| ensemble.take(*step));
        ensemble
    }

    /// Runs on without further faults until the ensemble is stable. A crashed server returns only
    /// after the others serve without it, unless they cannot.
    fn finish(&mut self, ensemble: &mut Ensemble) {
        while let Some(step) = ensemble.steps().into_iter().find(|step| !step.is_optional()) {
            assert!(self.steps.len() < MAX_STEPS, "no stable leader after {MAX_STEPS} steps");
            let step = match (step, ensemble.awaited_server()) {
                (Step::Timeout, Some(s)) => Step::Restart(s),
                _ => step,
            };
            self.steps.push(step);
            ensemble.take(step);
        }
        assert!(!ensemble.has_waiting_client(), "a request is unanswered");
        assert!(ensemble.checks.has_one_id(), "a server lacks the ensemble ID");
    }
}

#[track_caller]
fn assert_safe(scenario: Scenario, steps: usize) -> Coverage {
    let depth = match ["SIM_LONG", "SIM_FULL"].map(std::env::var_os) {
        [Some(_), _] => steps + 2,
        [None, Some(_)] => steps,
        [None, None] => steps - 1,
    };
    let mut search = Search::default();
    if let Err(message) = search.run(scenario, depth) {
        panic!("{scenario:?}: {message}\nafter {:#?}", search.steps);
    }
    assert_eq!(search.depth, depth, "{scenario:?} has run out of steps");
    println!("{scenario:?}: {} states, all interleavings of {depth} steps", search.seen.len() + 1);
    search.coverage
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

#[test]
fn choosing_the_ensemble_id_is_safe_to_depth_4() {
    assert_safe(Scenario::ChoosingId, 4);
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
    let mut search = Search::default();
    let result = search.run(Scenario::AcknowledgesTooEarly, 4);
    let message = result.expect_err("the injected bug was not found");
    println!("found after {} states: {message}\n{:?}", search.seen.len(), search.steps);
    assert!(message.contains("durable on only"), "{message}");
}
