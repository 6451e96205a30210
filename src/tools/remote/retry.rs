//! Asks an ensemble again while it elects a leader or applies a change.

use std::thread;
use std::time::{Duration, Instant};

/// Repeats `attempt` while its outcome is temporary, until `timeout` has passed. Returns the last
/// outcome.
pub fn retry<T>(
    timeout: Duration,
    interval: Duration,
    mut attempt: impl FnMut() -> T,
    mut is_temporary: impl FnMut(&T) -> bool,
) -> T {
    let started = Instant::now();
    loop {
        let outcome = attempt();
        if started.elapsed() >= timeout || !is_temporary(&outcome) {
            return outcome;
        }
        thread::sleep(interval);
    }
}

/// Whether `condition` holds within `timeout`.
pub fn wait_until(timeout: Duration, interval: Duration, condition: impl FnMut() -> bool) -> bool {
    retry(timeout, interval, condition, |holds| !holds)
}
