//! The leader's part of session expiry. The steps are those of "Session expiry" in `PROTOCOL.md`.

use super::failover::Handover;
use super::hold::is_next_epoch;
use super::{Cx, Replica, Role};
use crate::session::Sessions;
use crate::session::lease::{Horizon, LEASE_MS};
use crate::wire::session_report::SessionReport;

/// So much of an interruption counts, so that sessions expire on a server that is always slow; ms.
const COUNTED_MS: i64 = 200;

impl Replica {
    /// Step 3: a new leader restarts all timeouts. It then reports to itself, as its learners do.
    pub(super) fn inherit_sessions(&mut self, cx: Cx<'_>) {
        let now = cx.now.mono;
        let (Some(failover), Some(_)) = (&self.failover, self.lease()) else { return };
        let minimum_ms = failover.minimum_restart(self.membership.committed());
        let leading = self.role.leading();
        leading.horizon = Horizon::of_new_leader(self.settings.my_id, now);
        let sequencer = leading.authority.as_mut().expect("an established leader");
        sequencer.sessions.global().inherit(minimum_ms, now);
        for report in self.first_reports(cx) {
            self.on_session_report(report, now);
        }
    }

    /// Steps 1 and 4.
    pub(super) fn on_session_report(&mut self, report: SessionReport, now: i64) {
        let has_lease = self.lease().is_some();
        let leading = self.role.leading();
        let Some(sequencer) = &mut leading.authority else { return };
        let table = sequencer.sessions.global();
        let continues = |epoch| {
            has_lease && is_next_epoch(epoch, leading.core.epoch(), Some(leading.epoch_before))
        };
        match report {
            SessionReport::Activity(sessions) => {
                for (session, remaining_ms) in sessions {
                    table.extend(session, now + i64::from(remaining_ms));
                }
            }
            SessionReport::Handover { epoch, sessions } if continues(epoch) => {
                for (session, remaining_ms) in sessions {
                    table.continue_timeout(session, remaining_ms);
                }
            }
            SessionReport::LeaseHolders { epoch, servers } if continues(epoch) => {
                leading.horizon.set_earlier_holders(servers);
            }
            SessionReport::Handover { .. } | SessionReport::LeaseHolders { .. } => {}
        }
    }

    /// Step 4: a leader whose role ends keeps what it knows for the next one.
    pub(super) fn prepare_handover(&mut self) {
        let Some(lease) = self.lease() else { return };
        let (Role::Leading(leading), Some(failover)) = (&mut self.role, &mut self.failover) else {
            return;
        };
        let epoch = leading.core.epoch();
        let sequencer = leading.authority.as_mut().expect("a lease without a leader");
        let table = sequencer.sessions.global();
        let mut sessions = table.remaining(lease);
        // A legacy observer forgets its unreported activity, and disconnects its clients.
        if failover.has_legacy_server(self.membership.committed()) {
            sessions.retain(|(session, _)| !table.is_on_learner(*session));
        }
        let mut reports = vec![SessionReport::Handover { epoch, sessions }];
        if let Some(mut servers) = leading.horizon.lease_holders(lease) {
            servers.push(self.settings.my_id);
            reports.push(SessionReport::LeaseHolders { epoch, servers });
        }
        failover.handover = Some(Handover { lease, reports });
    }

    /// Step 2: a quorum has confirmed this leader. A long time without that does not count.
    pub(super) fn renew_lease(&mut self, confirmed_at: i64, now: i64) {
        let gap = self.lease().map_or(0, |lease| confirmed_at - lease);
        self.connections.activity.set_delivered_before(now);
        let leading = self.role.leading();
        leading.confirmed_at = leading.confirmed_at.max(confirmed_at);
        if gap > LEASE_MS
            && let Some(sequencer) = &mut leading.authority
        {
            for table in sequencer.sessions.tables_mut().into_iter().flatten() {
                table.discount(gap - COUNTED_MS, now);
            }
        }
    }

    /// No client could be heard while this process was paused. Step 2 covers a leader with a lease.
    pub(super) fn on_pause(&mut self, ms: i64) {
        let is_covered = matches!(self.role, Role::Leading(_)) && self.lease().is_some();
        if !is_covered && let Some(sessions) = self.role.sessions_mut() {
            sessions.postpone(ms);
        }
    }

    /// Step 5: a session with a later deadline does not expire yet, whatever the time.
    pub(super) fn sessions_due_until(&self) -> i64 {
        match (&self.role, self.lease()) {
            (Role::Leading(leading), Some(lease)) => leading.horizon.at(lease),
            _ => i64::MAX,
        }
    }
}
