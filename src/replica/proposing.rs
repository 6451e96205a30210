//! How a standalone server or a leader proposes transactions: for requests, expired sessions and
//! expired containers.

use std::sync::Arc;

use super::membership::EnsembleView;
use super::{Cx, Leading, Outputs, Replica, Role};
use crate::config::QuorumConfig;
use crate::pipeline::commit::{Origin, Work};
use crate::pipeline::prep::{self, Context, Outcome, PrepRequest, Prepared};
use crate::wire::{Put, TxnRecord, code};

impl Replica {
    /// Turns a request into a transaction, and sends that to the log and the learners.
    pub(super) fn decide(&mut self, request: PrepRequest<'_>, cx: Cx<'_>, out: &mut Outputs) {
        let (auth, metrics) = (Arc::clone(&self.settings.auth), Arc::clone(&self.metrics));
        let ensemble;
        let (sequencer, ensemble) = match &mut self.role {
            Role::Standalone(sequencer) => (&mut **sequencer, None),
            Role::Leading(leading) => {
                let Leading { core, authority: sequencer, .. } = &mut **leading;
                let Some(sequencer) = sequencer else { return };
                if !core.may_propose() {
                    // No reply: an election is imminent.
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
            // No local client waits for the reply.
            (Outcome::Txn(prepared), Origin::Elsewhere { .. }) => {
                self.propose(prepared, Origin::Nobody, cx, out);
            }
            (Outcome::Txn(prepared), origin) => self.propose(prepared, origin, cx, out),
            (Outcome::NoTxn(Err(err)), Origin::Client(to)) => {
                self.in_order(Work::Refuse { to, err })
            }
            // A local `sync` completes when all outstanding proposals are committed.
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
            sequencer.push_proposal(zxid, work);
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

    /// Queues work that is not a transaction after all outstanding proposals.
    pub(super) fn in_order(&mut self, work: Work) {
        match self.role.sequencer() {
            Some(sequencer) => self.commits.extend(sequencer.defer(work)),
            None => self.commits.push(work),
        }
    }

    /// Closes expired sessions.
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
