//! The connections of one I/O thread, indexed by [`ConnId`] and by poll token, and the queues of
//! those waiting for a read, a write, the request throttler or their idle timeout.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use mio::{Interest, Registry, Token};

use super::buffer_budget::Usage;
use super::connection::{Connection, Fate};
use super::options::Options;
use crate::base::listing::Listing;
use crate::pipeline::ConnId;
use crate::transport::stream::Stream;

/// A serial number consists of a table index (low bits) and the generation of that entry.
const INDEX_BITS: u32 = 20;
const MAX_ENTRIES: usize = 1 << INDEX_BITS;
const MAX_GENERATIONS: u32 = 1 << (48 - INDEX_BITS);
/// The number and the maximum size of the output buffers that all threads keep for reuse.
const SPARE_BUFFERS: usize = 128;
const SPARE_BUFFER_MAX: usize = 256 << 10;
/// The maximum bytes per write to a socket.
pub const WRITE_CHUNK: usize = 128 << 10;

/// A connection and its stream.
#[derive(Debug)]
pub struct Client {
    pub conn: Connection,
    pub stream: Stream,
    /// The stream may have something to read.
    pub readable: bool,
    /// The peer has closed its side: keep reading until end of stream.
    pub read_closed: bool,
    /// On the list `ready` or `stalled`.
    queued: bool,
    /// On the list `dirty`.
    dirty: bool,
    /// On the list `backlog`.
    backlogged: bool,
    /// Its long read is queued in [`super::deferred::Deferred`].
    pub deferred: bool,
    /// On the list `touched`.
    pub(super) touched: bool,
    /// When input last arrived or was pending, in ms.
    pub last_activity: i64,
    /// Its bucket in the expiry queue: the expiry time in ms.
    pub bucket: i64,
    /// Its last report to the buffer budget.
    pub reported: Usage,
    /// Closed by the buffer budget; its output is discarded.
    pub is_evicted: bool,
    /// The buffer budget had space at the last flush.
    pub may_read_ahead: bool,
    /// The rest of the answer to its four-letter word.
    pub listing: Option<Box<Listing>>,
}

#[derive(Debug, Default)]
struct Entry {
    generation: u32,
    client: Option<Client>,
}

/// A slab of connections with their work queues.
#[derive(Debug, Default)]
pub struct ClientTable {
    io_thread: usize,
    entries: Vec<Entry>,
    /// Reused in FIFO order, so that generations grow evenly.
    free: VecDeque<usize>,
    /// Readable, or holding deferred requests.
    pub ready: Vec<ConnId>,
    /// Held back by the request throttler.
    pub stalled: Vec<ConnId>,
    /// Have output, or must be closed.
    pub dirty: Vec<ConnId>,
    /// As `dirty`, for what can arrive in bulk: watch events, closes and the rest of long replies.
    backlog: VecDeque<ConnId>,
    /// Active since their sessions were last reported.
    pub touched: Vec<ConnId>,
    spare_buffers: Vec<Vec<u8>>,
    max_spare_buffers: usize,
    buckets: BTreeMap<i64, Vec<ConnId>>,
}

impl Client {
    /// Whether to buffer input that cannot be taken yet. Some clients read no replies while they
    /// send a request, so both sides would wait.
    pub fn reads_ahead(&self) -> bool {
        self.conn.awaits_reader() && self.may_read_ahead && self.readable && !self.read_closed
    }

    /// Whether output is waiting for the socket to become writable.
    pub fn has_unsent(&self) -> bool {
        !self.conn.unsent().is_empty() || self.stream.wants_write()
    }

    /// Writes up to `limit` bytes. Returns their number, and the output buffer if it is now empty.
    pub(super) fn write(&mut self, limit: usize) -> (usize, Option<Vec<u8>>) {
        let (mut spare, mut written) = (None, 0);
        loop {
            let (n, is_full) = match self.write_once(limit - written) {
                Ok(result) => result,
                Err(e) => {
                    self.conn.close(log::Level::Info, format_args!("Write failed: {e}"));
                    break;
                }
            };
            spare = self.conn.took(n);
            written += n;
            if is_full || written == limit || spare.is_some() {
                break;
            }
        }
        if written < limit {
            self.conn.compact_output();
        }
        (written, spare)
    }

