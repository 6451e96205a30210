//! Keeps a client's text from setting a priority in the journal. journald splits a line at its
//! `LineMax`, and takes a `<3>` at the start of any part for that part's priority. The server can
//! see neither that limit nor whether a pipe leads to the journal.

use std::io::{self, Write};

/// The limit before systemd 235. Since then, the default is 48 KiB.
const UNSPLIT_BYTES: usize = 2_048;
/// `<` as JSON escapes it, so a JSON line keeps its value.
const ESCAPED: &[u8] = br"\u003c";

/// Standard output, on which each `<` before a digit is escaped inside a long line.
pub(super) struct Console<W>(pub W);

impl<W: Write> Write for Console<W> {
    /// Is given whole lines, or the rest of a short one.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut lines = bytes.split_inclusive(|byte| *byte == b'\n').peekable();
        if let Some(line) = lines.next_if(|line| line.len() > UNSPLIT_BYTES) {
            return self.0.write_all(&escape(line)).map(|()| line.len());
        }
        let short = lines.map(<[u8]>::len).take_while(|len| *len <= UNSPLIT_BYTES).sum();
        self.0.write(&bytes[..short])
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// A prefix at the start of the line is the server's own.
fn escape(line: &[u8]) -> Vec<u8> {
    let mut escaped = Vec::with_capacity(line.len());
    for (at, byte) in line.iter().enumerate() {
        if *byte == b'<' && at > 0 && line.get(at + 1).is_some_and(u8::is_ascii_digit) {
            escaped.extend_from_slice(ESCAPED);
        } else {
            escaped.push(*byte);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::Json;

    fn written(text: &str) -> String {
        let mut console = Console(Vec::new());
        console.write_all(text.as_bytes()).unwrap();
        String::from_utf8(console.0).unwrap()
    }

    #[test]
    fn only_lines_that_may_be_split_are_escaped() {
        let short = format!("{:x<2047}\n", "<4>/<0>");
        let long = |text| format!("<3>{}{text}<a><\n", "é".repeat(1_024));
        let lines = |long: String| [&*short, &long, &long, &short].concat();
        assert_eq!(written(&lines(long("<0> <002>"))), lines(long(r"\u003c0> \u003c002>")));
    }

    #[test]
    fn a_json_line_keeps_its_value() {
        let path = r"/<0>\<1>".repeat(1_000);
        let line = written(&format!("{}\n", Json::from(path.as_str())));
        assert!(!line.contains('<'));
        assert_eq!(Json::parse(&line).unwrap().as_str(), Some(&*path));
    }
}
