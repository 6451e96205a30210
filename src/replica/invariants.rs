//! What holds between any two steps of a replica whose peers follow the protocol. The simulator
//! and the model checker check it after every step.

use super::{Cx, Replica, Role};
use crate::session::Sessions;
use crate::session::lease::GRACE_MS;
use crate::wire::epoch_of;

impl Replica {
    /// Panics if the components contradict each other or the role.
    pub fn check_invariants(&self, cx: Cx<'_>) {
        self.log.check_invariants();
        assert!(self.epochs.current() <= self.epochs.accepted(), "joined an unaccepted epoch");
        assert!(self.lease().is_none_or(|at| at <= cx.now.mono), "a lease from the future");
        assert!(self.lease().is_none() || self.role_serves(), "a lease without a leader");
        let held = self.hold.iter().flat_map(|hold| &hold.uncommitted);
        let queued = self.commits.unapplied().map(|(zxid, _)| zxid);
        let unapplied = queued.chain(held.map(|txn| txn.header().zxid));
        assert!(unapplied.is_sorted_by(|a, b| a < b), "unapplied transactions are out of order");
        if self.role_serves() {
            assert!(!self.recovery.is_recovering(), "a recovering member serves");
            assert!(!self.log.is_reloading(), "a tree is served while it is reloaded");
            assert!(cx.db.tree.last_zxid() <= self.log.last_zxid(), "the tree is ahead of the log");
        }
        if self.role_serves() || matches!(self.role, Role::Looking(_) | Role::Leading(_)) {
            assert!(cx.db.tree.has_data(), "a tree is used after its data was discarded");
        }
        self.check_role();
        self.check_hold(cx);
        self.check_failover(cx);
    }

    fn check_failover(&self, cx: Cx<'_>) {
        let Some(failover) = &self.failover else { return };
        failover.connectivity.check_invariants(&failover.timeouts);
        assert!(self.deadlines() == Default::default() || !self.role_serves(), "a stale failure");
        let (Role::Leading(leading), Some(lease)) = (&self.role, self.lease()) else { return };
        let lag = lease - self.sessions_due_until();
        assert!((0..=GRACE_MS).contains(&lag), "expiry is {lag} ms behind the lease");
        let tracker = &leading.authority.as_ref().expect("a leader").sessions;
        let is_tracked = |id: &i64| tracker.tables()[0].is_some_and(|table| table.contains(*id));
        assert!(cx.db.tree.sessions().keys().all(is_tracked), "a session that cannot expire");
    }

    fn check_role(&self) {
        match &self.role {
            Role::Standalone(_) => assert!(self.settings.quorum.is_none(), "a standalone member"),
            Role::Leading(leading) if leading.authority.is_some() => {
                let epoch = leading.core.epoch();
                assert_eq!(epoch, self.epochs.current(), "the leader's epoch is not durable");
                assert!(epoch_of(self.log.last_zxid()) <= epoch, "the log has a later epoch");
                assert!(!self.log.has_unlogged(), "the leader's history is not logged");
            }
            Role::Leading(leading) => {
                assert!(leading.transfer.is_none(), "a transfer by an unestablished leader");
                assert!(leading.hold_round.is_none(), "a confirmation of an unestablished leader");
            }
            Role::Following(following) => {
                let serves = following.serves();
                let observer = following.observer;
                let epoch = following.core.as_ref().map(|core| core.epoch());
                assert!(!serves || epoch == Some(self.epochs.current()), "an unjoined epoch");
                assert!(observer || following.logs, "a follower without a log");
                assert!(observer || following.master == following.leader, "a relayed follower");
                assert!(following.observers.is_none() || serves && !observer, "an unfit master");
            }
            Role::Looking(_) => assert!(!self.log.is_reloading(), "a vote during a reload"),
            Role::Draining(_) => {}
        }
    }

    fn check_hold(&self, cx: Cx<'_>) {
        let Some(hold) = &self.hold else {
            let is_served = self.role.sessions().is_some();
            return assert!(is_served || self.connections.is_empty(), "clients without a role");
        };
        assert!(self.failover.is_some(), "a hold without fast failover");
        assert!(hold.since <= cx.now.mono, "a hold from the future");
        assert!(!hold.is_confirmed || self.role_serves(), "a hold confirmed without a leader");
        assert!(!self.may_resume(), "connections are held for no reason");
        if let Some(last) = hold.uncommitted.back() {
            assert!(!self.role_serves(), "an established leader has left transactions undecided");
            assert_eq!(
                last.header().zxid,
                self.log.last_zxid(),
                "the hold lacks the end of the log"
            );
        }
    }
}
