//! `ironkeeper man` and `ironkeeper completion`: the man page and the shell completions, generated
//! from the command table.

mod completion;
mod man;

use std::process::ExitCode;

use super::all_commands;
use crate::cli::out_part;
use crate::cli::program::{Arguments, Opt, Subcommand, UsageError};

pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand {
        name: "man",
        summary: "print the man page",
        examples: &["ironkeeper man | man -l -"],
        description: "Prints the man page in roff format.",
        run: print_man_page,
        ..Subcommand::DEFAULT
    },
    Subcommand {
        name: "completion",
        summary: "print the completion script for a shell",
        forms: &["bash|zsh"],
        examples: &["ironkeeper completion zsh > ~/.zfunc/_ironkeeper"],
        description: "\
Prints a script that completes commands and options. To load it into the running
shell, which for zsh must have run compinit:
  source <(ironkeeper completion bash)
  source <(ironkeeper completion zsh)",
        run: print_completion,
        ..Subcommand::DEFAULT
    },
];

/// The man page, in roff.
pub(super) fn man_page() -> String {
    man::page(&all_commands())
}

/// The completion script for bash.
pub(super) fn bash_completion() -> String {
    completion::script(completion::BASH, &all_commands())
}

/// The completion script for zsh.
pub(super) fn zsh_completion() -> String {
    completion::script(completion::ZSH, &all_commands())
}

fn print_man_page(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    arguments.exactly([])?;
    out_part!("{}", man_page());
    Ok(ExitCode::SUCCESS)
}

fn print_completion(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    let [shell] = arguments.exactly(["SHELL"])?;
    match shell.as_str() {
        "bash" => out_part!("{}", bash_completion()),
        "zsh" => out_part!("{}", zsh_completion()),
        _ => return Err(UsageError::invalid("SHELL", shell, "expected bash or zsh")),
    }
    Ok(ExitCode::SUCCESS)
}

/// The short and the long name of an option, with their dashes.
fn spellings(option: &Opt) -> impl Iterator<Item = String> + use<> {
    let names = [("-", option.short), ("--", option.long)].into_iter();
    names.filter(|(_, name)| !name.is_empty()).map(|(dashes, name)| format!("{dashes}{name}"))
}
