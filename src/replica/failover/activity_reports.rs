//! Carries the activity of clients to the leader. A learner reports all recent activity when it
//! joins, and new activity before each heartbeat reply. Its lease therefore also proves what the
//! leader has received.
//!
//! The zxid field of a reply has the lag of an observer master's horizon (`session/lease.rs`).

use crate::quorum::leader::LinkId;
use crate::quorum::observation::violation;
use crate::replica::outputs::close_learner;
use crate::replica::{Cx, Outputs, Replica, Role};
use crate::wire::QuorumPacket;
use crate::wire::election::Notification;
use crate::wire::heartbeat::{HeartbeatReply, OvertakingReply};
use crate::wire::session_report::SessionReport;

impl Replica {
    /// Inspects a learner's packet. Returns whether it was a report, which no core knows.
    pub(in crate::replica) fn take_learner_report(
        &mut self,
        link: LinkId,
        packet: &QuorumPacket,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) -> bool {
        let Some(report) = SessionReport::read(packet).transpose() else { return false };
        if !self.role.learner_monitor().is_some_and(|monitor| monitor.has_offered(link)) {
            return false;
        }
        match (report, &mut self.role) {
            (Ok(report), Role::Following(following)) => {
                if let SessionReport::Activity(activity) = report {
                    following.heartbeats.reports.add(&activity, cx.now.mono);
                }
                following.send(packet.clone());
            }
            (Ok(report), _) => self.on_session_report(report, cx.now.mono),
            (Err(e), role) => {
                close_learner(link, &violation!("malformed session report: {e}"), out);
                role.learner_disconnected(link);
            }
        }
        true
    }

    /// What this server has for a leader that it joins.
    pub(in crate::replica) fn first_reports(&mut self, cx: Cx<'_>) -> Vec<SessionReport> {
        let activity = self.connections.activity.recent(cx.now.mono).collect();
        let mut reports = vec![SessionReport::Activity(activity)];
        if let Some(failover) = &mut self.failover {
            let sync_limit_ms = self.settings.tick_ms * self.settings.sync_limit;
            reports.extend(failover.handover.take(sync_limit_ms, cx.now.mono));
        }
        reports
    }

    /// Answers a heartbeat, or the offer of them, after the activity since the last answer.
    pub(super) fn answer_heartbeat(
        &mut self,
        reply: HeartbeatReply,
        is_offer: bool,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        let now = reply.sent_at;
        let mut reports = if is_offer { self.first_reports(cx) } else { Vec::new() };
        let following = self.role.following();
        reports.push(SessionReport::Activity(following.take_activity(now)));
        for packet in reports.iter().flat_map(SessionReport::to_packets) {
            out.send(following.link, &packet);
        }
        let zxid = now - following.heartbeats.observer_horizon.at(now);
        let packet = reply.to_packet(self.alert.as_deref());
        out.send(following.link, &QuorumPacket { zxid, ..packet });
    }

    /// A reply that queues behind forwarded writes is repeated on the election connection, so that
    /// this server keeps its lease. Any echo proves that the first reports have arrived.
    pub(super) fn repeat_reply(
        &mut self,
        reply: HeartbeatReply,
        echo: i64,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        let now = reply.sent_at;
        let following = self.role.following();
        following.heartbeats.reports.confirm(echo);
        if let (Some(monitor), Some(failover)) =
            (&mut following.heartbeats.master_monitor, &self.failover)
            && failover.connectivity.reads_replies_in_votes(following.master)
            && let Some(offered_at) = monitor.take_overtaking(echo, now)
            && let Some(activity) = following.heartbeats.reports.merged(now)
        {
            let lag = now - following.heartbeats.observer_horizon.at(now);
            following.heartbeats.overtaking_reply =
                Some(OvertakingReply { offered_at, reply, lag, activity });
            let master = following.master;
            self.with_election(cx, out, |election, _, out| election.repeat_to(master, out));
        }
    }

    pub(in crate::replica) fn attach_overtaking_reply(&mut self, to: i64, vote: &mut Notification) {
        if let Role::Following(following) = &mut self.role
            && following.master == to
            && let Some(reply) = following.heartbeats.overtaking_reply.take()
        {
            reply.attach_to(vote);
        }
    }

    /// Handles a reply in a vote as if it had arrived on the link.
    pub(in crate::replica) fn on_overtaking_reply(
        &mut self,
        from: i64,
        vote: &mut Notification,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        if let Some(OvertakingReply { offered_at, reply, lag, activity }) =
            OvertakingReply::take_from(vote)
            && let Some(link) = self.monitored_link_of(from)
            && let (Some(monitor), Some(failover)) = (self.role.learner_monitor(), &self.failover)
            && monitor.accepts_overtaking(link, offered_at, &failover.timeouts)
        {
            for packet in SessionReport::Activity(activity).to_packets() {
                self.take_learner_report(link, &packet, cx, out);
            }
            // A vote has no alert, so the last one stays.
            let packet = reply.to_packet(self.role.learner_monitor().and_then(|it| it.alert(link)));
            self.monitor_learner(link, &QuorumPacket { zxid: lag, ..packet }, out);
        }
    }

    /// Records which activity the leader has received, after a heartbeat with this echo.
    pub(super) fn record_delivery(&mut self, echo: Option<i64>, now: i64) {
        let Some(lease) = self.lease() else { return };
        let following = self.role.following();
        // The initial lease proves no delivery.
        if lease <= following.heartbeats.synced_at {
            return;
        }
        if following.master == following.leader {
            return self.connections.activity.set_delivered_before(lease);
        }
        // An echo proves delivery to an observer master, and a lease after its arrival the relay.
        following.heartbeats.unrelayed.extend(echo.map(|echo| (echo, now)));
        while let Some(&(echo, arrived_at)) = following.heartbeats.unrelayed.front()
            && arrived_at < lease
        {
            self.connections.activity.set_delivered_before(echo);
            following.heartbeats.unrelayed.pop_front();
        }
    }
}
