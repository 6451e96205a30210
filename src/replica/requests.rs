//! A request's way from its client to its commit, which begins in `clients.rs`. Here are the
//! unanswered requests of each session, in order. Java: `CommitProcessor.pendingRequests`.

pub(super) mod clients;
pub(super) mod commit_queue;
pub(super) mod forwarded;
mod proposing;
pub(super) mod sequencer;

use std::collections::VecDeque;

use crate::base::hash::IdMap;
use crate::base::request_buffers;
use crate::pipeline::ConnId;
use crate::pipeline::commit::{ReplyTo, Work};
use crate::wire::{EncodedTxn, TxnHeader, code};
use commit_queue::CommitQueue;

const SPARE_QUEUES: usize = 128;
const SPARE_CAPACITY: usize = 16;

/// An unanswered request.
pub(super) enum Pending {
    /// A write or a `sync`, with its body, so that it can be submitted to another leader.
    Request(ReplyTo, Box<[u8]>),
    /// A read or a rejection, which this server answers once the earlier requests are answered.
    Local(Work),
    /// Precedes the requests of this connection, so that no earlier transaction answers them.
    Barrier(ConnId),
}

impl Pending {
    /// The connection that waits for the reply.
    pub fn conn(&self) -> Option<ConnId> {
        match self {
            Self::Request(to, _)
            | Self::Local(
                Work::Refuse { to, .. } | Work::Dismiss { to, .. } | Work::CloseLocal { to, .. },
            ) => Some(to.conn),
            Self::Local(Work::Read(read)) => Some(read.to.conn),
            Self::Barrier(conn) => Some(*conn),
            Self::Local(_) => None,
        }
    }

    fn request(&self) -> Option<&ReplyTo> {
        match self {
            Self::Request(to, _) => Some(to),
            Self::Local(_) | Self::Barrier(_) => None,
        }
    }
}

/// What a role leaves behind when it ends.
#[derive(Default)]
pub(super) struct Unfinished {
    /// The unanswered requests with their sessions, each session's in order.
    pub requests: Vec<(i64, Pending)>,
    /// Logged, but not known to be committed. Memory must get what survives (ZOOKEEPER-2845).
    pub uncommitted: Vec<EncodedTxn>,
}

/// Invariant: no queue begins with a [`Pending::Local`], except just after `take_write`.
#[derive(Default)]
pub(super) struct PendingRequests {
    by_session: IdMap<i64, VecDeque<Pending>>,
    /// Empty queues. A client that waits for each reply would need a new one for each request.
    spare: Vec<VecDeque<Pending>>,
}

impl PendingRequests {
    pub fn add(&mut self, session: i64, to: ReplyTo, body: Box<[u8]>) {
        let queue = self.by_session.entry(session);
        let queue = queue.or_insert_with(|| self.spare.pop().unwrap_or_default());
        queue.push_back(Pending::Request(to, body));
    }

    /// Queues `work` after the session's unanswered requests. Returns it if there are none.
    pub fn defer(&mut self, session: i64, work: Work) -> Option<Work> {
        match self.by_session.get_mut(&session) {
            Some(queue) => queue.push_back(Pending::Local(work)),
            None => return Some(work),
        }
        None
    }

    pub fn add_barrier(&mut self, session: i64, conn: ConnId) {
        self.by_session.entry(session).or_default().push_back(Pending::Barrier(conn));
    }

    /// Removes the barrier of `conn`. The requests before it have been answered by now.
    pub fn end_barrier(&mut self, session: i64, conn: ConnId, commits: &mut CommitQueue) {
        if self.pop_if(session, |it| matches!(it, Pending::Barrier(of) if *of == conn)).is_some() {
            self.release_deferred(session, commits);
        }
    }

    pub fn has_session(&self, session: i64) -> bool {
        self.by_session.contains_key(&session)
    }

    pub fn remove_session(&mut self, session: i64) {
        self.by_session.remove(&session);
    }

    /// Removes the session's oldest request if this transaction answers it. The caller queues the
    /// transaction and then calls [`Self::release_deferred`].
    pub fn take_write(&mut self, txn: &TxnHeader) -> Option<ReplyTo> {
        let is_answered = |to: &ReplyTo| {
            // A closeSession answers only a closeSession, whatever its xid: it may come from
            // another connection, or from the session's expiry.
            let is_foreign_close = txn.op == code::CLOSE_SESSION && to.op != txn.op;
            to.op != code::SYNC && to.xid == txn.cxid && !is_foreign_close
        };
        let (to, body) = self.pop_request_if(txn.client_id, is_answered)?;
        request_buffers::recycle(body);
        Some(to)
    }

    /// Completes the session's oldest request if it is a `sync`. Returns whether it was.
    pub fn complete_sync(&mut self, session: i64, commits: &mut CommitQueue) -> bool {
        let Some((to, path)) = self.pop_request_if(session, |to| to.op == code::SYNC) else {
            return false;
        };
        commits.push(Work::Sync { to, path });
        self.release_deferred(session, commits);
        true
    }

    /// The xid of the session's oldest write.
    pub fn next_write(&self, session: i64) -> Option<i32> {
        let mut requests = self.by_session.get(&session)?.iter().filter_map(Pending::request);
        requests.find(|to| to.op != code::SYNC).map(|to| to.xid)
    }

    /// Releases the deferred work that no request of the session precedes any more.
    pub fn release_deferred(&mut self, session: i64, commits: &mut CommitQueue) {
        let is_local = |it: &Pending| matches!(it, Pending::Local(_));
        while let Some(Pending::Local(work)) = self.pop_if(session, is_local) {
            commits.push(work);
        }
    }

    /// Every request with its session, each session's in order.
    pub fn into_requests(self) -> impl Iterator<Item = (i64, Pending)> {
        let queues = self.by_session.into_iter();
        queues.flat_map(|(session, queue)| queue.into_iter().map(move |next| (session, next)))
    }

    fn pop_request_if(
        &mut self,
        session: i64,
        is_wanted: impl FnOnce(&ReplyTo) -> bool,
    ) -> Option<(ReplyTo, Box<[u8]>)> {
        match self.pop_if(session, |it| it.request().is_some_and(is_wanted)) {
            Some(Pending::Request(to, body)) => Some((to, body)),
            _ => None,
        }
    }

    /// Removes the session's oldest entry if it is the wanted one.
    fn pop_if(
        &mut self,
        session: i64,
        is_wanted: impl FnOnce(&Pending) -> bool,
    ) -> Option<Pending> {
        let queue = self.by_session.get_mut(&session)?;
        if !queue.front().is_some_and(is_wanted) {
            return None;
        }
        let oldest = queue.pop_front();
        if queue.is_empty() {
            let is_kept = queue.capacity() <= SPARE_CAPACITY && self.spare.len() < SPARE_QUEUES;
            self.spare.extend(self.by_session.remove(&session).filter(|_| is_kept));
        }
        oldest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_of_sessions_leaves_a_bounded_number_of_queues() {
        let mut pending = PendingRequests::default();
        let sessions = 0..2 * SPARE_QUEUES as i64;
        sessions.clone().for_each(|session| pending.add_barrier(session, ConnId(1)));
        sessions.for_each(|session| assert!(pending.pop_if(session, |_| true).is_some()));
        assert_eq!((pending.by_session.len(), pending.spare.len()), (0, SPARE_QUEUES));
    }
}
