//! Keeps many requests of one session in flight, and interprets their replies.

use std::collections::VecDeque;

use crate::client::Reply;
use crate::client::error::{CONNECTION_LOSS, OPERATION_TIMEOUT};
use crate::client::multi;
pub(crate) use crate::client::multi::first_failure;
use crate::wire::{ErrorCode, Record};

/// The requests in flight, and their bytes. Other clients share the servers' request limit.
const WINDOW: usize = 256;
const WINDOW_BYTES: usize = 4 << 20;

/// Runs `submit` for each item and `finish` for each result, in order, with a window of requests in
/// flight. `submit` also returns the bytes that it adds. Stops when `finish` returns `false`.
pub fn run<T: Copy, P>(
    items: impl Iterator<Item = T>,
    submit: impl Fn(T) -> (P, usize),
    mut finish: impl FnMut(T, P) -> bool,
) {
    let (mut items, mut pending, mut bytes) = (items.fuse(), VecDeque::new(), 0);
    loop {
        while pending.len() < WINDOW
            && bytes < WINDOW_BYTES
            && let Some(item) = items.next()
        {
            let (tickets, size) = submit(item);
            pending.push_back((item, tickets, size));
            bytes += size;
        }
        let Some((item, tickets, size)) = pending.pop_front() else { return };
        bytes -= size;
        if !finish(item, tickets) {
            return;
        }
    }
}

/// Whether an error code leaves it open what became of the request.
pub fn is_disconnection(code: i32) -> bool {
    let of_session = [ErrorCode::SessionExpired, ErrorCode::SessionMoved];
    [CONNECTION_LOSS, OPERATION_TIMEOUT].contains(&code)
        || of_session.iter().any(|error| error.code() == code)
}

/// The body of a reply, or its error code.
pub fn decode<R: Record>(reply: &Reply) -> Result<R, i32> {
    match reply.err {
        0 => R::from_bytes(&reply.body).map_err(|_| ErrorCode::MarshallingError.code()),
        code => Err(code),
    }
}

/// The index and the error code of the operation that has failed a multi. An error of the whole
/// request counts for the first.
pub fn multi_failure(reply: &Reply) -> Option<(usize, i32)> {
    match multi::read(&reply.body) {
        _ if reply.err != 0 => Some((0, reply.err)),
        Ok(results) => first_failure(&results),
        Err(_) => Some((0, ErrorCode::MarshallingError.code())),
    }
}
