//! The replica as a follower or observer: executes the outputs of [`LearnerCore`], and forwards its
//! clients' writes to the leader. Java: `FollowerZooKeeperServer`, `ObserverZooKeeperServer`,
//! `LearnerZooKeeperServer`.

pub(super) mod state;

use std::sync::Arc;

use super::held_connections::Hold;
use super::outputs::reuse;
use super::persistence::epochs::EpochTracker;
use super::report::count_latency;
use super::requests::forwarded::{Revalidator, SyncSender};
use super::{Cx, Following, LinkEvent, Now, Output, Outputs, Replica, Role};
use crate::pipeline::CloseReason;
use crate::pipeline::commit::Work;
use crate::pipeline::history::CommittedLog;
use crate::pipeline::prep::is_session_move;
use crate::quorum::leader::LinkId;
use crate::quorum::learner::{
    LearnerCore, LearnerOutput, LearnerSettings, LogState, proposed_config,
};
use crate::quorum::observation::{Rule, violation};
use crate::quorum::session_key::KeyInput;
use crate::wire::data_report::Condition;
use crate::wire::election::Abstention;
use crate::wire::quorum::{PacketBatch, QuorumPacket, SessionTouch, packet, write_touches};
use crate::wire::{EncodedTxn, code, epoch_of, time_of};

impl Replica {
    pub(super) fn start_following(
        &mut self,
        leader: i64,
        observer: bool,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        assert!(self.role.is_vacant(), "following before the last role has ended");
        let master = self.masters.find_master(
            leader,
            observer,
            &self.settings,
            &self.membership,
            out.random,
        );
        let Some(master) = master else {
            // The leader has a later configuration than this server, which the next vote brings.
            log::error!("Couldn't find the leader with id = {leader} in the configuration");
            return self.start_looking(cx, out);
        };
        if master.sid != leader {
            log::info!("Observing through observer master: server {}", master.sid);
        }
        let link = self.sync.begin_attempt();
        let mut following = Following::new(link, leader, observer, master, cx.now.mono);
        // LEADERINFO also shows an IronKeeper leader, but not that of an observer master.
        self.divergence.attempt.leader_runs_java =
            self.recovery.runs_java(leader).unwrap_or(following.master == leader);
        let is_promoted = self.membership.is_proposed_voter(self.settings.my_id);
        following.logs =
            !observer || self.settings.observers.log || is_promoted && !self.log.has_unlogged();
        self.role = Role::Following(Box::new(following));
        self.dial(cx, out);
        self.report_role("", "discovery", out);
    }

    fn dial(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        let following = self.role.following();
        let link = following.link;
        if let Some((_, addresses)) = following.dial.take_if(|(at, _)| *at <= cx.now.mono) {
            out.commands.push(Output::ConnectLeader { link, addresses });
        }
    }

    pub(super) fn tick_following(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        self.dial(cx, out);
        let following = self.role.following();
        let now = cx.now.mono;
        if now >= following.next_tick {
            following.next_tick = now + self.settings.tick_ms / 4;
            following.with_core(|core, core_out| core.tick(now, core_out));
            self.as_observer_master(cx, out, |core, o| core.tick(now, o));
        }
    }

    pub(super) fn on_leader_connected(&mut self, link: LinkId, cx: Cx<'_>, out: &mut Outputs) {
        let settings = LearnerSettings {
            my_id: self.settings.my_id,
            observer: false,
            tick_ms: self.settings.tick_ms,
            init_limit: self.settings.init_limit,
            sync_limit: self.settings.sync_limit,
            config_version: self.membership.committed().version,
            has_oracle: self.membership.oracle().is_some(),
            voted_epoch: self.election.voted_for().map_or(0, |(epoch, _)| epoch),
        };
        // Sessions that a restore has ended here may be alive under a leader that was not restored.
        // A DIFF would keep the marks, and this server would close those sessions if it led later.
        if let Role::Following(following) = &self.role
            && self.recovery.condition_of(following.leader) != Some(Condition::New)
            && cx.db.tree.has_ended_sessions()
        {
            self.sync.require_snapshot();
        }
        let log = self.log_state();
        match &mut self.role {
            Role::Following(f) if f.link == link => {
                let settings = LearnerSettings { observer: f.observer, ..settings };
                self.divergence.attempt.voted_epoch = settings.voted_epoch;
                let core = f.core.insert(LearnerCore::new(settings, log, cx.now.mono, &mut f.out));
                core.set_deadlines(self.election.deadlines);
                core.set_rejected_epoch(self.sync.rejected_epoch(cx.now.mono));
                let master = f.master;
                self.introduce_to(master);
            }
            _ => out.link(link, super::LinkCommand::Close),
        }
    }

