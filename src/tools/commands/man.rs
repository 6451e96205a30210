//! `ironkeeper man`.

use std::process::ExitCode;

use crate::cli::out_part;
use crate::cli::program::{Arguments, Opt, Subcommand, UsageError};
use crate::tools::operations::reference;

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "man",
    summary: "print the man page",
    forms: &["[--markdown]"],
    examples: &["ironkeeper man | man -l -"],
    description: "Prints the man page in roff format.",
    options: &[Opt::flag("", "markdown", "print the manual's page on commands instead")],
    run: print_man_page,
    ..Subcommand::DEFAULT
};

fn print_man_page(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    arguments.exactly([])?;
    let page = match arguments.has("markdown") {
        true => reference::markdown_page(&super::sections()),
        false => reference::man_page(&super::table()),
    };
    out_part!("{page}");
    Ok(ExitCode::SUCCESS)
}
