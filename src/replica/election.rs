//! The election state that outlives each role: the state machine itself, which also answers peers
//! while this server leads or follows, the reachability of peers, and the current outage.

mod failed_attempts;
pub(super) mod history;
mod looking;
mod pre_vote;
pub(super) mod transfer;
mod vote_eligibility;

use std::collections::BTreeMap;

use super::events::UnreachableCause;
use crate::quorum::connectivity::Voters;
use crate::quorum::deadlines::Deadlines;
use crate::quorum::election::{Election, Output};
use crate::wire::election::Notification;
use history::ElectionHistory;

#[derive(Default)]
pub(super) struct ElectionState {
    /// Created by the first event, and never replaced. A standalone server has none.
    election: Option<Election>,
    /// Why the last attempt to connect to a member failed; removed when it connects.
    failures: BTreeMap<i64, UnreachableCause>,
    /// When the first election since this server last served began, monotonic ms.
    unavailable_since: Option<i64>,
    pub deadlines: Deadlines,
    pub history: ElectionHistory,
}

impl ElectionState {
    /// Runs `step` on the election, which `create` supplies if there is none yet.
    pub fn step(
        &mut self,
        step: impl FnOnce(&mut Election, &mut Vec<Output>),
        create: impl FnOnce() -> Option<Election>,
    ) -> Vec<Output> {
        if self.election.is_none() {
            self.election = create();
        }
        let mut outputs = Vec::new();
        if let Some(election) = &mut self.election {
            election.set_deadlines(self.deadlines);
            step(election, &mut outputs);
        }
        outputs
    }

    /// Stops claiming the role that the last election decided.
    fn end_role(&mut self) {
        if let Some(election) = &mut self.election {
            election.end_role();
        }
    }

    /// See [`Election::has_withdrawn`].
    fn has_withdrawn(&self, from: i64, vote: &Notification) -> bool {
        self.election.as_ref().is_some_and(|election| election.has_withdrawn(from, vote))
    }

    /// See [`Election::votes_like`].
    pub fn votes_like(&self, vote: &Notification) -> bool {
        self.election.as_ref().is_some_and(|election| election.votes_like(vote))
    }

    /// See [`Election::compare_voters`].
    fn compare_voters(&self, vote: &Notification) -> Voters {
        self.election.as_ref().map_or(Voters::Same, |election| election.compare_voters(vote))
    }

    /// When the election needs its next tick, monotonic ms.
    pub fn next_deadline(&self) -> Option<i64> {
        Some(self.election.as_ref()?.next_deadline()? as i64)
    }

    /// The epoch and zxid of the candidate in this server's vote.
    pub fn voted_for(&self) -> Option<(i64, i64)> {
        let vote = self.election.as_ref()?.vote();
        Some((vote.peer_epoch, vote.zxid))
    }

    fn peer_connected(&mut self, sid: i64) {
        self.failures.remove(&sid);
    }

    pub fn peer_unreachable(&mut self, sid: i64, cause: UnreachableCause) {
        self.failures.insert(sid, cause);
    }

    /// The voters without an election connection, each with the cause if it is known.
    pub fn unreachable(&self) -> Vec<(i64, Option<UnreachableCause>)> {
        let voters = self.election.iter().flat_map(Election::unreachable);
        voters.map(|sid| (sid, self.failures.get(&sid).cloned())).collect()
    }

    /// Starts timing an outage, unless one is in progress.
    fn begin_outage(&mut self, now: i64) {
        self.unavailable_since.get_or_insert(now);
    }

    /// How long the current outage has lasted, ms.
    fn outage_ms(&self, now: i64) -> Option<i64> {
        self.unavailable_since.map(|since| now - since)
    }

    /// Ends the current outage and returns its duration, ms.
    fn end_outage(&mut self, now: i64) -> Option<i64> {
        self.unavailable_since.take().map(|since| now - since)
    }
}
