//! createSession and closeSession.

use super::ops::split_unless_special;
use super::{AROUND_TXN, Failure, Step};
use crate::wire::path::split;
use crate::wire::txn::{CloseSessionTxn, CreateSessionTxn};
use crate::wire::{ErrorCode, Reader, Record, StatPersisted, Txn};

impl Step<'_> {
    pub(super) fn create_session(&mut self, body: &mut Reader<'_>) -> Result<Txn, Failure> {
        let txn: CreateSessionTxn = body.record()?;
        self.sessions.track_session(self.request.session, txn.timeout, self.now);
        self.sessions.set_owner(self.request.session, self.request.origin.owner())?;
        Ok(Txn::CreateSession(txn))
    }

    /// Asks nobody for the session: expiry closes it without owning it.
    pub(super) fn close_session(&mut self) -> Result<Txn, ErrorCode> {
        let znodes = self.changes.ephemerals_of(self.tree, self.request.session);
        for siblings in znodes.chunk_by(|a, b| parent_of(&a.0) == parent_of(&b.0)) {
            siblings.iter().try_for_each(|(path, _)| split_unless_special(path).map(drop))?;
            let parent_path = parent_of(&siblings[0].0).ok_or(ErrorCode::BadArguments)?;
            // Java leaves the parent's count of children as it was until this is applied, so that
            // a delete right behind finds the parent not empty.
            let mut parent = self.node(parent_path)?;
            parent.children = parent.children.saturating_sub(siblings.len());
            let stat = StatPersisted { pzxid: self.zxid, ..parent.stat };
            self.changes.put_stat(self.tree, self.zxid, parent_path, parent, stat);
            for (path, znode) in siblings {
                self.changes.remove(self.tree, self.zxid, path, znode);
            }
        }
        self.sessions.set_closing(self.request.session);
        let paths = znodes.into_iter().map(|(path, _)| path).collect();
        let mut txn = CloseSessionTxn { paths: Some(paths) };
        if txn.to_bytes().len() + AROUND_TXN > self.options.max_txn {
            // Every server deletes what the session owns then, which are the same nodes.
            txn.paths = None;
        }
        Ok(Txn::CloseSession(self.options.close_session_txn.then_some(txn)))
    }
}

fn parent_of(path: &str) -> Option<&str> {
    split(path).map(|(parent, _)| parent)
}
