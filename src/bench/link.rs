//! One pipelined connection of the load generator. Each readiness event costs one read and one
//! write, regardless of the number of replies.

use std::collections::VecDeque;
use std::io;

use super::request::Kind;
use crate::client::conn::invalid;
use crate::transport::stream::Stream;

/// Length prefix and reply header: the part of a reply that the generator looks at.
const REPLY_HEAD: usize = 20;

/// The decoded part of a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reply {
    pub kind: Kind,
    /// When the request was sent, in nanoseconds of the engine's clock.
    pub sent_at: u64,
    pub err: i32,
}

/// A non-blocking stream.
pub trait Socket {
    /// Returns the number of bytes read, and whether the socket is drained.
    fn read_now(&mut self, into: &mut [u8]) -> io::Result<(usize, bool)>;
    /// Returns the number of bytes written, which is 0 if the send buffer is full.
    fn write_now(&mut self, bytes: &[u8]) -> io::Result<usize>;
}

impl Socket for Stream {
    fn read_now(&mut self, into: &mut [u8]) -> io::Result<(usize, bool)> {
        Stream::read_now(self, into)
    }

    fn write_now(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Stream::write_now(self, bytes)
    }
}

/// A connection, its unsent bytes and its unanswered requests.
#[derive(Debug)]
pub struct Link<S> {
    pub stream: S,
    out: Vec<u8>,
    /// How much of `out` the socket has accepted.
    sent: usize,
    /// The start of an incomplete reply.
    partial: Vec<u8>,
    in_flight: VecDeque<(Kind, u64)>,
    first_xid: i32,
}

impl<S: Socket> Link<S> {
    pub fn new(stream: S) -> Self {
        let (out, partial, in_flight) = Default::default();
        Self { stream, out, sent: 0, partial, in_flight, first_xid: 1 }
    }

    /// The number of unanswered requests.
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Queues the request that `encode` appends for the given xid. Returns `false` if it has none.
    pub fn push(
        &mut self,
        now: u64,
        encode: impl FnOnce(i32, &mut Vec<u8>) -> Option<Kind>,
    ) -> bool {
        let xid = self.first_xid.wrapping_add(self.in_flight.len() as i32) & i32::MAX;
        match encode(xid, &mut self.out) {
            Some(kind) => {
                self.in_flight.push_back((kind, now));
                true
            }
            None => false,
        }
    }

    /// Writes as much as the socket accepts, and keeps the rest for the next call.
    pub fn flush(&mut self) -> io::Result<()> {
        while self.sent < self.out.len() {
            match self.stream.write_now(&self.out[self.sent..])? {
                0 => break,
                n => self.sent += n,
            }
        }
        // Moving the rest after every write would take quadratic time.
        if self.sent >= self.out.len() / 2 {
            self.out.drain(..std::mem::take(&mut self.sent));
        }
        Ok(())
    }

    /// Reads once into `scratch` and passes each complete reply to `on_reply`. Returns whether
    /// there may be more to read.
    pub fn read(
        &mut self,
        scratch: &mut [u8],
        mut on_reply: impl FnMut(Reply),
    ) -> io::Result<bool> {
        let kept = self.partial.len();
        if kept >= scratch.len() {
            return Err(invalid(format!("reply exceeds {kept} bytes. Reduce --value-size")));
        }
        scratch[..kept].copy_from_slice(&self.partial);
        let (got, is_drained) = self.stream.read_now(&mut scratch[kept..])?;
        let mut rest = &scratch[..kept + got];
        while let Some((frame, tail)) = split_frame(rest) {
            rest = tail;
            if let Some(reply) = self.reply(frame)? {
                on_reply(reply);
            }
        }
        self.partial.clear();
        self.partial.extend_from_slice(rest);
        Ok(!is_drained)
    }

