//! `ironkeeper member` and `ironkeeper leader`: the membership, and who leads.

mod blocked_ports;
mod bootstrap;
mod host;
mod ids;
mod join;
mod list;
mod promote;
mod provision;
mod reconfig;
mod remove;
mod tolerance;
mod transfer;

use crate::cli::program::Subcommand;

pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    list::SUBCOMMAND,
    join::SUBCOMMAND,
    promote::SUBCOMMAND,
    remove::SUBCOMMAND,
    transfer::SUBCOMMAND,
];
