//! Connects the failure detector to the replica: exchanges heartbeats, and closes client
//! connections when the lease expires. `pre_vote.rs` decides whether a timeout ends a role.

use super::Failover;
use crate::quorum::deadlines::Deadlines;
use crate::quorum::failure_detector::{LearnerMonitor, MasterMonitor};
use crate::quorum::leader::LinkId;
use crate::quorum::session_key::KeyInput;
use crate::replica::outputs::close_learner;
use crate::replica::{Cx, Outputs, Replica, Role};
use crate::session::lease::{CHECK_MS, LEASE_MS, OVERDUE_MS};
use crate::wire::QuorumPacket;
use crate::wire::heartbeat::{self, Heartbeat, HeartbeatReply};
use crate::wire::peer_status::Phase;
use crate::wire::quorum::packet::{self, HEARTBEAT};
use crate::wire::support::Support;

impl Replica {
    /// Enables fast failover, if the settings ask for it.
    pub(in crate::replica) fn init_failover(&mut self) {
        let settings = &self.settings;
        let timeout_ms = settings.failover_timeout_ms;
        if timeout_ms <= 0 || settings.quorum.is_none() {
            return;
        }
        let failover =
            Failover::new(settings.my_id, timeout_ms, settings.tick_ms * settings.sync_limit);
        self.failover = Some(failover);
        if self.epochs.current() == 0 {
            self.set_deadlines(Deadlines::of_first_epoch(settings.tick_ms * settings.init_limit));
        }
    }

    /// Whether the ensemble uses fast failover, as far as this server knows. Otherwise it behaves
    /// as Java's does. An oracle grants quorums that no peer can see.
    pub(in crate::replica) fn has_fast_failover(&self) -> bool {
        let Some(failover) = &self.failover else { return false };
        self.membership.oracle().is_none()
            && failover.legacy_voter(self.membership.committed()).is_none()
    }

    /// The time between two heartbeats, ms; `None` if fast failover is disabled.
    pub(crate) fn heartbeat_interval(&self) -> Option<i64> {
        self.failover.as_ref().map(|failover| failover.timeouts.interval())
    }

    /// The links whose peers expect heartbeats from this server.
    pub(crate) fn monitored_links(&self) -> impl Iterator<Item = LinkId> {
        let master = match &self.role {
            Role::Following(following) => {
                following.heartbeats.master_monitor().map(|_| following.link)
            }
            _ => None,
        };
        self.role.learner_monitor().into_iter().flat_map(LearnerMonitor::accepted).chain(master)
    }

    /// When a quorum last confirmed the leader; `None` without fast failure detection.
    pub(in crate::replica) fn lease(&self) -> Option<i64> {
        match &self.role {
            Role::Leading(leading) if leading.authority.is_some() => {
                self.has_fast_failover().then_some(leading.expiry.lease())
            }
            Role::Following(following) => following.heartbeats.master_monitor()?.lease(),
            _ => None,
        }
    }

    pub(in crate::replica) fn record_support(&mut self, sid: i64, support: Support) {
        if let Some(failover) = &mut self.failover {
            let is_member = self.membership.server(sid).is_some();
            failover.record_support(sid, is_member, support.fast_failover);
        }
    }

    /// Any bytes show that a peer is alive, even part of a large packet.
    pub(in crate::replica) fn heard_on(&mut self, link: LinkId) {
        let Some(clock) = self.failover.as_ref().map(|f| f.timeouts.clock()) else { return };
        match &mut self.role {
            Role::Following(following) if following.link == link => {
                following.heartbeats.end_wait();
                if let Some(monitor) = &mut following.heartbeats.master_monitor {
                    monitor.heard(clock);
                }
            }
            role => {
                if let Some(monitor) = role.learner_monitor_mut() {
                    monitor.heard(link, clock);
                }
            }
        }
    }

    // ---- as a master -----------------------------------------------------------------------

    /// Sends a packet to a learner. UPTODATE is followed by the offer of heartbeats.
    pub(in crate::replica) fn send_to_learner(
        &mut self,
        link: LinkId,
        packet: &QuorumPacket,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        if packet.kind == packet::NEWLEADER {
            self.on_history_sent(link, out);
            self.step_key(KeyInput::HistorySent { link }, cx, out);
        }
        out.send(link, packet);
        let (Some(failover), packet::UPTODATE) = (&self.failover, packet.kind) else { return };
        let clock = failover.timeouts.clock();
        let lease = self.lease();
        let Some(monitor) = self.role.learner_monitor_mut() else { return };
        out.send(link, &monitor.offer(link, lease, clock).to_packet());
        if let (Some(sid), Some(horizon)) = (self.learner_id(link), self.role.horizon()) {
            horizon.expect(link, sid, clock.now);
        }
    }

