//! `ironkeeper member` and `ironkeeper leader`: the membership, and who leads.

mod bootstrap;
mod change;
mod health;
mod host;
mod ids;
mod join;
mod list;
mod provision;
mod reconfig;
mod refusal;
mod rehearse;
mod remove;
pub(super) mod secrets;
mod survey;
mod template;
mod tolerance;
mod transfer;

use crate::cli::program::Subcommand;

pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    list::SUBCOMMAND,
    join::SUBCOMMAND,
    remove::SUBCOMMAND,
    transfer::SUBCOMMAND,
    rehearse::SUBCOMMAND,
];
