//! Standard output, for the commands that write more than a report.

use std::io::{self, BufWriter, IsTerminal, Write};
use std::process::ExitCode;

use crate::cli::err;

/// Runs `write` on buffered standard output. A closed pipe is not an error.
pub fn print(write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> ExitCode {
    let mut out = stdout();
    match write(&mut out).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            err!("{error}");
            ExitCode::FAILURE
        }
        _ => ExitCode::SUCCESS,
    }
}

/// Buffered standard output. A terminal gets it escaped, since clients choose znode names and data.
pub fn stdout() -> BufWriter<Box<dyn Write>> {
    let out = io::stdout();
    BufWriter::new(if out.is_terminal() { Box::new(Escaping(out)) } else { Box::new(out) })
}

struct Escaping(io::Stdout);

impl Write for Escaping {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(bytes);
        self.0.write_all(crate::cli::print::escaped(&text).as_bytes()).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
