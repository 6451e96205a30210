//! What the commit thread has for the I/O threads, gathered over a batch: replies end to end in
//! one buffer a thread, watch events in their place between them. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{ConnId, ReplyEntry, ToIo};
use crate::wire::Acl;

/// Bytes after which a run of replies is closed: offsets in it have 32 bits, and its memory is to
/// be given back.
const RUN_BYTES: usize = 1 << 20;
/// See [`hand_over`].
const COPIED_MAX: usize = 32 << 10;

/// The messages for one I/O thread.
#[derive(Debug, Default)]
struct Lane {
    messages: Vec<ToIo>,
    bytes: Vec<u8>,
    entries: Vec<ReplyEntry>,
    is_used: bool,
}

impl Lane {
    /// Closes the run of replies, so that what follows it stays behind it.
    fn seal(&mut self) {
        if !self.entries.is_empty() {
            let (bytes, entries) = (hand_over(&mut self.bytes), hand_over(&mut self.entries));
            self.messages.push(ToIo::Replies { bytes, entries });
        }
    }
}

/// Empties `buffer`. A small one is copied and stays in this core's cache: filling new memory reply
/// by reply would wait for a cache miss each time, while one copy overlaps them.
fn hand_over<T: Copy>(buffer: &mut Vec<T>) -> Vec<T> {
    if size_of_val(buffer.as_slice()) > COPIED_MAX {
        // The next run is probably as long.
        let next = Vec::with_capacity(buffer.len().min(RUN_BYTES));
        return std::mem::replace(buffer, next);
    }
    let copy = buffer.clone();
    buffer.clear();
    buffer.shrink_to(2 * COPIED_MAX / size_of::<T>());
    copy
}

/// One lane an I/O thread.
#[derive(Debug)]
pub struct IoOutbox {
    lanes: Vec<Lane>,
    /// The lanes with `is_used`, so that a batch does not visit the others.
    used: Vec<usize>,
}

impl IoOutbox {
    pub fn new(io_threads: usize) -> Self {
        Self { lanes: (0..io_threads).map(|_| Lane::default()).collect(), used: Vec::new() }
    }

    fn lane(&mut self, io_thread: usize) -> &mut Lane {
        let lane = &mut self.lanes[io_thread];
        if !std::mem::replace(&mut lane.is_used, true) {
            self.used.push(io_thread);
        }
        lane
    }

    pub fn push(&mut self, conn: ConnId, message: ToIo) {
        let lane = self.lane(conn.io_thread());
        lane.seal();
        lane.messages.push(message);
    }

    /// A message for every I/O thread.
    pub fn push_all(&mut self, mut message: impl FnMut() -> ToIo) {
        for io_thread in 0..self.lanes.len() {
            let lane = self.lane(io_thread);
            lane.seal();
            lane.messages.push(message());
        }
    }

    /// Adds a reply whose frame `write` appends; nothing appended is no reply.
    pub fn reply(
        &mut self,
        conn: ConnId,
        slot: u32,
        zxid: i64,
        then_close: bool,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let lane = self.lane(conn.io_thread());
        let start = lane.bytes.len() as u32;
        write(&mut lane.bytes);
        let end = lane.bytes.len() as u32;
        if end == start {
            return;
        }
        lane.entries.push(ReplyEntry { conn, slot, start, end, zxid, then_close });
        if lane.bytes.len() > RUN_BYTES {
            lane.seal();
        }
    }

    /// One event for several watchers, which may sit on several threads.
    pub fn event(&mut self, frame: &Arc<[u8]>, acl: &Arc<[Acl]>, watchers: &[ConnId]) {
        let mut by_thread = BTreeMap::<usize, Vec<ConnId>>::new();
        watchers.iter().for_each(|conn| by_thread.entry(conn.io_thread()).or_default().push(*conn));
        for conns in by_thread.into_values() {
            let (frame, acl) = (Arc::clone(frame), Arc::clone(acl));
            self.push(conns[0], ToIo::Event { frame, acl, conns });
        }
    }

    /// Hands over what has gathered, each thread's messages in order.
    pub fn drain(&mut self, mut deliver: impl FnMut(usize, ToIo)) {
        self.used.sort_unstable();
        for io_thread in self.used.drain(..) {
            let lane = &mut self.lanes[io_thread];
            lane.is_used = false;
            lane.seal();
            lane.messages.drain(..).for_each(|message| deliver(io_thread, message));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipeline::CloseReason;

    #[test]
    fn order_within_a_thread_is_kept() {
        let mut out = IoOutbox::new(2);
        let (a, b) = (ConnId::new(0, 1), ConnId::new(1, 2));
        out.reply(a, 0, 5, false, |bytes| bytes.extend_from_slice(b"one"));
        out.reply(a, 1, 6, false, |bytes| bytes.extend_from_slice(b"two"));
        out.event(&Arc::from(&b"ev"[..]), &Arc::from(vec![]), &[a, b]);
        out.reply(a, 2, 7, true, |bytes| bytes.extend_from_slice(b"three"));
        out.push(b, ToIo::Close { conn: b, reason: CloseReason::SessionExpired });
        let mut lanes = [Vec::new(), Vec::new()];
        out.drain(|io_thread, message| lanes[io_thread].push(message));
        let [first, second] = &lanes;
        let [ToIo::Replies { bytes, entries }, ToIo::Event { .. }, ToIo::Replies { .. }] =
            &first[..]
        else {
            panic!("{first:?}")
        };
        assert_eq!((bytes.as_slice(), entries.len()), (&b"onetwo"[..], 2));
        assert!(matches!(second[..], [ToIo::Event { .. }, ToIo::Close { .. }]));
    }

    #[test]
    fn a_run_of_replies_does_not_grow_without_end() {
        let mut out = IoOutbox::new(1);
        let conn = ConnId::new(0, 1);
        for slot in 0..5 {
            let reply = |bytes: &mut Vec<u8>| bytes.resize(bytes.len() + RUN_BYTES / 2, 0);
            out.reply(conn, slot, 5, false, reply);
        }
        let mut runs = Vec::new();
        out.drain(|_, message| match message {
            ToIo::Replies { entries, .. } => runs.push(entries.len()),
            other => panic!("{other:?}"),
        });
        assert_eq!(runs, [3, 2]);
    }
}
