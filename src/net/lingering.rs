//! Delays the close of a connection that has ended with an error, such as a failed login. A closed
//! socket answers further requests with a TCP reset. The C and Java clients can send before they
//! read, and would then report a lost connection instead of that error.

use std::collections::VecDeque;

use crate::transport::stream::Stream;

const LINGER_MS: i64 = 1_000;
/// Per I/O thread. Beyond this, the oldest is closed early.
const MAX_STREAMS: usize = 64;

/// Streams that send no more and are not polled, each with its deadline, earliest first.
#[derive(Debug, Default)]
pub struct Lingering(VecDeque<(i64, Stream)>);

impl Lingering {
    /// The client sees the end of the stream at once.
    pub fn add(&mut self, stream: Stream, now: i64) {
        stream.end_output();
        if self.0.len() == MAX_STREAMS {
            self.close_oldest();
        }
        self.0.push_back((now + LINGER_MS, stream));
    }

    pub fn next_due(&self) -> Option<i64> {
        self.0.front().map(|(due, _)| *due)
    }

    pub fn expire(&mut self, now: i64) {
        while self.next_due().is_some_and(|due| due <= now) {
            self.close_oldest();
        }
    }

    fn close_oldest(&mut self) {
        if let Some((_, stream)) = self.0.pop_front() {
            stream.close();
        }
    }
}
