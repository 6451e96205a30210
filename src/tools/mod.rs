//! The command table of the `ironkeeper` program, and the operator tools.

mod backup;
pub mod check;
mod commands;
pub mod compare;
mod data_dirs;
pub mod digest;
mod dry_run_disk;
mod durable;
mod environment;
pub mod four_letter_word;
mod history;
mod input_files;
pub mod install;
mod member;
mod memory_guard;
mod migrate;
mod owner;
mod processes;
pub mod purge;
pub mod recover;
mod reference;
mod rehearse;
mod remote;
mod running;
mod server_stats;
mod serving;
mod session;
pub mod set_aside;
pub mod settings;
pub mod snapshots;
pub mod status;
mod subtree;
pub mod txn_log;
mod usage;
mod znodes;

use std::io::{self, BufWriter, IsTerminal, Write};
use std::process::ExitCode;

use crate::cli::err;

#[doc(hidden)]
pub use commands::main;

#[doc(hidden)]
pub use crate::compat::tools::*;

/// Runs `write` on buffered standard output. A closed pipe is not an error.
fn print(write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> ExitCode {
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
fn stdout() -> BufWriter<Box<dyn Write>> {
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

/// The command table, for the commands in it that describe the others.
fn all_commands() -> Vec<&'static crate::cli::program::Subcommand> {
    commands::all().collect()
}

/// For `install`, on which `migrate` depends.
fn migration_from(java: &std::path::Path) -> Option<std::path::PathBuf> {
    migrate::replacement_of(java)
}
