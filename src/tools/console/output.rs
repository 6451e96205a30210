//! The output of operator commands: a report on standard output, and progress on standard error.

use std::fmt::{self, Display};
use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use crate::admin::Json;
use crate::base::text;
use crate::cli::err;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The result of a command, in both formats.
#[derive(Debug)]
pub struct Report {
    pub text: String,
    pub json: Json,
    /// If false, the exit code is 6.
    pub is_healthy: bool,
}

impl Report {
    /// For a command that has written its output itself.
    pub fn already_printed() -> Self {
        Self::new("", Json::Null)
    }

    pub fn new(text: impl Display, json: Json) -> Self {
        Self { text: text.to_string(), json, is_healthy: true }
    }
}

/// Escapes control characters, so that text from a client can forge neither a line nor a terminal
/// command.
pub fn printable(text: &str) -> String {
    text::escape(text, &[]).into_owned()
}

/// The last step of all output, text or JSON: escapes the control characters other than line ends.
/// In JSON they occur only in strings, where this escape is valid.
pub fn without_controls(output: impl Display) -> String {
    let mut escaped = String::new();
    for c in output.to_string().chars() {
        match text::is_unprintable(c) && c != '\n' {
            true => escaped += &format!("\\u{:04x}", u32::from(c)),
            false => escaped.push(c),
        }
    }
    escaped
}

/// JSON on one line, [`without_controls`].
pub fn json_line(json: &Json) -> String {
    without_controls(json.to_line())
}

/// Aligned columns under a heading. Cells are made [`printable`].
#[derive(Debug)]
pub struct Table<const N: usize> {
    rows: Vec<[String; N]>,
    right_aligned: [bool; N],
}

impl<const N: usize> Table<N> {
    /// A heading that starts with `>` marks a column that is aligned to the right.
    pub fn new(headings: [&str; N]) -> Self {
        let right_aligned = headings.map(|heading| heading.starts_with('>'));
        Self { rows: vec![headings.map(|it| it.trim_start_matches('>').into())], right_aligned }
    }

    pub fn row(&mut self, cells: [&dyn Display; N]) {
        self.rows.push(cells.map(|cell| printable(&cell.to_string())));
    }
}

impl<const N: usize> Display for Table<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        /// A longer cell shifts its own row instead of widening every row.
        const MAX_WIDTH: usize = 80;
        let width = |column: usize| {
            let widths = self.rows.iter().map(|row| row[column].chars().count());
            widths.filter(|width| *width <= MAX_WIDTH).max().unwrap_or(0)
        };
        let widths: [usize; N] = std::array::from_fn(width);
        for row in &self.rows {
            let mut line = String::new();
            for ((cell, width), is_right) in row.iter().zip(widths).zip(self.right_aligned) {
                line += &if is_right {
                    format!("{cell:>width$}  ")
                } else {
                    format!("{cell:width$}  ")
                };
            }
            writeln!(f, "{}", line.trim_end())?;
        }
        Ok(())
    }
}

/// Reports a step, or a warning, on standard error.
pub fn progress(message: impl Display) {
    err!("{}", printable(&message.to_string()));
}

/// Reports the progress of a long step every two seconds. A short step prints nothing.
#[derive(Debug)]
pub struct Progress {
    last: Instant,
    is_shown: bool,
}

impl Progress {
    pub fn start() -> Self {
        Self { last: Instant::now(), is_shown: true }
    }

    /// Prints nothing unless standard error is a terminal.
    pub fn on_terminal() -> Self {
        Self { is_shown: io::stderr().is_terminal(), ..Self::start() }
    }

    /// As [`Self::on_terminal`], unless the command's output shows its progress there.
    pub fn beside_output() -> Self {
        Self {
            is_shown: io::stderr().is_terminal() && !io::stdout().is_terminal(),
            ..Self::start()
        }
    }

    pub fn update(&mut self, message: impl Display) {
        if self.is_shown && self.last.elapsed() >= PROGRESS_INTERVAL {
            self.last = Instant::now();
            progress(message);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_output_contains_a_terminal_command() {
        assert_eq!(without_controls("a\x1b[2J\r\né"), "a\\u001b[2J\\u000d\né");
        let json = Json::object([("user", "\u{9b}2J\u{202e}\x7f\\\n".into())]);
        let shown = without_controls(&json);
        assert!(shown.is_ascii() && !shown.contains('\x7f'), "{shown}");
        assert_eq!(Json::parse(&shown), Ok(json));
    }

    #[test]
    fn a_table_aligns_its_columns_and_escapes_its_cells() {
        let mut table = Table::new(["NAME", ">COUNT", "NOTE"]);
        table.row([&"a\n\x1b", &7, &""]);
        table.row([&"é", &1_234_567, &"x"]);
        let expected = "NAME         COUNT  NOTE\na\\n\\u{1b}        7\né          1234567  x\n";
        assert_eq!(table.to_string(), expected);
    }
}
