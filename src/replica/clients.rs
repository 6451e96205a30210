//! What clients want, whatever the role: sessions, and requests that must be ordered.
//! Java: `ZooKeeperServer.processConnectRequest`, `FollowerRequestProcessor`.

use std::net::IpAddr;

use super::{Cx, Outputs, Replica, Role};
use crate::pipeline::audit::Audited;
use crate::pipeline::commit::{OrderedRead, Origin, ReplyTo, Work};
use crate::pipeline::prep::{PrepRequest, check_readable, eager_acl_check};
use crate::pipeline::read::is_read;
use crate::pipeline::{ClientRequest, CloseReason, ConnId, IoEvent, ToIo, log_undecodable};
use crate::session::{Owner, check_password};
use crate::wire::proto::ConnectRequest;
use crate::wire::{ErrorCode, Put, code};

impl Replica {
    pub(super) fn on_io(&mut self, event: IoEvent, cx: Cx<'_>, out: &mut Outputs) {
        match event {
            IoEvent::Connect { conn, request, .. } if request.session_id == 0 => {
                self.create_session(conn, request.timeout, cx, out);
            }
            IoEvent::Connect { conn, addr, request } => {
                self.reopen_session(conn, addr, &request, cx, out);
            }
            IoEvent::Request(request) => self.on_request(request, cx, out),
            IoEvent::Touch(sessions) => {
                for session in sessions {
                    self.touch(session, cx.now.mono);
                }
            }
            IoEvent::Disconnected { conn, session } => {
                if self.connections.is_attached(session, conn) {
                    self.connections.detach(session);
                }
                // A read of it may have set a watch since its own thread removed them.
                self.commits.push(Work::Forget(conn));
            }
        }
    }

    fn touch(&mut self, session: i64, now: i64) {
        if let Some(connection) = self.connections.get(session) {
            self.role.touch_all(&[(session, connection.timeout_ms)], now);
        }
    }

    fn create_session(&mut self, conn: ConnId, timeout_ms: i32, cx: Cx<'_>, out: &mut Outputs) {
        let Some(sessions) = self.role.sessions_mut() else { return close(conn, out) };
        let session = sessions.create_session(timeout_ms, cx.now.mono);
        if sessions.is_local(session) {
            return self.connections.attach(conn, session, timeout_ms, out);
        }
        self.make_global(session, timeout_ms, Origin::NewSession { conn, timeout_ms }, cx, out);
    }

    /// Asks for the transaction that makes a session known to all servers.
    pub(super) fn make_global(
        &mut self,
        session: i64,
        timeout_ms: i32,
        origin: Origin,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        let mut body = Vec::new();
        body.put_i32(timeout_ms);
        if let Role::Following(following) = &mut self.role {
            return following.forward_create_session(session, &body, origin);
        }
        let request = PrepRequest::own(session, code::CREATE_SESSION, &body);
        self.decide(PrepRequest { origin, ..request }, cx, out);
    }

    /// An older connection of the session goes first, whatever the password.
    fn reopen_session(
        &mut self,
        conn: ConnId,
        addr: IpAddr,
        request: &ConnectRequest,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        let session = request.session_id;
        self.connections.close(session, CloseReason::ClientReconnected, out);
        if !check_password(session, request.passwd.as_deref()) {
            log::warn!("Incorrect password from {addr} for session {session:#x}");
            return self.connections.finish_reopen(conn, session, request.timeout, false, out);
        }
        let now = cx.now.mono;
        // Who serves nobody yet does not know what sessions there are, or may not ask.
        let Some(sessions) = self.role.sessions_mut() else { return close(conn, out) };
        let valid = if sessions.is_local(session) {
            sessions.touch_session(session, request.timeout, now)
        } else {
            match &mut self.role {
                // Whether it lives only a leader knows.
                Role::Following(f) => return f.revalidate(session, conn, request.timeout),
                role => match role.sequencer() {
                    Some(a) => a.take_over(session, request.timeout, Owner::ThisServer, now),
                    None => return close(conn, out),
                },
            }
        };
        self.connections.finish_reopen(conn, session, request.timeout, valid, out);
    }

    fn on_request(&mut self, request: ClientRequest, cx: Cx<'_>, out: &mut Outputs) {
        let ClientRequest { conn, slot, session, xid, op, body, caller } = request;
        let Some(connection) = self.connections.get(session) else {
            // The session is closed or has moved away: the client learns it by reconnecting.
            let reason = CloseReason::SessionExpired;
            return out.io.push(conn, ToIo::Close { conn, reason });
        };
        if connection.id != conn {
            return out.io.push(conn, ToIo::Close { conn, reason: CloseReason::SessionMoved });
        }
        if connection.is_closing {
            // The connection ends with the answer to that.
            return;
        }
        let audited = self.settings.audit.as_ref().and_then(|_| Audited::new(session, op, &body));
        let to = ReplyTo { conn, slot, xid, op, caller, audited };
        if is_read(op) {
            let read = Box::new(OrderedRead { to, session, body });
            return self.in_turn(session, Work::Read(read));
        }
        self.touch(session, cx.now.mono);
        if op == code::CLOSE_SESSION && self.is_local_session(session) {
            self.connections.mark_closing(session);
            return self.in_turn(session, Work::CloseLocal { to, session });
        }
        let (auth, options) = (&self.settings.auth, &self.settings.prep);
        if self.settings.eager_acl_check
            && let Err(err) = eager_acl_check(&cx.db.tree, auth, op, &body, &to.caller.ids, options)
        {
            return self.in_turn(session, Work::Dismiss { to, err });
        }
        if matches!(self.role, Role::Following(_))
            && let Err(why) = check_readable(op, &body)
        {
            log_undecodable(&to.caller, session, (op, &body), &why);
            return self.in_turn(session, Work::Refuse { to, err: ErrorCode::MarshallingError });
        }
        let upgrade_error = self.upgrade_if_needed(session, op, &body, cx, out);
        if let Role::Following(following) = &mut self.role {
            match upgrade_error {
                Some(err) => self.in_turn(session, Work::Refuse { to, err }),
                None => following.forward(session, to, &body),
            }
            return;
        }
        let origin = Origin::Client(to);
        let request = PrepRequest { session, cxid: xid, op, body: &body, origin, upgrade_error };
        self.decide(request, cx, out);
    }

    /// What needs no transaction, but its place behind the session's unanswered writes.
    fn in_turn(&mut self, session: i64, work: Work) {
        match &mut self.role {
            Role::Following(f) => self.commits.extend(f.behind_writes(session, work)),
            _ => self.in_order(work),
        }
    }
}

fn close(conn: ConnId, out: &mut Outputs) {
    out.io.push(conn, ToIo::Close { conn, reason: CloseReason::NotServing });
}
