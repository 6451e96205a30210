//! The requests that a learner has forwarded to its leader, and the work that waits for them.
//! Java: `CommitProcessor.pendingRequests`, `FollowerZooKeeperServer.pendingSyncs`.

use std::collections::VecDeque;

use super::PendingRequests;
use crate::base::hash::IdMap;
use crate::pipeline::ConnId;
use crate::pipeline::commit::{Origin, ReplyTo};
use crate::quorum::leader::LinkId;
use crate::wire::{TxnHeader, code};

/// The sender of a `sync`.
pub(in crate::replica) enum SyncSender {
    /// The session of a client of this server.
    Client(i64),
    Observer(LinkId),
    /// This server, before it resumes its held connections.
    Hold,
    /// This server, for a connection that resumes the session.
    Barrier(i64, ConnId),
}

/// Who has asked the leader to revalidate a session.
pub(in crate::replica) enum Revalidator {
    Client { session: i64, conn: ConnId, timeout_ms: i32 },
    Observer,
}

#[derive(Default)]
pub(in crate::replica) struct ForwardedRequests {
    pub pending: PendingRequests,
    /// Oldest first. The leader's SYNC packets name no request, so they are matched by order.
    pub syncs: VecDeque<SyncSender>,
    /// The origin of each pending `createSession`, by session id.
    new_sessions: IdMap<i64, Origin>,
    /// Oldest first. A connection must wait for the answer to its own request: if an earlier answer
    /// let it write, its request could reclaim the session after the client has moved on.
    pub revalidations: VecDeque<Revalidator>,
}

impl ForwardedRequests {
    /// Records a client's write or `sync`.
    pub fn add(&mut self, session: i64, to: ReplyTo, body: Box<[u8]>) {
        if to.op == code::SYNC {
            self.syncs.push_back(SyncSender::Client(session));
        }
        self.pending.add(session, to, body);
    }

    pub fn add_new_session(&mut self, session: i64, origin: Origin) {
        self.new_sessions.insert(session, origin);
    }

    /// Removes the request that a committed transaction answers, and returns who waits for it.
    pub fn take_origin(&mut self, txn: &TxnHeader) -> Origin {
        if txn.op == code::CREATE_SESSION {
            return self.new_sessions.remove(&txn.client_id).unwrap_or(Origin::Nobody);
        }
        self.pending.take_write(txn).map_or(Origin::Nobody, Origin::Client)
    }
}
