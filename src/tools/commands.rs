//! The command table of the `ironkeeper` program, and the commands that need no file of their own.
//! No command imports another.

mod backup;
pub(crate) mod check;
mod completion;
pub(crate) mod digest;
mod du;
pub(crate) mod four_letter_word;
mod history;
pub(crate) mod install;
mod man;
mod member;
mod migrate;
pub(crate) mod purge;
mod read_file;
pub(crate) mod recover;
mod rehearse;
mod restore;
mod session;
pub(crate) mod set_aside;
pub(crate) mod settings;
mod shell;
pub(crate) mod snapshots;
pub(crate) mod status;
mod top;
pub(crate) mod txn_log;
mod znodes;

use std::process::ExitCode;

use crate::admin::Json;
use crate::base::sys;
use crate::cli::program::{
    Arguments, CONFIG, Grammar, INVALID_INVOCATION, JSON, LeadingOptions, OPERATOR_TOPIC, Opt,
    Subcommand, UsageError,
};
use crate::cli::{self, err, out, out_part};
use crate::config::{self, COMMIT, VERSION_NUMBER, ZOOKEEPER_RELEASE};
use crate::tools::host::memory_guard;
use crate::tools::operations::reference::Section;
use crate::{bench, server};

const USAGE: &str = "usage: ironkeeper COMMAND [ARGUMENTS]";

/// The section that only `help --all` lists.
const FOR_SCRIPTS: &str = "Commands that the scripts call";

/// The sections of the help, each with its command tables.
const SECTIONS: &[(&str, &[&[Subcommand]])] = &[
    ("Server commands", &[&[SERVER, check::SUBCOMMAND, status::SUBCOMMAND, recover::SUBCOMMAND]]),
    ("Ensemble commands", &[member::SUBCOMMANDS]),
    ("Backup commands", &[&[backup::SUBCOMMAND, restore::SUBCOMMAND]]),
    (
        "Diagnostic commands",
        &[&[history::SUBCOMMAND, top::SUBCOMMAND, du::SUBCOMMAND], session::SUBCOMMANDS],
    ),
    ("Znode commands", &[znodes::SUBCOMMANDS, &[shell::SUBCOMMAND]]),
    ("Migration commands", &[&[rehearse::SUBCOMMAND, migrate::SUBCOMMAND]]),
    (
        "Utilities",
        &[
            UTILITIES,
            &[man::SUBCOMMAND, completion::SUBCOMMAND],
            &[CONFIG_REFERENCE, VERSION, HELP],
        ],
    ),
    (FOR_SCRIPTS, &[&[cli::SUBCOMMAND, settings::SUBCOMMAND, read_file::SUBCOMMAND]]),
];

const UTILITIES: &[Subcommand] = &[
    four_letter_word::SUBCOMMAND,
    purge::SUBCOMMAND,
    set_aside::SUBCOMMAND,
    snapshots::SUBCOMMAND,
    snapshots::SUMMARY_SUBCOMMAND,
    snapshots::compare::SUBCOMMAND,
    txn_log::SUBCOMMAND,
    digest::SUBCOMMAND,
    install::SUBCOMMAND,
    bench::SUBCOMMAND,
];

/// Every command, in the order of the help.
fn all() -> impl Iterator<Item = &'static Subcommand> {
    SECTIONS.iter().flat_map(|(_, tables)| tables.iter().copied().flatten())
}

/// For the commands that describe the others.
fn table() -> Vec<&'static Subcommand> {
    all().collect()
}

