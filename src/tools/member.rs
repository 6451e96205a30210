//! `ironkeeper member` and `ironkeeper leader`: the membership, and who leads.

mod bootstrap;
pub(super) mod change;
pub(super) mod health;
mod host;
mod ids;
pub(super) mod join;
mod list;
mod promote;
mod provision;
mod reconfig;
pub(super) mod refusal;
mod remove;
pub(super) mod secrets;
pub(super) mod survey;
pub(super) mod template;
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
