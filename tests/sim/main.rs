//! The simulator: whole servers – the node, the log worker, recovery and the tree of production –
//! in one thread over a simulated network, disk and clock, with everything going wrong that can.
//! One number, the seed, is one history: it happens again in exactly the same way.
//!
//! `cargo test --test sim`                       500 histories
//! `SIM_SEED=17 cargo test --test sim`           one history, with its trace
//! `SIM_SEEDS=5000 SIM_FROM=1000000 cargo test --test sim`
//! `SIM_FROM=1000000000 …`                       histories in which disks are replaced (`disks.rs`)
//! `SIM_FROM=2000000000 …`                       histories with file damage (`damage.rs`)
//! `SIM_FROM=3000000000 …`                       short histories with time bounds (`outages.rs`)
//! `SIM_FROM=4000000000 …`                       with and without fast failover (`differential.rs`)
//! `SIM_ALL=1 …`                                 continues after a failure, and lists all
//! `SIM_SHORT=1 cargo test --test sim`           100 histories: before a commit
//! `SIM_LONG=1 cargo test --test sim`            50,000 histories: before a release
//! `SIM_OFFSET=123456 …`                         other seeds of each kind, as `tests/run --long`
//!
//! README.md describes what it detects.

mod bounds;
mod checks;
mod clients;
mod commits;
mod coverage;
mod damage;
mod differential;
mod disks;
mod ensemble_id;
mod environment;
mod failover;
mod faults;
mod knobs;
mod links;
mod local_sessions;
mod long_batches;
mod moving_clients;
mod network;
mod outages;
mod reconfig;
mod rng;
mod server;
mod slow_disks;
mod trace;
mod world;

use std::cell::RefCell;
use std::panic;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use coverage::Coverage;
use knobs::Knobs;
use world::World;

const HISTORIES: u64 = 500;
const HISTORIES_SHORT: u64 = 100;
const HISTORIES_LONG: u64 = 50_000;
/// So many histories find a bug that 0.7 % of them show with a probability of 99.9 %.
const THOROUGH: u64 = 1_000;
/// Fewer histories can miss the expected rate of a common event by chance.
const REPRESENTATIVE: u64 = 100;

/// Lines of a failed history's trace that are shown.
const TRACE_LINES: usize = 250;

thread_local! {
    static PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Keeps a panic's message for the report, instead of printing it.
fn quiet_panics() {
    panic::set_hook(Box::new(|info| {
        PANIC.with(|text| *text.borrow_mut() = info.to_string());
    }));
}

/// One history; an error says what did not hold.
fn history(seed: u64, limit: impl Fn(&mut Knobs)) -> Result<Coverage, String> {
    let run = panic::AssertUnwindSafe(|| {
        if seed >= differential::SEEDS {
            return differential::compare(seed, &limit);
        }
        let mut world = World::new(seed, &limit);
        world.history();
        world.coverage
    });
    panic::catch_unwind(run).map_err(|_| PANIC.with(|text| text.borrow().clone()))
}

/// Takes away from a failing history what it fails without.
fn shrink(seed: u64) -> Knobs {
    let mut least = None;
    let _ = history(seed, |knobs| {
        // Only to see what it draws.
        let _ = LAST.lock().map(|mut last| *last = Some(knobs.clone()));
    });
    if let Ok(mut last) = LAST.lock() {
        least = last.take();
    }
    let mut least = least.expect("a history draws its knobs");
    if least.has_bounds {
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

static LAST: Mutex<Option<Knobs>> = Mutex::new(None);

/// Everything there is to say about a seed that fails.
fn explain(seed: u64, error: &str) -> String {
    let knobs = shrink(seed);
    trace::start();
    let shrunk = history(seed, |k| *k = knobs.clone()).err().unwrap_or_default();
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

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

fn offset() -> u64 {
    number("SIM_OFFSET").unwrap_or(0)
}

/// As many histories as were asked for.
fn most() -> u64 {
    match ["SIM_LONG", "SIM_SHORT"].map(std::env::var_os) {
        [Some(_), _] => HISTORIES_LONG,
        [None, Some(_)] => HISTORIES_SHORT,
        [None, None] => HISTORIES,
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
        run(disks::SEEDS + offset(), number("SIM_SEEDS").unwrap_or_else(most) / 5);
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

fn run(from: u64, count: u64) {
    quiet_panics();
    trace::capture_logs();
    let (next, stop) = (AtomicU64::new(from), AtomicBool::new(false));
    let failures: Mutex<Vec<(u64, String)>> = Mutex::default();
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
                    let result = history(seed, |_| {});
                    if std::env::var("SIM_TIMES").is_ok() {
                        println!("seed {seed}: {:.2} s", begun.elapsed().as_secs_f64());
                    }
                    match result {
                        Ok(coverage) => *total.lock().unwrap() += coverage,
                        Err(error) => {
                            println!("FAILED seed {seed}: {}", error.replace('\n', " | "));
                            failures.lock().unwrap().push((seed, error));
                            stop.store(std::env::var("SIM_ALL").is_err(), Relaxed);
                        }
                    }
                }
            });
        }
    });
    let coverage = *total.lock().unwrap();
    println!("{count} histories in {:.1} s\n{coverage}", started.elapsed().as_secs_f64());
    let failures = failures.into_inner().unwrap();
    if let Some((seed, error)) = failures.first() {
        let explanation = match std::env::var("SIM_ALL") {
            Ok(_) => format!("{} histories failed", failures.len()),
            Err(_) => explain(*seed, error),
        };
        let _ = panic::take_hook();
        panic!("{explanation}");
    }
    // Disks that are replaced take away the time for some of it.
    if count >= HISTORIES && from < disks::SEEDS {
        assert_eq!(coverage.lacking(count), Vec::<String>::new(), "too little was seen");
    }
    if count >= REPRESENTATIVE && from >= differential::SEEDS {
        assert!(coverage.leaders > count * 3 / 2, "too few incidents caused an election");
    } else if count >= REPRESENTATIVE && from >= outages::SEEDS {
        assert!(coverage.outages > count / 2, "too few faults interrupted the leader");
    } else if count >= REPRESENTATIVE && from >= damage::SEEDS {
        assert!(coverage.started_recovering > count / 2, "too little damage was detected");
        assert!(coverage.no_intact_quorum < count / 20, "too many histories ended early");
    }
}
