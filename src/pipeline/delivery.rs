//! The messages from the commit thread to an I/O thread. [`ToIo`] is released, so it cannot grow.

use super::{ReplyEntry, Splice, ToIo};

#[derive(Debug)]
pub enum Delivery {
    Plain(ToIo),
    Shared(SharedReply),
}

/// The reply to a read that has followed a write, and has a large value or listing.
#[derive(Debug)]
pub struct SharedReply {
    pub(crate) entry: ReplyEntry,
    pub(crate) frame: Vec<u8>,
    pub(crate) splice: Splice,
}

impl From<ToIo> for Delivery {
    fn from(message: ToIo) -> Self {
        Self::Plain(message)
    }
}

/// The released message type has only bytes, so a shared value or listing is copied into its reply.
impl From<Delivery> for ToIo {
    fn from(delivery: Delivery) -> Self {
        match delivery {
            Delivery::Plain(message) => message,
            Delivery::Shared(SharedReply { entry, mut frame, splice }) => {
                splice.copy_into(&mut frame);
                Self::Replies { bytes: frame, entries: vec![entry] }
            }
        }
    }
}