    /// What this server tells a leader about its log.
    fn log_state(&self) -> LogState {
        let elected_with = self.election.voted_for();
        let recovering = self.recovery.abstention(&self.membership.verifier());
        let gives_up = self.divergence.takes_over() || self.recovery.is(Condition::Damaged);
        LogState {
            accepted_epoch: self.epochs.accepted(),
            current_epoch: recovering.map_or(self.epochs.current(), |_| Abstention::NO_EPOCH),
            last_logged: match recovering {
                Some(abstention) => abstention.zxid(),
                None if !self.sync.needs_snapshot() => self.log.last_zxid(),
                // Zxid 0 requests the snapshot, but hides from the leader that this log may be
                // ahead. So this server counts for the epoch only if the vote has shown that it is
                // not.
                None if elected_with >= Some((self.epochs.current(), self.log.last_zxid())) => 0,
                None => Abstention::Total.zxid(),
            },
            // A history that this server gives up must not make it reject a leader that lacks it.
            last_zxid: if gives_up { 0 } else { self.log.last_zxid() },
            needs_snapshot: recovering.is_some()
                || self.sync.needs_snapshot()
                || self.log.last_zxid() == -1,
        }
    }

    pub(super) fn on_leader_lost(&mut self, link: LinkId, reason: &str, out: &mut Outputs) {
        if matches!(&self.role, Role::Following(f) if f.link == link) {
            self.step_down(&format!("cannot connect to the leader: {reason}"), out);
        }
    }

    pub(super) fn on_leader_event(&mut self, event: LinkEvent, cx: Cx<'_>, out: &mut Outputs) {
        let following = self.role.following();
        match event {
            LinkEvent::Packets(packets) => self.on_leader_packets(&packets, cx, out),
            LinkEvent::Snapshot { zxid, tree } => {
                following.snapshot = Some(tree);
                let snap = QuorumPacket::bare(packet::SNAP, zxid);
                following.with_core(|core, core_out| core.packet(snap, cx.now.mono, core_out));
            }
            // A learner requests no search on the link to its master.
            LinkEvent::LogSearched(_) => {}
            LinkEvent::Progress => self.on_leader_progress(cx, out),
            LinkEvent::Closed { reason } => {
                self.leave(&format!("connection to the leader closed: {reason}"), out);
            }
        }
    }

