//! `ironkeeper set-aside list|remove CONFIG`: lists or deletes set-aside folders, truncated files
//! and quarantined files. The server never reads them, so it may be running.

use std::fs;
use std::process::ExitCode;

use crate::cli::program::{Arguments, Grammar, INVALID_INVOCATION, Subcommand, UsageError};
use crate::cli::{err, out};
use crate::config::load;
use crate::server::boot;
use crate::storage::{Layout, RealDisk, set_aside};

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "set-aside",
    summary: "list or delete set-aside files",
    forms: &["list|remove CONFIG", "list|remove -Dname=value... CONFIG"],
    description: "\
Lists or deletes the set-aside folders, truncated files and quarantined files in
dataDir and dataLogDir. 'list' prints the size in bytes and the path of each.
'remove' deletes them permanently. The server never reads them, so it may be
running.",
    grammar: Grammar::Properties,
    run: execute,
    ..Subcommand::DEFAULT
};

/// Runs the command with the arguments that follow `set-aside`.
pub fn run(arguments: &[String]) -> ExitCode {
    SUBCOMMAND.main(arguments)
}

fn execute(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    let [action, _] = arguments.exactly(["'list' or 'remove'", "CONFIG"])?;
    let action = match action.as_str() {
        "list" => list,
        "remove" => remove,
        _ => return Err(UsageError::invalid("the action", action, "expected list or remove")),
    };
    Ok(apply(action, &arguments.jvm_options_and(&arguments.operands[1..])))
}

fn apply(action: fn(&Layout) -> ExitCode, config_arguments: &[String]) -> ExitCode {
    let layout = match load::config(&load::words(config_arguments)) {
        Ok(config) => boot::storage_settings(&config).layout,
        Err(error) => {
            err!("{error}");
            return ExitCode::from(INVALID_INVOCATION);
        }
    };
    for dir in [&layout.data_dir, &layout.data_log_dir] {
        if let Err(error) = fs::read_dir(dir) {
            err!("Cannot list {}: {error}", dir.display());
            return ExitCode::FAILURE;
        }
    }
    action(&layout)
}

fn list(layout: &Layout) -> ExitCode {
    for (path, bytes) in set_aside::inventory(&RealDisk, layout) {
        out!("{bytes}\t{}", path.display());
    }
    ExitCode::SUCCESS
}

fn remove(layout: &Layout) -> ExitCode {
    let inventory = set_aside::inventory(&RealDisk, layout);
    if set_aside::is_in_progress(&RealDisk, layout) {
        err!("Files are still being set aside. Start the server if it is stopped, then retry");
        return ExitCode::FAILURE;
    }
    let mut code = ExitCode::SUCCESS;
    for (path, bytes) in inventory {
        match if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) } {
            Ok(()) => out!("Removed {} ({bytes} bytes)", path.display()),
            Err(error) => {
                err!("Failed to remove {}: {error}", path.display());
                code = ExitCode::FAILURE;
            }
        }
    }
    code
}
