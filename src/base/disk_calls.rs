//! The disk calls in progress, and who waits for them. They tell a stalled disk from a hung thread.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A call that takes this many seconds is a stall.
const STALL_SECONDS: u32 = 10;

/// What cannot proceed until a call returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Waiter {
    /// No request waits.
    Background,
    Log,
    /// The caller holds the tree's lock.
    AllRequests,
}

/// A call in progress. The greater of two is the more severe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Wait {
    pub waiter: Waiter,
    /// Counted by [`tick`], so a pause of the process adds nothing.
    pub seconds: u32,
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (waiter, files) = match self.waiter {
            Waiter::Background => ("a background task", "dataDir and dataLogDir"),
            Waiter::Log => ("the transaction log", "dataDir and dataLogDir"),
            Waiter::AllRequests => ("a Kerberos login", "the keytab"),
        };
        write!(
            f,
            "Disk stalled: {waiter} has waited for {} s. The server will resume when the disk \
             responds. Check the storage of {files}",
            self.seconds
        )
    }
}

thread_local!(static WAITER: Cell<Waiter> = const { Cell::new(Waiter::Background) });

fn calls() -> MutexGuard<'static, BTreeMap<u64, Wait>> {
    static CALLS: Mutex<BTreeMap<u64, Wait>> = Mutex::new(BTreeMap::new());
    CALLS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Lives while a thread is in a disk call, or waits for a thread that makes only such calls.
#[must_use]
pub(crate) struct DiskCall(u64);

impl DiskCall {
    pub fn begin() -> Self {
        let mut calls = calls();
        let id = calls.last_key_value().map_or(0, |(id, _)| id + 1);
        calls.insert(id, Wait { waiter: WAITER.get(), seconds: 0 });
        Self(id)
    }
}

impl Drop for DiskCall {
    fn drop(&mut self) {
        calls().remove(&self.0);
    }
}

/// Runs `call` as a [`DiskCall`].
pub(crate) fn track<T>(call: impl FnOnce() -> T) -> T {
    let _call = DiskCall::begin();
    call()
}

/// Attributes the disk calls of `work` to `waiter`.
pub(crate) fn on_behalf_of<T>(waiter: Waiter, work: impl FnOnce() -> T) -> T {
    let previous = WAITER.replace(waiter);
    let result = work();
    WAITER.set(previous);
    result
}

/// Wraps the job of a helper thread for which this thread will wait.
pub(crate) fn inherit<T>(job: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let waiter = WAITER.get();
    move || on_behalf_of(waiter, job)
}

/// Adds a second to each call in progress, and returns the most severe waiter.
pub(crate) fn tick() -> Option<Waiter> {
    let mut calls = calls();
    calls.values_mut().for_each(|wait| wait.seconds += 1);
    calls.values().map(|wait| wait.waiter).max()
}

/// The most severe stall.
pub(crate) fn stall() -> Option<Wait> {
    calls().values().copied().filter(|wait| wait.seconds >= STALL_SECONDS).max()
}

/// Whether requests wait for a stalled call.
pub(crate) fn blocks_requests() -> bool {
    stall().is_some_and(|stall| stall.waiter != Waiter::Background)
}
