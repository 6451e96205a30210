//! The simulator: whole servers – the node, the log worker, recovery and the tree of production –
//! in one thread over a simulated network, disk and clock, with everything going wrong that can.
//! One number, the seed, is one history: it happens again in exactly the same way.
//!
//! `cargo test --test sim`                       100 histories
//! `SIM_SEED=17 cargo test --test sim`           one history, with its trace
//! `SIM_SEEDS=5000 SIM_FROM=1000000 cargo test --test sim`
//! `SIM_FROM=1000000000 …`                       histories in which disks are replaced (`disks.rs`)
//! `SIM_FROM=2000000000 …`                       histories with file damage (`damage.rs`)
//! `SIM_FROM=3000000000 …`                       short histories with time bounds (`outages.rs`)
//! `SIM_FROM=4000000000 …`                       with and without fast failover (`differential.rs`)
//! `SIM_FROM=5000000000 …`                       operators' procedures (`operators.rs`)
//! `SIM_FROM=6000000000 …`                       rounds of membership changes (`rounds.rs`)
//! `SIM_FROM=7000000000 …`                       rounds with clients that move
//! `SIM_FROM=8000000000 …`                       rounds that begin with a sole voter
//! `SIM_FROM=9000000000 …`                       data that diverges silently (`divergence.rs`)
//! `SIM_TRACES=dir …`                            saves every trace, to compare two commits
//! `SIM_ALL=1 …`                                 continues after a failure, and lists all
//! `SIM_FULL=1 cargo test --test sim`            500 histories: in CI
//! `SIM_LONG=1 cargo test --test sim`            50,000 histories, with `SIM_ALL`: before a release
//! `SIM_SHARD=2/4 …`                             the second quarter of the seeds of each kind
//! `SIM_OFFSET=123456 …`                         other seeds of each kind, as `tests/run --long`
//!
//! README.md describes what it detects.

mod bounds;
mod canary;
mod checks;
mod cleanup;
mod clients;
mod commits;
mod coverage;
mod damage;
mod differential;
mod disks;
mod divergence;
mod ensemble_id;
mod environment;
mod failover;
mod faults;
mod hosts;
mod java_leader;
mod knobs;
mod links;
mod local_sessions;
mod long_batches;
mod moving_clients;
mod network;
mod operators;
mod outages;
mod reconfig;
mod rng;
mod rounds;
mod runs;
mod server;
mod session_key;
mod slow_disks;
mod sole_voter;
mod trace;
mod world;

use std::cell::RefCell;
use std::ops::Range;
use std::panic;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, Once};
use std::time::Instant;

use coverage::Coverage;
use knobs::Knobs;
use operators::restart_orders;
use runs::Failure;
use world::World;

const HISTORIES: u64 = 500;
const HISTORIES_SHORT: u64 = 100;
const HISTORIES_LONG: u64 = 50_000;
/// So many histories find a bug that 0.7 % of them show with a probability of 99.9 %.
const THOROUGH: u64 = 1_000;
/// Fewer histories can miss the expected rate of a common event by chance.
const REPRESENTATIVE: u64 = 100;

/// The differential histories of the default run, which must keep every bound.
const STRICT_SEEDS: Range<u64> = differential::SEEDS..differential::SEEDS + HISTORIES / 4;

/// Lines of a failed history's trace that are shown.
const TRACE_LINES: usize = 250;

thread_local! {
    /// Present while this thread is in [`checked`].
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Returns the message of a panic instead of printing it. Other tests' panics are still printed.
fn checked<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| match PANIC.take() {
            Some(_) => PANIC.set(Some(info.to_string())),
            None => print(info),
        }));
    });
    PANIC.set(Some(String::new()));
    let result = panic::catch_unwind(panic::AssertUnwindSafe(run));
    let message = PANIC.take().unwrap_or_default();
    result.map_err(|_| message)
}

/// One history; an error says what did not hold.
fn history(seed: u64, limit: impl Fn(&mut Knobs)) -> Result<Coverage, Failure> {
    let result = checked(|| {
        if (operators::SEEDS..rounds::MEMBERSHIP_SEEDS).contains(&seed) {
            return Ok(operators::history(seed, World::new(seed, &limit)));
        }
        if (differential::SEEDS..operators::SEEDS).contains(&seed) {
            let is_tolerable = !STRICT_SEEDS.contains(&seed);
            let compared = differential::compare(seed, &limit);
            return compared.map_err(|message| Failure { seed, message, is_tolerable });
        }
        let mut world = World::new(seed, &limit);
        world.history();
        Ok(world.coverage)
    });
    result.map_err(|message| Failure { seed, message, is_tolerable: false })?
}

