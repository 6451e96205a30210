//! The znode commands. They use only the client protocol, so they work with any ZooKeeper server.
//!
//! Those that visit a subtree share `walk`, which reads it in bounded memory, and `tree_client`,
//! which pipelines reads, batches writes and continues after a failover.

mod acl;
mod delete;
mod export;
mod format;
mod import;
mod paths;
mod put;
mod read;
mod tree_client;
mod walk;
mod watch;

use crate::cli::program::Subcommand;

pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    read::GET,
    put::SUBCOMMAND,
    read::LS,
    read::STAT,
    watch::SUBCOMMAND,
    delete::SUBCOMMAND,
    export::SUBCOMMAND,
    import::SUBCOMMAND,
];
