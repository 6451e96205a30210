//! Which session is attached to which client connection of this server.

use std::collections::BTreeMap;

use super::outputs::{Command, Outputs};
use crate::base::hash::IdMap;
use crate::pipeline::{CloseReason, ConnId, ToIo};
use crate::session::generate_password;

/// The connection of a session.
#[derive(Debug, Clone, Copy)]
pub(super) struct Connection {
    pub id: ConnId,
    /// The session timeout negotiated on this connection.
    pub timeout_ms: i32,
    /// The session is local, and its client has sent `closeSession`.
    pub is_closing: bool,
}

/// Invariants: a session has at most one connection, and a connection is entered here exactly when
/// its I/O thread is sent the session.
#[derive(Default)]
pub(super) struct Connections {
    by_session: IdMap<i64, Connection>,
}

impl Connections {
    pub fn get(&self, session: i64) -> Option<&Connection> {
        self.by_session.get(&session)
    }

    /// Whether `conn` is still the connection of `session`.
    pub fn is_attached(&self, session: i64, conn: ConnId) -> bool {
        self.get(session).is_some_and(|connection| connection.id == conn)
    }

    pub fn list(&self) -> BTreeMap<i64, ConnId> {
        self.by_session.iter().map(|(session, connection)| (*session, connection.id)).collect()
    }

    /// Attaches a session to a connection, and answers the connect request.
    pub fn attach(&mut self, conn: ConnId, session: i64, timeout_ms: i32, out: &mut Outputs) {
        self.by_session.insert(session, Connection { id: conn, timeout_ms, is_closing: false });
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
        self.by_session.entry(session).and_modify(|connection| connection.is_closing = true);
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

    /// Closes all connections, and rejects new ones until the next [`Command::Serve`].
    pub fn stop_serving(&mut self, out: &mut Outputs) {
        self.by_session.clear();
        out.commands.push(Command::StopServing);
        out.io.push_all(|| ToIo::CloseAll { reason: CloseReason::NotServing });
    }
}
