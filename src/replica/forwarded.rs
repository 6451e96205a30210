//! The requests that a learner has forwarded to its leader, and the work that waits for them.
//! Java: `CommitProcessor.pendingRequests`, `FollowerZooKeeperServer.pendingSyncs`.

use std::collections::VecDeque;

use super::commit_queue::CommitQueue;
use crate::base::hash::IdMap;
use crate::pipeline::ConnId;
use crate::pipeline::commit::{Origin, ReplyTo, Work};
use crate::quorum::leader::LinkId;
use crate::wire::{TxnRecord, code};

/// An unanswered request of a session.
enum Pending {
    Write(ReplyTo),
    /// A `sync` with its path.
    Sync(ReplyTo, Box<[u8]>),
    /// A read or a rejection, which this server answers once the earlier requests are answered.
    Local(Work),
}

/// The sender of a `sync`.
enum SyncSender {
    /// The session of a client of this server.
    Client(i64),
    Observer(LinkId),
}

/// Invariants: each session is answered in the order of its requests, and `by_session` holds no
/// empty queue.
#[derive(Default)]
pub(super) struct ForwardedRequests {
    by_session: IdMap<i64, VecDeque<Pending>>,
    /// Oldest first. The leader's SYNC packets name no request, so they are matched by order.
    syncs: VecDeque<SyncSender>,
    /// The origin of each pending `createSession`, by session id.
    new_sessions: IdMap<i64, Origin>,
    /// The connection and timeout of each session that the leader is asked to revalidate.
    revalidations: IdMap<i64, (ConnId, i32)>,
}

impl ForwardedRequests {
    /// Records a client's write or `sync`.
    pub fn add(&mut self, session: i64, to: ReplyTo, body: &[u8]) {
        let pending = if to.op == code::SYNC {
            self.syncs.push_back(SyncSender::Client(session));
            Pending::Sync(to, body.into())
        } else {
            Pending::Write(to)
        };
        self.by_session.entry(session).or_default().push_back(pending);
    }

    pub fn add_observer_sync(&mut self, link: LinkId) {
        self.syncs.push_back(SyncSender::Observer(link));
    }

    pub fn add_new_session(&mut self, session: i64, origin: Origin) {
        self.new_sessions.insert(session, origin);
    }

    pub fn add_revalidation(&mut self, session: i64, conn: ConnId, timeout_ms: i32) {
        self.revalidations.insert(session, (conn, timeout_ms));
    }

    /// Queues `work` after the session's unanswered requests. Returns it if there are none.
    pub fn defer(&mut self, session: i64, work: Work) -> Option<Work> {
        match self.by_session.get_mut(&session) {
            Some(queue) => queue.push_back(Pending::Local(work)),
            None => return Some(work),
        }
        None
    }

    pub fn remove_session(&mut self, session: i64) {
        self.by_session.remove(&session);
    }

    pub fn take_revalidation(&mut self, session: i64) -> Option<(ConnId, i32)> {
        self.revalidations.remove(&session)
    }

    /// Removes the request that a committed transaction answers, and returns who waits for it.
    pub fn take_origin(&mut self, record: &TxnRecord) -> Origin {
        let (session, cxid) = (record.header.client_id, record.header.cxid);
        if record.header.op == code::CREATE_SESSION {
            return self.new_sessions.remove(&session).unwrap_or(Origin::Nobody);
        }
        let is_oldest = matches!(self.oldest(session), Some(Pending::Write(to)) if to.xid == cxid);
        match is_oldest.then(|| self.pop(session)) {
            Some(Some(Pending::Write(to))) => Origin::Client(to),
            _ => Origin::Nobody,
        }
    }

    /// Releases the deferred work that no forwarded request of the session precedes any more.
    pub fn release_deferred(&mut self, session: i64, commits: &mut CommitQueue) {
        while let Some(Pending::Local(_)) = self.oldest(session) {
            if let Some(Pending::Local(work)) = self.pop(session) {
                commits.push(work);
            }
        }
    }

    /// Completes the oldest `sync`. If an observer sent it, returns that observer's link.
    pub fn sync_done(&mut self, commits: &mut CommitQueue) -> Option<LinkId> {
        let session = match self.syncs.pop_front()? {
            SyncSender::Client(session) => session,
            SyncSender::Observer(link) => return Some(link),
        };
        // The request is missing if the session was closed in the meantime.
        if let Some(Pending::Sync(..)) = self.oldest(session)
            && let Some(Pending::Sync(to, path)) = self.pop(session)
        {
            commits.push(Work::Sync { to, path });
            self.release_deferred(session, commits);
        }
        None
    }

    fn oldest(&self, session: i64) -> Option<&Pending> {
        self.by_session.get(&session)?.front()
    }

    fn pop(&mut self, session: i64) -> Option<Pending> {
        let queue = self.by_session.get_mut(&session)?;
        let oldest = queue.pop_front();
        if queue.is_empty() {
            self.by_session.remove(&session);
        }
        oldest
    }
}
