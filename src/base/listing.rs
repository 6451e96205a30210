//! Text whose length clients control. It is kept as compact rows, which are formatted and freed
//! as the receiver takes them.

use std::collections::VecDeque;
use std::{fmt, vec};

use super::background;

const CHUNK_BYTES: usize = 32 << 10;

trait Section: Send {
    fn text_len(&self) -> usize;

    /// Returns `false` if no row is left.
    fn take_row(&mut self, out: &mut String) -> bool;
}

struct Rows<T, F> {
    previous: Option<T>,
    rows: vec::IntoIter<T>,
    format: F,
}

impl<T: Send, F: Fn(Option<&T>, &T, &mut String) -> fmt::Result + Send> Section for Rows<T, F> {
    fn text_len(&self) -> usize {
        let mut previous = self.previous.as_ref();
        let mut text = String::new();
        let mut len = 0;
        for row in self.rows.as_slice() {
            background::step();
            text.clear();
            // Writing to a string does not fail.
            let _ = (self.format)(previous.replace(row), row, &mut text);
            len += text.len();
        }
        len
    }

    fn take_row(&mut self, out: &mut String) -> bool {
        let Some(row) = self.rows.next() else { return false };
        let _ = (self.format)(self.previous.as_ref(), &row, out);
        self.previous = Some(row);
        true
    }
}

/// Iterates over the chunks of its text.
#[derive(Default)]
pub struct Listing(VecDeque<Box<dyn Section>>);

impl Listing {
    /// `format` gets the previous row too, for separators and headings.
    pub fn of<T: Send + 'static>(
        rows: Vec<T>,
        format: impl Fn(Option<&T>, &T, &mut String) -> fmt::Result + Send + 'static,
    ) -> Self {
        let section: Box<dyn Section> =
            Box::new(Rows { previous: None, rows: rows.into_iter(), format });
        Self([section].into())
    }

    pub fn then(mut self, more: impl Into<Self>) -> Self {
        self.0.append(&mut more.into().0);
        self
    }

    /// Formats all rows, so the caller must hold no lock.
    pub fn text_len(&self) -> usize {
        self.0.iter().map(|section| section.text_len()).sum()
    }

    pub fn is_finished(&self) -> bool {
        self.0.is_empty()
    }
}

impl Iterator for Listing {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        let mut chunk = String::new();
        while chunk.len() < CHUNK_BYTES
            && let Some(section) = self.0.front_mut()
        {
            if !section.take_row(&mut chunk) {
                self.0.pop_front();
            }
        }
        (!chunk.is_empty()).then_some(chunk)
    }
}

impl From<String> for Listing {
    fn from(text: String) -> Self {
        Self::of(vec![text], |_, text, out| fmt::Write::write_str(out, text))
    }
}

impl From<&str> for Listing {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl fmt::Debug for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listing").finish_non_exhaustive()
    }
}
