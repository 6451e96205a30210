//! What a leader needs, besides its session tracker, to decide when sessions expire.

use std::collections::{BTreeMap, BTreeSet};

use crate::quorum::leader::LinkId;
use crate::session::lease::Horizon;

/// Invariant: `unclaimed` and `detached` are disjoint, and no server has answered a client of
/// theirs in this epoch.
#[derive(Default)]
pub(super) struct LeaderExpiry {
    /// The inherited sessions that no server has reported.
    pub unclaimed: BTreeSet<i64>,
    /// By how much the grace for unknown members has extended each of them, ms.
    pub extensions: Vec<(i64, i64)>,
    /// The members when this leader was established.
    pub members: Vec<i64>,
    /// The inherited sessions without a connection. The followers get copies of their clocks.
    pub detached: BTreeSet<i64>,
    /// The earliest deadlines of inherited sessions, from servers that have missed an epoch.
    pub earliest: BTreeMap<i64, i64>,
    /// The link of each learner that has reported all its clocks, by server id.
    pub reporters: BTreeMap<i64, LinkId>,
    /// A follower may lack some of the `detached` clocks.
    pub must_share: bool,
    /// Every learner claims its held sessions before it resumes them.
    pub trusts_claims: bool,
    pub horizon: Horizon,
    /// Only deadlines up to this time are due. `None` if the leader does not rely on reports.
    pub due_until: Option<i64>,
    /// By how much the sessions have already been postponed during the current interruption, ms.
    pub postponed: i64,
}

impl LeaderExpiry {
    pub fn add_reporter(&mut self, sid: i64, link: LinkId) {
        self.reporters.insert(sid, link);
        self.must_share = true;
    }

    pub fn is_inherited(&self, session: i64) -> bool {
        self.detached.contains(&session) || self.unclaimed.contains(&session)
    }

    /// Returns whether the session was `detached`, or `None` if it was not `unclaimed` either.
    pub fn remove(&mut self, session: i64) -> Option<bool> {
        let was_detached = self.detached.remove(&session);
        (was_detached || self.unclaimed.remove(&session)).then_some(was_detached)
    }
}
