//! Reads that would hold the tree's lock and the I/O thread for too long. They run on a frozen
//! tree in a reader thread, except setWatches, which runs in batches, and a listing that is
//! already encoded.
//!
//! Invariants:
//! - A long read starts when all earlier replies have been sent, and no later request is taken
//!   until it ends. It therefore sees all earlier writes of its connection and no later one.
//! - Its watch is set when the tree is frozen. Events after that moment follow its reply.

use std::sync::Arc;

use super::{Connection, Fate, OUTPUT_PAUSE};
use crate::net::round::Round;
use crate::net::sampler::Sample;
use crate::net::view::Serving;
use crate::pipeline::read::{Viewer, WatchBatches};
use crate::pipeline::{ConnId, Splice};
use crate::tree::DbState;
use crate::wire::{Id, code};

/// A longer setWatches is split into batches.
const SET_WATCHES_BYTES: usize = 4 << 10;
const PATHS_PER_BATCH: usize = 128;
/// The length prefix and the header, which is all of the reply to a setWatches.
const EMPTY_REPLY_BYTES: usize = 20;

#[derive(Debug)]
pub(super) struct LongRead {
    xid: i32,
    op: i32,
    received: i64,
    state: State,
    /// Of a sampled request; recorded when the size of the reply is known.
    sample: Option<Sample>,
}

#[derive(Debug)]
enum State {
    /// Not started; has the request body.
    Waiting(Box<[u8]>),
    SettingWatches(WatchBatches),
    /// On a reader thread; has the watch events that must follow the reply.
    Running(Vec<u8>),
}

/// A read, and the frozen state to execute it on.
#[derive(Debug)]
pub(crate) struct ReadJob {
    pub state: DbState,
    pub conn: ConnId,
    pub session: i64,
    pub ids: Arc<[Id]>,
    pub xid: i32,
    pub op: i32,
    pub body: Box<[u8]>,
}

impl Connection {
    /// Makes the caller responsible for [`Self::advance_long_read`], and for output in several
    /// pieces. Otherwise all reads are answered at once, into one buffer.
    pub(crate) fn defer_long_reads(&mut self) {
        self.defers_long_reads = true;
    }

    /// Keeps a read for later if it is long, and returns whether it did.
    pub(super) fn defer_if_long(
        &mut self,
        xid: i32,
        op: i32,
        body: &[u8],
        reply_size: usize,
        round: &mut Round<'_>,
    ) -> bool {
        if !self.defers_long_reads || matches!(op, code::GET_DATA | code::EXISTS) {
            return false;
        }
        let state = match op {
            code::SET_WATCHES | code::SET_WATCHES2 if body.len() > SET_WATCHES_BYTES => {
                WatchBatches::new(op, body).ok().map(State::SettingWatches)
            }
            _ => {
                let limit = round.max_short_read();
                let cost = match op {
                    code::MULTI_READ => reply_size,
                    _ => round.view.cost(self.session.id, op, body, limit),
                };
                round.work += cost;
                // Outdated znodes are freed only once no view is left.
                let freezes = cost > limit && !round.server.memory.views_are_costly();
                freezes.then(|| State::Waiting(body.into()))
            }
        };
        let received = round.received;
        self.long_read =
            state.map(|state| Box::new(LongRead { xid, op, received, state, sample: None }));
        self.long_read.is_some()
    }

    /// Records the sample of the last request, or keeps it until its long read is answered.
    pub(super) fn record_sample(&mut self, sample: Sample, round: &mut Round<'_>) {
        match self.long_read.as_deref_mut() {
            Some(read) if matches!(read.state, State::Waiting(_)) => read.sample = Some(sample),
            _ => round.tally.sampler.record(sample),
        }
    }

    /// Whether input is paused for a long read or for memory, and not because the client leaves its
    /// replies unread.
    pub(crate) fn waits_for_long_read(&self) -> bool {
        (self.long_read.is_some() || self.waits_for_memory())
            && self.fate == Fate::Alive
            && self.unsent_len() < OUTPUT_PAUSE
    }