    /// Matches a frame with the oldest request; notifications and pings match none.
    fn reply(&mut self, frame: &[u8]) -> io::Result<Option<Reply>> {
        let Some(head) = frame.first_chunk::<REPLY_HEAD>() else {
            return Err(invalid(format!("reply too short: {} bytes", frame.len())));
        };
        let xid = i32::from_be_bytes([head[4], head[5], head[6], head[7]]);
        if xid < 0 {
            return Ok(None);
        }
        let Some((kind, sent_at)) = self.in_flight.pop_front() else {
            return Err(invalid(format!("unexpected reply: xid {xid}")));
        };
        if xid != self.first_xid {
            return Err(invalid(format!(
                "Xid out of order: got {xid}, expected {}",
                self.first_xid
            )));
        }
        self.first_xid = self.first_xid.wrapping_add(1) & i32::MAX;
        let err = i32::from_be_bytes([head[16], head[17], head[18], head[19]]);
        Ok(Some(Reply { kind, sent_at, err }))
    }
}

/// The first complete frame, with its length prefix, and what follows it.
fn split_frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let len = u32::from_be_bytes(*bytes.first_chunk::<4>()?) as usize;
    bytes.split_at_checked(4 + len)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A socket that reads from a list of chunks, and accepts `capacity` bytes of writes.
    struct MockSocket {
        chunks: VecDeque<Vec<u8>>,
        written: Vec<u8>,
        capacity: usize,
    }

    impl Socket for MockSocket {
        fn read_now(&mut self, into: &mut [u8]) -> io::Result<(usize, bool)> {
            let chunk = self.chunks.pop_front().unwrap_or_default();
            into[..chunk.len()].copy_from_slice(&chunk);
            Ok((chunk.len(), true))
        }

        fn write_now(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let n = bytes.len().min(self.capacity);
            self.capacity -= n;
            self.written.extend_from_slice(&bytes[..n]);
            Ok(n)
        }
    }

    fn reply_bytes(xid: i32, err: i32, body: &[u8]) -> Vec<u8> {
        let mut out = ((16 + body.len()) as u32).to_be_bytes().to_vec();
        out.extend(xid.to_be_bytes());
        out.extend(9i64.to_be_bytes());
        out.extend(err.to_be_bytes());
        out.extend(body);
        out
    }

    fn link(chunks: &[&[u8]]) -> Link<MockSocket> {
        let chunks = chunks.iter().map(|p| p.to_vec()).collect();
        Link::new(MockSocket { chunks, written: vec![], capacity: 3 })
    }

    #[test]
    fn fragmented_replies_are_reassembled() {
        let bytes = [reply_bytes(1, 0, b"abc"), reply_bytes(-1, 0, b""), reply_bytes(2, -101, b"")]
            .concat();
        for cut in 0..bytes.len() {
            let mut link = link(&[&bytes[..cut], &bytes[cut..]]);
            if cut == 0 {
                link.stream.chunks.pop_front();
            }
            link.push(5, |_, _| Some(Kind::Read));
            link.push(6, |_, _| Some(Kind::Set));
            let (mut scratch, mut got) = ([0; 99], vec![]);
            for _ in 0..2 {
                assert!(
                    !link.read(&mut scratch, |r| got.push((r.kind, r.sent_at, r.err))).unwrap()
                );
            }
            assert_eq!(got, [(Kind::Read, 5, 0), (Kind::Set, 6, -101)], "cut at {cut}");
            assert_eq!(link.in_flight(), 0);
        }
    }

    #[test]
    fn a_reply_out_of_order_is_an_error() {
        let mut link = link(&[&reply_bytes(2, 0, b"")]);
        link.push(0, |_, _| Some(Kind::Read));
        assert!(link.read(&mut [0; 99], |_| {}).is_err());
    }

    #[test]
    fn unsent_bytes_are_kept_for_the_next_flush() {
        let mut link = link(&[]);
        link.push(0, |xid, out| {
            out.extend_from_slice(b"hello");
            assert_eq!(xid, 1);
            Some(Kind::Read)
        });
        assert!(!link.push(0, |_, _| None));
        link.flush().unwrap();
        assert_eq!(link.stream.written, b"hel");
        link.stream.capacity = 9;
        link.flush().unwrap();
        assert_eq!(link.stream.written, b"hello");
    }
}
