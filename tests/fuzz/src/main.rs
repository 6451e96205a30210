//! Coverage-guided fuzzing: libFuzzer searches for inputs that reach new code paths, and each
//! target asserts invariants that must hold for any input. `tests/fuzz/run` builds and runs them.
//!
//! `FUZZ_TARGET` selects the target. Its seed corpus is written to the directory `FUZZ_SEEDS`.

#![no_main]

mod client;
mod config;
mod election;
mod golden;
mod log;
mod logins;
mod member;
mod packets;
mod snapshot;
mod stores;
mod text;

use std::path::Path;
use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use peak_alloc::PeakAlloc;

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

/// The memory that any input may use: buffers, an empty tree and one chunk of znodes.
const MEMORY_BASE: usize = 4 << 20;

struct Target {
    name: &'static str,
    run: fn(&[u8]),
    seeds: fn() -> Vec<Vec<u8>>,
    /// The additional bytes of memory allowed per byte of input.
    memory_ratio: usize,
}

const TARGETS: [Target; 13] = [
    Target { name: "client", run: client::run, seeds: client::seeds, memory_ratio: 4_000 },
    Target { name: "packets", run: packets::run, seeds: packets::seeds, memory_ratio: 1_000 },
    Target { name: "election", run: election::run, seeds: election::seeds, memory_ratio: 1_000 },
    Target { name: "member", run: member::run, seeds: member::seeds, memory_ratio: 100_000 },
    Target { name: "log", run: log::run, seeds: log::seeds, memory_ratio: 1_000 },
    Target { name: "snapshot", run: snapshot::run, seeds: snapshot::seeds, memory_ratio: 1_000 },
    Target { name: "config", run: config::run, seeds: config::seeds, memory_ratio: 1_000 },
    Target { name: "logins", run: logins::run, seeds: logins::seeds, memory_ratio: 1_000 },
    Target { name: "stores", run: stores::run, seeds: stores::seeds, memory_ratio: 1_000 },
    Target { name: "http", run: text::http, seeds: text::http_seeds, memory_ratio: 1_000 },
    Target { name: "json", run: text::json, seeds: text::json_seeds, memory_ratio: 1_000 },
    Target { name: "xml", run: text::xml, seeds: text::xml_seeds, memory_ratio: 1_000 },
    Target {
        name: "backup",
        run: text::manifest,
        seeds: text::manifest_seeds,
        memory_ratio: 1_000,
    },
];

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = std::env::var("FUZZ_TARGET").expect("FUZZ_TARGET is not set");
    TARGETS.iter().find(|target| target.name == name).expect("unknown FUZZ_TARGET")
});

fn write_seeds() {
    let Some(directory) = std::env::var_os("FUZZ_SEEDS") else { return };
    for (n, seed) in (TARGET.seeds)().iter().enumerate() {
        std::fs::write(Path::new(&directory).join(format!("seed-{n}")), seed)
            .expect("write a seed");
    }
}

fuzz_target!(init: write_seeds(), |input: &[u8]| {
    let before = MEMORY.current_usage();
    MEMORY.reset_peak_usage();
    (TARGET.run)(input);
    let used = MEMORY.peak_usage().saturating_sub(before);
    let allowed = MEMORY_BASE + TARGET.memory_ratio * input.len();
    assert!(used <= allowed, "{} bytes of input used {used} bytes of memory", input.len());
});
