//! `ironkeeper completion`.

use std::process::ExitCode;

use crate::cli::out_part;
use crate::cli::program::{Arguments, Subcommand, UsageError};
use crate::tools::operations::reference;

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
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
};

fn print_completion(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    let [shell] = arguments.exactly(["SHELL"])?;
    match shell.as_str() {
        "bash" => out_part!("{}", reference::bash_completion(&super::table())),
        "zsh" => out_part!("{}", reference::zsh_completion(&super::table())),
        _ => return Err(UsageError::invalid("SHELL", shell, "expected bash or zsh")),
    }
    Ok(ExitCode::SUCCESS)
}
