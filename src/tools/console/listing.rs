//! A list that is printed while it is produced, because it may not fit into memory.
//!
//! As text, it has a line for each item. With `--json`, it is the first member of the one object
//! that the command prints. The members of the report, or of the error, follow it.

use std::fmt::Display;
use std::io::{BufWriter, Write};

use super::output::json_line;
use crate::admin::Json;
use crate::cli::print;

pub struct Listing {
    out: BufWriter<Box<dyn Write>>,
    as_json: bool,
    /// The items so far, once the list has begun.
    count: Option<usize>,
    is_closed: bool,
}

impl Listing {
    pub fn new(as_json: bool) -> Self {
        Self { out: super::stdout::stdout(), as_json, count: None, is_closed: false }
    }

    /// `key` names the list in JSON. `heading` is the first line of the text, unless it is empty.
    pub fn begin(&mut self, key: &str, heading: &str) {
        self.count = Some(0);
        if self.as_json {
            self.write(format_args!("{{\n  \"{key}\" : ["));
        } else if !heading.is_empty() {
            self.write(format_args!("{heading}\n"));
        }
    }

    /// Does nothing unless the list has begun.
    pub fn add(&mut self, text: impl Display, json: impl FnOnce() -> Json) {
        let Some(count) = self.count else { return };
        self.count = Some(count + 1);
        if self.as_json {
            let separator = if count == 0 { "" } else { "," };
            self.write(format_args!("{separator}\n    {}", json_line(&json())));
        } else {
            self.write(format_args!("{text}\n"));
        }
    }

    /// Whether standard output takes no more, as after `| head`.
    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Whether a JSON object has been opened, which [`Self::end`] must complete.
    pub fn is_in_object(&self) -> bool {
        self.as_json && self.count.is_some()
    }

    /// Ends the list. In JSON, the members of `rest` complete the object.
    pub fn end(mut self, rest: &Json) {
        if self.is_in_object() {
            self.write("\n  ]");
            for (key, value) in rest.fields() {
                self.write(format_args!(",\n  \"{key}\" : {}", json_line(value)));
            }
            self.write("\n}\n");
        }
        print::note_outcome(self.out.flush());
    }

    fn write(&mut self, text: impl Display) {
        if !self.is_closed {
            let written = write!(self.out, "{text}");
            self.is_closed = written.is_err();
            print::note_outcome(written);
        }
    }
}
