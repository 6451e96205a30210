//! Local sessions, which only this server knows until they create an ephemeral znode, and read-only
//! mode, in which all sessions are local. Java: `UpgradeableSessionTracker`,
//! `QuorumZooKeeperServer.checkUpgradeSession`, `ReadOnlyZooKeeperServer`.

use crate::pipeline::CloseReason;
use crate::pipeline::commit::Origin;
use crate::pipeline::prep::creates_ephemeral;
use crate::replica::{Cx, Looking, Output, Outputs, Replica, Role};
use crate::session::{LearnerSessionTracker, first_session_id};
use crate::wire::ErrorCode;

/// Shortest time without a leader after which a server serves read-only, ms.
const READ_ONLY_AFTER_MS: i64 = 2_000;

impl Replica {
    pub(in crate::replica) fn is_local_session(&self, session: i64) -> bool {
        self.role.sessions().is_some_and(|sessions| sessions.is_local(session))
    }

    pub(in crate::replica) fn forget_session(&mut self, session: i64) {
        self.connections.activity.remove(session);
        if let Some(sessions) = self.role.sessions_mut() {
            sessions.remove_session(session);
        }
        if let Role::Following(following) = &mut self.role {
            following.forget_requests(session);
        }
    }

    /// Closes a local session that has expired.
    pub(in crate::replica) fn expire_local(
        &mut self,
        session: i64,
        timeout: i32,
        out: &mut Outputs,
    ) {
        log::info!("Expiring local session {session:#x}, timeout of {timeout}ms exceeded");
        self.metrics.stale_sessions_expired.add(1);
        self.forget_session(session);
        self.connections.close(session, CloseReason::SessionExpired, out);
    }

    /// Makes a local session global if the request creates an ephemeral znode. Returns the
    /// request's error if upgrades are disabled.
    pub(in crate::replica) fn upgrade_if_needed(
        &mut self,
        session: i64,
        op: i32,
        request: &[u8],
        cx: Cx<'_>,
        out: &mut Outputs,
    ) -> Option<ErrorCode> {
        if !self.is_local_session(session) || !creates_ephemeral(op, request) {
            return None;
        }
        if !self.settings.local_sessions_upgrading {
            return Some(ErrorCode::EphemeralOnLocalSession);
        }
        self.upgrade(session, cx, out);
        None
    }

    /// Makes a session global, if it is local.
    pub(super) fn upgrade(&mut self, session: i64, cx: Cx<'_>, out: &mut Outputs) {
        let sessions = self.role.sessions_mut();
        if let Some(timeout_ms) = sessions.and_then(|it| it.upgrade_session(session, cx.now.mono)) {
            log::info!("Upgrading session {session:#x}");
            self.make_global(session, timeout_ms, Origin::Nobody, cx, out);
        }
    }

    // ---- read-only ----------------------------------------------------------------------------

    /// When this server begins to serve read-only, monotonic ms; `None` if it does already, or may
    /// not.
    pub(in crate::replica) fn read_only_from(&self, looking: &Looking) -> Option<i64> {
        let is_allowed = self.settings.read_only_mode
            && looking.read_only.is_none()
            && !self.recovery.is_recovering();
        is_allowed.then(|| looking.since + self.settings.tick_ms.max(READ_ONLY_AFTER_MS))
    }

    /// Begins read-only mode if it is due. Clients that allow it then read the tree as it is.
    pub(in crate::replica) fn try_read_only(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        let Role::Looking(looking) = &self.role else { return };
        if self.read_only_from(looking).is_none_or(|from| cx.now.mono < from) {
            return;
        }
        let since = looking.since;
        self.abandon_hold("this server becomes read-only", out);
        let read_only = Some(Box::new(self.learner_sessions(true, cx)));
        self.role = Role::Looking(Looking { since, read_only });
        log::info!("Read-only server started");
        self.report_role("read-only", "election", out);
        out.commands.push(Output::Serve { read_only: true });
    }

    /// Disconnects read-only clients, if there are any.
    pub(in crate::replica) fn end_read_only(&mut self, out: &mut Outputs) {
        if let Role::Looking(looking) = &mut self.role
            && looking.read_only.take().is_some()
        {
            self.connections.stop_serving(out);
        }
    }

    /// A tracker for the global sessions in the tree, which only a leader expires.
    pub(in crate::replica) fn learner_sessions(
        &self,
        local: bool,
        cx: Cx<'_>,
    ) -> LearnerSessionTracker {
        let known = cx.db.tree.sessions().clone();
        let first_id = first_session_id(cx.now.wall, self.settings.my_id);
        LearnerSessionTracker::new(known, self.settings.tick_ms, first_id, local)
    }
}
