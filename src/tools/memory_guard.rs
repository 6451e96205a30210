//! Stops a command that loads a tree before it takes the last memory of its container or host. The
//! kernel would kill the largest process, which is the server beside it.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{fmt, process, thread};

use crate::admin::host;
use crate::base::sys;
use crate::cli::{self, err, program};
use crate::server::memory_detection::Cgroups;

const MAX_RESERVE: usize = 64 << 20;
/// A command that uses less is never stopped.
const SMALL_BYTES: usize = 4 << 20;
/// Memory is assumed to fill at most half as fast as this.
const BYTES_PER_MS: usize = 4 << 20;

/// The bytes that a command had taken when no more were left.
#[derive(Debug, Clone, Copy)]
pub(super) struct Shortage(usize);

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Not enough memory: the data needs more than the {} MB that are available. Run this \
             command in another container or on another host, or add memory",
            self.0 >> 20
        )
    }
}

impl std::error::Error for Shortage {}

/// The bytes that this command may still take.
pub(super) fn spare() -> usize {
    spare_in(&Cgroups::of_process())
}

fn spare_in(cgroups: &Cgroups) -> usize {
    let reserve = (2 * cgroups.detect_limit().0.margin()).min(MAX_RESERVE);
    cgroups.available().saturating_sub(reserve)
}

/// Runs `work`. If memory runs out meanwhile, another thread calls `stop`.
pub(super) fn watch<T>(stop: impl FnOnce(Shortage) + Send, work: impl FnOnce() -> T) -> T {
    // Replay must reuse the memory of znodes that another thread has built.
    sys::use_one_heap();
    let (running, ended) = mpsc::channel::<()>();
    let cgroups = Cgroups::of_process();
    let poll = move || {
        loop {
            let spare = spare_in(&cgroups);
            let used = host::anonymous_bytes().unwrap_or(0) as usize;
            if spare == 0 && used > SMALL_BYTES {
                return stop(Shortage(used));
            }
            let interval = Duration::from_millis((spare / BYTES_PER_MS).clamp(2, 1000) as u64);
            if ended.recv_timeout(interval) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    };
    thread::scope(|scope| {
        let _running = running;
        if let Err(error) = thread::Builder::new().spawn_scoped(scope, poll) {
            err!("Warning: cannot watch the available memory: {error}");
        }
        work()
    })
}

/// Runs `work`, which must tolerate a crash, and exits with code 1 if memory runs out. An error
/// from a read would not do, since it could be mistaken for a corrupt file.
pub(super) fn or_exit<T>(as_json: bool, work: impl FnOnce() -> T) -> T {
    let exit = |shortage: Shortage| {
        match as_json {
            true => _ = program::report_as_json(&shortage.to_string(), 1),
            false => err!("{shortage}"),
        }
        cli::print::finish();
        process::exit(1)
    };
    watch(exit, work)
}
