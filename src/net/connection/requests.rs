//! Dispatches the requests of an established connection: each is answered here or submitted to the
//! commit thread. Java: `ZooKeeperServer.processPacket`.

use std::sync::Arc;

use byteorder::{BigEndian, ByteOrder};
use log::Level;

use super::Connection;
use super::replies::{SlotState, is_ordered};
use crate::base::request_buffers;
use crate::net::FIRST_WRITE_TARGET;
use crate::net::round::Round;
use crate::net::sampler::{Sample, Target};
use crate::net::view::Serving;
use crate::pipeline::read::is_read;
use crate::pipeline::{Caller, ClientRequest, IoEvent};
use crate::wire::{ErrorCode, code, op};

/// The length prefix, the xid and the operation.
const REQUEST_HEADER_BYTES: usize = 12;

impl Connection {
    pub(super) fn request(&mut self, frame: &[u8], reply_size: usize, round: &mut Round<'_>) {
        if frame.len() < 8 {
            let len = frame.len();
            return self.close(Level::Warn, format_args!("Request too short: {len} bytes"));
        }
        let xid = BigEndian::read_i32(frame);
        let op = BigEndian::read_i32(&frame[4..]);
        let body = &frame[8..];
        match op {
            code::AUTH => return self.auth_packet(xid, body, round),
            code::SASL => return self.sasl_packet(xid, body, round),
            _ => {}
        }
        if round.enforce.is_some_and(|enforce| !enforce.allows(&self.ids)) {
            log::error!(
                "Client authentication scheme(s) of {} do not match any required authentication \
                 scheme, closing session",
                self.peer
            );
            let err = ErrorCode::SessionClosedRequireSaslAuth;
            return self.reply_in_order(xid, op, (0, err, &[]), true, round);
        }
        let waited = self.stalled_since.map_or(0, |since| round.now - since);
        if round.options.limits.is_stale(waited, self.session.timeout_ms) {
            round.tally.stale += 1;
            return self
                .close(Level::Warn, format_args!("Stale request: throttled for {waited} ms"));
        }
        if round.serving != Serving::No && round.options.limits.fails_as_throttled(op, waited) {
            round.tally.throttled += 1;
            let zxid = round.view.state.tree.last_zxid();
            return self.reply_in_order(xid, op, (zxid, ErrorCode::ThrottledOp, &[]), false, round);
        }
        round.tally.ops.count(op);
        self.begin_trace(xid, op, body, round);
        match round.tally.sampler.select() {
            Some(weight) if op != code::PING => {
                self.dispatch_sampled(weight, xid, op, body, reply_size, round)
            }
            _ => self.dispatch(xid, op, body, reply_size, round),
        }
    }

    #[cold]
    fn dispatch_sampled(
        &mut self,
        weight: u64,
        xid: i32,
        op: i32,
        body: &[u8],
        reply_size: usize,
        round: &mut Round<'_>,
    ) {
        let slots = self.pending.slots.len();
        let output = self.unsent_len();
        self.dispatch(xid, op, body, reply_size, round);
        let sample = Sample {
            weight,
            conn: self.id,
            session: self.session.id,
            address: self.peer.ip(),
            is_write: op::is_write(op),
            bytes: (REQUEST_HEADER_BYTES + body.len() + self.unsent_len() - output) as u64,
            target: Target::of(op, body),
        };
        match self.pending.slots.get_mut(slots) {
            Some(slot) if slot.awaits_reply() => slot.sample = Some(Box::new(sample)),
            _ => self.record_sample(sample, round),
        }
    }

    #[inline]
    fn dispatch(
        &mut self,
        xid: i32,
        op: i32,
        body: &[u8],
        reply_size: usize,
        round: &mut Round<'_>,
    ) {
        if is_read(op) {
            self.read(xid, op, body, reply_size, round);
        } else if round.serving == Serving::ReadOnly && needs_leader(op) {
            let zxid = round.view.state.tree.last_zxid();
            self.reply_in_order(xid, op, (zxid, ErrorCode::NotReadOnly, &[]), false, round);
        } else if is_ordered(op) {
            if !self.session.has_written {
                self.log_first_write(op);
            }
            self.order(xid, op, body, round);
        } else {
            log::warn!("Received packet at server of unknown type {op} from {}", self.peer);
            self.reply_in_order(xid, op, (-1, ErrorCode::Unimplemented, &[]), true, round);
        }
    }

    /// The transaction log has only session IDs. This line leads from one to its client.
    fn log_first_write(&mut self, op: i32) {
        // A new session that has not written owns no znodes, so closing it changes nothing.
        if op == code::SYNC || op == code::CLOSE_SESSION && self.session.requested_id == 0 {
            return;
        }
        self.session.has_written = true;
        log::info!(
            target: FIRST_WRITE_TARGET,
            "First write of session {:#x} from client {}",
            self.session.id,
            self.peer
        );
    }

    fn read(&mut self, xid: i32, op: i32, body: &[u8], reply_size: usize, round: &mut Round<'_>) {
        if self.defer_if_long(xid, op, body, reply_size, round) {
            return;
        }
        let follows_writes =
            !self.pending.slots.is_empty() || self.session.has_barrier && op != code::PING;
        // Without a leader the tree may have uncommitted transactions.
        if !follows_writes && round.serving != Serving::No {
            // Cloned because `answer` borrows the connection mutably.
            let ids = Arc::clone(&self.ids);
            return self.answer(xid, op, body, &ids, round.received, round);
        }
        // The read must see earlier writes but not later ones, so it takes the same path.
        self.order(xid, op, body, round);
    }

    pub(super) fn order(&mut self, xid: i32, op: i32, body: &[u8], round: &mut Round<'_>) {
        let slot = self.pending.first_slot.wrapping_add(self.pending.slots.len() as u32);
        self.push_slot(xid, op, SlotState::Ordered(body.len()), round);
        round.tally.unanswered_bytes += body.len() as i64;
        if round.options.limits.is_large(body.len()) {
            round.large_bytes += body.len() as i64;
            round.tally.large_bytes += body.len() as i64;
        }
        round.submit.push(IoEvent::Request(ClientRequest {
            conn: self.id,
            slot,
            session: self.session.id,
            xid,
            op,
            body: request_buffers::copy(body),
            caller: Caller { ids: Arc::clone(&self.ids) },
        }));
    }
}

/// Whether a read-only server rejects the operation. It can close its sessions locally.
fn needs_leader(op: i32) -> bool {
    op == code::SYNC
        || op::is_write(op)
            && !matches!(op, code::CHECK | code::CREATE_SESSION | code::CLOSE_SESSION)
}
