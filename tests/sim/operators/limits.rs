//! The cases in which the manual's reference asks more of an operator than the plain procedure.
//!
//! The operator then takes the manual's step, and the oracle applies in full. `scripted.rs` shows
//! that each step is needed.

use super::Operator;
use super::lines::{Host, Lines, without};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// A quorum needs an empty server with a former member's ID, and logs `No intact quorum`.
    /// The operator runs `ironkeeper recover`.
    SeededQuorum,
    /// Before a failback, the operator deletes `ensembleId` on the returning servers.
    SurvivorCountsAsClone,
    /// The failed servers had elected a leader without the survivor. Before a failback, the
    /// operator copies its data over theirs.
    SurvivorWasCutOff,
    /// With `reconfigEnabled`, a running server passes its membership on, which undoes an edit.
    /// The operator stops all servers before starting one with other lines.
    RunningServerUndoesEdit,
    /// A clone ran standalone, or `0.0.0.0` hides its address. The operator makes sure that no
    /// member starts on its disk.
    CloneCountsAsSurvivor,
}

impl Operator {
    /// Call when a limit applies. Returns whether the operator takes the manual's step.
    pub(super) fn heeds(&mut self, limit: Limit) -> bool {
        self.note(format!("limit {limit:?}"));
        self.overlooked != Some(limit)
    }

    pub(super) fn may_mix_lines(&mut self) -> bool {
        !(self.style.reconfig_enabled && self.heeds(Limit::RunningServerUndoesEdit))
    }

    /// The manual's rule for data that last served on `host`, and now starts with `lines`.
    pub(super) fn counts_as_clone(&self, host: Host, served: &Lines, lines: &Lines) -> bool {
        if !self.style.wildcard {
            return !lines.hosts().contains(&host);
        }
        let mut peers = without(&served.voters, &[host]);
        peers.retain(|peer| lines.host_with_id_of(*peer).is_some());
        !peers.is_empty() && without(&peers, &lines.hosts()) == peers
    }
}
