//! Which session is attached to which client connection of this server.

use std::collections::BTreeMap;

use super::Cx;
use super::outputs::{Command, Outputs};
use crate::pipeline::commit::Origin;
use crate::pipeline::{CloseReason, ConnId, ToIo};
use crate::session::clocks::SessionClocks;
use crate::session::generate_password;
use crate::session::lease::{closes_at, lease_limit, new_connection_closes_at};
use crate::tree::{DataTree, SegmentedMap};
use crate::wire::session_report::{Claim, SessionClock};

/// The connection of a session.
#[derive(Debug, Clone, Copy)]
pub(super) struct Connection {
    pub id: ConnId,
    /// The session timeout negotiated on this connection.
    pub timeout_ms: i32,
    /// When the connect request arrived; `None` if the client has left since.
    asked_at: Option<i64>,
    /// The session is local, and its client has sent `closeSession`.
    pub is_closing: bool,
    /// The session has since been resumed on another connection. The current leader rejects writes
    /// from this one, but the next leader would not.
    pub has_moved: bool,
}

impl Connection {
    /// A new leader uses the timeout that the session was created with, which may be shorter.
    fn shortest_timeout(&self, session: i64, tree: &DataTree) -> i32 {
        tree.sessions().get(&session).map_or(self.timeout_ms, |ms| self.timeout_ms.min(*ms))
    }
}

/// The epoch whose session moves the clocks reflect.
#[derive(Clone, Copy)]
struct ClocksEpoch {
    epoch: i64,
    has_led: bool,
    /// A snapshot has since replaced transactions, which may have been moves.
    has_gap: bool,
}

/// Invariants: a session has at most one connection, and a connection is entered here exactly when
/// its I/O thread is sent the session.
#[derive(Default)]
pub(super) struct Connections {
    by_session: SegmentedMap<i64, Connection>,
    /// The connections whose connect request has not been answered, and when it arrived.
    connecting: BTreeMap<ConnId, i64>,
    /// These outlive the connections.
    pub clocks: SessionClocks,
    clocks_epoch: Option<ClocksEpoch>,
    /// The deadlines of dropped clocks. Each report repeats them, since one can be lost.
    outdated: BTreeMap<i64, i64>,
}

impl Connections {
    pub fn get(&self, session: i64) -> Option<&Connection> {
        self.by_session.get(&session)
    }

    /// Whether `conn` is still the connection of `session`.
    pub fn is_attached(&self, session: i64, conn: ConnId) -> bool {
        self.get(session).is_some_and(|connection| connection.id == conn)
    }