/// Takes away from a failing history what it fails without.
fn shrink(seed: u64) -> Knobs {
    let mut least = World::new(seed, |_| {}).knobs;
    if least.has_bounds || least.has_operator || least.rounds.is_some() {
        return least;
    }
    let fails = |knobs: &Knobs| history(seed, |k| *k = knobs.clone()).is_err();
    for fault in knobs::FAULTS {
        let mut less = least.clone();
        less.faults.retain(|f| *f != fault);
        if !less.faults.is_empty() && less.faults != least.faults && fails(&less) {
            least = less;
        }
    }
    for change in [
        |k: &mut Knobs| k.final_blackout = false,
        |k: &mut Knobs| (k.reconfig, k.spares) = (false, 0),
        |k: &mut Knobs| k.spares = 0,
        |k: &mut Knobs| k.observers = 0,
        |k: &mut Knobs| k.local_sessions = false,
        |k: &mut Knobs| k.clients = 1,
        |k: &mut Knobs| k.depth = 1,
        |k: &mut Knobs| k.skew = 0,
        |k: &mut Knobs| k.chaos /= 2,
        |k: &mut Knobs| k.chaos /= 2,
    ] {
        let mut less = least.clone();
        change(&mut less);
        if fails(&less) {
            least = less;
        }
    }
    least
}

/// Everything there is to say about a seed that fails.
fn explain(seed: u64, error: &str) -> String {
    let knobs = shrink(seed);
    trace::start();
    let shrunk = history(seed, |k| *k = knobs.clone()).err();
    let shrunk = shrunk.map(|failure| failure.message).unwrap_or_default();
    let lines = trace::take();
    let tail = lines[lines.len().saturating_sub(TRACE_LINES)..].join("\n");
    if let Ok(path) = std::env::var("SIM_TRACE") {
        let _ = std::fs::write(path, lines.join("\n"));
    }
    format!(
        "seed {seed}: {error}\n\nshrunk to {knobs:?}\nwhich fails with: {shrunk}\n\n{tail}\n\n\
         to run it again: SIM_SEED={seed} cargo test --test sim  (SIM_TRACE=file: whole trace)"
    )
}

/// A change that keeps the server's behaviour also keeps the files in `SIM_TRACES`.
fn saving_trace<T>(seed: u64, run: impl FnOnce() -> T) -> T {
    let Ok(dir) = std::env::var("SIM_TRACES") else { return run() };
    trace::start();
    let result = run();
    std::fs::write(format!("{dir}/{seed}"), trace::take().join("\n")).expect("a directory");
    result
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

fn offset() -> u64 {
    number("SIM_OFFSET").unwrap_or(0)
}

/// As many histories as were asked for.
fn most() -> u64 {
    match ["SIM_LONG", "SIM_FULL"].map(std::env::var_os) {
        [Some(_), _] => HISTORIES_LONG,
        [None, Some(_)] => HISTORIES,
        [None, None] => HISTORIES_SHORT,
    }
}

/// A fraction of the histories, which is thorough if the whole is.
fn share(divisor: u64) -> u64 {
    let count = number("SIM_SEEDS").unwrap_or_else(most);
    (count / divisor).max(if count >= THOROUGH { THOROUGH } else { 0 })
}

#[test]
fn histories() {
    let one = number("SIM_SEED");
    let from = one.or(number("SIM_FROM")).unwrap_or_else(offset);
    let count = one.map_or_else(|| number("SIM_SEEDS").unwrap_or_else(most), |_| 1);
    run(from, count);
}

#[test]
fn histories_with_replaced_disks() {
    // Else the other test has them.
    if number("SIM_SEED").or(number("SIM_FROM")).is_none() {
        run(disks::SEEDS + offset(), number("SIM_SEEDS").unwrap_or_else(most) / 8);
    }
}

#[test]
fn histories_with_damaged_files() {
    if number("SIM_SEED").or(number("SIM_FROM")).is_none() {
        run(damage::SEEDS + offset(), share(3));
    }
}

#[test]
fn histories_with_time_bounds() {
    if number("SIM_SEED").or(number("SIM_FROM")).is_none() {
        run(outages::SEEDS + offset(), share(2));
    }
}

#[test]
fn histories_with_and_without_fast_failover() {
    if number("SIM_SEED").or(number("SIM_FROM")).is_none() {
        run(differential::SEEDS + offset(), number("SIM_SEEDS").unwrap_or_else(most) / 4);
    }
}

#[test]
fn histories_with_operators() {
    if number("SIM_SEED").or(number("SIM_FROM")).is_none() {
        run(operators::SEEDS + offset(), share(5));
    }
}

#[test]
fn histories_with_each_order_of_restarts() {
    if number("SIM_SEED").or(number("SIM_FROM")).is_none() {
        let orders = restart_orders::count();
        // The long run has each order once.
        let count = number("SIM_SEEDS").unwrap_or_else(most) * orders / HISTORIES_LONG;
        run(restart_orders::SEEDS + offset() % (1_000 * orders), count);
    }
}

#[test]
fn rounds_of_membership_changes() {
    if number("SIM_SEED").or(number("SIM_FROM")).is_none() {
        run(rounds::MEMBERSHIP_SEEDS + offset(), number("SIM_SEEDS").unwrap_or_else(most));
    }
}

#[test]
fn rounds_with_moving_clients() {
    if number("SIM_SEED").or(number("SIM_FROM")).is_none() {
        run(rounds::MOVING_CLIENT_SEEDS + offset(), share(3));
    }
}

#[test]
fn rounds_with_a_sole_voter() {
    if number("SIM_SEED").or(number("SIM_FROM")).is_none() {
        run(rounds::SOLE_VOTER_SEEDS + offset(), share(3));
    }
}

#[test]
fn histories_with_diverged_data() {
    if number("SIM_SEED").or(number("SIM_FROM")).is_none() {
        run(divergence::SEEDS + offset(), share(5));
    }
}

fn lists_all_failures() -> bool {
    ["SIM_ALL", "SIM_LONG"].iter().any(|name| std::env::var_os(name).is_some())
}

fn run(from: u64, count: u64) {
    trace::capture_logs();
    let is_single = number("SIM_SEED").is_some();
    let part = std::env::var("SIM_SHARD").ok().filter(|_| !is_single);
    let seeds = runs::shard(from..from + count, part.as_deref().unwrap_or("1/1"));
    let seeds = seeds.expect("SIM_SHARD must be I/N, with I from 1 to N");
    let count = seeds.end - seeds.start;
    let (coverage, mut failures) = run_in_parallel(seeds.start, count);
    if runs::passes(&failures, count) {
        return check_coverage(&coverage, from, count);
    }
    failures.sort_by_key(|failure| (failure.is_tolerable, failure.seed));
    let seeds = Vec::from_iter(failures.iter().map(|failure| failure.seed));
    let mut report = format!("{} of {count} histories failed: {seeds:?}", seeds.len());
    if failures[0].is_tolerable {
        report += &format!("\nonly {} may exceed a relative bound", runs::tolerated(count));
    }
    if is_single || !lists_all_failures() {
        report += &format!("\n{}", explain(failures[0].seed, &failures[0].message));
    }
    panic!("{report}");
}

fn run_in_parallel(from: u64, count: u64) -> (Coverage, Vec<Failure>) {
    let (next, stop) = (AtomicU64::new(from), AtomicBool::new(false));
    let failures: Mutex<Vec<Failure>> = Mutex::default();
    let total: Mutex<Coverage> = Mutex::default();
    let started = Instant::now();
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Relaxed);
                    if seed >= from + count || stop.load(Relaxed) {
                        return;
                    }
                    let begun = Instant::now();
                    let result = saving_trace(seed, || history(seed, |_| {}));
                    if std::env::var("SIM_TIMES").is_ok() {
                        println!("seed {seed}: {:.2} s", begun.elapsed().as_secs_f64());
                    }
                    match result {
                        Ok(coverage) => *total.lock().unwrap() += coverage,
                        Err(failure) => {
                            let kind = if failure.is_tolerable { "EXCEEDED" } else { "FAILED" };
                            println!(
                                "{kind} seed {seed}: {}",
                                failure.message.replace('\n', " | ")
                            );
                            let mut failures = failures.lock().unwrap();
                            failures.push(failure);
                            let has_failed = !runs::passes(&failures, count);
                            stop.store(has_failed && !lists_all_failures(), Relaxed);
                        }
                    }
                }
            });
        }
    });
    let coverage = *total.lock().unwrap();
    println!("{count} histories in {:.1} s\n{coverage}", started.elapsed().as_secs_f64());
    (coverage, failures.into_inner().unwrap())
}

