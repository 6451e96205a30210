//! The commands of the `ironkeeper` program, in layers. `src/ARCHITECTURE.md` says which may use
//! which.

pub(crate) mod commands;
mod console;
pub(crate) mod host;
mod operations;
pub(crate) mod remote;

#[doc(hidden)]
pub use commands::main;

#[doc(hidden)]
pub use crate::compat::tools::*;
