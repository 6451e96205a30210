//! Carries the activity of clients to the leader: step 1 of "Session expiry" in `PROTOCOL.md`.
//!
//! A learner reports all recent activity when it joins, and new activity before each heartbeat
//! reply. A link keeps that order, so a lease that a reply has renewed also proves that the leader
//! has received the activity before that reply.

use crate::quorum::leader::LinkId;
use crate::quorum::observation::violation;
use crate::replica::outputs::close_learner;
use crate::replica::{Cx, Outputs, Replica, Role};
use crate::wire::QuorumPacket;
use crate::wire::heartbeat::HeartbeatReply;
use crate::wire::session_report::SessionReport;

/// Encodes a heartbeat reply. `horizon_lag` is how far the sender's horizon for its own observers
/// is behind, in ms. It travels in the packet's zxid field.
pub(super) fn reply_packet(
    reply: HeartbeatReply,
    alert: Option<&str>,
    horizon_lag: i64,
) -> QuorumPacket {
    QuorumPacket { zxid: horizon_lag, ..reply.to_packet(alert) }
}

impl Replica {
    /// Handles a learner's packet if it is a session report, on a link that has been offered
    /// heartbeats: a leader applies it, and an observer master relays it. Returns whether it did.
    /// The caller must then keep the packet from the core, which knows only Zab's packets.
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

    /// The reports for a new leader: all recent activity, and the handover if this server has led.
    pub(in crate::replica) fn first_reports(&mut self, cx: Cx<'_>) -> Vec<SessionReport> {
        let activity = self.connections.activity.recent(cx.now.mono).collect();
        let mut reports = vec![SessionReport::Activity(activity)];
        if let Some(failover) = &mut self.failover {
            let sync_limit_ms = self.settings.tick_ms * self.settings.sync_limit;
            reports.extend(failover.handover.take(sync_limit_ms, cx.now.mono));
        }
        reports
    }

    /// Reports the activity since the last reply, and then sends the reply to a heartbeat or offer.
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
        let horizon_lag = now - following.heartbeats.observer_horizon.at(now);
        out.send(following.link, &reply_packet(reply, self.alert.as_deref(), horizon_lag));
    }

    /// Records which activity the leader has received, after a heartbeat with this echo.
    pub(super) fn record_delivery(&mut self, echo: Option<i64>, now: i64) {
        let Some(lease) = self.lease() else { return };
        let following = self.role.following();
        // A lease starts at the time of the sync, before the leader has received any report.
        if lease <= following.heartbeats.synced_at {
            return;
        }
        if following.master == following.leader {
            return self.connections.activity.set_delivered_before(lease);
        }
        // Behind an observer master, an echo proves only that the master has the activity before
        // it. The master relays reports at once, ahead of its own next heartbeat reply. So the
        // leader has them once the lease is later than the arrival of that echo here.
        following.heartbeats.unrelayed.extend(echo.map(|echo| (echo, now)));
        while let Some(&(echo, arrived_at)) = following.heartbeats.unrelayed.front()
            && arrived_at < lease
        {
            self.connections.activity.set_delivered_before(echo);
            following.heartbeats.unrelayed.pop_front();
        }
    }
}
