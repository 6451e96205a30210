//! The command table of the `ironkeeper` program, and the commands that need no file of their own.

use std::process::ExitCode;

use super::{
    check, compare, digest, four_letter_word, install, purge, recover, set_aside, settings,
    snapshots, status, txn_log,
};
use crate::cli::program::{Arguments, Grammar, INVALID_INVOCATION, Subcommand, UsageError};
use crate::cli::{self, err, out, out_part};
use crate::config::{self, ZOOKEEPER_RELEASE};
use crate::{bench, server};

/// In the order of the help.
const COMMANDS: &[Subcommand] = &[
    SERVER,
    check::SUBCOMMAND,
    STATUS,
    recover::SUBCOMMAND,
    settings::SUBCOMMAND,
    cli::SUBCOMMAND,
    four_letter_word::SUBCOMMAND,
    purge::SUBCOMMAND,
    set_aside::SUBCOMMAND,
    snapshots::SUBCOMMAND,
    snapshots::SUMMARY_SUBCOMMAND,
    compare::SUBCOMMAND,
    txn_log::SUBCOMMAND,
    digest::SUBCOMMAND,
    install::SUBCOMMAND,
    bench::SUBCOMMAND,
    CONFIG_REFERENCE,
    VERSION,
    HELP,
];

const SERVER: Subcommand = Subcommand {
    name: "server",
    summary: "run a server in the foreground",
    forms: &[
        "[-Dname=value...] CONFIG",
        "[-Dname=value...] PORT DATADIR [TICKTIME [MAXCLIENTCNXNS]]",
    ],
    description: "\
Runs a server in the foreground. The second form runs a standalone server
without a configuration file. System properties are also read from
SERVER_JVMFLAGS and JVMFLAGS. JVM options such as -Xmx1g are accepted and
ignored. 'ironkeeper config-reference' lists the settings.",
    grammar: Grammar::Jvm,
    run: |arguments| server::run(&arguments.jvm_options_and(&arguments.operands)),
    ..Subcommand::DEFAULT
};

const STATUS: Subcommand = Subcommand {
    name: "status",
    summary: "show whether a server is serving",
    forms: &["[-Dname=value...] CONFIG"],
    description: "\
Queries the server that CONFIG describes and prints its mode, like Apache's
'zkServer.sh status'. If the server is not serving, the reason goes to standard
error and the exit code is 1. ZOOPIDFILE overrides the location of the PID file.",
    grammar: Grammar::Jvm,
    run: |arguments| Ok(status::run(&arguments.jvm_options_and(&arguments.operands))),
    ..Subcommand::DEFAULT
};

const CONFIG_REFERENCE: Subcommand = Subcommand {
    name: "config-reference",
    summary: "print the reference of all settings",
    description: "Prints the reference of all settings as Markdown.",
    grammar: Grammar::Jvm,
    run: |_| {
        out_part!("{}", config::reference());
        Ok(ExitCode::SUCCESS)
    },
    ..Subcommand::DEFAULT
};

const VERSION: Subcommand = Subcommand {
    name: "version",
    summary: "print the version",
    description: "\
Prints the compatible ZooKeeper release, the IronKeeper version, and whether this
build supports TLS.",
    grammar: Grammar::Jvm,
    run: |_| {
        // `zkEnv.sh` searches the output for "TLS".
        let tls = if cfg!(feature = "tls") { ", with TLS" } else { "" };
        let version = env!("CARGO_PKG_VERSION");
        out!("Apache ZooKeeper, version {ZOOKEEPER_RELEASE} (IronKeeper {version}{tls})");
        Ok(ExitCode::SUCCESS)
    },
    ..Subcommand::DEFAULT
};

const HELP: Subcommand = Subcommand {
    name: "help",
    summary: "list the commands, or describe one",
    forms: &["[COMMAND]"],
    description: "Lists the commands, or prints the help of COMMAND.",
    run: help,
    ..Subcommand::DEFAULT
};

/// Runs the program with the arguments that follow its name.
pub fn main(arguments: &[String]) -> ExitCode {
    let Some((name, rest)) = arguments.split_first() else {
        err!("{}", overview());
        return ExitCode::from(INVALID_INVOCATION);
    };
    match find(name) {
        Ok(command) => command.main(rest),
        Err(error) => {
            err!("ironkeeper: {error}\n{}", overview());
            ExitCode::from(INVALID_INVOCATION)
        }
    }
}

fn find(name: &str) -> Result<&'static Subcommand, UsageError> {
    let name = match name {
        "--help" | "-h" => HELP.name,
        "--version" => VERSION.name,
        _ if name.starts_with('-') => return Err(UsageError::UnknownOption(name.into())),
        _ => name,
    };
    let command = COMMANDS.iter().find(|command| command.name == name);
    command.ok_or_else(|| UsageError::UnknownCommand(name.into()))
}

fn help(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    match arguments.operands.first() {
        Some(name) => out_part!("{}", find(name)?.help()),
        None => out!("{}", overview()),
    }
    Ok(ExitCode::SUCCESS)
}

fn overview() -> String {
    let mut text = String::from("usage: ironkeeper COMMAND [ARGUMENTS]\n\nCommands:\n");
    for Subcommand { name, forms, summary, .. } in COMMANDS {
        text += &format!("  {:<41} {summary}\n", format!("{name} {}", forms[0]));
    }
    text + "\nOptions:\n  --help, -h    print this help; after a command, print that command's help\
            \n  --version     print the version"
}
