//! The node whose data are not its leader's: carries out what [`Divergence`] finds right, and tells
//! people what happened and what they can do.
//!
//! [`Divergence`]: crate::quorum::divergence::Divergence

use super::{Cx, Draining, Now, Outputs, Replica, Role};
use crate::quorum::divergence::{Leadership, Remedy};
use crate::tree::{DataTree, Descent};
use crate::wire::data_report::Condition;
use crate::wire::quorum::TreeState;
use crate::wire::{TxnDigest, epoch_of, time_of};

/// How long a server that stays out waits until it looks whether there is another leader, ms.
const OUT_MS: i64 = 10_000;

impl Replica {
    /// Under whom this server learns.
    fn under(&self) -> Option<Leadership> {
        let Role::Following(following) = &self.role else { return None };
        let epoch = following.core.as_ref()?.epoch();
        Some(Leadership { leader: following.leader, epoch })
    }

    /// Whether others followed this leader when this server found it: their votes have its epoch.
    fn is_established(&self, under: Leadership) -> bool {
        matches!(&self.role, Role::Following(following) if following.voted_epoch == under.epoch)
    }

    /// Whether the operator has chosen this leader's history with `ironkeeper recover`.
    fn is_chosen(&self, under: Leadership) -> bool {
        self.recovery.condition_of(under.leader) == Some(Condition::LossAccepted)
    }

    /// Whether the leader's history takes precedence where the two have diverged.
    fn prevails(&self, under: Leadership) -> bool {
        self.is_established(under) || self.is_chosen(under) || self.recovery.is_recovering()
    }

    /// The leader has told which tree it has at some zxid: compares it with the one that was here
    /// then, or will be. Transactions that follow have their own digests.
    pub(super) fn compare_with_leader(&mut self, tree: &DataTree, now: Now, out: &mut Outputs) {
        let Role::Following(following) = &mut self.role else { return };
        let last = tree.last_zxid();
        let reached = |state: &mut TreeState| state.zxid <= last;
        let Some(TreeState { zxid, digest }) = following.expected.take_if(reached) else { return };
        let ours = match tree.known_digest() {
            Some(d) if zxid == last => Some(TxnDigest { version: d.version, digest: d.digest }),
            _ => self.commits.recent().digest_at(zxid).filter(|_| tree.trusts_logged_digest(zxid)),
        };
        following.may_truncate |= ours == Some(digest);
        match ours {
            Some(ours) if ours == digest => self.divergence.agrees(),
            Some(ours) if ours.version == digest.version => self.on_difference(tree, now, out),
            _ => {}
        }
    }

    /// The digest here is not the one that the leader has at the same zxid.
    pub(super) fn on_difference(&mut self, tree: &DataTree, now: Now, out: &mut Outputs) {
        let Some(under) = self.under().filter(|u| !self.divergence.cannot_compare(*u)) else {
            return;
        };
        let leader = under.leader;
        let remedy = if tree.digest_is_conclusive() {
            // The first mismatch may be in memory only.
            let has_quorum = self.prevails(under) && self.divergence.has_differed_from(leader);
            self.divergence.differs(under, has_quorum, now.mono)
        } else if self.divergence.may_differ(under) {
            self.sync.require_snapshot();
            return self.step_down("digests cannot be compared: requesting a snapshot", out);
        } else {
            Remedy::GoOn
        };
        match remedy {
            Remedy::LookElsewhere => {
                if let Role::Following(following) = &mut self.role {
                    following.doubts_memory = true;
                }
                self.step_down(&unresolved_divergence(leader), out);
            }
            Remedy::TakeOver => {
                self.mark_damaged();
                self.step_down(&format!("Data diverged from server {leader}: resyncing"), out);
            }
            Remedy::GoOn => log::warn!(
                "Digests are not matching even after a snapshot from server {leader}; they are not \
                 compared for the rest of epoch {:#x}. A Java server computes other digests for \
                 non-ASCII paths unless it runs with LC_ALL=C.UTF-8",
                under.epoch
            ),
        }
    }

    /// Whether a tree that the leader has sent may take the place of the one here. If not, this
    /// server has left.
    pub(super) fn may_install(&mut self, theirs: &DataTree, cx: Cx<'_>, out: &mut Outputs) -> bool {
        let is_rolled_back =
            self.sets_history_aside() || theirs.last_zxid() < self.snapshots.newest();
        let refusal = if !self.sets_history_aside()
            && let Some(reason) = self.speaks_against(theirs, cx)
        {
            reason
        } else if is_rolled_back && self.snapshots.is_running() {
            // It would appear among the leader's files.
            "a snapshot of what is here is still being written".into()
        } else {
            return true;
        };
        self.step_down(&refusal, out);
        false
    }

    /// Why a tree that the leader has sent may not take the place of the one here: it cannot be a
    /// later state of it, and nobody has judged that yet.
    fn speaks_against(&mut self, theirs: &DataTree, cx: Cx<'_>) -> Option<String> {
        let (under, ours, now) = (self.under()?, &cx.db.tree, cx.now.mono);
        let leader = under.leader;
        // A leader syncs only after a quorum has acknowledged its epoch.
        if matches!(&self.role, Role::Following(following) if following.is_forgotten) {
            self.divergence.forgotten_by(under);
        }
        let descent = match self.divergence.is_forgotten_by(under) {
            true => Descent::Impossible,
            false => ours.descent_of(theirs),
        };
        match descent {
            Descent::Possible => None,
            // Each transaction of a standalone server was acknowledged to somebody.
            _ if epoch_of(self.log.last_zxid()) == 0 && self.epochs.current() == 0 => {
                if theirs.node_count() < ours.node_count() {
                    self.divergence.stay_out_of(under, now);
                    return Some(format!("server {leader} has nothing of what is here"));
                }
                self.divergence.differs(under, true, now);
                None
            }
            Descent::NothingLeft => None,
            Descent::Impossible => {
                let remedy = self.divergence.differs(under, self.prevails(under), now);
                (remedy == Remedy::LookElsewhere).then(|| unresolved_divergence(leader))
            }
        }
    }

