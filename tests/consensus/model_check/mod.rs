//! Small scope, complete: three real servers – node, log worker, recovery – and every order in
//! which their packets arrive, disks get done, a server falls and a link breaks, as far as time
//! allows.
//! The simulator goes far at random; this goes everywhere, near by.
//!
//! States are gone through breadth-first. A server is a function of what has happened to it, in
//! that order; so two courses of events that differ only in the order of what happens to different
//! servers are one state, which is looked at once.
//!
//! `cargo test --test consensus model_check`                a minute
//! `SIM_LONG=1 cargo test --test consensus model_check`     ten

mod checks;
mod ensemble;

use std::collections::HashSet;
use std::panic::{self, AssertUnwindSafe};
use std::time::{Duration, Instant};

use ensemble::{Ensemble, Scenario, Step};

/// States that wait are kept by their last step.
struct Known {
    before: usize,
    step: Step,
}

/// Steps that are gone through whatever time it takes.
const LEAST: usize = 3;

struct Search {
    states: usize,
    /// All that can happen within so many steps was looked at.
    depth: usize,
    /// What did not hold, and the shortest way there.
    broken: Option<(String, Vec<Step>)>,
}

fn path(known: &[Known], mut at: usize) -> Vec<Step> {
    let mut steps = Vec::new();
    while at > 0 {
        steps.push(known[at].step);
        at = known[at].before;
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
        text.unwrap_or_else(|| "a server panics".into())
    })
}

fn search(scenario: Scenario, time: Duration) -> Search {
    let begun = Instant::now();
    let mut known = vec![Known { before: 0, step: Step::Time }];
    let mut seen = HashSet::new();
    // How many steps the states that are looked at are away, and where those one further begin.
    let (mut next, mut away, mut further) = (0, 0, 1);
    while next < known.len() && (begun.elapsed() < time || away <= LEAST) {
        if next == further {
            (away, further) = (away + 1, known.len());
        }
        let steps = path(&known, next);
        let ensemble = match replay(scenario, &steps) {
            Ok(ensemble) => ensemble,
            Err(broken) => {
                return Search { states: next, depth: away, broken: Some((broken, steps)) };
            }
        };
        for step in ensemble.steps() {
            if seen.insert(ensemble.state_after(step)) {
                known.push(Known { before: next, step });
            }
        }
        next += 1;
    }
    Search { states: next, depth: usize::max(away, 1) - 1, broken: None }
}

fn budget() -> Duration {
    let minutes = if std::env::var_os("SIM_LONG").is_some() { 10 } else { 1 };
    Duration::from_secs(60 * minutes)
}

#[track_caller]
fn holds(name: &str, scenario: Scenario, time: Duration) {
    let found = search(scenario, time);
    if let Some((broken, steps)) = found.broken {
        panic!("{name}: {broken}\nafter {steps:#?}");
    }
    println!("{name}: {} states, all orders of {} steps", found.states, found.depth);
}

/// Two writes, a crash and a cut link while an ensemble serves.
#[test]
fn broadcast_holds_in_every_order() {
    holds("broadcast", Scenario::Broadcast, budget() / 2);
}

/// The same while two servers make an ensemble anew, of which one lacks what was written last.
#[test]
fn synchronisation_holds_in_every_order() {
    holds("synchronisation", Scenario::Synchronisation, budget() / 2);
}

/// ZOOKEEPER-4646, planted: a server acknowledges what it is about to log.
#[test]
fn a_planted_bug_is_found() {
    let found = search(Scenario::AcknowledgesTooEarly, Duration::from_secs(60));
    let (broken, steps) = found.broken.expect("the planted bug");
    println!("found after {} states: {broken}\n{steps:?}", found.states);
    assert!(broken.contains("on disk"), "{broken}");
}