    /// Handles a learner's packet if it is a heartbeat reply or a keepalive. Returns whether it
    /// was. The caller must then keep it from the core, which knows only Zab's packets.
    pub(in crate::replica) fn monitor_learner(
        &mut self,
        link: LinkId,
        packet: &QuorumPacket,
        out: &mut Outputs,
    ) -> bool {
        let (Some(failover), HEARTBEAT | packet::PING) = (&self.failover, packet.kind) else {
            return false;
        };
        let clock = failover.timeouts.clock();
        let lease = self.lease();
        let (Some(sid), Some(monitor)) = (self.learner_id(link), self.role.learner_monitor_mut())
        else {
            return false;
        };
        if packet.kind == packet::PING {
            // A learner with fast failover accepts the offer before it answers any other PING, so a
            // plain answer first shows a legacy learner.
            if monitor.confirmed_at(link).is_none() {
                self.record_support(sid, Support::of_answer_to_offer(packet));
            }
            return false;
        }
        let Some((reply, alert)) = HeartbeatReply::from_packet(packet) else { return true };
        monitor.set_alert(link, alert);
        if let Some(first) = monitor.on_reply(link, reply, lease, clock) {
            out.send(link, &first.to_packet());
        }
        if !monitor.is_overtaken(link, reply)
            && let (Some(echo), Some(horizon)) = (monitor.confirmed_at(link), self.role.horizon())
        {
            let horizon_lag = packet.zxid;
            horizon.advance(link, sid, (echo, horizon_lag), clock.now);
            self.record_support(sid, Support::of_answer_to_offer(packet));
        }
        true
    }

    fn send_heartbeats(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        let links = self.role.learner_links();
        let Some(failover) = &self.failover else { return };
        let Some(monitor) = self.role.learner_monitor_mut() else { return };
        if !monitor.begin_round(&failover.timeouts) {
            return;
        }
        monitor.retain(|link| links.contains(&link));
        let clock = failover.timeouts.clock();
        self.check_quorum(cx.now.mono, out);
        let Some(monitor) = self.role.learner_monitor() else { return };
        for (link, heartbeat) in monitor.heartbeats(self.lease(), clock) {
            out.send(link, &heartbeat.to_packet());
        }
        self.repeat_heartbeats(links, cx, out);
    }

    /// Renews the leader's lease, or steps down if too few followers are connected.
    fn check_quorum(&mut self, now: i64, out: &mut Outputs) {
        // An observer master sends heartbeats too, but has no quorum.
        let Role::Leading(leading) = &self.role else { return };
        if !self.has_fast_failover() {
            // Legacy voters send no heartbeat replies, so there is no lease. Its time is kept
            // current, so that it starts afresh once the last of them is gone.
            return self.renew_lease(now, now);
        }
        let has_quorum = leading.core.has_quorum_without(now, |_| false, true);
        let confirmed_at =
            leading.core.confirmed_by_quorum(now, |link| leading.monitor.confirmed_at(link));
        self.renew_lease(confirmed_at.unwrap_or_default(), now);
        if !has_quorum {
            self.leave("Not sufficient followers synced: no heartbeats from a quorum", out);
        }
    }

    // ---- as a learner ----------------------------------------------------------------------

    /// Inspects a packet from the master. Returns whether it was a heartbeat or the offer of them.
    pub(in crate::replica) fn monitor_master(
        &mut self,
        packet: &QuorumPacket,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) -> bool {
        let (Role::Following(following), Some(_)) = (&self.role, &self.failover) else {
            return false;
        };
        if following.serves()
            && let Some(heartbeat) = Heartbeat::from_packet(packet)
        {
            self.on_heartbeat(heartbeat, cx, out);
            return true;
        }
        packet.kind == HEARTBEAT
    }

