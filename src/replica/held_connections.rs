//! The client connections that a server keeps open while it has no leader.
//!
//! A held connection gets no reply and no watch event until the new history is known to be
//! committed. Each of its writes is then either in that history and answered, or absent and
//! submitted again. That is safe under three conditions:
//!
//! 1. *An absent write can never appear.* A new epoch fixes the history of the earlier ones. In the
//!    same epoch, the leader has closed the old link, and a `sync` waits for what it had proposed.
//! 2. *The session has not moved,* or the write would overtake what its client has done since. A
//!    leader logs each move as a transaction before the new connection's requests
//!    (`reconnecting.rs`), and the new leader rejects a session that has moved in its own epoch.
//! 3. *Nothing that clients have seen is undone.* The uncommitted end of the log is not applied
//!    until the leader has said how much of it survives.

mod handover;

use std::collections::VecDeque;

use super::outputs::Outputs;
use super::requests::PendingRequests;
use super::requests::commit_queue::CommitQueue;
use super::sessions::Connections;
use super::sessions::expiry::is_next_epoch;
use crate::pipeline::CloseReason;
use crate::pipeline::commit::{Origin, Work};
use crate::pipeline::history::{CommittedLog, digest_after};
use crate::pipeline::outbox::IoOutbox;
use crate::wire::{EncodedTxn, TxnDigest, TxnHeader, code, epoch_of};

/// The leadership under which the held connections were last served.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tenure {
    pub epoch: i64,
    /// Requests went to the leader without an observer master in between.
    is_direct: bool,
    /// When a quorum last confirmed the leader.
    pub lease: i64,
}

impl Tenure {
    /// Whether conditions 1 and 2 hold under the leader of `epoch`. `epoch_before` is the last
    /// epoch that this leader had joined, if known. No epoch may lie in between, since its leader
    /// might not have logged session moves.
    fn may_resume_in(self, epoch: i64, epoch_before: Option<i64>, is_direct: bool) -> bool {
        if epoch == self.epoch {
            return self.is_direct && is_direct;
        }
        is_next_epoch(self.epoch, epoch, epoch_before)
    }
}

/// The state of the held connections, from the end of one role until they resume under the next.
pub(super) struct Hold {
    /// Monotonic ms.
    pub since: i64,
    pub tenure: Tenure,
    pub requests: PendingRequests,
    /// The end of the log that the tree does not have yet.
    pub uncommitted: VecDeque<EncodedTxn>,
    /// The replies and watch events that are sent on resumption.
    pub io: IoOutbox,
    /// A quorum has confirmed the new leader and its history.
    pub is_confirmed: bool,
}

impl Hold {
    /// Queues a transaction of the new history, with the request that it answers. Any other
    /// transaction of a held session means that the session has moved or expired.
    pub fn apply(
        &mut self,
        txn: EncodedTxn,
        commits: &mut CommitQueue,
        connections: &mut Connections,
        out: &mut Outputs,
    ) {
        let header = txn.header();
        let (session, xid) = (header.client_id, header.cxid);
        let is_upgrade = header.op == code::CREATE_SESSION;
        let mut origin = Origin::Nobody;
        if !is_upgrade && self.requests.next_write(session) == Some(xid) {
            // A quorum has accepted a later write, which confirms each `sync` before it.
            while self.requests.complete_sync(session, commits) {}
            origin = self.requests.take_write(&header).map_or(origin, Origin::Client);
        } else if !is_upgrade {
            connections.close(session, CloseReason::SessionMoved, out);
        }
        commits.push(Work::Txn { txn, origin });
        self.requests.release_deferred(session, commits);
    }

    /// Whether all that the log has after `committed` was proposed in `epoch`, and none of it is
    /// applied.
    fn has_proposals_of(&self, epoch: i64, committed: i64) -> bool {
        epoch == self.tenure.epoch
            && epoch == epoch_of(committed)
            && self.has_uncommitted(committed + 1)
    }

    fn uncommitted_reconfig(&self) -> Option<TxnHeader> {
        self.uncommitted.iter().map(EncodedTxn::header).rfind(|header| header.op == code::RECONFIG)
    }

    pub fn has_uncommitted(&self, zxid: i64) -> bool {
        self.uncommitted.iter().any(|txn| txn.header().zxid == zxid)
    }

    /// The logged digest after the uncommitted transaction `zxid`.
    pub fn digest_at(&self, zxid: i64, applied: &CommittedLog) -> Option<TxnDigest> {
        let upto = self.uncommitted.iter().position(|txn| txn.header().zxid == zxid)?;
        let newest_first = self.uncommitted.range(..=upto).rev().map(|txn| &**txn.bytes());
        digest_after(newest_first.chain(applied.back_from(zxid)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{Txn, TxnRecord};

    #[test]
    fn proposals_are_kept_only_if_they_are_unapplied_and_of_the_same_epoch() {
        let zxid = |epoch: i64, counter: i64| epoch << 32 | counter;
        let logged = |zxid| {
            let header = TxnHeader { zxid, op: code::ERROR, ..TxnHeader::default() };
            let record = TxnRecord { header, txn: Txn::Error(0), digest: None };
            EncodedTxn::parse(record.to_bytes().into()).unwrap()
        };
        let hold = Hold {
            since: 0,
            tenure: Tenure { epoch: 5, is_direct: true, lease: 0 },
            requests: PendingRequests::default(),
            uncommitted: [zxid(5, 8), zxid(5, 9)].map(logged).into(),
            io: IoOutbox::new(1),
            is_confirmed: false,
        };
        for (epoch, committed, expected) in [
            (5, zxid(5, 7), true),
            (5, zxid(5, 8), true),
            (5, zxid(5, 6), false),
            (5, zxid(5, 9), false),
            (5, zxid(4, 7), false),
            (6, zxid(5, 7), false),
        ] {
            assert_eq!(
                hold.has_proposals_of(epoch, committed),
                expected,
                "{epoch}, {committed:#x}"
            );
        }
    }

    #[test]
    fn connections_resume_only_where_absence_and_moves_are_provable() {
        let ours = Tenure { epoch: 5, is_direct: true, lease: 0 };
        let relayed = Tenure { is_direct: false, ..ours };
        for (tenure, epoch, epoch_before, is_direct, expected) in [
            (ours, 5, Some(4), true, true),
            (ours, 5, None, false, false),
            (relayed, 5, Some(4), true, false),
            (relayed, 6, None, false, true),
            (ours, 8, Some(5), true, true),
            (ours, 7, Some(6), true, false),
            (ours, 7, None, true, false),
            (ours, 4, Some(5), true, false),
        ] {
            let resumes = tenure.may_resume_in(epoch, epoch_before, is_direct);
            assert_eq!(resumes, expected, "{tenure:?} in epoch {epoch} after {epoch_before:?}");
        }
    }
}