fn check_coverage(coverage: &Coverage, from: u64, count: u64) {
    // Disks that are replaced take away the time for some of it.
    if count >= HISTORIES && from < disks::SEEDS {
        assert_eq!(coverage.lacking(count), Vec::<String>::new(), "too little was seen");
    }
    if count >= REPRESENTATIVE && from >= divergence::SEEDS {
        divergence::check_coverage(coverage, count);
    } else if count >= REPRESENTATIVE && from >= rounds::MEMBERSHIP_SEEDS {
        let has_moves = (rounds::MOVING_CLIENT_SEEDS..rounds::SOLE_VOTER_SEEDS).contains(&from);
        let events = if has_moves { coverage.sessions_moved / 10 } else { coverage.reconfigs };
        assert!(
            events > count / 2 && coverage.leaders > count,
            "too little happened in the rounds"
        );
    } else if count >= REPRESENTATIVE && from >= restart_orders::SEEDS {
        assert!(coverage.leaders > count, "too few restarts caused an election");
    } else if count >= REPRESENTATIVE && from >= operators::SEEDS {
        let Coverage { failbacks, edits, moves, wrong_disks, .. } = *coverage;
        assert!(
            failbacks.min(edits).min(moves).min(wrong_disks) > count / 20,
            "too few procedures"
        );
    } else if count >= REPRESENTATIVE && from >= differential::SEEDS {
        assert!(coverage.leaders > count * 3 / 2, "too few incidents caused an election");
    } else if count >= REPRESENTATIVE && from >= outages::SEEDS {
        assert!(coverage.outages > count / 2, "too few faults interrupted the leader");
    } else if count >= REPRESENTATIVE && from >= damage::SEEDS {
        assert!(coverage.started_recovering > count / 2, "too little damage was detected");
        assert!(coverage.no_intact_quorum < count / 20, "too many histories ended early");
    }
}
