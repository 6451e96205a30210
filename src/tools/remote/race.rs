//! Tries several servers concurrently, and stops waiting for the others when one has succeeded.
//!
//! An attempt blocks only in [`wait`], while a detached thread does its I/O. An attempt that has
//! lost therefore returns at once. Only requests that change nothing may be raced.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{panic, thread};

use crate::tools::console::output::progress;

const POLL_INTERVAL: Duration = Duration::from_millis(5);
const NOTICE_DELAY: Duration = Duration::from_secs(1);

/// When the attempts after the first one start.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    AtOnce,
    /// When the first one fails, or calls [`start_others`]. A healthy server is then asked alone.
    IfNeeded,
}

struct Race {
    has_started_all: AtomicBool,
    is_decided: AtomicBool,
}

thread_local! {
    /// The races in which this thread takes part, the outermost first.
    static RACES: RefCell<Vec<Arc<Race>>> = const { RefCell::new(Vec::new()) };
    /// Whether this is a thread of [`spawn`], for which the command may not be waiting.
    static IS_DETACHED: Cell<bool> = const { Cell::new(false) };
}

/// The earliest success, or else the errors in the order of `items`.
pub(super) fn first_success<I: Sync, T: Send, E: Send>(
    items: &[I],
    start: Start,
    attempt: impl Fn(&I) -> Result<T, E> + Sync,
) -> Result<T, Vec<E>> {
    let has_started_all = AtomicBool::new(start == Start::AtOnce);
    let race = Arc::new(Race { has_started_all, is_decided: AtomicBool::new(false) });
    let mut races = RACES.with_borrow(Vec::clone);
    races.push(Arc::clone(&race));
    let run = |index: usize| {
        RACES.set(races.clone());
        while index > 0 && !race.has_started_all.load(SeqCst) {
            pause(POLL_INTERVAL).ok()?;
        }
        check().ok()?;
        let result = attempt(&items[index]);
        if result.is_err() {
            race.has_started_all.store(true, SeqCst);
            return Some(result);
        }
        (!race.is_decided.swap(true, SeqCst)).then_some(result)
    };
    let results: Vec<_> = thread::scope(|scope| {
        let threads = Vec::from_iter((0..items.len()).map(|it| scope.spawn(move || run(it))));
        let results = threads.into_iter().map(|thread| thread.join());
        results.filter_map(|it| it.unwrap_or_else(|cause| panic::resume_unwind(cause))).collect()
    });
    let mut errors = Vec::new();
    for result in results {
        match result {
            Ok(found) => return Ok(found),
            Err(error) => errors.push(error),
        }
    }
    Err(errors)
}

/// Called by an attempt whose server is slow.
pub(super) fn start_others() {
    RACES.with_borrow(|races| races.iter().for_each(|it| it.has_started_all.store(true, SeqCst)));
}

/// Fails if another attempt has succeeded.
pub(super) fn check() -> io::Result<()> {
    let has_lost = RACES.with_borrow(|races| races.iter().any(|it| it.is_decided.load(SeqCst)));
    if has_lost { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) }
}

pub(super) fn pause(duration: Duration) -> io::Result<()> {
    for _ in 0..duration.as_millis().div_ceil(POLL_INTERVAL.as_millis()) {
        thread::sleep(POLL_INTERVAL);
        check()?;
    }
    Ok(())
}

/// Runs `work` on a detached thread, which drops the result if the caller no longer waits.
pub(super) fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Receiver<T> {
    let (sender, receiver) = mpsc::sync_channel(0);
    thread::spawn(move || {
        IS_DETACHED.set(true);
        drop(sender.send(work()));
    });
    receiver
}

/// Waits for the result of [`spawn`], unless another attempt succeeds, or `review` fails.
pub(super) fn wait<T>(
    result: &Receiver<io::Result<T>>,
    mut review: impl FnMut() -> io::Result<()>,
) -> io::Result<T> {
    loop {
        match result.recv_timeout(POLL_INTERVAL) {
            Ok(result) => return result,
            Err(RecvTimeoutError::Timeout) => check().and_then(|()| review())?,
            Err(disconnected) => return Err(io::Error::other(disconnected)),
        }
    }
}

/// Runs `wait`. If that takes a second, a terminal shows for whom, once for each server.
pub fn waiting_for<T>(server: impl FnOnce() -> String + Send, wait: impl FnOnce() -> T) -> T {
    static SHOWN: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    if IS_DETACHED.get() || !io::stderr().is_terminal() {
        return wait();
    }
    thread::scope(|scope| {
        let (_waiting, has_ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            if has_ended.recv_timeout(NOTICE_DELAY) == Err(RecvTimeoutError::Timeout) {
                let server = server();
                if SHOWN.lock().unwrap_or_else(PoisonError::into_inner).insert(server.clone()) {
                    progress(format_args!("Waiting for {server}"));
                }
            }
        });
        wait()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_attempt_is_overtaken_and_not_waited_for() {
        let attempt = |item: &i32| {
            let (_sender, never) = mpsc::channel();
            let review = || {
                start_others();
                Ok(())
            };
            if *item == 2 { Ok(2) } else { wait(&never, review) }
        };
        assert_eq!(first_success(&[1, 2, 3], Start::IfNeeded, attempt).unwrap(), 2);
    }

    #[test]
    fn the_others_are_tried_only_if_needed() {
        let alone = |item: &i32| if *item == 1 { Ok::<_, ()>(1) } else { panic!("tried {item}") };
        assert_eq!(first_success(&[1, 2], Start::IfNeeded, alone), Ok(1));
        let failing = |item: &i32| Err::<(), _>(*item);
        assert_eq!(first_success(&[1, 2, 3], Start::IfNeeded, failing), Err(vec![1, 2, 3]));
    }
}
