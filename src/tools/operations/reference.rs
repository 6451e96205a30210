//! The man page, the manual's page on commands and the shell completions, generated from the
//! command table. Pure.

mod completion;
mod man;
mod markdown;

use crate::cli::program::{Opt, Subcommand};

/// A group of commands in the help.
pub struct Section {
    pub title: &'static str,
    pub commands: Vec<&'static Subcommand>,
}

/// The manual's page on commands.
pub fn markdown_page(sections: &[Section]) -> String {
    markdown::page(sections)
}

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