    /// Handles each packet and all its outputs before the next. One of them may end the role, and
    /// the core must then not have seen the later packets.
    fn on_leader_packets(&mut self, packets: &PacketBatch, cx: Cx<'_>, out: &mut Outputs) {
        if let Some(core) = &self.role.following().core {
            core.prefetch(packets.views().filter(|packet| packet.kind == packet::COMMIT).count());
        }
        for packet in packets.packets() {
            if self.monitor_master(&packet, cx, out) {
                continue;
            }
            match (packet.kind, &self.role) {
                (packet::TRANSFER, Role::Following(following))
                    if following.heartbeats.master_monitor().is_some() =>
                {
                    self.on_transfer(packet.zxid, out);
                    continue;
                }
                (packet::IDENTITY, Role::Following(_)) => {
                    self.on_master_identity(&packet, cx, out);
                    continue;
                }
                (packet::SESSION_KEY, Role::Following(_)) => {
                    if let Ok(key) = packet.decode() {
                        self.step_key(KeyInput::MastersKey(key), cx, out);
                    }
                    continue;
                }
                (packet::NEWLEADER, Role::Following(_)) => {
                    self.step_key(KeyInput::NewLeader, cx, out)
                }
                (packet::DIFF, Role::Following(_)) => {
                    log::info!("Getting a diff from the leader {:#x}", packet.zxid);
                    self.apply_uncommitted(i64::MAX, out);
                }
                (packet::TRUNC, Role::Following(f)) if f.master == f.leader => {
                    self.review_truncation(packet.zxid, cx.now, out);
                    self.keep_outstanding_proposals(packet.zxid);
                }
                (packet::PROPOSAL | packet::INFORM, Role::Following(f)) if !f.serves() => {
                    self.review_diff(&packet, cx, out);
                }
                _ => {}
            }
            let Role::Following(following) = &mut self.role else { return };
            let kind = packet.kind;
            following.with_core(|core, core_out| core.packet(packet, cx.now.mono, core_out));
            self.run_learner(cx, out);
            if kind == packet::LEADERINFO {
                self.resync_if_foreign(out);
            }
        }
    }

    /// Executes the core's outputs, including those that they cause in turn.
    pub(super) fn run_learner(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        loop {
            let Role::Following(following) = &mut self.role else { return };
            if following.out.is_empty() {
                return;
            }
            let mut outputs = std::mem::take(&mut following.out);
            for output in outputs.drain(..) {
                self.on_learner_output(output, cx, out);
            }
            if let Role::Following(following) = &mut self.role {
                reuse(outputs, &mut following.out);
            }
        }
    }

    /// The outputs that follow one that ends the role are dropped.
    fn on_learner_output(&mut self, output: LearnerOutput, cx: Cx<'_>, out: &mut Outputs) {
        let Role::Following(following) = &mut self.role else { return };
        let link = following.link;
        let is_promoted = || self.membership.is_proposed_voter(self.settings.my_id);
        let logs = following.logs;
        match output {
            LearnerOutput::Send(packet) => out.send(link, &packet),
            LearnerOutput::Pong { zxid } => {
                let touches = following.take_activity(cx.now.mono).into_iter();
                let touches =
                    touches.map(|(session_id, timeout)| SessionTouch { session_id, timeout });
                out.send(link, &QuorumPacket::new(packet::PING, zxid, write_touches(touches)));
            }
            LearnerOutput::SetAcceptedEpoch(epoch) => {
                EpochTracker::write_accepted(epoch, &mut self.log, out)
            }
            // An observer that is about to become a voter: its ACK of NEWLEADER would count towards
            // a quorum, so its history must be durable.
            LearnerOutput::SetCurrentEpoch(_) if self.log.has_unlogged() && is_promoted() => {
                following.needs_reload = true;
                self.step_down("an observer that becomes a voter needs a log", out);
            }
            LearnerOutput::SetCurrentEpoch(epoch) => self.join_epoch(epoch, cx, out),
            LearnerOutput::Truncate { zxid } => self.truncate(zxid, logs, cx, out),
            LearnerOutput::InstallSnapshot { zxid } => self.install_snapshot(zxid, cx, out),
            LearnerOutput::UnknownToLeader { forgotten } => {
                self.on_unknown_to_leader(forgotten, cx.now);
            }
            LearnerOutput::KnownToLeader { epoch_before } => {
                following.epoch_before = Some(epoch_before);
                self.on_known_to_leader(epoch_before, out);
            }
            LearnerOutput::Compare(state) => {
                self.divergence.attempt.expected = Some(state);
                let logged = |hold: &Hold| hold.digest_at(state.zxid, self.commits.recent());
                self.divergence.attempt.forbids_truncation = cx.db.tree.known_digest().is_some()
                    && self.hold.as_deref().and_then(logged) != Some(state.digest);
                self.compare_with_leader(&cx.db.tree, cx.now, out);
            }
            LearnerOutput::Append { zxid, bytes } => {
                let observer = following.observer;
                self.count_proposal(observer, &bytes, cx.now);
                if logs {
                    self.append(zxid, bytes, out);
                } else {
                    self.log.append_unlogged(zxid);
                }
            }
            LearnerOutput::Commit(txn) => self.on_committed(txn, cx, out),
            LearnerOutput::LastSeenConfig(text) => self.see_config_text(&text, cx, out),
            LearnerOutput::Activate { config, designated_leader } => {
                self.activate_text(&config, designated_leader, cx, out);
            }
            LearnerOutput::ActivateUpTo { config, upto } => {
                if self.activate_synced(epoch_of(upto), cx, out) {
                    self.activate_upto(&config, upto, cx, out);
                }
            }
            LearnerOutput::Serve { epoch } => self.serve_as_learner(epoch, cx, out),
            LearnerOutput::Revalidated { session, valid } => {
                self.on_revalidated(session, valid, cx, out);
            }
            LearnerOutput::WantSnapshot => self.sync.require_snapshot(),
            LearnerOutput::SyncDone => self.on_sync_done(out),
            LearnerOutput::StepDown { reason } => self.on_learner_ended(&reason, out),
        }
    }

