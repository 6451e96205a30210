//! Connects `quorum/connectivity.rs` to roles and elections. A timeout ends a role only if some
//! server can lead, and elections pass over the servers that cannot.

use std::collections::BTreeSet;

use crate::quorum::connectivity::LocalState;
use crate::quorum::deadlines::snapshot_timeout;
use crate::replica::failover::Failover;
use crate::replica::{Cx, Leading, Outputs, Replica, Role};
use crate::session::lease::LEASE_MS;
use crate::wire::data_report::Condition;
use crate::wire::election::{Abstention, Notification, ServerState};
use crate::wire::peer_status::{PeerStatus, Phase, SyncStatus};

impl Replica {
    /// Call after each batch.
    pub(in crate::replica) fn update_election_cost(&mut self) {
        // An election costs more during a reconfiguration: if that survives it, all held
        // connections are closed.
        let drops_clients =
            self.membership.is_changing_in(self.epochs.current()) && self.role_serves();
        let Some(Failover { timeouts, disk, connectivity, .. }) = &mut self.failover else {
            return;
        };
        disk.observe(self.log.current_write(), timeouts.running());
        let least = if drops_clients { timeouts.max_assumed_cost() } else { 0 };
        let of_snapshot = snapshot_timeout(connectivity.snapshot_restarts(timeouts));
        let cost = disk.election_cost(timeouts).max(least).max(of_snapshot);
        let cost = if cost > 0 && self.has_fast_failover() { cost } else { 0 };
        if let Some(failover) = &mut self.failover {
            failover.timeouts.set_election_cost(cost);
        }
    }

    /// Whether the role has timed out and its lease has expired. This server then keeps its role,
    /// but rejects new clients.
    pub(crate) fn is_partitioned(&self, cx: Cx<'_>) -> bool {
        self.has_lost_lease(cx) && self.suspicion().is_some()
    }

    fn has_lost_lease(&self, cx: Cx<'_>) -> bool {
        self.lease().is_some_and(|at| cx.now.mono - at >= LEASE_MS)
    }

    fn is_disk_hung(&self) -> bool {
        self.failover.as_ref().is_some_and(|Failover { timeouts, disk, .. }| {
            disk.wait(self.log.current_write(), timeouts.running()) >= disk.timeout(timeouts)
        }) && self.has_fast_failover()
    }

    /// Why this server's established role has timed out, if it has.
    fn suspicion(&self) -> Option<String> {
        let failover @ Failover { timeouts, connectivity, .. } = self.failover.as_ref()?;
        self.lease()?;
        match &self.role {
            Role::Leading(leading) => {
                let core = &leading.core;
                let now = timeouts.clock().now;
                let is_lost = |link| {
                    // A follower that is still syncing sends its status instead of heartbeats.
                    let is_syncing = !leading.monitor.covers(link, timeouts);
                    let has_failed = |sid| {
                        connectivity.reports_hung_disk(sid, timeouts)
                            || is_syncing && !connectivity.hears(sid, timeouts)
                            || self.has_stalled_sync(sid, leading, failover)
                    };
                    leading.monitor.has_timed_out(link, timeouts)
                        || core.sid_of(link).is_some_and(has_failed) && self.has_fast_failover()
                };
                let reason = "Not sufficient followers synced: no heartbeats from a quorum of \
                              servers whose disks respond";
                (!core.has_quorum_without(now, is_lost, !self.is_disk_hung()))
                    .then(|| reason.into())
            }
            Role::Following(f) => match f.heartbeats.master_monitor()?.timed_out(timeouts) {
                Some(silence) => Some(format!("heartbeat timeout: no packet for {silence} ms")),
                None => (connectivity.reports_no_quorum(f.leader, timeouts)
                    || self.infers_no_quorum())
                .then(|| "it receives no heartbeats from a quorum".into()),
            },
            _ => None,
        }
    }

    /// Whether this follower concludes from an old lease that its leader has no quorum. It does so
    /// only without an election connection, on which the leader would report that, because a lease
    /// also ages in a pause of all servers.
    fn infers_no_quorum(&self) -> bool {
        let (Role::Following(f), Some(failover)) = (&self.role, &self.failover) else {
            return false;
        };
        f.heartbeats.master_monitor().is_some_and(|m| m.reports_old_lease(&failover.timeouts))
            && self.election.unreachable().iter().any(|(sid, _)| *sid == f.leader)
    }

