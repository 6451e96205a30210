//! `ironkeeper man`.

use std::process::ExitCode;

use crate::cli::out_part;
use crate::cli::program::{Arguments, Subcommand, UsageError};
use crate::tools::operations::reference;

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "man",
    summary: "print the man page",
    examples: &["ironkeeper man | man -l -"],
    description: "Prints the man page in roff format.",
    run: print_man_page,
    ..Subcommand::DEFAULT
};

fn print_man_page(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    arguments.exactly([])?;
    out_part!("{}", reference::man_page(&super::table()));
    Ok(ExitCode::SUCCESS)
}
