//! Logs slow requests. A connection traces one request at a time, which keeps pipelining cheap:
//! replies are sent in order, so whatever delays one request also delays those after it.

use std::sync::{Mutex, PoisonError};

use super::Connection;
use crate::base::log_limiter::LogLimiter;
use crate::base::{busy_clock, sys};
use crate::net::round::Round;
use crate::net::sampler::first_path;
use crate::pipeline::read::is_read;
use crate::wire::op;

const SLOW_MS: i64 = 1_000;
const MAX_PATH_BYTES: usize = 256;

static LIMITER: Mutex<LogLimiter> = Mutex::new(LogLimiter::every(1_000).with_burst(10));

#[derive(Debug, Default)]
pub(super) struct Trace {
    /// `None` while no request is traced.
    xid: Option<i32>,
    path: Vec<u8>,
    started: i64,
    /// The time before `started`, in which the connection was throttled or its thread was busy.
    queued_ms: i64,
    /// The busy clocks at `started`; `None` if the request does not need their threads.
    clocks: Option<[i64; 2]>,
}

fn read_clocks() -> [i64; 2] {
    [busy_clock::LOG.total_ms(), busy_clock::COMMIT.total_ms()]
}

impl Trace {
    pub(super) fn is_idle(&self) -> bool {
        self.xid.is_none()
    }

    /// The stage that took the most of the time since the request arrived.
    fn slowest_stage(&self, elapsed: i64, [log, commit]: [i64; 2]) -> (&'static str, i64) {
        let queue = ("the request queue", self.queued_ms);
        let stages = match self.clocks {
            None => vec![queue, ("the read", elapsed)],
            Some([log_before, commit_before]) => {
                let log = log - log_before;
                let commit = commit - commit_before;
                vec![
                    queue,
                    ("the transaction log (fsync)", log),
                    ("the commit thread", commit),
                    ("replication (leader and quorum)", elapsed - log.max(commit)),
                ]
            }
        };
        stages.into_iter().max_by_key(|(_, ms)| *ms).unwrap_or(queue)
    }
}

impl Connection {
    pub(super) fn begin_trace(&mut self, xid: i32, op: i32, body: &[u8], round: &Round<'_>) {
        if op == op::code::PING {
            return;
        }
        let trace = self.trace.get_or_insert_default();
        if !trace.is_idle() {
            return;
        }
        let path = first_path(op, body).map_or(&[][..], |(_, path)| path);
        let is_ordered = !is_read(op) || !self.pending.slots.is_empty();
        trace.xid = Some(xid);
        trace.path.clear();
        trace.path.extend_from_slice(&path[..path.len().min(MAX_PATH_BYTES)]);
        trace.started = round.now;
        trace.queued_ms = round.now - self.stalled_since.unwrap_or(round.received);
        trace.clocks = is_ordered.then(read_clocks);
    }

    pub(super) fn end_trace(&mut self, xid: i32, op: i32, now: i64) {
        if let Some(trace) = &mut self.trace
            && trace.xid == Some(xid)
        {
            trace.xid = None;
            let elapsed = now - trace.started;
            if trace.queued_ms + elapsed >= SLOW_MS {
                self.log_slow_request(op, elapsed);
            }
        }
    }

    #[cold]
    fn log_slow_request(&self, op: i32, elapsed: i64) {
        let Some(trace) = &self.trace else { return };
        let mut limiter = LIMITER.lock().unwrap_or_else(PoisonError::into_inner);
        if !limiter.allows(sys::monotonic_ms()) {
            return;
        }
        let (stage, stage_ms) = trace.slowest_stage(elapsed, read_clocks());
        log::warn!(
            "Slow request: {} {} from {} (session {:#x}) took {} ms, of which {stage_ms} ms in \
             {stage}. Not logged since the previous one: {}",
            op::name(op).unwrap_or("unknown"),
            String::from_utf8_lossy(&trace.path),
            self.peer,
            self.session.id,
            trace.queued_ms + elapsed,
            limiter.take_suppressed(),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_stage_is_named() {
        let trace = Trace { queued_ms: 100, clocks: Some([50, 70]), ..Trace::default() };
        assert_eq!(trace.slowest_stage(1_500, [1_450, 80]), ("the transaction log (fsync)", 1_400));
        assert_eq!(trace.slowest_stage(1_500, [60, 1_270]), ("the commit thread", 1_200));
        assert_eq!(trace.slowest_stage(1_500, [60, 75]).1, 1_490);
        assert_eq!(trace.slowest_stage(20, [60, 75]), ("the request queue", 100));
    }
}