    pub fn len(&self) -> usize {
        self.by_session.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn begin_connect(&mut self, conn: ConnId, now: i64) {
        self.connecting.insert(conn, now);
    }

    pub fn disconnected(&mut self, conn: ConnId, session: i64) {
        self.connecting.remove(&conn);
        if self.is_attached(session, conn) {
            self.detach(session);
        }
    }

    pub fn list(&self) -> BTreeMap<i64, ConnId> {
        self.by_session.iter().map(|(session, connection)| (*session, connection.id)).collect()
    }

    /// Attaches a session to a connection, and answers the connect request.
    pub fn attach(&mut self, conn: ConnId, session: i64, timeout_ms: i32, out: &mut Outputs) {
        let asked_at = self.connecting.remove(&conn);
        if let Some(asked_at) = asked_at {
            self.clocks.start(session, timeout_ms, asked_at);
        }
        let connection =
            Connection { id: conn, timeout_ms, asked_at, is_closing: false, has_moved: false };
        self.by_session.insert(session, connection);
        let passwd = generate_password(session);
        out.io.push(conn, ToIo::Session { conn, session, timeout_ms, passwd });
    }

    /// Answers a request to resume a session: attaches it if `valid`, else reports it expired.
    pub fn finish_reopen(
        &mut self,
        conn: ConnId,
        session: i64,
        timeout_ms: i32,
        valid: bool,
        out: &mut Outputs,
    ) {
        if valid {
            self.attach(conn, session, timeout_ms, out);
        } else {
            let refused = ToIo::Session { conn, session: 0, timeout_ms: 0, passwd: [0; 16] };
            out.io.push(conn, refused);
        }
    }

    pub fn mark_closing(&mut self, session: i64) {
        self.by_session.get_mut(&session).into_iter().for_each(|c| c.is_closing = true);
    }

    /// Handles a committed session move; `origin` names the new connection if it waits for that.
    pub fn session_moved(&mut self, session: i64, origin: &Origin, out: &mut Outputs) {
        self.clocks.remove(session);
        if let Origin::NewSession { conn, timeout_ms } = *origin {
            self.close(session, CloseReason::ClientReconnected, out);
            return self.attach(conn, session, timeout_ms, out);
        }
        self.by_session.get_mut(&session).into_iter().for_each(|c| c.has_moved = true);
    }

    /// Detaches a session whose connection is closed, or closes by itself.
    pub fn detach(&mut self, session: i64) {
        self.by_session.remove(&session);
    }

    /// Detaches a session and closes its connection, if it has one.
    pub fn close(&mut self, session: i64, reason: CloseReason, out: &mut Outputs) {
        if let Some(Connection { id: conn, .. }) = self.by_session.remove(&session) {
            out.io.push(conn, ToIo::Close { conn, reason });
        }
    }

    /// Closes the connections that `keep` rejects.
    pub fn retain(&mut self, out: &mut Outputs, mut keep: impl FnMut(i64, &Connection) -> bool) {
        self.by_session.retain(|session, connection| {
            let is_kept = keep(*session, connection);
            if !is_kept {
                close_unserved(connection.id, out);
            }
            is_kept
        });
    }

    /// Closes the connections that the lease no longer covers (`session/lease.rs`).
    pub fn close_unleased(&mut self, lease: i64, is_reported: bool, cx: Cx<'_>, out: &mut Outputs) {
        let clocks = std::mem::take(&mut self.clocks);
        self.retain(out, |session, connection| {
            let timeout = connection.shortest_timeout(session, &cx.db.tree);
            let is_new = |asked_at| cx.now.mono < new_connection_closes_at(asked_at, timeout);
            match is_reported {
                true if connection.asked_at.is_some_and(is_new) => true,
                true => cx.now.mono < closes_at(lease, clocks.delivered(session), timeout),
                false => cx.now.mono < lease + lease_limit(timeout),
            }
        });
        self.clocks = clocks;
    }

    /// Drops the clocks that may have missed a session move, and returns the report for the leader
    /// of `epoch`. That leader knows the moves of its own epoch. A connection without a clock
    /// claims a full timeout, but only if the connections `stay_open`.
    pub fn enter_epoch(
        &mut self,
        epoch: i64,
        before: Option<i64>,
        stay_open: bool,
        cx: Cx<'_>,
    ) -> Vec<SessionClock> {
        let Self { by_session, clocks, clocks_epoch, outdated, .. } = self;
        let valid = clocks_epoch.take().filter(|last| {
            last.epoch == epoch
                || is_next_epoch(last.epoch, epoch, before) && (last.has_led || !last.has_gap)
        });
        let exists = |id| by_session.contains_key(&id) || cx.db.tree.sessions().contains_key(&id);
        clocks.retain(exists);
        let now = cx.now.mono;
        if valid.is_none() {
            outdated.extend(clocks.recently_heard(now).map(|(id, ms)| (id, now + i64::from(ms))));
            clocks.retain(|_| false);
        }
        outdated.retain(|id, deadline| *deadline > now && exists(*id));
        let mut report = Vec::from_iter(outdated.iter().map(|(&session, deadline)| SessionClock {
            session,
            remaining_ms: (deadline - now) as i32,
            claim: Claim::Outdated,
        }));
        let detached = clocks.sessions().filter(|session| !by_session.contains_key(session));
        let kept = by_session.keys().copied().chain(detached).filter_map(|session| {
            let timeout_ms = by_session.get(&session).map(|connection| connection.timeout_ms);
            let restarted = timeout_ms.filter(|_| stay_open);
            let remaining_ms = clocks.remaining(session, cx.now.mono).or(restarted)?;
            let claim = timeout_ms.map_or(Claim::Detached, |_| Claim::Connected);
            Some(SessionClock { session, remaining_ms, claim })
        });
        report.extend(kept);
        if valid.is_some_and(|last| last.has_gap) {
            clocks.retain(|_| false);
        }
        report
    }

    /// The leader of `epoch` takes reports, so the clocks stay valid.
    pub fn keep_clocks(&mut self, epoch: i64, has_led: bool) {
        self.clocks_epoch = Some(ClocksEpoch { epoch, has_led, has_gap: false });
    }

    pub fn snapshot_installed(&mut self) {
        self.clocks_epoch.iter_mut().for_each(|last| last.has_gap = true);
    }

    /// Closes the connections that still wait for a session.
    pub fn close_connecting(&mut self, out: &mut Outputs) {
        std::mem::take(&mut self.connecting).into_keys().for_each(|id| close_unserved(id, out));
    }

    /// Closes all connections, and rejects new ones until the next [`Command::Serve`].
    pub fn stop_serving(&mut self, out: &mut Outputs) {
        self.by_session = SegmentedMap::default();
        self.connecting.clear();
        out.commands.push(Command::StopServing);
        out.io.push_all(|| ToIo::CloseAll { reason: CloseReason::NotServing });
    }
}

/// Whether no epoch was established between `last` and `epoch`. `before` is the last one that the
/// leader of `epoch` had joined, if known.
pub(super) fn is_next_epoch(last: i64, epoch: i64, before: Option<i64>) -> bool {
    epoch == last + 1 || epoch > last && before == Some(last)
}

pub(super) fn close_unserved(conn: ConnId, out: &mut Outputs) {
    out.io.push(conn, ToIo::Close { conn, reason: CloseReason::NotServing });
}
