//! A connection's side of [`crate::net::buffer_budget`]: what it holds, whether its client makes
//! progress, and whether its next request must wait for memory.

use byteorder::{BigEndian, ByteOrder};
use log::Level;

use super::shared_values::SharedValues;
use super::{Connection, Fate, OUTPUT_PAUSE, Phase};
use crate::net::buffer_budget::Usage;
use crate::net::round::Round;
use crate::net::view::Serving;
use crate::wire::{code, op};

/// Smaller requests and replies never wait. Also the least transfer that counts as progress.
pub(super) const LARGE: usize = 16 << 10;
/// Usage is rounded down to this, so that ordinary traffic does not take the budget's lock.
const GRANULE: usize = 4 << 10;

/// The most input that is buffered for a client that reads no replies.
const READ_AHEAD_MAX: usize = 256 << 20;
/// What one read of the socket can leave over.
const UNCOUNTED_INPUT: usize = 2 * LARGE;

/// A reply from another thread is built in a growing buffer, and then copied to the output.
const COPIES: usize = 3;

/// Sizes are in bytes.
#[derive(Debug, Default)]
pub(super) struct Reservations {
    /// What the next request waits for, and then what it may use.
    wanted: usize,
    granted: usize,
    /// The same for a large write that has been received.
    wanted_write: usize,
    granted_write: usize,
    /// Large requests that the commit thread has not answered yet.
    pub submitted: usize,
    /// For the replies that other threads are building.
    replies: usize,
    pub shared: SharedValues,
    /// With TLS, the unsent rest of a message that was sent in part.
    pub message_rest: usize,
    pub ends_with_error: bool,
    /// Bytes transferred since the last progress, and the time of that.
    transferred: usize,
    since: Option<i64>,
    /// The xid and description of the last read with a large reply.
    pub large_read: Option<(i32, Box<str>)>,
}

impl Connection {
    /// The connection keeps a copy, so that the state cannot change during a [`Self::feed`].
    pub(crate) fn set_memory_state(&mut self, is_scarce: bool, writes_are_full: bool) {
        self.memory.is_scarce = is_scarce;
        self.memory.writes_are_full = writes_are_full;
    }

    pub(super) fn reserved(&self, bytes: impl FnOnce(&Reservations) -> usize) -> usize {
        self.reserved.as_deref().map_or(0, bytes)
    }

    pub(super) fn count_transfer(&mut self, bytes: usize) {
        if let Some(reserved) = &mut self.reserved {
            reserved.transferred = reserved.transferred.saturating_add(bytes);
        }
    }

    pub(super) fn waits_for_memory(&self) -> bool {
        self.reserved(|r| r.wanted + r.wanted_write) > 0
    }

    pub(crate) fn grant_memory(&mut self) {
        let reserved = self.reserved.get_or_insert_default();
        reserved.granted += std::mem::take(&mut reserved.wanted);
        reserved.granted_write += std::mem::take(&mut reserved.wanted_write);
    }

    fn expected_replies(&self) -> usize {
        let is_answered = self.pending.slots.is_empty() && self.long_read.is_none();
        if is_answered { 0 } else { self.reserved(|r| r.replies) }
    }

    pub(super) fn output_is_full(&self) -> bool {
        let limit = if self.memory.is_scarce { LARGE } else { OUTPUT_PAUSE };
        self.unsent_len() >= limit || self.expected_replies() >= OUTPUT_PAUSE
    }

    /// Whether requests wait until the client reads its replies, and more of them may be buffered.
    pub(crate) fn awaits_reader(&self) -> bool {
        !self.unsent().is_empty()
            && (self.output_is_full() || self.long_read.is_some())
            && self.phase == Phase::Open
            && self.fate == Fate::Alive
            && self.input.len() < READ_AHEAD_MAX
    }

    /// Reserves memory for a request once a part of it is `received`: a length alone costs a peer
    /// nothing. Returns `false` if the request cannot be taken now.
    pub(super) fn reserve_request(&mut self, len: usize, received: usize) -> bool {
        if received < LARGE {
            return true;
        }
        if self.phase == Phase::Open {
            return self.reserve(len);
        }
        // A peer without a session gets nothing in advance, and no place in the queue.
        self.reserved.get_or_insert_default().granted = received;
        if self.memory.is_scarce {
            let why = "Client buffers are full";
            self.close(
                Level::Warn,
                format_args!("{why}: rejecting a ConnectRequest of {len} bytes"),
            );
        }
        !self.memory.is_scarce
    }

