//! Protocol-aware recovery: a member that cannot vouch for its data takes no part in elections.
//!
//! Zab is safe because each election quorum contains a member that holds every acknowledged write.
//! A member that has lost data breaks that argument, so it is *recovering*: it follows only a
//! leader that the other members have elected, and votes again once that leader's history is
//! durable on its disk.
//!
//! ```text
//! New ── a peer remembers this voter, ─→ Replaced ─┐
//!        or another voter has data                 │
//! any ── corruption, gap, divergence ──→ Damaged ──┴─ resynced ───────────────────→ Intact
//! New ── joined an epoch ─────────────────────────────────────────────────────────→ Intact
//! Replaced ── every voter is reachable and empty ──→ New
//! any ── `recover` ──→ Survivor ── quorum reachable ──→ LossAccepted ── serving ──→ Intact
//! ```
//!
//! An empty disk cannot tell whether it is new or wiped, and a lagging peer cannot know which
//! voters joined while it was away. So each member remembers all voters of the configuration under
//! which it served, and *expects data* of every one of them. An empty voter that has found an
//! ensemble, but of which no peer expects data, is recovering in a milder form: see [`joining`].
//!
//! [`standing`] decides from all this who may vote.

mod explanation;
mod joining;
mod standing;

use std::collections::BTreeMap;