    fn on_learner_ended(&mut self, reason: &str, out: &mut Outputs) {
        let following = self.role.following();
        if let Some(core) = following.core.as_ref().filter(|core| core.leader_reuses_zxids()) {
            Rule::EpochRefused.report();
            self.sync.reject_epoch(core.epoch(), self.now);
            // The leader has reused zxids that this server has passed already. Its last zxid
            // overstates its history, so it must not vote with that.
            if following.serves() {
                self.mark_damaged();
            }
        }
        self.step_down(reason, out);
    }

    /// Makes `epoch` the current one. The committed configuration is saved first: a server without
    /// a dynamic configuration file would ignore, at its next start, a proposed one that it has
    /// acknowledged.
    fn join_epoch(&mut self, epoch: i64, cx: Cx<'_>, out: &mut Outputs) {
        if self.activate_synced(epoch, cx, out) {
            self.save_adopted(out);
            EpochTracker::write_current(epoch, &mut self.log, out);
        }
    }

    fn on_sync_done(&mut self, out: &mut Outputs) {
        let following = self.role.following();
        match following.forwarded.syncs.pop_front() {
            // The request is missing if the session was closed in the meantime.
            Some(SyncSender::Client(session)) => {
                following.forwarded.pending.complete_sync(session, &mut self.commits);
            }
            Some(SyncSender::Observer(link)) => {
                out.send(link, &QuorumPacket::bare(packet::SYNC, 0));
            }
            Some(SyncSender::Barrier(session, conn)) => {
                following.forwarded.pending.end_barrier(session, conn, &mut self.commits);
                self.connections.end_barrier(session, conn, out);
            }
            Some(SyncSender::Hold) => self.hold.iter_mut().for_each(|h| h.is_confirmed = true),
            None => {}
        }
    }

    /// Executes a TRUNC, or requests a snapshot instead if the truncation is impossible, or could
    /// destroy the last copy of a write.
    fn truncate(&mut self, zxid: i64, logs: bool, cx: Cx<'_>, out: &mut Outputs) {
        if self.has_served_apart() {
            // Only a SNAP sets the whole history aside, from which the operator can restore it.
            self.sync.require_snapshot();
            let reason = format!("the writes after {zxid:#x} were served: requesting a snapshot");
            return self.step_down(&reason, out);
        }
        let is_shared = !self.divergence.attempt.forbids_truncation;
        let is_in_log = (self.snapshots.newest()..=self.log.last_zxid()).contains(&zxid);
        if is_in_log && logs && is_shared {
            log::warn!("Truncating log to get in sync with the leader {zxid:#x}");
            self.snapshots.force();
            self.log.truncate(zxid, out);
            return self.truncate_tree(zxid, cx, out);
        }
        self.sync.require_snapshot();
        let reason = format!(
            "cannot truncate to {zxid:#x} (newest snapshot {:#x}, transaction log {}, common \
             history {}): requesting a snapshot",
            self.snapshots.newest(),
            if logs { "enabled" } else { "disabled" },
            if is_shared { "verified" } else { "not verified" }
        );
        self.step_down(&reason, out);
    }

