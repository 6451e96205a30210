//! Protocol-aware recovery: a member that cannot vouch for its data takes no part in elections.
//!
//! Zab is safe because each election quorum contains a member that holds every acknowledged write.
//! A member that has lost data breaks that argument, so it is *recovering*: it follows only a
//! leader that the other members have elected, and votes again once that leader's history is
//! durable on its disk.
//!
//! ```text
//! New ── a peer remembers this voter ──→ Replaced ─┐
//! any ── corruption, gap, divergence ──→ Damaged ──┴─ resynced ───────────────────→ Intact
//! New ── joined an epoch ─────────────────────────────────────────────────────────→ Intact
//! Replaced ── every voter is reachable and empty ──→ New
//! any ── `recover` ──→ Survivor ── quorum reachable ──→ LossAccepted ── serving ──→ Intact
//! ```
//!
//! An empty disk cannot tell whether it is new or wiped, and a lagging peer cannot know which
//! voters joined while it was away. So each member remembers all voters of the configuration under
//! which it served, and expects data of every one of them.
//!
//! A member *waives* the rule, so that recovering members vote for the best of the others, if the
//! operator has accepted the loss, or if it is in every quorum and so holds every write itself.

use std::collections::BTreeMap;

use super::verifier::{JointVerifier, QuorumVerifier};
use crate::config::QuorumConfig;
use crate::storage::MemberState;
use crate::wire::data_report::{Condition, DataReport, MAX_EPOCH_FLOOR};
use crate::wire::election::{Abstention, Notification, ServerState};
use crate::wire::{counter_of, epoch_of};

/// How often an unresolved recovery is reviewed, ms.
const REVIEW_MS: i64 = 250;

/// The last vote received from a connected voter.
#[derive(Debug, Clone, Copy)]
struct Peer {
    /// `None` for a Java server whose votes have not shown what it holds.
    report: Option<DataReport>,
    is_looking: bool,
}

/// One member's recovery state, and what it knows about its peers.
#[derive(Debug)]
pub(crate) struct Recovery {
    my_id: i64,
    state: MemberState,
    /// The state as last handed out for saving; `None` if the file must be rewritten.
    saved: Option<MemberState>,
    /// The voters heard from since this member was last part of an established quorum.
    peers: BTreeMap<i64, Peer>,
    /// When the last review began, monotonic ms.
    reviewed_at: i64,
    /// The highest zxid at which the history may have a reconfiguration.
    reconfig_zxid: i64,
}

impl Recovery {
    pub fn new(my_id: i64, saved: MemberState) -> Self {
        let state = MemberState { alert: String::new(), ..saved.clone() };
        Self {
            my_id,
            state,
            saved: Some(saved),
            peers: BTreeMap::new(),
            reviewed_at: 0,
            reconfig_zxid: -1,
        }
    }

    pub fn state(&self) -> &MemberState {
        &self.state
    }

    pub fn is(&self, condition: Condition) -> bool {
        self.state.condition == condition
    }

    pub fn is_recovering(&self) -> bool {
        self.state.is_recovering()
    }

    /// The state, if it has changed since the last call. This member joins no epoch before it has
    /// accepted it, so its own progress never makes the saved state obsolete.
    pub fn take_change(&mut self, accepted_epoch: i64) -> Option<&MemberState> {
        self.state.extend_to(accepted_epoch);
        (!self.is_saved()).then(|| &*self.saved.insert(self.state.clone()))
    }

    pub fn is_saved(&self) -> bool {
        self.saved.as_ref() == Some(&self.state)
    }

    pub fn save_again(&mut self) {
        self.saved = None;
    }

    // ---- transitions -----------------------------------------------------------------------

    pub fn mark_damaged(&mut self, last_logged: i64) {
        if !self.is(Condition::Damaged) {
            self.state.condition = Condition::Damaged;
            self.state.damaged_at = last_logged;
        }
    }

    /// Marks a new disk as replaced if a peer expects data on it. Returns that peer.
    pub fn detect_replacement(&mut self) -> Option<i64> {
        let (witness, _) =
            self.reports().find(|(_, r)| r.expects_data && self.is(Condition::New))?;
        self.state.condition = Condition::Replaced;
        Some(witness)
    }