    /// Reserves memory for the next request. Returns `false` if it has to wait.
    fn reserve(&mut self, bytes: usize) -> bool {
        if bytes < LARGE || self.reserved(|r| r.granted) > 0 {
            return true;
        }
        let reserved = self.reserved.get_or_insert_default();
        match self.memory.is_scarce {
            true => reserved.wanted = bytes,
            false => reserved.granted = bytes,
        }
        !self.memory.is_scarce
    }

    /// Exchanges the reservation of a complete request for that of its reply. Returns the size
    /// of that, or `None` if the request has to wait.
    pub(super) fn reserve_reply(&mut self, frame: &[u8], round: &Round<'_>) -> Option<usize> {
        let (mut replies, mut bytes) = (self.expected_replies(), 0);
        if self.phase == Phase::Open
            && let Some((header, body)) = frame.split_at_checked(8)
        {
            let xid = BigEndian::read_i32(header);
            let op = BigEndian::read_i32(&header[4..]);
            let must_queue = self.memory.writes_are_full && self.reserved(|r| r.granted_write) == 0;
            if must_queue && body.len() >= LARGE && op::is_write(op) {
                self.reserved.get_or_insert_default().wanted_write = body.len();
                return None;
            }
            let is_immediate = self.pending.slots.is_empty() && round.serving != Serving::No;
            bytes = match op {
                // Saves a lookup: the reply is counted as output in a moment.
                code::GET_DATA if is_immediate && !self.memory.is_scarce => 0,
                // It is kept until its last watch is set.
                code::SET_WATCHES | code::SET_WATCHES2 => body.len(),
                _ => round.view.reply_size(self.session.id, op, body, round.max_short_read()),
            };
            if !self.reserve(bytes) {
                return None;
            }
            if bytes >= LARGE {
                replies += bytes;
                self.remember_large_read(xid, op, body);
            }
        }
        if let Some(reserved) = &mut self.reserved {
            reserved.granted = 0;
            reserved.granted_write = 0;
            reserved.replies = replies;
        }
        Some(bytes)
    }

    /// Follows an attempt to write: before that, a client cannot have stalled. `is_readable` says
    /// that the socket has input which the server has not read yet.
    pub(crate) fn record_progress(&mut self, is_readable: bool, now: i64) {
        let awaits_input = self.reserved(|r| r.granted) > 0 && !self.held_back && !is_readable;
        if (awaits_input || !self.unsent().is_empty()) && self.buffer_usage().bytes() > 0 {
            let reserved = self.reserved.get_or_insert_default();
            if reserved.since.is_none() || reserved.transferred >= LARGE {
                reserved.since = Some(now);
                reserved.transferred = 0;
            }
        } else if let Some(reserved) = &mut self.reserved {
            reserved.since = None;
        }
    }

    pub(crate) fn buffer_usage(&self) -> Usage {
        if self.fate == Fate::Dead {
            return Usage::default();
        }
        let shared = self.reserved(|r| r.shared.held_bytes());
        let unsent = self.output.bytes.len() - self.output.sent + shared;
        let granted = self.reserved(|r| r.granted);
        let replies =
            unsent.saturating_sub(self.output.event_bytes).max(COPIES * self.expected_replies());
        let ahead = self.input.len().saturating_sub(granted + LARGE + UNCOUNTED_INPUT);
        let round_down = |bytes| bytes - bytes % GRANULE;
        let messages = round_down(replies + granted);
        let events = round_down(self.output.event_bytes + ahead);
        let shared = shared.min(messages);
        let Some(reserved) = &self.reserved else {
            return Usage { messages, events, ..Usage::default() };
        };
        // A client that reads no replies cannot use its grant, and must not block other writers.
        let granted_write = if self.output_is_full() { 0 } else { reserved.granted_write };
        Usage {
            messages,
            shared,
            events,
            writes: reserved.submitted + granted_write,
            wanted: reserved.wanted + reserved.wanted_write,
            wants_write: reserved.wanted_write > 0,
            since: reserved.since,
        }
    }

    /// Frees the output buffer's sent and unused parts, if they are most of it.
    pub(crate) fn compact_output(&mut self) {
        let unsent = &self.output.bytes[self.output.sent..];
        if self.output.bytes.capacity() > 3 * unsent.len() + GRANULE {
            self.output.bytes = unsent.to_vec();
            self.output.sent = 0;
        }
    }

    /// Frees the buffers of a closed connection, whose stream must not be written again.
    pub(crate) fn discard_buffers(&mut self) {
        self.output.bytes = Vec::new();
        self.reserved.iter_mut().for_each(|r| r.shared = SharedValues::default());
        self.output.sent = 0;
        self.input = Vec::new();
        self.taken = 0;
    }
}