    /// Brings memory to `zxid`. That needs no reload if the truncated transactions were held back.
    fn truncate_tree(&mut self, zxid: i64, cx: Cx<'_>, out: &mut Outputs) {
        let is_applied =
            cx.db.tree.last_zxid() == zxid && self.commits.unapplied().next().is_none();
        if !self.hold.as_ref().is_some_and(|hold| is_applied || hold.has_uncommitted(zxid)) {
            self.abandon_hold_with_tree("applied transactions are truncated", out);
            return self.log.reload(out);
        }
        self.apply_uncommitted(zxid, out);
        self.role.following().with_core(|core, core_out| core.tree_ready(core_out));
    }

    /// Updates the metrics of proposals. An observer receives none.
    fn count_proposal(&self, observer: bool, txn: &[u8], now: Now) {
        if !observer {
            self.metrics.learner_proposal_received_count.add(1);
            let time = time_of(txn).unwrap_or_default();
            count_latency(&self.metrics.proposal_latency, time, now);
        }
    }

    /// Queues a committed transaction to be applied, and relays it to this server's observers.
    fn on_committed(&mut self, txn: EncodedTxn, cx: Cx<'_>, out: &mut Outputs) {
        let following = self.role.following();
        let header = txn.header();
        self.metrics.learner_commit_received_count.add(1);
        count_latency(&self.metrics.commit_propagation_latency, header.time, cx.now);
        let (session, zxid) = (header.client_id, header.zxid);
        let reconfig = header.op == code::RECONFIG;
        if reconfig && !following.serves() {
            following.synced_config = proposed_config(&txn);
        }
        if reconfig {
            self.recovery.may_have_logged_reconfig(zxid);
        }
        if is_session_move(&txn) {
            self.connections.session_moved(session);
        }
        let relayed = following.observers.is_some().then(|| Arc::clone(txn.bytes()));
        if let Some(hold) = &mut self.hold {
            hold.apply(txn, &mut self.commits, &mut self.connections, out);
        } else {
            let origin = following.forwarded.take_origin(&header);
            self.commits.push(Work::Txn { txn, origin });
            following.forwarded.pending.release_deferred(session, &mut self.commits);
        }
        if let Some(bytes) = relayed {
            self.as_observer_master(cx, out, |core, o| core.committed(zxid, bytes, reconfig, o));
        }
    }

    /// Handles the leader's answer to a REVALIDATE of this server or of one of its observers.
    fn on_revalidated(&mut self, session: i64, valid: bool, cx: Cx<'_>, out: &mut Outputs) {
        let following = self.role.following();
        match following.forwarded.revalidations.pop_front() {
            Some(Revalidator::Observer) => {
                self.as_observer_master(cx, out, |core, o| core.revalidated(session, valid, o));
            }
            Some(Revalidator::Client { session: asked, conn, timeout_ms }) if asked == session => {
                self.connections.close(session, CloseReason::ClientReconnected, out);
                self.connections.finish_reopen(conn, session, timeout_ms, valid, out);
            }
            _ => self.step_down(&violation!("unexpected REVALIDATE of session {session:#x}"), out),
        }
    }

    fn install_snapshot(&mut self, zxid: i64, cx: Cx<'_>, out: &mut Outputs) {
        let following = self.role.following();
        let Some(mut tree) = following.snapshot.take() else { return };
        following.synced_config = tree.config().map(String::from);
        self.divergence.attempt.snapshot_received(zxid);
        tree.set_last_zxid(zxid);
        tree.set_fuzzy(true);
        let discards_writes = self.discards_writes(&cx.db.tree, &tree);
        if !self.may_install(&tree, discards_writes, cx, out) {
            return;
        }
        log::info!(
            "Getting a snapshot from leader {zxid:#x}: received {} znodes",
            tree.node_count()
        );
        self.record_stored_reconfigs(&tree);
        self.abandon_hold_with_tree("the leader has sent a snapshot", out);
        if discards_writes {
            self.record_discarded_writes();
        }
        let set_aside = discards_writes || self.sets_history_aside();
        if set_aside {
            self.log_resync(&tree, cx);
        }
        self.log.install_snapshot(tree.freeze(), set_aside, out);
        self.sync.clear_snapshot_need();
        self.on_snapshot_accepted();
        self.snapshots.installed(zxid, out.random);
        self.commits.replace_tree(tree, CommittedLog::new(self.settings.commit_log_count));
    }

