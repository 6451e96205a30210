//! The state of a leader, which ends with that role.

use std::collections::BTreeMap;

use crate::pipeline::Caller;
use crate::quorum::failure_detector::LearnerMonitor;
use crate::quorum::leader::{LeaderCore, LeaderOutput, LinkId};
use crate::replica::Sequencer;
use crate::replica::requests::{PendingRequests, Unfinished};
use crate::replica::sessions::expiry::Expiry;
use crate::wire::authinfo::AuthInfo;

/// A leadership transfer in progress.
#[derive(Clone, Copy)]
pub(in crate::replica) struct Transfer {
    /// The successor's link.
    pub link: LinkId,
    /// When to step down even if the successor has not left, ms.
    pub deadline: i64,
}

/// The leader's role.
pub struct Leading {
    pub core: LeaderCore,
    /// Present once the leader is established.
    pub authority: Option<Sequencer>,
    pub out: Vec<LeaderOutput>,
    /// The reason to step down once the committed work is applied.
    pub(in crate::replica) leaving: Option<String>,
    /// The tree in memory differs from the log.
    pub(in crate::replica) needs_reload: bool,
    pub(in crate::replica) started: i64,
    /// The last epoch that this server had joined when it was elected.
    pub(in crate::replica) epoch_before: i64,
    pub(in crate::replica) monitor: LearnerMonitor,
    /// The confirmation round after which the held connections resume.
    pub(in crate::replica) hold_round: Option<i64>,
    pub(in crate::replica) transfer: Option<Transfer>,
    /// The requests of this server's clients that arrived after it stopped proposing. They are
    /// submitted to the next leader.
    pub(in crate::replica) stalled: PendingRequests,
    pub(in crate::replica) expiry: Expiry,
    /// The first link of each learner, by server id.
    first_links: BTreeMap<i64, LinkId>,
    /// The identities of the last forwarded request.
    last_caller: Caller,
}

impl Leading {
    pub(in crate::replica) fn new(
        core: LeaderCore,
        out: Vec<LeaderOutput>,
        epoch_before: i64,
        now: i64,
    ) -> Self {
        Self {
            core,
            authority: None,
            out,
            leaving: None,
            needs_reload: false,
            started: now,
            epoch_before,
            monitor: LearnerMonitor::default(),
            hold_round: None,
            transfer: None,
            stalled: PendingRequests::default(),
            expiry: Expiry::default(),
            first_links: BTreeMap::new(),
            last_caller: Caller::default(),
        }
    }

    pub fn next_deadline(&self) -> i64 {
        let core = self.core.next_deadline();
        self.authority.as_ref().map_or(core, |sequencer| core.min(sequencer.next_reaping()))
    }

    pub(in crate::replica) fn may_propose(&self) -> bool {
        self.core.may_propose() && self.transfer.is_none()
    }

    /// The link that owns the sessions behind `link`. A learner that reconnects keeps its sessions,
    /// since it may have held their connections; its earlier link is closed by then.
    pub(in crate::replica) fn owning_link(&mut self, link: LinkId) -> LinkId {
        let first = self.core.sid_of(link).map(|sid| *self.first_links.entry(sid).or_insert(link));
        first.unwrap_or(link)
    }

    /// The caller of a forwarded request. It reuses the memory of the previous one.
    pub(in crate::replica) fn caller(&mut self, authinfo: AuthInfo<'_>) -> Caller {
        authinfo.decode_into(&mut self.last_caller.ids);
        self.last_caller.clone()
    }

    pub(in crate::replica) fn into_unfinished(self) -> Unfinished {
        let mut unfinished = self.authority.map(Sequencer::into_unfinished).unwrap_or_default();
        unfinished.requests.extend(self.stalled.into_requests());
        unfinished
    }
}
