//! Runs a whole ensemble member through `Driver`, with its real log on an in-memory disk. The input
//! is a script for its peers, its clients, its disk and its clock. No script may make it panic.
//!
//! Each step sends what a correct peer would, except for the fields that it overrides. So mutations
//! keep packets well-formed, and vary their order and values. `FUZZ_TRACE=1` prints an input in the
//! notation of `member/scripts.txt`, and the states that it reaches.

mod clients;
mod host;
mod packets;
mod script;
mod steps;
mod transactions;
mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use host::Member;
use script::Step;
use steps::ACTIONS;

/// Bounds the time and the memory of one input.
const MAX_STEPS: usize = 120;

static IS_TRACED: LazyLock<bool> = LazyLock::new(|| std::env::var_os("FUZZ_TRACE").is_some());

pub fn run(input: &[u8]) {
    play(input);
}

/// Returns the states that the member has reached.
fn play(input: &[u8]) -> BTreeSet<&'static str> {
    let mut steps = Step::decode(input, ACTIONS).take(MAX_STEPS).inspect(|step| {
        if *IS_TRACED {
            eprintln!("  {step}");
        }
    });
    let Some(start) = steps.next().filter(|step| step.action.name == "start") else {
        return BTreeSet::new();
    };
    let mut member = Member::start(&start);
    for step in steps {
        (step.action.run)(&mut member.world, &step);
        if !step.flag("defer", false) && member.run().is_break() {
            break;
        }
    }
    if *IS_TRACED {
        eprintln!("  reaches {}", Vec::from_iter(member.world.reached.clone()).join(" "));
    }
    member.world.reached
}

/// Fails if a script no longer reaches its states, since its mutations would then test little.
pub fn seeds() -> Vec<Vec<u8>> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/member/scripts.txt");
    let text = std::fs::read_to_string(path).unwrap();
    let mut scripts: BTreeMap<&str, Vec<u8>> = BTreeMap::new();
    for paragraph in text.split("\n\n") {
        let mut lines = paragraph.lines().filter(|line| !line.starts_with('#'));
        let Some(name) = lines.next() else { continue };
        let mut script = Vec::new();
        for step in lines.flat_map(|line| line.split(';')).map(str::trim) {
            match step.split_once(' ') {
                Some(("include", other)) => script.extend(&scripts[other]),
                Some(("reaches", states)) => {
                    let reached = play(&script);
                    let missing = states.split(' ').find(|state| !reached.contains(state));
                    assert_eq!(missing, None, "{name} reaches only {reached:?}");
                }
                _ => script.extend(Step::encode(step, ACTIONS)),
            }
        }
        scripts.insert(name, script);
    }
    scripts.into_values().collect()
}
