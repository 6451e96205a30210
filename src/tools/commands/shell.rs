//! `ironkeeper shell`: the client shell, with the connection of the operator commands.

use std::process::ExitCode;

use crate::cli::program::{Arguments, JSON, Subcommand, UsageError};
use crate::cli::{self, Startup};
use crate::config::Address;
use crate::tools::remote::{self, Remote, Result};

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "shell",
    summary: "run the client shell, as for ACLs and quotas",
    forms: &["[OPTIONS] [COMMAND...]"],
    examples: &["ironkeeper shell", "ironkeeper shell --user super setquota -N 1000 /app"],
    description: "\
Runs one command of zkCli.sh, or starts the interactive shell. It connects and
logs in as the other operator commands do, and closes its session when it ends.
Options must precede the command, and there is no JSON output. Once it has
connected, the exit code is 0 if the last command succeeded, 127 if it is
unknown, and 1 otherwise.",
    wraps_command: true,
    run,
    ..remote::COMMAND
};

fn run(arguments: &Arguments) -> std::result::Result<ExitCode, UsageError> {
    if arguments.has(JSON.long) {
        return Err(UsageError::Other("the shell has no JSON output".into()));
    }
    match connect(arguments) {
        Ok((remote, servers)) => {
            Ok(cli::run_shell(Startup::at(servers, arguments.operands.clone()), Box::new(remote)))
        }
        Err(error) => remote::run(arguments, |_| Err(error)),
    }
}

/// Also returns the connect string. A trial session gives a failure the diagnosis and the exit code
/// that it has in the other commands, and finds a server for the shell to begin with.
fn connect(arguments: &Arguments) -> Result<(Remote, String)> {
    let remote = Remote::new(arguments)?;
    let servers = remote.servers()?;
    drop(remote.session_with(&servers)?);
    let list = Vec::from_iter(servers.iter().map(Address::to_string)).join(",");
    let chroot = remote::full_path(arguments, "--server", "/")?;
    Ok((remote, list + chroot.trim_end_matches('/')))
}