pub(crate) use self::joining::PeerWithData;
use super::stored_membership::outdated_below;
use super::verifier::{JointVerifier, QuorumVerifier};
use crate::base::log_limiter::LogLimiter;
use crate::config::QuorumConfig;
use crate::storage::MemberState;
use crate::tree::DataTree;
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
    runs_java: bool,
    is_looking: bool,
    /// The last zxid of the latest candidate with history that it has voted for.
    candidate_zxid: Option<i64>,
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
    /// Recorded only while this server is empty. Unlike `peers`, the entries outlast connections,
    /// because a peer that rejects this server closes each one.
    peers_with_data: BTreeMap<i64, PeerWithData>,
    /// The highest zxid that a follower without a line for this server is known to have logged. A
    /// quorum under those other lines may have committed it, and need not intersect this server's.
    followed_to: i64,
    /// When the first entry was added to `peers_with_data`, monotonic ms.
    first_reached_at: Option<i64>,
    /// Memberships with a lower version are outdated: see [`outdated_below`]. Reset when this
    /// member serves, or has resynced after a loss of data.
    outdated_below: i64,
    /// This member's present membership is outdated.
    is_outdated: bool,
    /// When the last review began, monotonic ms.
    reviewed_at: i64,
    /// Each change of the alert is logged and saved. It has the peers' zxids, which keep changing
    /// while they serve under other server lines.
    alert_changes: LogLimiter,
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
            peers_with_data: BTreeMap::new(),
            followed_to: 0,
            first_reached_at: None,
            outdated_below: 0,
            is_outdated: false,
            reviewed_at: 0,
            alert_changes: LogLimiter::every(10_000).with_burst(10),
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

    /// The state, if it has changed since the last call. Its scope is first extended to the
    /// accepted epoch. This member joins no later one, so its own progress never makes the saved
    /// state obsolete.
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

    /// Marks a new disk as replaced if a peer expects data on it, or if it is a voter and another
    /// one has data. Returns that peer.
    pub fn detect_replacement(&mut self, verifier: &JointVerifier) -> Option<i64> {
        let expects_data =
            self.reports().find(|(_, report)| report.expects_data).map(|(sid, _)| sid);
        self.state.no_data_expected &= expects_data.is_none();
        let with_data = self.voters_with_data(verifier).map(|(sid, _)| sid).next();
        let peer = expects_data.or(with_data.filter(|_| verifier.is_voter(self.my_id)));
        peer.filter(|_| self.is(Condition::New))?;
        self.state.condition = Condition::Replaced;
        self.state.no_data_expected = expects_data.is_none();
        peer
    }

    /// Ends the recovery of an empty disk if every voter is reachable and empty, so that there is
    /// no data to recover. Returns whether it did.
    pub fn start_over_if_all_empty(&mut self, last_logged: i64, verifier: &JointVerifier) -> bool {
        let is_empty = |sid| match self.peers.get(&sid) {
            Some(Peer { report: Some(report), is_looking: true, .. }) => {
                matches!(report.condition, Condition::New | Condition::Replaced) && report.zxid <= 0
            }
            _ => sid == self.my_id && last_logged <= 0,
        };
        let starts_over =
            self.is(Condition::Replaced) && verifier.voters().into_iter().all(is_empty);
        if starts_over {
            self.state.condition = Condition::New;
            self.state.no_data_expected = false;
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
        if self.is_joining() {
            // The voters are not remembered yet. The leader may never be established, and this
            // member would then expect data of new voters that are still empty.
            self.state.condition = Condition::Intact;
            self.state.no_data_expected = false;
        } else {
            self.remember(config);
        }
    }

    /// A quorum of `config` has established a leader, and this member serves under it in `epoch`.
    pub fn serving(&mut self, config: &QuorumConfig, epoch: i64) {
        assert!(!self.is_recovering(), "serving while {:?}", self.state.condition);
        self.remember(config);
        // A restart must ignore a logged reconfiguration that this membership has superseded, so
        // `config_epoch` has to pass it. Otherwise the epoch is updated only if the file is written
        // anyway, so that an ordinary election does not wait for it.
        let supersedes_reconfig = self.reconfig_zxid > config.version;
        let is_epoch_too_early = self.state.config_epoch <= epoch_of(self.reconfig_zxid);
        if is_epoch_too_early && (supersedes_reconfig || !self.is_saved()) {
            self.state.config_epoch = epoch;
        }
        self.peers.clear();
        self.peers_with_data.clear();
    }

    /// Stops expecting data of the voters that cannot have any. This member itself stays on record.
    pub fn retain_voters(&mut self, may_have_data: impl Fn(i64) -> bool) {
        self.state.voters.retain(|sid| *sid == self.my_id || may_have_data(*sid));
    }

    fn remember(&mut self, config: &QuorumConfig) {
        (self.outdated_below, self.is_outdated) = (0, false);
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

    /// Records that this member starts with edited server lines. A later membership then need not
    /// descend from its own reconfiguration.
    pub fn membership_edited(&mut self) {
        self.state.own_reconfig = 0;
    }

    /// Whether this member has served alone, and a leader of the membership `last_seen` may lack
    /// those writes. It cannot if this member has itself proposed that membership or an earlier one
    /// since, because Zab preserves committed writes across a reconfiguration.
    pub fn has_unshared_writes(&self, last_seen: &QuorumConfig) -> bool {
        let is_reconfigured = (1..=last_seen.version).contains(&self.state.own_reconfig);
        self.state.served_alone && !is_reconfigured
    }

    /// Copies both configurations to the member state, since the configuration files may not
    /// outlive a container.
    pub fn copy_configs(&mut self, committed: &QuorumConfig, last_seen: &QuorumConfig) {
        self.may_have_logged_reconfig(last_seen.version);
        // Server lines without a version say nothing about what the ensemble has agreed on.
        let has_version = committed.version != 0;
        self.is_outdated = has_version && last_seen.version < self.outdated_below;
        // An outdated membership must not overwrite the later one, which the next start has to
        // find.
        if committed.version < self.outdated_below {
            return;
        }
        if has_version {
            self.state.committed = committed.to_string();
            self.state.history.add(committed);
        }
        let is_pending = last_seen.version > committed.version;
        self.state.proposed = if is_pending { last_seen.to_string() } else { String::new() };
    }

    /// Call if this member starts with these server lines, and takes no membership from its data.
    pub fn starts_without_stored_membership(&mut self, lines: &QuorumConfig, tree: &DataTree) {
        self.outdated_below = outdated_below(self.my_id, lines, &self.state, tree);
        self.is_outdated = (1..self.outdated_below).contains(&lines.version);
    }

    /// Records the static configuration that this server starts with.
    pub fn started_with(&mut self, config: &QuorumConfig) {
        self.state.history.add_start(self.my_id, config);
    }

    /// Adds the membership in the configuration files to the history, if this member has had it. It
    /// may be on record only as the pending proposal, which a later one overwrites. The next start
    /// would then mistake the same files for an operator's edit.
    pub fn remember_files(&mut self, files: &QuorumConfig) {
        if self.state.has_had(files) {
            self.state.history.add(files);
        }
    }

    pub fn may_have_logged_reconfig(&mut self, zxid: i64) {
        self.reconfig_zxid = self.reconfig_zxid.max(zxid);
    }

    /// Ends a survivor's right to lead alone once a quorum of voters is reachable. A survivor that
    /// leads alone accepts no learners, so until then no quorum can continue its history without
    /// it.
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
        let runs_java = report.is_none();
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
        let candidate_zxid = (is_looking && vote.peer_epoch > 0)
            .then_some(vote.zxid)
            .or_else(|| self.peers.get(&from)?.candidate_zxid);
        self.peers.insert(from, Peer { report, runs_java, is_looking, candidate_zxid });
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

    /// Whether a peer's votes lack a data report. `None` if this server has not heard that peer.
    pub fn runs_java(&self, sid: i64) -> Option<bool> {
        Some(self.peers.get(&sid)?.runs_java)
    }

    pub fn report_for(&self, to: i64, last_logged: i64, verifier: &JointVerifier) -> DataReport {
        DataReport {
            zxid: if self.is(Condition::Damaged) { self.state.damaged_at } else { last_logged },
            expects_data: self.expects_data_of(to, verifier),
            waives: self.waives(verifier),
            epoch_floor: self.state.epoch_floor,
            ..self.own_report(verifier)
        }
    }

    /// Whether server `sid` may have acknowledged writes. That includes a voter that a later
    /// reconfiguration has added, but not one that the operator has just added to the server lines.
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

    /// A survivor does not lead alone if any reachable voter has a leader.
    pub fn may_lead_alone(&self) -> bool {
        self.is(Condition::Survivor) && !self.has_heard_of_leader()
    }

    pub fn has_heard_of_leader(&self) -> bool {
        self.peers.values().any(|peer| !peer.is_looking)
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

    /// Whether this member or a reachable voter is recovering, or has an outdated membership.
    pub fn involves_recovery(&self) -> bool {
        let abstains = |it: DataReport| it.condition.is_recovering() || it.outdated_below != 0;
        self.is_recovering() || self.is_outdated || self.reports().any(|(_, it)| abstains(it))
    }

    /// When the next periodic review is due, monotonic ms; `None` if there is nothing to resolve.
    pub fn next_review(&self) -> Option<i64> {
        let is_pending = self.involves_recovery()
            || self.is(Condition::Survivor)
            || !self.state.alert.is_empty();
        is_pending.then_some(self.reviewed_at + REVIEW_MS)
    }

    pub fn begin_review(&mut self, now: i64) {
        self.reviewed_at = now;
    }

    /// Sets the alert from the result of [`Self::missing_votes`]. Returns it if it is new.
    pub fn update_alert(
        &mut self,
        voters: Option<String>,
        verifier: &JointVerifier,
    ) -> Option<&str> {
        let alert = voters.map(|it| self.explain_wait(&it, verifier)).unwrap_or_default();
        let is_new = alert != self.state.alert && !alert.is_empty();
        if is_new && !self.state.alert.is_empty() && !self.alert_changes.allows(self.reviewed_at) {
            return None;
        }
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
}

#[cfg(test)]
mod tests;
