//! The log of a continuous backup, which retries for ever: a problem is printed when it begins and
//! when it ends, and seldom in between.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::base::log_limiter::LogLimiter;
use crate::base::sys;
use crate::tools::console::output::progress;
use crate::tools::remote::{Error, Kind};

const REMINDER_MS: i64 = 3_600_000;
/// For a member that keeps failing and returning.
const RATE: LogLimiter = LogLimiter::every(300_000).with_burst(5);

struct Subject {
    /// The problem that was last printed and has not ended, and when it was printed.
    printed: Option<(Kind, i64)>,
    limiter: LogLimiter,
}

/// The current problem of each subject: a member, or the backup itself.
pub(super) struct Problems {
    user: Option<String>,
    subjects: Mutex<BTreeMap<String, Subject>>,
}

impl Problems {
    pub fn new(user: Option<String>) -> Self {
        Self { user, subjects: Mutex::default() }
    }

    fn subjects(&self) -> MutexGuard<'_, BTreeMap<String, Subject>> {
        self.subjects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn report(&self, subject: &str, mut error: Error) {
        let now = sys::monotonic_ms();
        let mut subjects = self.subjects();
        let subject =
            subjects.entry(subject.to_owned()).or_insert(Subject { printed: None, limiter: RATE });
        let is_known =
            subject.printed.is_some_and(|(kind, at)| kind == error.kind && now - at < REMINDER_MS);
        if is_known || !subject.limiter.allows(now) {
            return;
        }
        subject.printed = Some((error.kind, now));
        if let Some(user) = &self.user {
            error = error.for_user(user);
        }
        progress(format_args!("Retrying: {error}"));
    }

    pub fn resolve(&self, subject: &str, message: impl Display) {
        if self.subjects().get_mut(subject).and_then(|subject| subject.printed.take()).is_some() {
            progress(message);
        }
    }
}
