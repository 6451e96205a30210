//! `ironkeeper read-file`: lets scripts read password and settings files as the commands do.

use std::process::ExitCode;

use crate::cli::err;
use crate::cli::program::{Arguments, INVALID_INVOCATION, Subcommand, UsageError};
use crate::config::properties;
use crate::tools::console::input_files::{password_file, settings_file};
use crate::tools::console::stdout::print;

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "read-file",
    summary: "print a password or settings file as it is read",
    forms: &["password|settings FILE"],
    examples: &["ironkeeper read-file settings conf/zoo.cfg"],
    description: "\
Validates FILE, and prints its content without what editors add, such as a byte
order mark. The container image reads its secrets with this command.",
    run: execute,
    ..Subcommand::DEFAULT
};

fn execute(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    let [kind, file] = arguments.exactly(["KIND", "FILE"])?;
    let content = match kind.as_str() {
        "password" => password_file(file).map(String::into_bytes),
        "settings" => settings_file(file).map(|(text, _)| properties::to_latin1(&text)),
        _ => return Err(UsageError::invalid("KIND", kind, "expected password or settings")),
    };
    Ok(match content {
        Ok(content) => print(|out| out.write_all(&content)),
        Err(error) => {
            err!("Cannot use {kind} file {file}: {error}");
            ExitCode::from(INVALID_INVOCATION)
        }
    })
}