    /// Ends the recovery of an empty disk if no voter has any data that it could endanger.
    pub fn start_over_if_all_empty(&mut self, last_logged: i64, verifier: &JointVerifier) -> bool {
        let is_empty = |sid| match self.peers.get(&sid) {
            Some(Peer { report: Some(report), is_looking: true }) => {
                matches!(report.condition, Condition::New | Condition::Replaced) && report.zxid <= 0
            }
            _ => sid == self.my_id && last_logged <= 0,
        };
        let starts_over =
            self.is(Condition::Replaced) && verifier.voters().into_iter().all(is_empty);
        if starts_over {
            self.state.condition = Condition::New;
        }
        starts_over
    }

    /// Called when `currentEpoch` is durable.
    pub fn joined_epoch(&mut self) {
        if self.is(Condition::New) {
            self.state.condition = Condition::Intact;
        }
    }

    /// Called when a leader's snapshot and epoch are durable.
    pub fn resynced(&mut self, config: &QuorumConfig) {
        assert!(self.is_recovering(), "resynced while {:?}", self.state.condition);
        self.remember(config);
    }

    /// A quorum of `config` has established a leader, and this member serves under it in `epoch`.
    pub fn serving(&mut self, config: &QuorumConfig, epoch: i64) {
        assert!(!self.is_recovering(), "serving while {:?}", self.state.condition);
        self.remember(config);
        // Only when it matters, so that an ordinary election does not wait for this file.
        let supersedes_reconfig = self.reconfig_zxid > config.version;
        let is_outdated = self.state.config_epoch <= epoch_of(self.reconfig_zxid);
        if is_outdated && (supersedes_reconfig || !self.is_saved()) {
            self.state.config_epoch = epoch;
        }
        self.peers.clear();
    }

    fn remember(&mut self, config: &QuorumConfig) {
        self.state.history.add(config);
        self.state = MemberState {
            voters: config.participants().map(|server| server.id).collect(),
            committed: config.to_string(),
            proposed: std::mem::take(&mut self.state.proposed),
            served: config.to_string(),
            served_alone: config.participants().all(|server| server.id == self.my_id),
            discarded: self.state.discarded,
            history: std::mem::take(&mut self.state.history),
            config_version: config.version,
            config_epoch: self.state.config_epoch,
            ..MemberState::default()
        };
    }

    /// Called when this leader proposes a reconfiguration.
    pub fn proposing(&mut self, config: &QuorumConfig) {
        self.state.own_reconfig = config.version;
    }

    /// After an edit, a later version no longer descends from this member's own reconfiguration.
    pub fn membership_edited(&mut self) {
        self.state.own_reconfig = 0;
    }

    /// Whether no leader of the membership `last_seen` need have the writes that this member has
    /// served alone. Zab preserves them across its own reconfiguration, unless an edit undoes that.
    pub fn has_unshared_writes(&self, last_seen: &QuorumConfig) -> bool {
        let is_reconfigured = (1..=last_seen.version).contains(&self.state.own_reconfig);
        self.state.served_alone && !is_reconfigured
    }

    /// Keeps a copy with the data, since the configuration files may not outlive a container.
    pub fn copy_configs(&mut self, committed: &QuorumConfig, last_seen: &QuorumConfig) {
        let is_pending = last_seen.version > committed.version;
        // Server lines without a version say nothing about what the ensemble has agreed on.
        if committed.version != 0 {
            self.state.committed = committed.to_string();
            self.state.history.add(committed);
        }
        self.state.proposed = if is_pending { last_seen.to_string() } else { String::new() };
        self.may_have_logged_reconfig(last_seen.version);
    }

    /// Records the static configuration that this server starts with.
    pub fn started_with(&mut self, config: &QuorumConfig) {
        self.state.history.add_start(self.my_id, config);
    }

    pub fn may_have_logged_reconfig(&mut self, zxid: i64) {
        self.reconfig_zxid = self.reconfig_zxid.max(zxid);
    }