    /// Whether [`Self::advance_long_read`] has something to do.
    pub(crate) fn long_read_is_due(&self) -> bool {
        self.long_read.as_ref().is_some_and(|read| !matches!(read.state, State::Running(_)))
            && self.fate == Fate::Alive
            && self.pending.slots.is_empty()
            && !self.session.has_barrier
            // Unsent watch events must not delay it: new ones may arrive before every attempt.
            && self.unsent_len() <= self.output.event_bytes
    }

    /// Whether the next step of the long read needs a reader thread.
    pub(crate) fn needs_reader(&self) -> bool {
        self.long_read.as_ref().is_some_and(|read| matches!(read.state, State::Waiting(_)))
    }

    /// Sets one batch of watches, sends a cached listing, or returns the job for a reader thread.
    pub(crate) fn advance_long_read(&mut self, round: &mut Round<'_>) -> Option<ReadJob> {
        if !self.long_read_is_due() {
            return None;
        }
        let mut read = self.long_read.take()?;
        let LongRead { xid, op, received, .. } = *read;
        let conn = self.id;
        let session = self.session.id;
        let ids = Arc::clone(&self.ids);
        let viewer = Viewer { conn, session, ids: &ids };
        let is_held = round.serving == Serving::No;
        match &mut read.state {
            // Without a leader, the read is held in the commit thread like any other.
            State::Waiting(body) if is_held => {
                self.order(xid, op, body, round);
                if let Some(slot) = self.pending.slots.back_mut() {
                    slot.sample = read.sample.map(Box::new);
                }
            }
            State::SettingWatches(batches) if is_held => {
                self.order(xid, op, &batches.take(usize::MAX), round);
            }
            State::SettingWatches(batches) => {
                let batch = batches.take(PATHS_PER_BATCH);
                if batches.is_empty() {
                    self.answer(xid, op, &batch, &ids, received, round);
                } else {
                    // The whole request has been decoded before.
                    let _ = round.view.answer(&viewer, xid, op, &batch, &mut self.output.bytes);
                    self.output.bytes.truncate(self.output.bytes.len() - EMPTY_REPLY_BYTES);
                    self.long_read = Some(read);
                }
            }
            State::Waiting(body) if round.view.is_cached(op, body) => {
                let start = self.unsent_len();
                self.answer(xid, op, body, &ids, received, round);
                record_reply(read.sample, self.unsent_len() - start, round);
            }
            State::Waiting(body) => {
                let state = round.view.freeze_for(&viewer, op, body);
                let job =
                    ReadJob { state, conn, session, ids, xid, op, body: std::mem::take(body) };
                read.state = State::Running(Vec::new());
                self.long_read = Some(read);
                return Some(job);
            }
            State::Running(_) => unreachable!("a running read is not due"),
        }
        None
    }

    /// Sends the reply of a reader thread, and the events that waited for it.
    pub(crate) fn finish_long_read(
        &mut self,
        reply: Vec<u8>,
        splice: Option<Splice>,
        zxid: i64,
        round: &mut Round<'_>,
    ) {
        let Some(LongRead { xid, op, received, state: State::Running(events), sample }) =
            self.long_read.take().map(|read| *read)
        else {
            panic!("Reply matches no running read of connection {:?}", self.id);
        };
        let len = Splice::frame_len(&reply, splice.as_ref());
        record_reply(sample, len, round);
        if self.fate == Fate::Alive {
            self.replied(xid, op, zxid, received, len, round);
            if self.unsent().is_empty() {
                self.output.bytes = reply;
                self.output.sent = 0;
            } else {
                self.output.bytes.extend_from_slice(&reply);
            }
            self.share(splice);
            self.output.bytes.extend_from_slice(&events);
        }
    }

    /// Where a watch event is appended.
    pub(super) fn event_buffer(&mut self) -> &mut Vec<u8> {
        match self.long_read.as_deref_mut() {
            Some(LongRead { state: State::Running(events), .. }) => events,
            _ => &mut self.output.bytes,
        }
    }
}

fn record_reply(sample: Option<Sample>, len: usize, round: &mut Round<'_>) {
    if let Some(sample) = sample {
        round.tally.sampler.record(Sample { bytes: sample.bytes + len as u64, ..sample });
    }
}
