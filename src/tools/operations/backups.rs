//! The backup directory, and the other sources of earlier states, for `backup`, `restore` and
//! `history`.

pub mod download;
pub mod error;
pub mod manifest;
pub mod source;
pub mod store;
pub mod timeline;

use std::path::PathBuf;

use crate::cli::program::{Arguments, JSON, UsageError};
use crate::tools::console::output::Report;
use crate::tools::console::warnings;
use crate::tools::host::memory_guard;
use crate::tools::remote;

/// `backup` and `restore` can be interrupted at any point, and run again.
pub fn guarded(
    arguments: &Arguments,
    command: impl FnOnce(&Arguments) -> remote::Result<Report>,
) -> remote::Result<Report> {
    memory_guard::or_exit(arguments.has(JSON.long), || command(arguments)).map(warnings::attach)
}

pub fn directory(arguments: &Arguments) -> Result<PathBuf, UsageError> {
    match arguments.exactly(["DIR"])? {
        [dir] if dir.is_empty() => Err(UsageError::Missing("DIR")),
        [dir] => Ok(dir.into()),
    }
}