    /// Returns the number of bytes written, and whether the socket accepts no more.
    fn write_once(&mut self, limit: usize) -> io::Result<(usize, bool)> {
        if self.stream.is_tls() {
            let n = self.stream.write_parts_now(self.conn.unsent_messages(limit))?;
            self.conn.advance_messages(n);
            return Ok((n, n == 0));
        }
        let mut len = 0;
        let pieces = self.conn.unsent_pieces().map(|piece| {
            let piece = &piece[..piece.len().min(limit - len)];
            len += piece.len();
            piece
        });
        let n = self.stream.write_pieces_now(pieces)?;
        Ok((n, n < len))
    }
}

impl ClientTable {
    pub fn new(io_thread: usize, io_threads: usize) -> Self {
        let max_spare_buffers = SPARE_BUFFERS.div_ceil(io_threads.max(2));
        Self { io_thread, max_spare_buffers, ..Self::default() }
    }

    fn index_of(id: ConnId) -> usize {
        id.0 as usize & (MAX_ENTRIES - 1)
    }

    pub fn get(&mut self, id: ConnId) -> Option<&mut Client> {
        let client = self.entries.get_mut(Self::index_of(id))?.client.as_mut()?;
        (client.conn.id() == id).then_some(client)
    }

    pub fn by_token(&mut self, token: Token) -> Option<&mut Client> {
        self.entries.get_mut(token.0)?.client.as_mut()
    }

    pub fn iter(&mut self) -> impl Iterator<Item = &mut Client> {
        self.entries.iter_mut().filter_map(|entry| entry.client.as_mut())
    }

    pub fn ids(&self) -> Vec<ConnId> {
        self.entries.iter().filter_map(|p| p.client.as_ref().map(|c| c.conn.id())).collect()
    }

    /// Adds a connection. `make` builds its state from its id.
    pub fn add(
        &mut self,
        stream: Stream,
        registry: &Registry,
        now: i64,
        options: &Options,
        make: impl FnOnce(ConnId) -> Connection,
    ) -> io::Result<ConnId> {
        let index = match self.free.pop_front() {
            Some(index) => index,
            None if self.entries.len() == MAX_ENTRIES => {
                return Err(io::Error::other("the I/O thread's connection table is full"));
            }
            None => {
                self.entries.push(Entry::default());
                self.entries.len() - 1
            }
        };
        let interest = Interest::READABLE | Interest::WRITABLE;
        if let Err(e) = stream.register(registry, Token(index), interest) {
            self.free.push_front(index);
            return Err(e);
        }
        let generation = self.entries[index].generation;
        let id = ConnId::new(self.io_thread, u64::from(generation) << INDEX_BITS | index as u64);
        self.entries[index].client = Some(Client {
            conn: make(id),
            readable: stream.may_hold_input(),
            stream,
            read_closed: false,
            queued: false,
            dirty: false,
            backlogged: false,
            deferred: false,
            touched: false,
            last_activity: now,
            bucket: 0,
            reported: Usage::default(),
            is_evicted: false,
            may_read_ahead: true,
            listing: None,
        });
        self.schedule_expiry(id, options);
        Ok(id)
    }

    /// Removes a connection. An entry whose generations are exhausted is retired, so that ids are
    /// never reused.
    pub fn remove(&mut self, id: ConnId) -> Option<Client> {
        self.get(id)?;
        let entry = &mut self.entries[Self::index_of(id)];
        entry.generation += 1;
        if entry.generation < MAX_GENERATIONS {
            self.free.push_back(Self::index_of(id));
        }
        entry.client.take()
    }

    /// Returns the client, queued for flushing and supplied with a spare output buffer.
    pub fn get_dirty(&mut self, id: ConnId) -> Option<&mut Client> {
        let client = self.entries.get_mut(Self::index_of(id))?.client.as_mut()?;
        if client.conn.id() != id {
            return None;
        }
        if !client.dirty {
            client.dirty = true;
            self.dirty.push(id);
        }
        if client.conn.wants_buffer()
            && let Some(buffer) = self.spare_buffers.pop()
        {
            client.conn.give_buffer(buffer);
        }
        Some(client)
    }

    /// Returns the client, queued for flushing after the clients that wait for a reply.
    pub fn get_backlogged(&mut self, id: ConnId) -> Option<&mut Client> {
        if !std::mem::replace(&mut self.get(id)?.backlogged, true) {
            self.backlog.push_back(id);
        }
        self.get(id)
    }

    pub fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    pub fn pop_backlog(&mut self) -> Option<ConnId> {
        let id = self.backlog.pop_front()?;
        self.get(id).into_iter().for_each(|client| client.backlogged = false);
        Some(id)
    }