    /// Whether the files here are kept when a leader's snapshot takes their place.
    pub(super) fn sets_history_aside(&self) -> bool {
        let is_overruled =
            self.log.last_zxid() > 0 && self.under().is_some_and(|u| self.is_chosen(u));
        is_overruled || self.divergence.takes_over() || self.recovery.is(Condition::Damaged)
    }

    /// What is here gives way to what the leader has sent: says so.
    pub(super) fn tell_of_take_over(&self, theirs: &DataTree, cx: Cx<'_>) {
        let Some(Leadership { leader, epoch }) = self.under() else { return };
        let action = format!(
            "Resyncing from server {leader}, which has {} znodes in epoch {epoch:#x}. The old \
             files are kept in {}/set-aside.*",
            theirs.node_count(),
            self.settings.data_dir
        );
        match self.divergence.takes_over() {
            true => {
                log::error!("Data diverged: this server has {}. {action}", self.what_is_here(cx))
            }
            false => log::warn!("{action}"),
        }
    }

    pub(super) fn on_snapshot_accepted(&mut self) {
        if let (Some(under), Role::Following(following)) = (self.under(), &mut self.role) {
            following.has_snapshot = true;
            self.divergence.snapshot_installed(under);
        }
    }

    /// The leader does not know of an epoch that is logged here.
    pub(super) fn on_unknown_to_leader(&mut self, forgotten: bool, now: Now) {
        let patience = self.settings.tick_ms * self.settings.sync_limit;
        let Some(under) = self.under() else { return };
        if self.is_established(under) && self.recovery.is(Condition::LossAccepted) {
            // With the epochs that it has skipped, it would win the next election.
            log::error!(
                "Recovery order revoked: server {} leads a quorum that has not lost its data. This \
                 server resyncs; writes that it took alone are kept in {}/set-aside.*",
                under.leader,
                self.settings.data_dir
            );
            self.mark_damaged();
        } else if self.is_established(under) {
            self.divergence.unknown_to(under, now.mono, patience);
            if forgotten {
                self.divergence.forgotten_by(under);
            }
        } else if let Role::Following(following) = &mut self.role {
            following.is_forgotten = forgotten;
        }
    }

    /// The leader knows each epoch that is logged here, by its numbers.
    pub(super) fn on_known_to_leader(&mut self, epoch_before: i64, out: &mut Outputs) {
        if self.under().is_some_and(|under| self.divergence.comes_after(epoch_before, under)) {
            self.mark_damaged();
            self.step_down("the leader's data come from those who had forgotten an epoch", out);
        }
    }

    /// Whether this server stays out of a leadership that it has found; then it looks again later.
    pub(super) fn stays_out(&mut self, leader: i64, epoch: i64, cx: Cx<'_>) -> bool {
        if !self.divergence.stays_out_of(Leadership { leader, epoch }) {
            return false;
        }
        if self.divergence.must_say_so(cx.now.mono) {
            log::error!(
                "This server stays out, and nothing here is changed: it has {}, and epochs up to \
                 {:#x}. Server {leader} leads in epoch {epoch:#x} with a majority that has never \
                 heard of them. Either the others have lost their data, or this disk is another \
                 ensemble's. To take what the others have: stop this server, move {}/version-2 \
                 away, start it. To keep what is here: stop all, move version-2 away on the \
                 others, run 'ironkeeper recover CONFIG' here, and start this server first",
                self.what_is_here(cx),
                self.epochs.current(),
                self.settings.data_dir
            );
        }
        let looks_at = Some(cx.now.mono + OUT_MS);
        self.role = Role::Draining(Draining { looks_at, ..Draining::default() });
        true
    }

    fn what_is_here(&self, cx: Cx<'_>) -> String {
        let ring = self.commits.recent();
        let last = ring.from(ring.len().saturating_sub(1)).next();
        let written = last.and_then(|txn| time_of(&txn.bytes));
        let age = written.map_or(String::new(), |at| format!(" of {} ago", span(cx.now.wall - at)));
        let nodes = cx.db.tree.node_count();
        format!("{nodes} nodes, and transactions up to {:#x}{age}", self.log.last_zxid())
    }
}

fn unresolved_divergence(leader: i64) -> String {
    format!(
        "Data diverged from server {leader}: waiting for a quorum to agree on one history. If this \
         repeats, start the members that are down, or run 'ironkeeper recover CONFIG' on the \
         server whose data is right"
    )
}

/// A time in ms as people say it.
fn span(ms: i64) -> String {
    let seconds = ms.max(0) / 1_000;
    match seconds {
        0..120 => format!("{seconds} seconds"),
        120..7_200 => format!("{} minutes", seconds / 60),
        7_200..172_800 => format!("{} hours", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::span;

    #[test]
    fn times_are_told_as_people_do() {
        let told = [1_000, 119_999, 120_000, 7_200_000, 200_000_000].map(span);
        assert_eq!(told, ["1 seconds", "119 seconds", "2 minutes", "2 hours", "2 days"]);
    }
}
