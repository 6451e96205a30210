//! `ironkeeper setting CONFIG KEY...`: prints settings as the server reads them, so that the launch
//! scripts need no parser of their own.

use std::process::ExitCode;

use super::{environment, print};
use crate::admin::Json;
use crate::cli::program::{Arguments, CONFIG, Grammar, JSON, Subcommand, UsageError};
use crate::config::table;

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "setting",
    summary: "print settings as the server reads them",
    forms: &["[-Dname=value...] CONFIG KEY..."],
    description: "\
Prints the effective value of each KEY on its own line. The line is empty if the
setting has no value. Errors in the configuration are not reported: use
'ironkeeper check' for that.",
    grammar: Grammar::Jvm,
    options: &[CONFIG, JSON],
    run: execute,
    ..Subcommand::DEFAULT
};

/// Runs the command with the arguments that follow `setting`.
pub fn run(arguments: &[String]) -> ExitCode {
    SUBCOMMAND.main(arguments)
}

/// Ignores configuration errors: the scripts must still be able to stop a running server.
fn execute(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    arguments.refuse_ignored_address()?;
    let arguments = arguments.with_config_at(0)?;
    let (file, keys) = match arguments.operands.len() {
        0 => return Err(UsageError::Missing("CONFIG")),
        1 => return Err(UsageError::Missing("KEY")),
        _ => arguments.operands.split_at(1),
    };
    let row = |key: &String| {
        let row = table::all().find(|row| row.name == key);
        row.ok_or_else(|| UsageError::Other(format!("unknown setting '{key}'")))
    };
    let rows = keys.iter().map(row).collect::<Result<Vec<_>, _>>()?;
    let config = environment::load(&arguments.jvm_options_and(file)).config;
    if arguments.has(JSON.long) {
        let values = Json::object(rows.iter().map(|row| (row.name, (row.show)(&config).into())));
        return Ok(print(|out| writeln!(out, "{values}")));
    }
    Ok(print(|out| rows.iter().try_for_each(|row| writeln!(out, "{}", (row.show)(&config)))))
}
