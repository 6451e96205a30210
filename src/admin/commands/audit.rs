//! Audit records of AdminServer commands. Those of refused requests are limited in size and
//! rate, and those of a continuous backup in rate, so that they cannot rotate the history out of
//! the audit log.

use std::mem;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

use crate::base::log_limiter::{KeyedLogLimiter, LogLimiter, Overflow};
use crate::base::sys;
use crate::base::text::abbreviate;
use crate::pipeline::audit::{OperatorAction, sanitize};

/// For each address, so that one caller's flood does not hide the attempts of others.
const RATE: LogLimiter = LogLimiter::per_minute().with_burst(100);
const MAX_ADDRESSES: usize = 64;
const MAX_USER_BYTES: usize = 256;
const MAX_ARGUMENTS: usize = 4;
const MAX_ARGUMENT_BYTES: usize = 48;

/// The limiter, and how many records it has suppressed since the last one that was written.
static REFUSALS: Mutex<(KeyedLogLimiter<IpAddr>, u64)> =
    Mutex::new((KeyedLogLimiter::new(RATE, MAX_ADDRESSES, Overflow::Suppress), 0));

/// Whether this user has run this command from this address within a minute of its last record.
pub(super) fn is_repetition(action: &OperatorAction<'_>) -> bool {
    // A full table is emptied, because no caller may go unrecorded.
    static RECORDED: Mutex<KeyedLogLimiter<[String; 3]>> =
        Mutex::new(KeyedLogLimiter::new(LogLimiter::per_minute(), MAX_ADDRESSES, Overflow::Reset));
    let key = [action.user, action.ip.unwrap_or_default(), action.operation].map(str::to_owned);
    !RECORDED.lock().unwrap_or_else(PoisonError::into_inner).allows(key, sys::monotonic_ms())
}

/// Records a command that has run.
pub(super) fn record(action: &OperatorAction<'_>, succeeded: bool) {
    let suppressed = mem::take(&mut REFUSALS.lock().unwrap_or_else(PoisonError::into_inner).1);
    if suppressed > 0 {
        let arguments = &[("count".to_owned(), suppressed.to_string())];
        OperatorAction { user: "", ip: None, operation: "omitted_refusals", arguments }.log(false);
    }
    action.log(succeeded);
}

/// Records a refused request, or only counts it.
pub(super) fn record_refusal(action: &OperatorAction<'_>, peer: IpAddr) {
    {
        let (limiter, suppressed) = &mut *REFUSALS.lock().unwrap_or_else(PoisonError::into_inner);
        if !limiter.allows(peer, sys::monotonic_ms()) {
            *suppressed += 1;
            return;
        }
    }
    // Escaping comes first, since it makes the text longer.
    let short = |text: &str, max| abbreviate(&sanitize(text), max);
    let argument = |(name, value): &(String, String)| {
        (short(name, MAX_ARGUMENT_BYTES), short(value, MAX_ARGUMENT_BYTES))
    };
    let arguments: Vec<_> = action.arguments.iter().take(MAX_ARGUMENTS).map(argument).collect();
    let user = short(action.user, MAX_USER_BYTES);
    record(&OperatorAction { user: &user, arguments: &arguments, ..*action }, false);
}
