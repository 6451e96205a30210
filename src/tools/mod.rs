//! Tools beside the server.

pub mod check;
pub mod compare;
pub mod digest;
pub mod four_letter_word;
pub mod install;
mod processes;
pub mod purge;
pub mod recover;
pub mod set_aside;
pub mod settings;
pub mod snapshots;
pub mod status;
mod trial;
pub mod txn_log;

use std::io::{self, BufWriter, Write};
use std::process::ExitCode;

use crate::cli::err;

/// Java's exit code for wrong arguments.
const INVALID_INVOCATION: u8 = 2;

/// Whether the arguments are one configuration file and any number of system properties.
fn names_only_a_config(arguments: &[String]) -> bool {
    let operands: Vec<_> = arguments.iter().filter(|a| !a.starts_with("-D")).collect();
    matches!(operands[..], [config] if !config.starts_with('-'))
}

/// Lets a tool write to standard output. Who closes the pipe early has read enough.
fn print(write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> ExitCode {
    let mut out = BufWriter::new(io::stdout());
    match write(&mut out).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            err!("{error}");
            ExitCode::FAILURE
        }
        _ => ExitCode::SUCCESS,
    }
}