    /// Whether this leader should stop counting a follower whose sync has stalled. The follower's
    /// status shows that it runs, but not that its link works. It is still counted if there is no
    /// other candidate, since an election would only restart the same sync.
    fn has_stalled_sync(&self, sid: i64, leading: &Leading, failover: &Failover) -> bool {
        let Failover { connectivity, timeouts, .. } = failover;
        let has_stalled = |at| connectivity.reports_stalled_sync(sid, self.now - at, timeouts);
        // A follower that serves is a candidate too, but says so only once it suspects this leader.
        leading.core.awaited_since(sid).is_some_and(has_stalled)
            && (connectivity.reports_other_candidate(timeouts)
                || self.responsive_voters().iter().any(|(voter, _)| *voter != sid))
    }

    fn sync_status(&mut self) -> SyncStatus {
        let (Role::Following(following), Some(failover)) = (&mut self.role, &self.failover) else {
            return SyncStatus::default();
        };
        let now = failover.timeouts.running();
        // The link is not read while the log is behind.
        match following.core.as_ref().filter(|it| it.needs_bytes() && !self.log.is_behind()) {
            Some(core) => SyncStatus {
                wait: following.heartbeats.measure_wait(now),
                restarts: self.sync.snapshot_restarts(core),
            },
            None => {
                following.heartbeats.end_wait();
                SyncStatus::default()
            }
        }
    }

    fn update_connectivity(&mut self, cx: Cx<'_>) {
        let my_id = self.settings.my_id;
        let verifier = self.membership.verifier();
        let (leader, is_alone) = match &self.role {
            Role::Leading(leading) => (Some(my_id), leading.core.is_alone()),
            Role::Following(following) => (Some(following.leader), false),
            _ => (None, false),
        };
        let phase = match self.suspicion() {
            Some(_) => Phase::Suspecting,
            None if self.role_serves() => Phase::Serving,
            None => Phase::Electing,
        };
        let sync = self.sync_status();
        let log = self.own_candidacy(cx);
        let is_eligible = verifier.may_lead(my_id) && !is_alone && !self.abstains(cx);
        let Some(Failover { timeouts, connectivity, disk, .. }) = &mut self.failover else {
            return;
        };
        let disk_wait = disk.wait(self.log.current_write(), timeouts.running());
        let disk_timeout = disk.timeout(timeouts);
        let local = LocalState { phase, leader, is_eligible, disk_wait, disk_timeout, log, sync };
        timeouts.set_round_trip(connectivity.round_trip(&verifier, timeouts));
        connectivity.update(local, &verifier, timeouts);
    }

    fn abstains(&self, cx: Cx<'_>) -> bool {
        self.recovery.abstains(&self.membership.verifier())
            || self.divergence.abstention(cx.now.mono).is_some()
    }

    /// The status in the next vote for server `to`. A legacy server gets none.
    pub(super) fn next_status_for(&mut self, to: i64, cx: Cx<'_>) -> Option<PeerStatus> {
        self.failover.as_ref()?;
        self.update_connectivity(cx);
        let has_fast_failover = self.has_fast_failover();
        let is_shunned = self.divergence.shunned(cx.now.mono).contains_key(&to);
        let failover = self.failover.as_mut().filter(|failover| !failover.is_legacy(to))?;
        let mut status = failover.connectivity.next_status(to, &failover.timeouts);
        // With a legacy voter, this server uses no exclusion. A peer that has not heard of that
        // voter yet still does, and must not exclude this server.
        status.can_lead |= !has_fast_failover && status.phase != Phase::Serving;
        status.yields &= has_fast_failover;
        status.wants_reply &= has_fast_failover;
        // A shunned server must not count on this vote, or a better one would yield to it.
        if is_shunned {
            status.log = Abstention::Total.vote();
        }
        Some(status)
    }

    /// Processes the status in a vote, before the vote is counted.
    pub(super) fn on_status(
        &mut self,
        (from, vote): (i64, &Notification),
        status: PeerStatus,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        let Some(failover) = &mut self.failover else { return };
        let voters = self.election.compare_voters(vote);
        failover.connectivity.receive(from, status, voters, &failover.timeouts);
        if status.wants_reply {
            self.with_election(cx, out, |election, _, out| election.repeat_to(from, out));
        }
        self.review_connectivity(cx, out);
        if !self.has_fast_failover() {
            return;
        }
        if matches!(&self.role, Role::Following(f) if !f.serves())
            && self.election.has_withdrawn(from, vote)
        {
            self.leave("it has given up its candidacy", out);
        } else if matches!(self.role, Role::Leading(_))
            && self.has_lost_lease(cx)
            && vote.peer_epoch > self.epochs.accepted()
            && vote.state == ServerState::Looking
            && self.membership.verifier().is_voter(from)
        {
            // Waiting for the timeout could take up to `syncLimit`, since replies that a partition
            // has delayed raise the measured latency.
            self.leave("Not sufficient followers synced: a later epoch has begun", out);
        } else if vote.state == ServerState::Leading
            && self.failover.as_ref().is_some_and(|f| f.connectivity.can_lead(from, &f.timeouts))
            // A server that is not intact, or abstains, may lose its data to the leader that it
            // follows, so it needs a quorum's votes.
            && self.recovery.is(Condition::Intact)
            && !self.abstains(cx)
        {
            let is_established =
                status.phase == Phase::Serving && vote.peer_epoch >= self.epochs.accepted();
            self.with_election(cx, out, |election, _, out| {
                election.follow_unconfirmed(from, vote, is_established, out);
            });
        }
    }

