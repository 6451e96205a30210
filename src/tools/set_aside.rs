//! `ironkeeper set-aside list|remove CONFIG`: lists or deletes set-aside folders, truncated files
//! and quarantined files. The server never reads them, so it may be running.

use std::fs;
use std::process::ExitCode;

use super::{INVALID_INVOCATION, names_only_a_config};
use crate::cli::{err, out};
use crate::config::load;
use crate::server::boot;
use crate::storage::{Layout, RealDisk, set_aside};

const USAGE: &str = "Usage: ironkeeper set-aside list|remove CONFIG";

/// Runs the command with the arguments that follow `set-aside`.
pub fn run(arguments: &[String]) -> ExitCode {
    let action = match arguments {
        [action, rest @ ..] if action == "list" && names_only_a_config(rest) => list,
        [action, rest @ ..] if action == "remove" && names_only_a_config(rest) => remove,
        _ => {
            err!("{USAGE}");
            return ExitCode::from(INVALID_INVOCATION);
        }
    };
    let layout = match load::config(&load::words(&arguments[1..])) {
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
