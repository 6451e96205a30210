//! What people pass to a command and read from it: input files, times, reports and warnings.

pub mod format;
pub mod input_files;
pub mod listing;
pub mod options;
pub mod output;
pub mod password;
pub mod roles;
pub mod stdout;
pub mod time;
pub mod warnings;
