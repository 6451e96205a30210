//! Large values and listings in a connection's output. They are sent from the tree's memory,
//! without a copy.

use crate::tree::SharedValue;

#[derive(Debug)]
struct Part {
    /// The unsent bytes of the output buffer between the previous value and this one.
    before: usize,
    value: SharedValue,
    sent: usize,
}

/// Invariant: no value is empty or wholly sent.
#[derive(Debug, Default)]
pub(super) struct SharedValues(Vec<Part>);

impl SharedValues {
    /// Inserts a value after the first `at` unsent bytes of the buffer, and after all other values.
    pub fn push(&mut self, at: usize, value: SharedValue) {
        let before = at - self.0.iter().map(|part| part.before).sum::<usize>();
        self.0.push(Part { before, value, sent: 0 });
    }

    pub fn unsent_bytes(&self) -> usize {
        self.0.iter().map(|part| part.value.bytes().len() - part.sent).sum()
    }

    /// The memory that the values keep alive if their znodes change.
    pub fn held_bytes(&self) -> usize {
        let distinct = self.0.chunk_by(|a, b| std::ptr::eq(a.value.bytes(), b.value.bytes()));
        distinct.map(|run| run[0].value.bytes().len()).sum()
    }

    /// What to send next, given the unsent part of the buffer: at most one value, and the bytes
    /// around it. Any piece may be empty.
    pub fn next<'a>(&'a self, buffer: &'a [u8]) -> [&'a [u8]; 3] {
        let Some(Part { before, value, sent }) = self.0.first() else { return [buffer, &[], &[]] };
        let (before, rest) = buffer.split_at(*before);
        [before, &value.bytes()[*sent..], if self.0.len() == 1 { rest } else { &[] }]
    }

    /// Consumes `n` bytes of [`Self::next`]. Returns how many of them were the buffer's.
    pub fn advance(&mut self, n: usize) -> usize {
        let Some(part) = self.0.first_mut() else { return n };
        let before = n.min(part.before);
        let of_value = (n - before).min(part.value.bytes().len() - part.sent);
        part.before -= before;
        part.sent += of_value;
        if part.sent == part.value.bytes().len() {
            self.0.remove(0);
            self.0.shrink_to_fit();
        }
        n - of_value
    }
}
