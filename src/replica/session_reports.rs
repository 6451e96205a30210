//! Carries the activity of clients to the leader. A learner reports all its session clocks when it
//! joins, and recent activity before each heartbeat reply. Its lease therefore also proves what the
//! leader has received.
//!
//! The zxid field of a heartbeat has the leader's uptime (`session/clocks.rs`), and that of a reply
//! has the lag of an observer master's horizon (`session/lease.rs`).

use super::leading::close_learner;
use super::{Cx, Outputs, Replica, Role};
use crate::quorum::leader::LinkId;
use crate::quorum::observation::violation;
use crate::wire::data_report::Support;
use crate::wire::heartbeat::{Heartbeat, HeartbeatReply};
use crate::wire::quorum::packet::{HEARTBEAT, SESSIONS, UPTODATE};
use crate::wire::session_report::{self, Claim, SessionClock};
use crate::wire::{QuorumPacket, Reader};

impl Replica {
    /// Whether this server is a leader that takes reports, or a learner whose master does.
    pub(super) fn exchanges_reports(&self) -> bool {
        match &self.role {
            Role::Leading(leading) => leading.authority.is_some() && self.failover.is_some(),
            Role::Following(following) => following.reports_sessions,
            _ => false,
        }
    }

    /// Whether expiry and the limits on connections rely on reports.
    pub(super) fn relies_on_reports(&self) -> bool {
        let config = self.membership.committed();
        self.exchanges_reports()
            && self.failover.as_ref().is_some_and(|f| f.voters_support_v2(config))
    }

    // ---- as a master -----------------------------------------------------------------------

    /// Sends UPTODATE, which asks for reports if it has the uptime.
    pub(super) fn send_uptodate(&mut self, link: LinkId, bare: &QuorumPacket, out: &mut Outputs) {
        let Some(failover) = self.failover.as_ref().filter(|_| self.exchanges_reports()) else {
            return out.send(link, bare);
        };
        let now = failover.timeouts.clock().now;
        // The learner's clocks will omit an interruption, which must not be added to them again.
        self.discount_interruption(now, now);
        let uptime = self.connections.clocks.uptime(now);
        out.send(link, &QuorumPacket::new(UPTODATE, bare.zxid, uptime.to_be_bytes()));
        if let (Some(sid), Some(horizon)) = (self.learner_id(link), self.role.horizon()) {
            horizon.expect(link, sid, now);
        }
    }

    pub(super) fn send_heartbeat(&self, link: LinkId, heartbeat: Heartbeat, out: &mut Outputs) {
        let zxid = self.connections.clocks.uptime(heartbeat.sent_at);
        out.send(link, &QuorumPacket { zxid, ..heartbeat.to_packet() });
    }

    /// Inspects a learner's packet. Returns whether it was a report, which no core knows.
    pub(super) fn take_learner_report(
        &mut self,
        link: LinkId,
        packet: &QuorumPacket,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) -> bool {
        if !matches!(packet.kind, HEARTBEAT | SESSIONS) || !self.exchanges_reports() {
            return false;
        }
        let (Some(sid), Some(horizon)) = (self.learner_id(link), self.role.horizon()) else {
            return false;
        };
        if packet.kind == HEARTBEAT {
            if let Ok(HeartbeatReply { echo, .. }) = packet.decode() {
                horizon.advance(link, sid, (echo, packet.zxid), cx.now.mono);
            }
            return false;
        }
        if *packet == session_report::end_of_first_report() {
            horizon.expect(link, sid, cx.now.mono);
            if let Role::Leading(leading) = &mut self.role {
                leading.expiry.add_reporter(sid, link);
                // The learner now relies on the grace, even if none of its votes has arrived.
                self.record_support(sid, Support::V2);
            }
            return true;
        }
        match (session_report::read(packet), &mut self.role) {
            (Ok(_), Role::Following(following)) => following.send(packet.clone()),
            (Ok(clocks), _) => clocks.into_iter().for_each(|clock| self.on_clock(clock, cx, out)),
            (Err(e), role) => {
                close_learner(link, &violation!("malformed SESSIONS: {e}"), out);
                role.learner_disconnected(link);
            }
        }
        true
    }

    // ---- as a learner ----------------------------------------------------------------------

    /// Inspects a packet from the master. Returns whether it was a report, which no core knows.
    pub(super) fn take_master_report(
        &mut self,
        packet: &QuorumPacket,
        now: i64,
        out: &mut Outputs,
    ) -> bool {
        let (Role::Following(following), Some(_)) = (&mut self.role, &self.failover) else {
            return false;
        };
        let own = &mut self.connections.clocks;
        if packet.kind == UPTODATE
            && let Ok(uptime) = Reader::new(packet.payload()).i64()
        {
            following.reports_sessions = true;
            own.confirm_since(now - uptime.max(0).min(now));
        }
        if packet.kind != SESSIONS || !following.reports_sessions {
            return false;
        }
        match session_report::read(packet) {
            Ok(clocks) => clocks.into_iter().for_each(|clock| {
                own.adopt(clock.session, now + i64::from(clock.remaining_ms), now);
            }),
            Err(e) => self.step_down(&violation!("malformed SESSIONS: {e}"), out),
        }
        true
    }

    /// Precedes the `sync` after which held connections resume.
    pub(super) fn send_first_report(&mut self, epoch: i64, epoch_before: Option<i64>, cx: Cx<'_>) {
        let stay_open = self.keeps_connections_in(epoch, epoch_before);
        let clocks = self.connections.enter_epoch(epoch, epoch_before, stay_open, cx);
        let following = self.role.following();
        if following.reports_sessions {
            self.connections.keep_clocks(epoch, false);
            session_report::packets(&clocks).for_each(|packet| following.send(packet));
            following.send(session_report::end_of_first_report());
        }
    }

    /// Answers a heartbeat, or the offer of them, after the activity since the last answer.
    pub(super) fn answer_heartbeat(
        &mut self,
        heartbeat: &QuorumPacket,
        reply: HeartbeatReply,
        out: &mut Outputs,
    ) {
        let (lease, following, now) = (self.lease(), self.role.following(), reply.sent_at);
        let Some(sessions) = following.sessions.as_mut().filter(|_| following.reports_sessions)
        else {
            return out.send(following.link, &reply.to_packet());
        };
        let touched = sessions.take_touched().into_iter().map(|(session, remaining_ms)| {
            SessionClock { session, remaining_ms, claim: Claim::Connected }
        });
        let touched: Vec<_> = touched.collect();
        session_report::packets(&touched).for_each(|packet| out.send(following.link, &packet));
        let zxid = now - following.observer_horizon.at(now);
        out.send(following.link, &QuorumPacket { zxid, ..reply.to_packet() });
        let (HEARTBEAT, Some(lease)) = (heartbeat.kind, lease) else { return };
        let clocks = &mut self.connections.clocks;
        let since = now - heartbeat.zxid.max(0).min(now);
        // A leader without a quorum cannot say whether another one is working.
        if since <= lease {
            clocks.confirm_since(since);
            clocks.confirm_until(lease);
        }
        // Behind an observer master, one lease proves delivery to it, and a later one the relay.
        let (earlier_lease, learned_at) = following.relayed_lease;
        if following.master == following.leader {
            clocks.set_delivered_before(lease);
        } else if lease > learned_at {
            clocks.set_delivered_before(earlier_lease);
            following.relayed_lease = (lease, now);
        }
    }
}
