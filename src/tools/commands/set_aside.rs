//! `ironkeeper set-aside list|remove CONFIG`: lists or deletes set-aside folders, truncated files
//! and quarantined files. The server never reads them, so it may be running.

use std::fs;
use std::process::ExitCode;

use crate::cli::program::{Arguments, CONFIG, Grammar, INVALID_INVOCATION, Subcommand, UsageError};
use crate::cli::{err, out};
use crate::config::Config;
use crate::server::boot;
use crate::storage::{Layout, RealDisk, set_aside};
use crate::tools::host::data_dirs::{self, DataDirError, DataDirs};
use crate::tools::host::environment;
use crate::tools::host::owner::Writer;

pub(crate) const SUBCOMMAND: Subcommand = Subcommand {
    name: "set-aside",
    summary: "list or delete set-aside files",
    forms: &["list|remove [CONFIG]", "list|remove -Dname=value... [CONFIG]"],
    examples: &["ironkeeper set-aside list"],
    description: "\
Lists or deletes the set-aside folders, truncated files and quarantined files in
dataDir and dataLogDir. 'list' prints the size in bytes and the path of each.
Logs are sparse files, so they can occupy far less space, which du shows.
'remove' deletes them permanently. The server never reads them, so it may be
running. CONFIG defaults to the installed configuration.",
    options: &[CONFIG],
    grammar: Grammar::Properties,
    run: execute,
    ..Subcommand::DEFAULT
};

fn execute(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    let arguments = environment::with_config_at(arguments, 1)?;
    let [action, _] = arguments.exactly(["'list' or 'remove'", "CONFIG"])?;
    let action = match action.as_str() {
        "list" => list,
        "remove" => remove,
        _ => return Err(UsageError::invalid("the action", action, "expected list or remove")),
    };
    Ok(apply(action, &arguments.jvm_options_and(&arguments.operands[1..])))
}

type Outcome = Result<ExitCode, DataDirError>;

fn apply(action: fn(&Config) -> Outcome, config_arguments: &[String]) -> ExitCode {
    let config = match environment::load(config_arguments).valid() {
        Ok(config) => config,
        Err(error) => {
            err!("{error}");
            return ExitCode::from(INVALID_INVOCATION);
        }
    };
    for dir in [&config.data_dir, &config.data_log_dir] {
        if let Err(error) = fs::read_dir(dir) {
            err!("Cannot list {}: {error}", dir.display());
            return ExitCode::FAILURE;
        }
    }
    action(&config).unwrap_or_else(|error| {
        err!("{error}");
        ExitCode::FAILURE
    })
}

fn list(config: &Config) -> Outcome {
    match data_dirs::check_working_directory(config) {
        // Next to its configuration, this is a server that has not run yet.
        Err(DataDirError::Relative(_)) if !config.config_path.contains('/') => {}
        checked => checked?,
    }
    for (path, bytes) in set_aside::inventory(&RealDisk, &boot::storage_settings(config).layout) {
        out!("{bytes}\t{}", path.display());
    }
    Ok(ExitCode::SUCCESS)
}

fn remove(config: &Config) -> Outcome {
    let dirs = DataDirs::open(config)?;
    dirs.as_owner(|storage| remove_in(&dirs, &storage.layout))
}

fn remove_in(dirs: &DataDirs, layout: &Layout) -> ExitCode {
    let inventory = set_aside::inventory(&RealDisk, layout);
    if set_aside::is_in_progress(&RealDisk, layout) {
        err!("Files are still being set aside. Start the server if it is stopped, then retry");
        return ExitCode::FAILURE;
    }
    let mut code = ExitCode::SUCCESS;
    for (path, bytes) in inventory {
        let remove = |it| if path.is_dir() { fs::remove_dir_all(it) } else { fs::remove_file(it) };
        match Writer::default().pin(&path).and_then(remove) {
            Ok(()) => out!("Removed {} ({bytes} bytes)", dirs.name_of(&path).display()),
            Err(error) => {
                err!("Failed to remove {}: {error}", dirs.name_of(&path).display());
                code = ExitCode::FAILURE;
            }
        }
    }
    code
}
