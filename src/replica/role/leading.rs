//! The state of a leader, which ends with that role.

use crate::quorum::leader::{LeaderCore, LeaderOutput};
use crate::replica::Sequencer;

/// The leader's role.
pub struct Leading {
    pub core: LeaderCore,
    /// Present once the leader is established.
    pub authority: Option<Sequencer>,
    pub out: Vec<LeaderOutput>,
    pub(in crate::replica) leaving: Option<String>,
    pub(in crate::replica) started: i64,
}

impl Leading {
    pub fn next_deadline(&self) -> i64 {
        let core = self.core.next_deadline();
        self.authority.as_ref().map_or(core, |sequencer| core.min(sequencer.next_reaping()))
    }
}