fn sections() -> Vec<Section> {
    let section = |&(title, tables): &(_, &[&'static [Subcommand]])| Section {
        title,
        commands: tables.iter().copied().flatten().collect(),
    };
    SECTIONS.iter().map(section).collect()
}

const SERVER: Subcommand = Subcommand {
    name: "server",
    summary: "run a server in the foreground",
    forms: &[
        "[-Dname=value...] CONFIG",
        "[-Dname=value...] PORT DATADIR [TICKTIME [MAXCLIENTCNXNS]]",
    ],
    examples: &["ironkeeper server conf/zoo.cfg"],
    description: "\
Runs a server in the foreground. The second form runs a standalone server
without a configuration file. System properties are also read from
SERVER_JVMFLAGS and JVMFLAGS. JVM options such as -Xmx1g are accepted and
ignored. 'ironkeeper config-reference' lists the settings.",
    grammar: Grammar::Jvm,
    options: &[CONFIG],
    exit_codes: "\
0 after a clean stop, 1 for an unexpected error such as a client port in use, 2 for
an invalid command line or configuration, 3 if the data cannot be accessed or loaded,
10 for a disk error, 14 if the election port cannot be bound, 20 if a reconfiguration
has removed this server",
    starts_server: true,
    run: |arguments| server::run(&arguments.for_server()?),
    ..Subcommand::DEFAULT
};

const CONFIG_REFERENCE: Subcommand = Subcommand {
    name: "config-reference",
    summary: "print the reference of all settings",
    examples: &["ironkeeper config-reference | less"],
    description: "Prints the reference of all settings as Markdown.",
    grammar: Grammar::Jvm,
    run: |arguments| {
        arguments.exactly([])?;
        out_part!("{}", config::reference());
        Ok(ExitCode::SUCCESS)
    },
    ..Subcommand::DEFAULT
};

const VERSION: Subcommand = Subcommand {
    name: "version",
    summary: "print the version",
    examples: &["ironkeeper version --json"],
    description: "\
Prints the compatible ZooKeeper release, the IronKeeper version and commit, and
whether this build supports TLS.",
    grammar: Grammar::Jvm,
    options: &[JSON],
    run: |arguments| {
        arguments.exactly([])?;
        if arguments.has(JSON.long) {
            let fields = [
                ("zookeeper", Json::from(ZOOKEEPER_RELEASE)),
                ("version", VERSION_NUMBER.into()),
                ("commit", COMMIT.into()),
                ("tls", cfg!(feature = "tls").into()),
            ];
            out!("{}", Json::object(fields));
            return Ok(ExitCode::SUCCESS);
        }
        // `zkEnv.sh` searches the output for "TLS".
        let tls = if cfg!(feature = "tls") { ", with TLS" } else { "" };
        let own = format!("(IronKeeper {VERSION_NUMBER}{tls}), commit {COMMIT}");
        out!("Apache ZooKeeper, version {ZOOKEEPER_RELEASE} {own}");
        Ok(ExitCode::SUCCESS)
    },
    ..Subcommand::DEFAULT
};

const HELP: Subcommand = Subcommand {
    name: "help",
    summary: "list the commands, or describe one",
    forms: &["[COMMAND]", "--all"],
    examples: &["ironkeeper help member join"],
    description: "\
Lists the commands, or prints the help of COMMAND. 'ironkeeper help options' lists
the options that all operator commands share.",
    options: &[Opt::flag("a", "all", "also list the commands that the scripts call")],
    run: help,
    ..Subcommand::DEFAULT
};

/// Runs the program with the arguments that follow its name, and exits.
pub fn main(arguments: &[String]) -> ! {
    let code = run_and_flush(arguments);
    // `ExitCode` does not reveal its number.
    sys::exit((0..=u8::MAX).find(|number| ExitCode::from(*number) == code).unwrap_or(1))
}

fn run_and_flush(arguments: &[String]) -> ExitCode {
    let code = dispatch(arguments);
    let Some(error) = cli::print::finish() else { return code };
    err!("ironkeeper: cannot write to standard output: {error}");
    if code == ExitCode::SUCCESS { ExitCode::FAILURE } else { code }
}

fn dispatch(arguments: &[String]) -> ExitCode {
    let (leading, arguments) = LeadingOptions::split(arguments);
    if arguments.is_empty() {
        err!("{}", overview(false));
        return ExitCode::from(INVALID_INVOCATION);
    }
    let error = match find(arguments) {
        Ok((command, rest)) => return run(command, &leading, rest),
        Err(error) => error,
    };
    let name = &arguments[0];
    match (family(name), arguments.get(1).map(String::as_str)) {
        (Some(family), Some("--help" | "-h" | "help")) => {
            out_part!("{family}");
            return ExitCode::SUCCESS;
        }
        (Some(family), Some(verb)) if !verb.starts_with('-') => {
            err!("ironkeeper {name}: unknown command '{verb}'\n{}", family.trim_end());
        }
        (Some(family), _) => err!("{}", family.trim_end()),
        (None, _) => match suggestion(name) {
            Some(meant) => err!("ironkeeper: {error}. Did you mean '{meant}'?"),
            None => err!("ironkeeper: {error}\n{USAGE}\nRun 'ironkeeper --help' for the commands."),
        },
    }
    ExitCode::from(INVALID_INVOCATION)
}

fn run(command: &Subcommand, leading: &LeadingOptions, rest: &[String]) -> ExitCode {
    if command.name == HELP.name {
        return command.main(rest);
    }
    // Some commands would ignore an option that they lack, and then act on another server.
    let is_unknown = |name: &&&str| command.all_options().all(|option| option.long != **name);
    if let Some(name) = leading.names.iter().find(is_unknown) {
        return command.report(&UsageError::UnknownOption(format!("--{name}")));
    }
    // Other commands recognize a running server by its first argument.
    if command.name == SERVER.name && !leading.names.is_empty() {
        return command.report(&UsageError::Other("put the options after 'server'".into()));
    }
    if !command.starts_server {
        memory_guard::become_first_victim();
    }
    command.main(&[leading.arguments, rest].concat())
}

/// The command or family of which `name` may be a misspelling.
fn suggestion(name: &str) -> Option<String> {
    if ["start", "stop", "restart"].contains(&name) {
        return Some(format!("zkServer.sh {name}"));
    }
    // These are commands of the shell.
    if ["set", "create"].contains(&name) {
        return Some("put".into());
    }
    let mut known = all().filter_map(|command| command.name.split(' ').next());
    known.find(|known| config::is_slip(name, known)).map(str::to_owned)
}

/// Lists the commands whose name starts with the word `name`, such as `member`, if there are any.
fn family(name: &str) -> Option<String> {
    let is_in_family = |it: &&Subcommand| it.name.split_once(' ').is_some_and(|it| it.0 == name);
    let rows: String = all().filter(is_in_family).map(Subcommand::row).collect();
    let usage = format!("usage: ironkeeper {name} COMMAND [ARGUMENTS]");
    (!rows.is_empty()).then(|| format!("{usage}\n\nCommands:\n{rows}"))
}

/// The command that the first one or two words name, and the words after them.
fn find(words: &[String]) -> Result<(&'static Subcommand, &[String]), UsageError> {
    if let [group, verb, rest @ ..] = words
        && let Some(command) = all().find(|it| it.name.split_once(' ') == Some((group, verb)))
    {
        return Ok((command, rest));
    }
    let (name, rest) = words.split_first().ok_or(UsageError::Missing("COMMAND"))?;
    let name = match name.as_str() {
        "--help" | "-h" => HELP.name,
        "--version" => VERSION.name,
        _ if name.starts_with('-') => return Err(UsageError::UnknownOption(name.into())),
        _ => name,
    };
    let command = all().find(|command| command.name == name).map(|command| (command, rest));
    command.ok_or_else(|| UsageError::UnknownCommand(name.into()))
}

fn help(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    match arguments.operands.as_slice() {
        [] => out!("{}", overview(arguments.has("all"))),
        [topic] if topic == OPERATOR_TOPIC => out_part!("{}", Subcommand::operator_help()),
        words => match find(words) {
            Ok((command, _)) => out_part!("{}", command.help()),
            Err(error) => out_part!("{}", family(&words[0]).ok_or(error)?),
        },
    }
    Ok(ExitCode::SUCCESS)
}

fn overview(lists_all: bool) -> String {
    let mut text = format!("{USAGE}\n");
    for (title, tables) in SECTIONS.iter().filter(|(title, _)| lists_all || *title != FOR_SCRIPTS) {
        text += &format!("\n{title}:\n");
        text.extend(tables.iter().copied().flatten().map(Subcommand::row));
    }
    text += "\nOptions:\
             \n  --help, -h    print this help; after a command, print that command's help\
             \n  --version     print the version";
    if !lists_all {
        text += "\n\n'ironkeeper help --all' also lists the commands that the scripts call.";
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_examples_that_parse() {
        for command in all() {
            assert!(!command.examples.is_empty(), "{}", command.name);
            for example in command.examples {
                let (_, line) =
                    example.split_once(&format!("ironkeeper {}", command.name)).unwrap();
                let words = line.split_whitespace().take_while(|it| !["|", "<", ">"].contains(it));
                let parsed = command.parse(&Vec::from_iter(words.map(String::from)));
                assert!(parsed.is_ok(), "{example}: {parsed:?}");
            }
        }
    }
}