    /// Sends the status if it is due, ends a role that has failed, and updates the candidates.
    pub(in crate::replica) fn review_connectivity(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        if self.failover.is_none() {
            return;
        }
        self.update_connectivity(cx);
        let has_fast_failover = self.has_fast_failover();
        let Some(Failover { timeouts, connectivity, .. }) = &mut self.failover else { return };
        let is_due = connectivity.take_broadcast(timeouts) && has_fast_failover;
        let mut excluded = BTreeSet::new();
        if has_fast_failover && connectivity.is_viable() {
            excluded = self.membership.verifier().voters();
            excluded.insert(self.settings.my_id);
            excluded.retain(|sid| connectivity.is_excluded(*sid, timeouts));
        }
        let my_id = self.settings.my_id;
        if excluded.contains(&my_id) && connectivity.has_hung_disk(my_id) {
            // Joining an epoch needs the disk, so the clients are served sooner elsewhere.
            self.release_global_sessions("the disk does not respond", cx, out);
        }
        if is_due {
            self.with_election(cx, out, |election, _, out| election.repeat_to_connected(out));
        }
        if let Some(reason) = self.failure(&excluded).filter(|_| has_fast_failover)
            && self.role.leaving().is_some_and(|leaving| leaving.is_none())
        {
            if self.role_serves()
                && let Some(failover) = &mut self.failover
            {
                failover.timeouts.record_expiry();
            }
            self.leave(&reason, out);
        }
        self.with_election(cx, out, |election, now, out| {
            election.set_votes_repeated(has_fast_failover);
            election.exclude(excluded, now, out);
        });
    }

    /// Why the role should end in favour of a server that can lead.
    fn failure(&self, excluded: &BTreeSet<i64>) -> Option<String> {
        let failover @ Failover { timeouts, connectivity, .. } = self.failover.as_ref()?;
        let has_failed = match &self.role {
            _ if !connectivity.is_viable() || self.keeps_link_for_local_sessions() => false,
            _ if self.role_serves() => return self.suspicion(),
            Role::Following(following) => excluded.contains(&following.leader),
            Role::Leading(leading) => {
                let is_lost = |sid| {
                    connectivity.is_unresponsive(sid, timeouts)
                        || self.has_stalled_sync(sid, leading, failover)
                };
                excluded.contains(&self.settings.my_id)
                    || !leading.core.has_support_without(is_lost)
            }
            _ => false,
        };
        let reason = "election timeout: the new leader, its disk or its quorum is unresponsive";
        has_failed.then(|| reason.into())
    }

    /// Whether a follower keeps a silent link although it has timed out. A local session ends with
    /// its connection, which may not outlast the setup of a new link. So while the leader has a
    /// quorum, the link gets `syncLimit`, as in Java.
    fn keeps_link_for_local_sessions(&self) -> bool {
        let (Role::Following(f), Some(failover)) = (&self.role, &self.failover) else {
            return false;
        };
        self.settings.local_sessions
            && failover.connectivity.leads_quorum(f.leader, &failover.timeouts)
    }

    /// When [`Replica::review_connectivity`] is due.
    pub(in crate::replica) fn connectivity_deadline(&self) -> Option<i64> {
        let Failover { timeouts, connectivity, .. } = self.failover.as_ref()?;
        let has_changed = match connectivity.phase() {
            Phase::Serving => !self.role_serves() || self.infers_no_quorum(),
            Phase::Suspecting => !self.role_serves(),
            Phase::Electing => self.role_serves(),
        };
        let has_changed = has_changed || !connectivity.had_hung_disk() && self.is_disk_hung();
        if has_changed { Some(0) } else { connectivity.next_broadcast(timeouts) }
    }
}
