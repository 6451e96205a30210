//! `ironkeeper setting CONFIG KEY...`: prints settings as the server reads them, so that the launch
//! scripts need no parser of their own.

use std::path::Path;
use std::process::ExitCode;

use crate::admin::Json;
use crate::cli::err;
use crate::cli::program::{Arguments, CONFIG, Grammar, JSON, Subcommand, UsageError};
use crate::config::{is_slip, table};
use crate::tools::console::stdout::print;
use crate::tools::host::environment;

pub(crate) const SUBCOMMAND: Subcommand = Subcommand {
    name: "setting",
    summary: "print settings as the server reads them",
    forms: &["[-Dname=value...] [CONFIG] KEY..."],
    examples: &["ironkeeper setting dataDir clientPort"],
    description: "\
Prints the effective value of each KEY on its own line. The line is empty if the
setting has no value. Errors in the configuration are not reported: use
'ironkeeper check' for that. CONFIG defaults to the installed configuration.",
    grammar: Grammar::Jvm,
    options: &[CONFIG, JSON],
    run: execute,
    ..Subcommand::DEFAULT
};

/// Ignores configuration errors: the scripts must still be able to stop a running server.
fn execute(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    arguments.refuse_ignored_address()?;
    let mut arguments = arguments.with_config_at(0)?;
    if !arguments.has(CONFIG.long) && arguments.operands.first().is_some_and(|it| is_key(it)) {
        arguments.operands.insert(0, environment::installed_config()?);
    }
    let (file, keys) = match arguments.operands.len() {
        0 | 1 => return Err(UsageError::Missing("KEY")),
        _ => arguments.operands.split_at(1),
    };
    let row = |key: &String| {
        let row = table::all().find(|row| row.name == key);
        row.ok_or_else(|| UsageError::Other(format!("unknown setting '{key}'")))
    };
    let rows = keys.iter().map(row).collect::<Result<Vec<_>, _>>()?;
    let config = environment::load(&arguments.jvm_options_and(file)).config;
    // The scripts act on the directories that this prints.
    if keys.iter().any(|key| key == "dataDir" || key == "dataLogDir")
        && let Some(error) = &config.refused_data_dir
    {
        err!("{error}");
        return Ok(ExitCode::FAILURE);
    }
    if arguments.has(JSON.long) {
        let values = Json::object(rows.iter().map(|row| (row.name, (row.show)(&config).into())));
        return Ok(print(|out| writeln!(out, "{values}")));
    }
    Ok(print(|out| rows.iter().try_for_each(|row| writeln!(out, "{}", (row.show)(&config)))))
}

/// Whether the first operand is a setting, possibly misspelled, and not the configuration.
fn is_key(operand: &str) -> bool {
    table::all().any(|row| is_slip(operand, row.name)) && !Path::new(operand).is_file()
}