    /// Ends a survivor's right to lead alone once a quorum of voters is reachable. No peer gets its
    /// data before that, so no quorum can continue its history without it.
    pub fn rejoin_if_reachable(&mut self, verifier: &JointVerifier) -> bool {
        let is_reachable = |sid| sid == self.my_id || self.peers.contains_key(&sid);
        let rejoins = self.is(Condition::Survivor) && verifier.is_quorum(is_reachable);
        if rejoins {
            self.state.condition = Condition::LossAccepted;
        }
        rejoins
    }

    // ---- peers -----------------------------------------------------------------------------

    /// Records a voter's notification, and the report that came with it.
    pub fn heard(
        &mut self,
        from: i64,
        vote: &Notification,
        report: Option<DataReport>,
        verifier: &JointVerifier,
    ) {
        let is_looking = vote.state == ServerState::Looking;
        let report = report.or_else(|| {
            if !is_looking || vote.leader != from {
                return self.peers.get(&from)?.report;
            }
            let has_no_epoch = vote.peer_epoch == Abstention::NO_EPOCH;
            let condition = match has_no_epoch || Abstention::is_total(vote.zxid) {
                true if self.expects_data_of(from, verifier) => Condition::Replaced,
                true => Condition::New,
                false => Condition::Intact,
            };
            Some(DataReport { condition, zxid: vote.zxid, ..DataReport::default() })
        });
        self.peers.insert(from, Peer { report, is_looking });
    }

    pub fn disconnected(&mut self, sid: i64) {
        self.peers.remove(&sid);
    }

    fn reports(&self) -> impl Iterator<Item = (i64, DataReport)> {
        self.peers.iter().filter_map(|(sid, peer)| Some((*sid, peer.report?)))
    }

    pub fn condition_of(&self, sid: i64) -> Option<Condition> {
        Some(self.peers.get(&sid)?.report?.condition)
    }

    pub fn report_for(&self, to: i64, last_logged: i64, verifier: &JointVerifier) -> DataReport {
        DataReport {
            condition: self.state.condition,
            zxid: if self.is(Condition::Damaged) { self.state.damaged_at } else { last_logged },
            expects_data: self.expects_data_of(to, verifier),
            waives: self.waives(verifier),
            epoch_floor: self.state.epoch_floor,
        }
    }

    // ---- the rule --------------------------------------------------------------------------

    /// Whether `sid` may have acknowledged writes. A voter that a later reconfiguration added may
    /// have; one that the operator has just added to a static configuration has not.
    pub fn expects_data_of(&self, sid: i64, verifier: &JointVerifier) -> bool {
        let MemberState { condition, voters, config_version, .. } = &self.state;
        let adds = |v: &QuorumVerifier| {
            v.is_voter(sid) && v.version() > *config_version && counter_of(v.version()) != 0
        };
        match condition {
            Condition::New | Condition::Replaced => false,
            Condition::Damaged | Condition::Survivor | Condition::LossAccepted => {
                verifier.is_voter(sid)
            }
            Condition::Intact => {
                voters.contains(&sid) || !voters.is_empty() && verifier.each().any(adds)
            }
        }
    }

    fn waives(&self, verifier: &JointVerifier) -> bool {
        let current = verifier.current();
        // A configuration edited by hand says nothing about the quorums of past writes.
        let has_served = current.voters().eq(self.state.voters.iter().copied());
        let in_every_quorum = verifier.oracle().is_none()
            && verifier.each().all(|v| !v.is_quorum(|sid| sid != self.my_id));
        self.is(Condition::LossAccepted)
            || self.is(Condition::Intact) && has_served && in_every_quorum
    }

    /// Whether the votes of recovering members count in this election.
    pub fn is_waived(&self, verifier: &JointVerifier) -> bool {
        self.waives(verifier) || self.reports().any(|(_, report)| report.waives)
    }

    /// How this member abstains, if it is recovering.
    pub fn abstention(&self, verifier: &JointVerifier) -> Option<Abstention> {
        self.is_recovering().then(|| match self.is_waived(verifier) {
            true => Abstention::AsCandidate,
            false => Abstention::Total,
        })
    }