    pub(super) fn on_heartbeat(&mut self, mut heartbeat: Heartbeat, cx: Cx<'_>, out: &mut Outputs) {
        let clock = self.failover.as_ref().expect("heartbeats need fast failover").timeouts.clock();
        let following = self.role.following();
        if following.master != following.leader {
            // Changing to another observer master closes the clients' connections, so this one gets
            // more time.
            heartbeat.allowance += LEASE_MS;
        }
        let state = &mut following.heartbeats;
        let is_offer = state.master_monitor.is_none();
        let new = || MasterMonitor::new(state.synced_at, clock);
        let reply = state.master_monitor.get_or_insert_with(new).on_heartbeat(heartbeat, clock);
        self.answer_heartbeat(reply, is_offer, cx, out);
        self.record_delivery(heartbeat.echo, clock.now);
        if let Some(echo) = heartbeat.echo {
            self.repeat_reply(reply, echo, cx, out);
        }
    }

    fn check_master(&mut self, out: &mut Outputs) {
        let (Role::Following(following), Some(failover)) = (&mut self.role, &self.failover) else {
            return;
        };
        let Some(monitor) = &mut following.heartbeats.master_monitor else { return };
        if self.log.is_behind() {
            // The link is not read until the log has caught up.
            monitor.heard(failover.timeouts.clock());
        }
        if monitor.take_keepalive(&failover.timeouts) {
            out.send(following.link, &heartbeat::keepalive());
        }
    }

    // ---- time ------------------------------------------------------------------------------

    pub(in crate::replica) fn tick_failover(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        self.check_master(out);
        self.send_heartbeats(cx, out);
        self.review_connectivity(cx, out);
        self.finish_transfer(cx, out);
        let is_due = self.next_limit_check().is_some_and(|at| at <= cx.now.mono);
        if let Some(failover) = self.failover.as_mut().filter(|_| is_due) {
            failover.checked_at = cx.now.mono;
            self.limit_hold(cx, out);
            self.limit_lease(cx, out);
        }
    }

    /// Once the lease has ended, closes the connections that it no longer covers. Also disconnects
    /// legacy learners, which have no lease and would keep serving their clients.
    fn limit_lease(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        let age = self.lease().map(|lease| cx.now.mono - lease);
        let Some(age) = age.filter(|age| *age >= LEASE_MS) else { return };
        assert!(self.role_serves(), "a lease outlives its role");
        let reason = format!("no quorum has confirmed the leader for {age} ms");
        let count = self.connections.len();
        self.connections.close_unleased(cx.now.mono - age, cx, out);
        if self.is_partitioned(cx) {
            // These connect requests arrived before this server began to reject new ones, and would
            // wait until the role ends.
            self.connections.close_connecting(out);
        }
        if self.connections.len() < count {
            log::warn!("Closing {} client connections: {reason}", count - self.connections.len());
        }
        // A learner that has only just synced has no clients yet.
        let monitor = self.role.learner_monitor().into_iter();
        let silent = monitor.flat_map(|monitor| monitor.unanswered_since(cx.now.mono - LEASE_MS));
        let legacy: Vec<_> = silent.filter(|link| !self.has_own_lease(*link)).collect();
        for link in legacy {
            close_learner(link, &reason, out);
            self.role.learner_disconnected(link);
        }
    }

    fn has_own_lease(&self, link: LinkId) -> bool {
        let Some(failover) = &self.failover else { return false };
        self.learner_id(link).is_some_and(|sid| failover.is_supported_by(sid))
    }

    /// The lease of the open connections, and when the I/O threads must enforce it themselves.
    pub(crate) fn client_lease(&self) -> Option<(i64, i64)> {
        let lease =
            self.hold.as_ref().map_or_else(|| self.lease(), |hold| Some(hold.tenure.lease))?;
        Some((lease, self.next_limit_check()?.max(lease + LEASE_MS) + OVERDUE_MS))
    }

    fn next_limit_check(&self) -> Option<i64> {
        let from = if self.hold.is_some() { 0 } else { self.lease()? + LEASE_MS };
        Some(from.max(self.failover.as_ref()?.checked_at + CHECK_MS))
    }

    /// When [`Replica::tick_failover`] is due.
    pub(in crate::replica) fn failover_deadline(&self) -> Option<i64> {
        let Failover { timeouts, connectivity, .. } = self.failover.as_ref()?;
        let master = match &self.role {
            Role::Following(following) => following.heartbeats.master_monitor(),
            _ => None,
        };
        // A timeout that has been noticed is reviewed with each broadcast of the status.
        let master = master.filter(|_| connectivity.phase() == Phase::Serving);
        let master = master.map(|monitor| monitor.next_deadline(timeouts));
        let learners = self.role.learner_monitor().map(LearnerMonitor::next_round);
        let limits = self.next_limit_check();
        let status = self.connectivity_deadline();
        [master, learners, limits, status].into_iter().flatten().min()
    }
}