    /// Records activity on the client's session.
    pub fn touch(&mut self, id: ConnId) {
        if let Some(client) = self.get(id)
            && !client.touched
            && client.conn.session() != 0
        {
            client.touched = true;
            self.touched.push(id);
        }
    }

    /// Returns the sessions that were active since the previous call.
    pub fn take_touched(&mut self) -> Vec<i64> {
        let mut sessions = Vec::with_capacity(self.touched.len());
        for id in std::mem::take(&mut self.touched) {
            if let Some(client) = self.get(id) {
                client.touched = false;
                sessions.push(client.conn.session());
            }
        }
        sessions
    }

    /// Queues the client as ready or stalled if it has pending input.
    pub fn queue(&mut self, id: ConnId, options: &Options, in_process: i64, now: i64) {
        let Some(client) = self.get(id) else { return };
        if client.queued || !client.readable && !client.conn.holds_requests() {
            return;
        }
        if client.conn.takes_input(options, in_process) || client.reads_ahead() {
            client.queued = true;
            self.ready.push(id);
        } else if options.limits.stalls(in_process) {
            client.queued = true;
            client.conn.stalled_since.get_or_insert(now);
            self.stalled.push(id);
        }
        // Otherwise it is waiting for a reply, whose delivery calls this function again.
    }

    /// Moves the throttled clients to the ready queue.
    pub fn release_stalled(&mut self) {
        self.ready.append(&mut self.stalled);
    }

    pub fn take_ready(&mut self) -> Vec<ConnId> {
        let ready = std::mem::take(&mut self.ready);
        for id in &ready {
            if let Some(client) = self.get(*id) {
                client.queued = false;
            }
        }
        ready
    }

    pub fn take_dirty(&mut self) -> Vec<ConnId> {
        std::mem::take(&mut self.dirty)
    }

    /// Writes up to `limit` bytes of output, and adds the client to the backlog if the socket may
    /// accept more. Also returns the number of bytes written.
    pub fn flush(&mut self, id: ConnId, limit: usize) -> (Fate, usize) {
        let Some(client) = self.get(id).filter(|client| !client.is_evicted) else {
            return (Fate::Dead, 0);
        };
        client.dirty = false;
        if let Some(listing) = &mut client.listing
            && client.conn.unsent().is_empty()
        {
            client.conn.send_chunk(&listing.next().unwrap_or_default(), listing.is_finished());
            client.listing.take_if(|listing| listing.is_finished());
        }
        let (written, spare) = client.write(limit);
        let fate = client.conn.fate();
        let has_more = if spare.is_some() { client.listing.is_some() } else { written == limit };
        if has_more {
            self.get_backlogged(id);
        }
        if let Some(buffer) = spare
            && (1..=SPARE_BUFFER_MAX).contains(&buffer.capacity())
            && self.spare_buffers.len() < self.max_spare_buffers
        {
            self.spare_buffers.push(buffer);
        }
        (fate, written)
    }

    // ---- idle timeouts

    /// When an idle connection expires. Java: `ExpiryQueue.roundToNextInterval`, with the
    /// sessionless timeout as the interval.
    fn due(client: &Client, options: &Options) -> i64 {
        let interval = options.sessionless_timeout_ms.max(1);
        ((client.last_activity + client.conn.idle_limit(options)) / interval + 1) * interval
    }

    /// Puts the client into the bucket in which it expires.
    pub fn schedule_expiry(&mut self, id: ConnId, options: &Options) {
        let Some(client) = self.get(id) else { return };
        let due = Self::due(client, options);
        if client.bucket != due {
            client.bucket = due;
            self.buckets.entry(due).or_default().push(id);
        }
    }

    /// The time of the earliest expiry bucket.
    pub fn next_due(&self) -> Option<i64> {
        self.buckets.first_key_value().map(|(due, _)| *due)
    }

    /// Returns the connections whose idle timeout has expired, and reschedules the others that were
    /// due.
    pub fn expired(&mut self, now: i64, options: &Options) -> Vec<ConnId> {
        let mut expired = Vec::new();
        while let Some(first) = self.buckets.first_entry()
            && *first.key() <= now
        {
            let (bucket, ids) = first.remove_entry();
            for id in ids {
                let Some(client) = self.get(id).filter(|client| client.bucket == bucket) else {
                    continue;
                };
                client.conn.release_memory();
                if Self::due(client, options) <= now {
                    expired.push(id);
                } else {
                    self.schedule_expiry(id, options);
                }
            }
        }
        expired
    }
}