    /// Continues after a snapshot, a reload or a restore has replaced the tree in memory.
    pub(super) fn on_tree_replaced(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        // A reload gives zxid −1 if the files are damaged.
        if cx.db.tree.last_zxid() == -1 && !self.recovery.is(Condition::New) {
            Rule::CorruptReload.report();
            self.mark_damaged();
            if matches!(self.role, Role::Following(_)) {
                return self.step_down("the data directory is corrupt", out);
            }
        }
        match &mut self.role {
            Role::Following(following) => {
                following.with_core(|core, core_out| core.tree_ready(core_out));
            }
            Role::Draining(draining) => {
                draining.reload = false;
                let restored = draining.restored.take();
                self.log.reset_to(cx.db.tree.last_zxid());
                match restored {
                    Some(restoration) => self.serve_restored(restoration, cx, out),
                    None => self.take_next_role(cx, out),
                }
            }
            _ => {}
        }
    }

    fn serve_as_learner(&mut self, epoch: i64, cx: Cx<'_>, out: &mut Outputs) {
        if self.recovery.is_recovering() {
            return self.step_down("this server must resync before it can serve", out);
        }
        // Committed transactions that are not applied yet update the tracker when they are.
        let sessions = self.learner_sessions(self.settings.local_sessions, cx);
        let following = self.role.following();
        assert!(!following.serves(), "epoch {epoch:#x} is joined twice");
        following.sessions = Some(sessions);
        following.heartbeats.on_synced(cx.now.mono);
        let epoch_before = following.epoch_before;
        self.divergence.known();
        // The configuration znode may be older than the committed configuration, which can arrive
        // without its transaction.
        self.show_config(cx);
        if !self.membership.is_saved() {
            self.save_committed(out);
        }
        let following = self.role.following();
        let took = cx.now.mono - following.started;
        let state = if following.observer { "observing" } else { "following" };
        log::info!(
            "Peer state changed: {state} - broadcast (epoch {epoch:#x}, leader {}, synced in \
             {took} ms)",
            following.leader
        );
        let mode = if following.observer {
            self.metrics.observer_sync_time.add(took);
            self.masters.found(following.master);
            "observer"
        } else {
            self.metrics.follower_sync_time.add(took);
            self.start_observer_master(epoch, cx, out);
            "follower"
        };
        self.on_epoch_established(epoch, cx, out);
        self.report_role(mode, "broadcast", out);
        self.serve_clients(epoch, epoch_before, out);
    }
}

#[cfg(test)]
mod tests {
    use crate::tree::{CONFIG_NODE, DataTree, TreeOptions};
    use crate::wire::txn::{SetDataTxn, Txn, TxnHeader, TxnRecord};

    #[test]
    fn a_configuration_that_a_client_has_written_is_ignored() {
        let mut tree = DataTree::new(TreeOptions::default());
        tree.init_config("version=1", 1, 0, &mut |_| {});
        assert_eq!(tree.config(), Some("version=1"));
        let data = Some(b"version=2".as_slice().into());
        let txn = Txn::SetData(SetDataTxn { path: CONFIG_NODE.into(), data, version: 0 });
        let op = crate::wire::code::SET_DATA;
        let header = TxnHeader { client_id: 1, cxid: 1, zxid: 2, time: 0, op };
        tree.apply_record(&TxnRecord { header, txn, digest: None }, &mut |_| {});
        assert_eq!(tree.config(), None);
    }
}
