//! The sending half of a session. It never blocks: a thread that waited for the socket could keep
//! the session from noticing a failed network. Java: `ClientCnxn.outgoingQueue`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use crate::transport::stream::Stream;

#[derive(Debug)]
pub(super) struct Outgoing {
    stream: Option<Arc<Stream>>,
    /// What waits for a connection, or for room in its socket.
    frames: VecDeque<Vec<u8>>,
    /// The bytes of the first frame that the stream has accepted.
    written: usize,
    last_sent: Instant,
}

impl Outgoing {
    pub fn new() -> Self {
        Self { stream: None, frames: VecDeque::new(), written: 0, last_sent: Instant::now() }
    }

    pub fn stream(&self) -> Option<&Stream> {
        self.stream.as_deref()
    }

    pub fn last_sent(&self) -> Instant {
        self.last_sent
    }

    /// Sends `first` over a new stream, and then the frames that have waited for it.
    pub fn attach(&mut self, stream: Arc<Stream>, first: Vec<u8>) {
        self.stream = Some(stream);
        self.last_sent = Instant::now();
        if !first.is_empty() {
            self.frames.push_front(first);
        }
        self.flush();
    }

    /// Ends the connection, if there is one, and discards what is unsent.
    pub fn reset(&mut self) {
        if let Some(stream) = self.stream.take() {
            stream.shut_down();
        }
        self.frames.clear();
        self.written = 0;
    }

    pub fn send(&mut self, frame: Vec<u8>) {
        self.last_sent = Instant::now();
        self.frames.push_back(frame);
        // Otherwise the socket is full, and its next readiness event causes a flush.
        if self.frames.len() == 1 {
            self.flush();
        }
    }

    /// Writes until nothing is left or the socket is full.
    pub fn flush(&mut self) {
        let Some(stream) = &self.stream else { return };
        while !self.frames.is_empty() || stream.wants_write() {
            let rest = self.frames.front().map_or(&[][..], |frame| &frame[self.written..]);
            match stream.write_now(rest) {
                Ok(0) => return,
                Ok(count) if count < rest.len() => self.written += count,
                Ok(_) => {
                    self.frames.pop_front();
                    self.written = 0;
                }
                // The reading side notices, and fails everything under way.
                Err(_) => return stream.shut_down(),
            }
        }
    }
}
