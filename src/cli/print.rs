//! Output for the shell and the tools. A failed write is reported when the command ends.

use std::borrow::Cow;
use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::sync::OnceLock;

use super::format;
use crate::base::sys::local_time;
use crate::base::text;
use crate::wire::Stat;

/// Prints a line to standard output.
macro_rules! out {
    ($($arg:tt)*) => {
        $crate::cli::print::to_stdout(format_args!("{}\n", format_args!($($arg)*)))
    };
}

/// Prints to standard output without a newline.
macro_rules! out_part {
    ($($arg:tt)*) => { $crate::cli::print::to_stdout(format_args!($($arg)*)) };
}

/// Prints a line to standard error.
macro_rules! err {
    ($($arg:tt)*) => {
        $crate::cli::print::to(std::io::stderr(), format_args!("{}\n", format_args!($($arg)*)))
    };
}

pub(crate) use {err, out, out_part};

/// Writes `text`. Control characters are escaped on a terminal, since znode data is untrusted.
pub fn to(out: impl Write + IsTerminal, text: fmt::Arguments) {
    let _ = write(out, text);
}

fn write(mut out: impl Write + IsTerminal, text: fmt::Arguments) -> io::Result<()> {
    match out.is_terminal() {
        true => out.write_all(escaped(&text.to_string()).as_bytes()),
        false => out.write_fmt(text),
    }
}

static STDOUT_ERROR: OnceLock<io::Error> = OnceLock::new();

pub(crate) fn to_stdout(text: fmt::Arguments) {
    note_outcome(write(io::stdout(), text));
}

/// Keeps the first error of standard output. A closed pipe is none: its reader wants no more.
pub(crate) fn note_outcome(written: io::Result<()>) {
    if let Err(error) = written
        && error.kind() != io::ErrorKind::BrokenPipe
    {
        STDOUT_ERROR.get_or_init(|| error);
    }
}

/// Flushes standard output, and returns its first error.
pub(crate) fn finish() -> Option<&'static io::Error> {
    note_outcome(io::stdout().flush());
    STDOUT_ERROR.get()
}

/// Escapes control characters other than tab and newline.
pub fn escaped(text: &str) -> Cow<'_, str> {
    text::escape(text, &['\n', '\t'])
}

/// Prints a stat with its times in the local time zone.
pub fn stat(stat: &Stat) {
    let date =
        |ms: i64| local_time(ms.div_euclid(1000)).map_or(format!("{ms} ms"), |t| t.to_string());
    out_part!("{}", format::stat(stat, date));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escaped("grüße\t\n"), "grüße\t\n");
        assert_eq!(escaped("a\x1b[2J\r\u{9b}b"), "a\\u{1b}[2J\\r\\u{9b}b");
    }
}
