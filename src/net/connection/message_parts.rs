//! Divides a connection's output at the ends of its messages, so that no TLS record has bytes of
//! two. kazoo and the C client read one message and then poll their socket: they do not notice
//! another in a record that their TLS library has already read. Java: `NettyServerCnxn.sendBuffer`.

use byteorder::{BigEndian, ByteOrder};

use super::{Connection, Phase};

const LENGTH_PREFIX: usize = 4;

/// Consecutive parts of the unsent output, each within one message.
pub(in crate::net) struct MessageParts<'a> {
    /// A message's length prefix is never divided between pieces.
    pieces: [&'a [u8]; 3],
    message_rest: usize,
    limit: usize,
}

impl<'a> Iterator for MessageParts<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let piece = self.pieces.iter_mut().find(|piece| !piece.is_empty() && self.limit > 0)?;
        if self.message_rest == 0 {
            self.message_rest = LENGTH_PREFIX + BigEndian::read_u32(piece) as usize;
        }
        let part = piece.split_off(..piece.len().min(self.message_rest).min(self.limit))?;
        self.message_rest -= part.len();
        self.limit -= part.len();
        Some(part)
    }
}

impl Connection {
    /// Up to `limit` bytes of [`Self::unsent_pieces`].
    pub(in crate::net) fn unsent_messages(&self, limit: usize) -> MessageParts<'_> {
        let message_rest = match self.phase {
            // The answer has no length prefix: it ends with the connection.
            Phase::Word => usize::MAX,
            _ => self.reserved(|r| r.message_rest),
        };
        MessageParts { pieces: self.unsent_pieces(), message_rest, limit }
    }

    /// Records that `n` bytes of [`Self::unsent_messages`] were sent. Precedes [`Self::took`].
    pub(in crate::net) fn advance_messages(&mut self, n: usize) {
        let mut sent = self.unsent_messages(n);
        sent.by_ref().for_each(drop);
        let rest = sent.message_rest;
        if rest != self.reserved(|r| r.message_rest) {
            self.reserved.get_or_insert_default().message_rest = rest;
        }
    }
}
