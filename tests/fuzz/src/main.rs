//! Coverage-guided fuzzing: libFuzzer looks for inputs that take new ways through the server's
//! code, and each target says what must hold for any input. `tests/fuzz/run` builds and runs them.
//!
//! `FUZZ_TARGET` names the target; its seeds are written into the directory `FUZZ_SEEDS`.

#![no_main]

mod client;
mod config;
mod election;
mod golden;
mod log;
mod logins;
mod packets;
mod snapshot;
mod stores;

use std::path::Path;
use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use peak_alloc::PeakAlloc;

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

/// What any input may take: buffers, an empty tree, a chunk of nodes.
const MEMORY_BASE: usize = 4 << 20;

struct Target {
    name: &'static str,
    run: fn(&[u8]),
    seeds: fn() -> Vec<Vec<u8>>,
    /// Bytes of memory that a byte of input may take.
    memory: usize,
}

const TARGETS: [Target; 8] = [
    Target { name: "client", run: client::run, seeds: client::seeds, memory: 4_000 },
    Target { name: "packets", run: packets::run, seeds: packets::seeds, memory: 1_000 },
    Target { name: "election", run: election::run, seeds: election::seeds, memory: 1_000 },
    Target { name: "log", run: log::run, seeds: log::seeds, memory: 1_000 },
    Target { name: "snapshot", run: snapshot::run, seeds: snapshot::seeds, memory: 1_000 },
    Target { name: "config", run: config::run, seeds: config::seeds, memory: 1_000 },
    Target { name: "logins", run: logins::run, seeds: logins::seeds, memory: 1_000 },
    Target { name: "stores", run: stores::run, seeds: stores::seeds, memory: 1_000 },
];

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = std::env::var("FUZZ_TARGET").expect("FUZZ_TARGET");
    TARGETS.iter().find(|target| target.name == name).expect("a target's name")
});

fn write_seeds() {
    let Some(directory) = std::env::var_os("FUZZ_SEEDS") else { return };
    for (n, seed) in (TARGET.seeds)().iter().enumerate() {
        std::fs::write(Path::new(&directory).join(format!("seed-{n}")), seed).expect("a seed");
    }
}

fuzz_target!(init: write_seeds(), |input: &[u8]| {
    let before = MEMORY.current_usage();
    MEMORY.reset_peak_usage();
    (TARGET.run)(input);
    let taken = MEMORY.peak_usage().saturating_sub(before);
    let allowed = MEMORY_BASE + TARGET.memory * input.len();
    assert!(taken <= allowed, "{} bytes of input take {taken} bytes of memory", input.len());
});
