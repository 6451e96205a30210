//! Which learners support an established leader, for fast failure detection and for leadership
//! transfer.

use std::collections::BTreeSet;

use super::{LeaderCore, LeaderOutput, Learner, LinkId, Phase, Stage};

impl LeaderCore {
    /// The id of the learner on a link, once it has introduced itself.
    pub(crate) fn sid_of(&self, link: LinkId) -> Option<i64> {
        self.learners.get(&link).filter(|l| l.stage != Stage::Connected).map(|l| l.sid)
    }

    pub(crate) fn link_of(&self, sid: i64) -> Option<LinkId> {
        self.learners.keys().copied().find(|link| self.sid_of(*link) == Some(sid))
    }

    pub(crate) fn is_reconfiguring(&self) -> bool {
        self.pending.is_some() || !self.may_commit
    }

    /// Whether the followers whose links are not lost are a quorum, with this server if
    /// `counts_self`.
    pub(crate) fn has_quorum_without(
        &self,
        now: i64,
        is_lost: impl Fn(LinkId) -> bool,
        counts_self: bool,
    ) -> bool {
        let init = self.settings.tick_ms * self.settings.init_limit;
        let left = self.learners.iter().filter(|(link, _)| !is_lost(**link));
        let followers = left.filter(|(_, l)| !l.observer && l.follows(now, init));
        let sids: BTreeSet<i64> = followers.map(|(_, l)| l.sid).collect();
        self.is_quorum_of_all(|sid| {
            counts_self && sid == self.settings.my_id || sids.contains(&sid)
        })
    }

    /// Call before a link ends. Steps down if the follower on that link has timed out, and the
    /// followers that still answer are no quorum. Otherwise the silent ones could keep this leader
    /// in office by reconnecting one at a time: each new link counts for `initLimit`, even if it
    /// carries nothing but the handshake.
    pub(crate) fn review_answers(&mut self, link: LinkId, now: i64, out: &mut Vec<LeaderOutput>) {
        // A follower can reach `syncLimit` slightly before its leader does.
        let limit = self.settings.tick_ms * self.settings.sync_limit * 9 / 10;
        let is_overdue = |l: &Learner| {
            l.stage == Stage::Active && self.is_voter(l.sid) && now - l.answered >= limit
        };
        let is_lost = |link| self.learners.get(&link).is_some_and(is_overdue);
        // An oracle grants a quorum only once the link has ended.
        if self.is_established()
            && self.oracle.is_none()
            && is_lost(link)
            && !self.has_quorum_without(now, is_lost, true)
        {
            self.has_timed_out = true;
            let reason = "Not sufficient followers synced: no quorum has answered within syncLimit";
            self.step_down(reason.into(), out);
        }
    }

    pub(crate) fn has_timed_out(&self) -> bool {
        self.has_timed_out
    }

    /// Since when this leader has been waiting for the learner: the start of its sync, or its last
    /// answer. `None` before its sync begins.
    pub(crate) fn awaited_since(&self, sid: i64) -> Option<i64> {
        let learner = &self.learners[&self.link_of(sid)?];
        match learner.stage {
            Stage::Syncing => Some(learner.sync_began),
            Stage::Active => Some(learner.answered),
            _ => None,
        }
    }

    /// Whether this server can still be established without the voters that are lost.
    pub(crate) fn has_support_without(&self, is_lost: impl Fn(i64) -> bool) -> bool {
        let supports = |sid| {
            sid == self.settings.my_id
                || self.supporters.as_ref().is_none_or(|supporters| supporters.contains(&sid))
                || self.learners.values().any(|learner| learner.sid == sid)
        };
        // A voter acknowledges an epoch only once, so an ACKEPOCH that did not count is final.
        let has_abstained = |sid| {
            let mut own = self.learners.values().filter(|learner| learner.sid == sid);
            self.phase == Phase::EpochAcks
                && !self.epoch_acks.contains(&sid)
                && own.any(|learner| matches!(learner.stage, Stage::AwaitsSync { .. }))
        };
        self.is_quorum_of_all(|sid| {
            self.newleader_acks.contains(&sid)
                || supports(sid) && !is_lost(sid) && !has_abstained(sid)
        })
    }

    /// The latest time that a quorum has confirmed, given the time that each link has confirmed.
    pub(crate) fn confirmed_by_quorum(
        &self,
        now: i64,
        confirmed_at: impl Fn(LinkId) -> Option<i64>,
    ) -> Option<i64> {
        let followers = self.learners.iter().filter(|(_, l)| !l.observer);
        let times: Vec<(i64, i64)> = followers
            .filter_map(|(link, l)| Some((l.sid, confirmed_at(*link)?)))
            .chain([(self.settings.my_id, now)])
            .collect();
        let has_confirmed = |voter, since| times.iter().any(|&(sid, t)| sid == voter && t >= since);
        let candidates = times.iter().map(|(_, time)| *time);
        candidates.filter(|since| self.is_quorum_of_all(|sid| has_confirmed(sid, *since))).max()
    }

    /// The id and link of each synced voter, the one that has logged the most first.
    pub(crate) fn synced_voters(&self) -> Vec<(i64, LinkId)> {
        let mut voters: Vec<_> = self
            .learners
            .iter()
            .filter(|(_, l)| l.stage == Stage::Active && !l.observer)
            .filter(|(_, l)| self.verifier.is_voter(l.sid))
            .collect();
        voters.sort_by_key(|(_, l)| std::cmp::Reverse((l.acked.max(l.joined_at), l.sid)));
        voters.into_iter().map(|(link, l)| (l.sid, *link)).collect()
    }
}
