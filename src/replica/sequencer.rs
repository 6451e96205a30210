//! What a standalone server and a leader have in common: they decide what each request becomes.
//! Java: `PrepRequestProcessor` with `SessionTrackerImpl`.

use std::collections::VecDeque;
use std::sync::Arc;

use super::membership::EnsembleView;
use super::{Cx, Leading, Now, Outputs, Replica, ReplicaSettings, Role};
use crate::config::QuorumConfig;
use crate::pipeline::commit::{Origin, Work};
use crate::pipeline::prep::{self, Context, Outcome, Prep, PrepRequest, Prepared};
use crate::session::{Owner, SessionTracker, Sessions, TrackerKind, first_session_id};
use crate::tree::{DataTree, NodeId};
use crate::wire::{Put, TxnRecord, code};

/// Between deletions of containers, at least; ms.
const REAPING_MS: i64 = 100;

/// A transaction, or work that follows it, that is ordered but not yet committed.
struct InFlight {
    zxid: i64,
    work: Work,
}

/// Turns requests into an ordered stream of transactions, and owns the sessions that it checks them
/// against. Invariant: `in_flight` is sorted by zxid, with each transaction before other work of
/// the same zxid.
pub struct Sequencer {
    pub prep: Prep,
    pub sessions: SessionTracker,
    in_flight: VecDeque<InFlight>,
    next_reaping: i64,
    /// Containers and TTL nodes that had served their time when they were looked for.
    reapable: VecDeque<NodeId>,
}

impl Sequencer {
    pub fn standalone(settings: &ReplicaSettings, tree: &DataTree, now: Now) -> Self {
        Self::new(settings, TrackerKind::Standalone, 1, tree.last_zxid(), tree, now)
    }

    /// A leader's, whose first transaction follows `epoch_start`.
    pub fn leader(settings: &ReplicaSettings, epoch_start: i64, tree: &DataTree, now: Now) -> Self {
        let kind = TrackerKind::Leader { local_sessions: settings.local_sessions };
        Self::new(settings, kind, settings.my_id, epoch_start, tree, now)
    }

    fn new(
        settings: &ReplicaSettings,
        kind: TrackerKind,
        server_id: i64,
        last_zxid: i64,
        tree: &DataTree,
        now: Now,
    ) -> Self {
        let first_id = first_session_id(now.wall, server_id);
        let mut sessions =
            SessionTracker::new(kind, tree.sessions(), settings.tick_ms, first_id, now.mono);
        // A fuzzy snapshot without the logs that belong to it may have nodes of sessions that it
        // does not have. They go soon.
        for owner in tree.ephemeral_owners() {
            if !tree.sessions().contains_key(&owner) {
                sessions.track_session(owner, 0, now.mono);
            }
        }
        let prep = Prep::new(settings.prep.clone(), last_zxid, tree);
        let next_reaping = now.mono + settings.container_check_ms;
        let (in_flight, reapable) = (VecDeque::new(), VecDeque::new());
        Self { prep, sessions, in_flight, next_reaping, reapable }
    }

    /// A client brings its session to another server, or back to this one. A local session stays
    /// where it was made.
    pub fn take_over(&mut self, session: i64, timeout_ms: i32, owner: Owner, now: i64) -> bool {
        let may_move = owner == Owner::ThisServer || !self.sessions.is_local(session);
        may_move
            && self.sessions.touch_session(session, timeout_ms, now)
            && self.sessions.set_owner(session, Some(owner)).is_ok()
    }

    /// Queues work that is not a transaction after all that is in flight. Returns it if nothing is.
    fn defer(&mut self, work: Work) -> Option<Work> {
        let Some(last) = self.in_flight.back() else { return Some(work) };
        self.in_flight.push_back(InFlight { zxid: last.zxid, work });
        None
    }

    /// Removes the oldest work in flight if the commit of `zxid` covers it.
    pub(super) fn pop_committed(&mut self, zxid: i64) -> Option<Work> {
        self.in_flight.front().filter(|oldest| oldest.zxid <= zxid)?;
        self.in_flight.pop_front().map(|oldest| oldest.work)
    }

    /// When a transaction that is still in flight was created, wall-clock ms.
    pub(super) fn proposed_at(&self, zxid: i64) -> Option<i64> {
        let first = self.in_flight.partition_point(|f| f.zxid < zxid);
        match &self.in_flight.get(first).filter(|f| f.zxid == zxid)?.work {
            Work::Txn { record, .. } => Some(record.header.time),
            _ => None,
        }
    }

    /// The work that a leader must still apply when it steps down, without any replies.
    pub(super) fn into_uncommitted(self) -> impl Iterator<Item = Work> {
        self.in_flight.into_iter().filter_map(|in_flight| match in_flight.work {
            Work::Txn { record, bytes, .. } => {
                Some(Work::Txn { record, bytes, origin: Origin::Nobody })
            }
            Work::Forget(conn) => Some(Work::Forget(conn)),
            Work::Config { .. }
            | Work::Sync { .. }
            | Work::Refuse { .. }
            | Work::Dismiss { .. }
            | Work::CloseLocal { .. }
            | Work::Read(_) => None,
        })
    }

    /// When the next containers are due for deletion, monotonic ms.
    pub(super) fn next_reaping(&self) -> i64 {
        self.next_reaping
    }

