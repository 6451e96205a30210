//! The man page and the shell completions, generated from the command table. Pure.

mod completion;
mod man;

use crate::cli::program::{Opt, Subcommand};

/// The man page, in roff.
pub fn man_page(commands: &[&Subcommand]) -> String {
    man::page(commands)
}

/// The completion script for bash.
pub fn bash_completion(commands: &[&Subcommand]) -> String {
    completion::script(completion::BASH, commands)
}

/// The completion script for zsh.
pub fn zsh_completion(commands: &[&Subcommand]) -> String {
    completion::script(completion::ZSH, commands)
}

/// The short and the long name of an option, with their dashes.
fn spellings(option: &Opt) -> impl Iterator<Item = String> + use<> {
    let names = [("-", option.short), ("--", option.long)].into_iter();
    names.filter(|(_, name)| !name.is_empty()).map(|(dashes, name)| format!("{dashes}{name}"))
}
