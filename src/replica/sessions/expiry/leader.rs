//! Connects `expiry.rs` to the replica. A leader without a lease has Java's session expiry.

use crate::replica::{Cx, Replica, Role};
use crate::wire::session_report::SessionReport;

impl Replica {
    /// A new leader restarts all timeouts. It then reports to itself, as its learners do.
    pub(in crate::replica) fn inherit_sessions(&mut self, cx: Cx<'_>) {
        let (Some(failover), Some(_)) = (&self.failover, self.lease()) else { return };
        let minimum_ms = failover.minimum_restart(self.membership.committed());
        let (expiry, sessions) = self.role.expiry().expect("an established leader");
        expiry.inherit(self.settings.my_id, minimum_ms, sessions);
        for report in self.first_reports(cx) {
            self.on_session_report(report, cx.now.mono);
        }
    }

    pub(in crate::replica) fn on_session_report(&mut self, report: SessionReport, now: i64) {
        if (self.lease().is_some() || matches!(report, SessionReport::Activity(_)))
            && let Some((expiry, sessions)) = self.role.expiry()
        {
            expiry.receive(report, sessions, now);
        }
    }

    /// Call before a role ends.
    pub(in crate::replica) fn prepare_handover(&mut self) {
        if self.lease().is_some()
            && let (Some((expiry, sessions)), Some(failover)) =
                (self.role.expiry(), &mut self.failover)
        {
            let has_legacy = failover.has_legacy_server();
            failover.handover = expiry.handover(self.settings.my_id, has_legacy, sessions);
        }
    }

    pub(in crate::replica) fn renew_lease(&mut self, confirmed_at: i64, now: i64) {
        self.connections.activity.set_delivered_before(now);
        let has_lease = self.lease().is_some();
        let (expiry, sessions) = self.role.expiry().expect("an established leader");
        match has_lease {
            true => expiry.renew(confirmed_at, sessions, now),
            false => expiry.advance_lease(confirmed_at),
        }
    }

    /// Extends the session deadlines by a pause of this process, in which it could hear no client.
    /// A leader with a lease does that in step 2 instead.
    pub(in crate::replica) fn on_pause(&mut self, ms: i64) {
        let is_covered = matches!(self.role, Role::Leading(_)) && self.lease().is_some();
        if !is_covered && let Some(sessions) = self.role.sessions_mut() {
            sessions.postpone(ms);
        }
    }

    pub(in crate::replica) fn sessions_due_until(&self) -> i64 {
        match (&self.role, self.lease()) {
            (Role::Leading(leading), Some(_)) => leading.expiry.due_until(),
            _ => i64::MAX,
        }
    }
}