    /// The expired containers and TTL nodes to delete now. All candidates of one scan are returned,
    /// at the configured rate, before the tree is scanned again.
    fn take_reapable(&mut self, settings: &ReplicaSettings, cx: Cx<'_>) -> Vec<NodeId> {
        let now = cx.now.mono;
        if now < self.next_reaping {
            return Vec::new();
        }
        if self.reapable.is_empty() {
            let max_never_used = settings.container_max_never_used_ms;
            self.reapable = cx.db.tree.expired_containers(cx.now.wall, max_never_used);
        }
        let per_minute = settings.container_max_per_minute.max(1);
        let pause = REAPING_MS.max(60_000 / per_minute);
        let count = (per_minute * pause / 60_000).max(1) as usize;
        let batch = self.reapable.drain(..count.min(self.reapable.len())).collect();
        let is_done = self.reapable.is_empty();
        self.next_reaping = now + if is_done { settings.container_check_ms } else { pause };
        batch
    }
}

impl Replica {
    /// Makes a transaction of a request and sends it on its way to log and learners.
    pub(super) fn decide(&mut self, request: PrepRequest<'_>, cx: Cx<'_>, out: &mut Outputs) {
        let (auth, metrics) = (Arc::clone(&self.settings.auth), Arc::clone(&self.metrics));
        let ensemble;
        let (sequencer, ensemble) = match &mut self.role {
            Role::Standalone(sequencer) => (&mut **sequencer, None),
            Role::Leading(leading) => {
                let Leading { core, authority: sequencer, .. } = &mut **leading;
                let Some(sequencer) = sequencer else { return };
                if !core.may_propose() {
                    // Answered by nobody: there is an election in a moment.
                    return;
                }
                ensemble = EnsembleView { membership: &self.membership, leader: core };
                (sequencer, Some(&ensemble as &dyn prep::Ensemble))
            }
            _ => return,
        };
        let mut context = Context {
            tree: &cx.db.tree,
            sessions: &mut sequencer.sessions,
            auth: &auth,
            ensemble,
            time: cx.now.wall,
            now: cx.now.mono,
            metrics: &metrics,
        };
        match (sequencer.prep.prepare(&request, &mut context), request.origin) {
            // Nobody waits for it here.
            (Outcome::Txn(prepared), Origin::Elsewhere { .. }) => {
                self.propose(prepared, Origin::Nobody, cx, out);
            }
            (Outcome::Txn(prepared), origin) => self.propose(prepared, origin, cx, out),
            (Outcome::NoTxn(Err(err)), Origin::Client(to)) => {
                self.in_order(Work::Refuse { to, err })
            }
            // `sync` on the server that orders the writes: due when all in flight is committed.
            (Outcome::NoTxn(Ok(())), Origin::Client(to)) => {
                self.in_order(Work::Sync { to, path: request.body.into() })
            }
            (Outcome::NoTxn(_), _) => {}
        }
    }

    fn propose(&mut self, prepared: Prepared, origin: Origin, cx: Cx<'_>, out: &mut Outputs) {
        let Prepared { header, txn, digest, bytes, reconfig, .. } = prepared;
        let reconfig: Option<Arc<QuorumConfig>> = reconfig.map(Arc::from);
        if let Some(config) = &reconfig {
            self.see_config(Arc::clone(config), cx, out);
        }
        let zxid = header.zxid;
        let record = TxnRecord { header, txn, digest };
        let work = Work::Txn { record, bytes: Arc::clone(&bytes), origin };
        if let Some(sequencer) = self.role.sequencer() {
            sequencer.in_flight.push_back(InFlight { zxid, work });
        }
        self.append(zxid, Arc::clone(&bytes), out);
        if let Role::Leading(leading) = &mut self.role {
            self.metrics.proposal_count.add(1);
            self.metrics.proposal_sizes.set(bytes.len());
            leading.core.set_behind(self.log.is_behind());
            leading.core.propose(zxid, bytes, &mut leading.out);
            if let Some(config) = reconfig {
                leading.core.reconfigure(config);
            }
        }
    }

    /// Gives work that is no transaction its place behind all that is in flight.
    pub(super) fn in_order(&mut self, work: Work) {
        match self.role.sequencer() {
            Some(sequencer) => self.commits.extend(sequencer.defer(work)),
            None => self.commits.push(work),
        }
    }

    /// Closes the sessions whose time is up.
    pub(super) fn expire_sessions(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        let sessions = self.role.sessions_mut();
        for session in sessions.map_or_else(Vec::new, |s| s.expire(cx.now.mono)) {
            if self.is_local_session(session) {
                self.expire_local(session, out);
                continue;
            }
            log::info!("Expiring session {session:#x}, timeout exceeded");
            self.metrics.stale_sessions_expired.add(1);
            let close = PrepRequest::own(session, code::CLOSE_SESSION, &[]);
            self.decide(close, cx, out);
        }
    }

    /// Deletes expired containers and TTL nodes in small batches, so that other writes interleave.
    pub(super) fn reap_containers(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        let Some(sequencer) = self.role.sequencer() else { return };
        let max_never_used = self.settings.container_max_never_used_ms;
        for id in sequencer.take_reapable(&self.settings, cx) {
            let Some(path) = cx.db.tree.expired_container(id, cx.now.wall, max_never_used) else {
                continue;
            };
            log::info!("Attempting to delete candidate container: {path}");
            let mut body = Vec::new();
            body.put_str(&path);
            let delete = PrepRequest::own(0, code::DELETE_CONTAINER, &body);
            self.decide(delete, cx, out);
        }
    }
}
