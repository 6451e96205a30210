//! How a standalone server or a leader proposes transactions: for requests, expired sessions and
//! expired containers.

use std::sync::Arc;

use crate::config::QuorumConfig;
use crate::pipeline::commit::{Origin, Work};
use crate::pipeline::prep::{self, Context, Outcome, Prep, PrepRequest, Prepared};
use crate::replica::membership::EnsembleView;
use crate::replica::{Cx, Outputs, Replica, Role};
use crate::wire::{Put, code};

/// More expired sessions make the next tick due at once, so that requests interleave with them.
const EXPIRIES_PER_TICK: usize = 64;

impl Replica {
    /// Turns a request into a transaction, and sends that to the log and the learners.
    pub(in crate::replica) fn propose_request(
        &mut self,
        request: PrepRequest<'_>,
        cx: Cx<'_>,
        out: &mut Outputs,
    ) {
        let Some(outcome) = self.with_prep(cx, |prep, context| prep.prepare(&request, context))
        else {
            return;
        };
        match (outcome, request.origin) {
            // No local client waits for the reply.
            (Outcome::Txn(prepared), Origin::Elsewhere { .. }) => {
                self.propose(prepared, Origin::Nobody, cx, out);
            }
            (Outcome::Txn(prepared), origin) => self.propose(prepared, origin, cx, out),
            (Outcome::NoTxn(Err(err)), Origin::Client(to)) => {
                self.queue_after_proposals(request.session, Work::Refuse { to, err }, 0);
            }
            // A local `sync` completes when all outstanding proposals are committed, and a quorum
            // has confirmed this leader.
            (Outcome::NoTxn(Ok(())), Origin::Client(to)) => {
                let round = match &mut self.role {
                    Role::Leading(leading) => leading.core.request_confirmation(&mut leading.out),
                    _ => 0,
                };
                self.queue_after_proposals(
                    request.session,
                    Work::Sync { to, path: request.body.into() },
                    round,
                );
            }
            (Outcome::NoTxn(_), _) => {}
        }
    }

    /// Logs that a session moves to a new connection.
    pub(in crate::replica) fn record_move(&mut self, session: i64, cx: Cx<'_>, out: &mut Outputs) {
        if let Some(txn) = self.with_prep(cx, |prep, context| prep.record_move(session, context)) {
            self.propose(txn, Origin::Nobody, cx, out);
        }
    }

    /// Runs the prep stage. `None` if this server cannot propose: a change of leader is imminent.
    fn with_prep<T>(
        &mut self,
        cx: Cx<'_>,
        run: impl FnOnce(&mut Prep, &mut Context<'_>) -> T,
    ) -> Option<T> {
        let ensemble;
        let (sequencer, ensemble) = match &mut self.role {
            Role::Standalone(sequencer) => (&mut **sequencer, None),
            Role::Leading(leading) if leading.may_propose() => {
                ensemble = EnsembleView { membership: &self.membership, leader: &leading.core };
                (leading.authority.as_mut()?, Some(&ensemble as &dyn prep::Ensemble))
            }
            _ => return None,
        };
        let mut context = Context {
            tree: &cx.db.tree,
            sessions: &mut sequencer.sessions,
            auth: &self.settings.auth,
            ensemble,
            time: cx.now.wall,
            now: cx.now.mono,
            metrics: &self.metrics,
        };
        Some(run(&mut sequencer.prep, &mut context))
    }

    fn propose(&mut self, prepared: Prepared, origin: Origin, cx: Cx<'_>, out: &mut Outputs) {
        let Prepared { txn, reconfig, .. } = prepared;
        let (header, bytes) = (txn.header(), Arc::clone(txn.bytes()));
        let reconfig: Option<Arc<QuorumConfig>> = reconfig.map(Arc::from);
        if let Some(config) = &reconfig {
            self.recovery.proposing(config);
            self.see_config(Arc::clone(config), cx, out);
        }
        let (zxid, session) = (header.zxid, header.client_id);
        let is_close = header.op == code::CLOSE_SESSION;
        if let Some(sequencer) = self.role.sequencer() {
            sequencer.untimed_closes += i64::from(is_close);
            sequencer.push_proposal(zxid, session, Work::Txn { txn, origin });
        }
        if !matches!(self.role, Role::Leading(_)) {
            return self.append(zxid, bytes, out);
        }
        self.append(zxid, Arc::clone(&bytes), out);
        self.metrics.proposal_count.add(1);
        self.metrics.proposal_sizes.set(bytes.len());
        let leading = self.role.leading();
        leading.core.set_behind(self.log.is_behind());
        leading.core.propose(zxid, bytes, &mut leading.out);
        if let Some(config) = reconfig {
            leading.core.reconfigure(config);
        }
    }

    /// Queues work that is not a transaction after all outstanding proposals and `round`.
    pub(super) fn queue_after_proposals(&mut self, session: i64, work: Work, round: i64) {
        match self.role.sequencer() {
            Some(sequencer) => self.commits.extend(sequencer.defer(session, work, round)),
            None => self.commits.push(work),
        }
    }

    /// Attributes the duration of a batch to the session closes that it prepared. The caller
    /// measures it, since the replica has no clock; other requests add only microseconds each.
    pub(in crate::replica) fn time_session_closes(&mut self, batch_ms: i64) {
        let closes = self.role.sequencer().map_or(0, |s| std::mem::take(&mut s.untimed_closes));
        self.metrics.close_session_prep_time.add_shared(batch_ms, closes);
    }

    /// Closes expired sessions.
    pub(in crate::replica) fn expire_sessions(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        let due = self.sessions_due_until().min(cx.now.mono);
        let tables = self.role.sessions_mut().into_iter().flat_map(|s| s.tables_mut()).flatten();
        let expired = tables.flat_map(|table| {
            let ids = table.expire_at_most(due, EXPIRIES_PER_TICK);
            ids.into_iter().map(|id| (id, table.negotiated_timeout(id)))
        });
        for (session, timeout) in expired.collect::<Vec<_>>() {
            if self.is_local_session(session) {
                self.expire_local(session, timeout, out);
                continue;
            }
            log::info!("Expiring session {session:#x}, timeout of {timeout}ms exceeded");
            self.metrics.stale_sessions_expired.add(1);
            let close = PrepRequest::own(session, code::CLOSE_SESSION, &[]);
            self.propose_request(close, cx, out);
        }
    }

    /// Deletes expired containers and TTL nodes in small batches, so that other writes interleave.
    pub(in crate::replica) fn reap_containers(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        let Some(sequencer) = self.role.sequencer() else { return };
        let max_never_used = self.settings.container_max_never_used_ms;
        for id in sequencer.take_reapable(&self.settings, cx) {
            let Some(path) = cx.db.tree.expired_container(id, cx.now.wall, max_never_used) else {
                continue;
            };
            // The deletion would follow a write that the tree does not show yet, and that may have
            // renewed or replaced the znode (ZOOKEEPER-5129). The next scan judges the result.
            if self
                .role
                .sequencer()
                .is_none_or(|it| it.prep.has_outstanding_change(&cx.db.tree, &path))
            {
                continue;
            }
            log::info!("Attempting to delete candidate container: {path}");
            let mut body = Vec::new();
            body.put_str(&path);
            let delete = PrepRequest::own(0, code::DELETE_CONTAINER, &body);
            self.propose_request(delete, cx, out);
        }
    }
}
