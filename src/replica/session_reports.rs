//! Carries the activity of clients to the leader. A learner reports all recent activity when it
//! joins, and new activity before each heartbeat reply. Its lease therefore also proves what the
//! leader has received.
//!
//! The zxid field of a reply has the lag of an observer master's horizon (`session/lease.rs`).

use super::leading::close_learner;
use super::{Cx, Outputs, Replica, Role};
use crate::quorum::leader::LinkId;
use crate::quorum::observation::violation;
use crate::wire::QuorumPacket;
use crate::wire::heartbeat::HeartbeatReply;
use crate::wire::session_report::SessionReport;

impl Replica {
    /// Inspects a learner's packet. Returns whether it was a report, which no core knows.
    pub(super) fn take_learner_report(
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
            (Ok(_), Role::Following(following)) => following.send(packet.clone()),
            (Ok(report), _) => self.on_session_report(report, cx.now.mono),
            (Err(e), role) => {
                close_learner(link, &violation!("malformed session report: {e}"), out);
                role.learner_disconnected(link);
            }
        }
        true
    }

    /// What this server has for a leader that it joins.
    pub(super) fn first_reports(&mut self, cx: Cx<'_>) -> Vec<SessionReport> {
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
        if let Some(sessions) = &mut following.sessions {
            reports.push(SessionReport::Activity(sessions.take_touched().into_iter().collect()));
        }
        for packet in reports.iter().flat_map(SessionReport::to_packets) {
            out.send(following.link, &packet);
        }
        let zxid = now - following.observer_horizon.at(now);
        out.send(following.link, &QuorumPacket { zxid, ..reply.to_packet() });
    }

    /// Records which activity the leader has received, after a heartbeat with this echo.
    pub(super) fn record_delivery(&mut self, echo: Option<i64>, now: i64) {
        let Some(lease) = self.lease() else { return };
        let following = self.role.following();
        // The initial lease proves no delivery.
        if lease <= following.synced_at {
            return;
        }
        if following.master == following.leader {
            return self.connections.activity.set_delivered_before(lease);
        }
        // An echo proves delivery to an observer master, and a lease after its arrival the relay.
        following.unrelayed.extend(echo.map(|echo| (echo, now)));
        while let Some(&(echo, arrived_at)) = following.unrelayed.front()
            && arrived_at < lease
        {
            self.connections.activity.set_delivered_before(echo);
            following.unrelayed.pop_front();
        }
    }
}