    /// A survivor does not lead alone if any reachable voter has a leader.
    pub fn may_lead_alone(&self) -> bool {
        self.is(Condition::Survivor) && self.peers.values().all(|peer| peer.is_looking)
    }

    /// The epoch that a new leader must exceed. A configuration's version is a zxid, and it
    /// outlives a restore: later reconfigurations would otherwise get lower versions.
    pub fn epoch_floor(&self, verifier: &JointVerifier) -> i64 {
        let floors = verifier.each().map(|v| epoch_of(v.version())).chain(self.rollback_floor());
        floors.filter(|floor| *floor <= MAX_EPOCH_FLOOR).fold(0, i64::max)
    }

    /// An epoch beyond the history that the operator has discarded, if any.
    pub fn rollback_floor(&self) -> Option<i64> {
        let of_peers = self.reports().filter(|(_, r)| r.waives).map(|(_, r)| r.epoch_floor);
        of_peers.chain([self.state.epoch_floor]).max().filter(|floor| *floor > 0)
    }

    // ---- for operators ---------------------------------------------------------------------

    /// Whether this member or a reachable voter is recovering.
    pub fn involves_recovery(&self) -> bool {
        self.is_recovering() || self.reports().any(|(_, report)| report.condition.is_recovering())
    }

    /// When the next periodic review is due, monotonic ms; `None` if there is nothing to resolve.
    pub fn next_review(&self) -> Option<i64> {
        let is_pending = self.involves_recovery()
            || self.is(Condition::Survivor)
            || !self.state.alert.is_empty();
        is_pending.then_some(self.reviewed_at + REVIEW_MS)
    }

    /// Returns whether a review is due, and if so restarts the interval.
    pub fn begin_review(&mut self, now: i64) -> bool {
        let is_due = self.next_review().is_some_and(|at| at <= now);
        if is_due {
            self.reviewed_at = now;
        }
        is_due
    }

    /// Updates the explanation of why no leader can be elected. Returns it if it is new.
    pub fn update_alert(&mut self, last_logged: i64, verifier: &JointVerifier) -> Option<&str> {
        let alert = self.explain_wait(last_logged, verifier).unwrap_or_default();
        let is_new = alert != self.state.alert && !alert.is_empty();
        self.state.alert = alert;
        is_new.then_some(&self.state.alert)
    }

    pub fn set_discarded(&mut self, zxid: i64) {
        self.state.discarded = zxid;
    }

    pub fn alert_leading_alone(&mut self) -> &str {
        self.state.set_served_alone();
        self.state.alert = "Leading without a quorum, as 'ironkeeper recover' ordered: writes are \
            not replicated. Start the other members; they resync automatically"
            .into();
        &self.state.alert
    }

    fn explain_wait(&self, last_logged: i64, verifier: &JointVerifier) -> Option<String> {
        let report = |sid| match sid == self.my_id {
            true => Some(Some(self.report_for(sid, last_logged, verifier))),
            false => self.peers.get(&sid).map(|peer| peer.report),
        };
        let votes =
            |sid| report(sid).is_some_and(|r| r.is_none_or(|r| !r.condition.is_recovering()));
        if !self.involves_recovery() || self.is_waived(verifier) || verifier.is_quorum(votes) {
            return None;
        }
        let holdings = verifier.voters().into_iter().map(|sid| match report(sid) {
            Some(Some(report)) => format!("server {sid} {report}"),
            Some(None) => format!("server {sid} does not report its data"),
            None => format!("server {sid} is unreachable"),
        });
        let remedy = match self.reports().any(|(_, r)| r.condition == Condition::Survivor) {
            true => "Do not recover a second server",
            false => {
                "If the missing data is permanently lost, stop the server with the most recent \
                 data, run 'ironkeeper recover CONFIG' there and start it again: writes that it \
                 lacks are lost. If no server has usable data, stop all servers and restore a \
                 backup on each, or restart them with empty version-2 directories"
            }
        };
        let holdings = holdings.collect::<Vec<_>>().join("; ");
        Some(format!("No intact quorum: {holdings}. Start any member that is down. {remedy}"))
    }
}

#[cfg(test)]
mod tests;
