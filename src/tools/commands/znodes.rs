//! The znode commands. They use only the client protocol, so they work with any ZooKeeper server.
//!
//! Those that visit a subtree share `walk`, which reads it in bounded memory. Their client, and the
//! writer of `import`, are in `operations::subtree`.

mod acl_option;
mod delete;
mod export;
mod format;
mod import;
mod put;
mod read;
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
