//! Confirms that this server still leads before it answers a `sync`, so that `sync` followed by a
//! read is linearizable. A deposed leader would otherwise answer from its stale history.
//!
//! A *round* is a PING whose zxid is the negated round number. Java followers echo that zxid too.
//! One round is in flight at a time, and covers every request that arrived before it was sent. The
//! commit of a later proposal confirms a request just as well.
//!
//! An oracle (`oraclePath`) lets only one of two voters lead alone at a time, so its yes confirms a
//! round too. It must be read after the round was sent: an earlier yes may predate another leader.

use std::collections::{BTreeSet, VecDeque};

use super::{LeaderCore, LeaderOutput, Learner, LinkId, Stage, broadcast, learners};
use crate::quorum::verifier::QuorumVerifier;
use crate::wire::Record;
use crate::wire::quorum::{QuorumPacket, Revalidated, packet};

/// The numbers are those of rounds. Invariants: `confirmed <= sent <= wanted <= sent + 1`, and
/// `replies` is sorted by zxid.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    wanted: i64,
    sent: i64,
    confirmed: i64,
    /// The last round for which the oracle was asked, and the last one that it has confirmed.
    oracle_asked: i64,
    oracle_confirmed: i64,
    replies: VecDeque<PendingReply>,
}

/// A reply to a learner that waits for the commit of `zxid`, and for `round`.
#[derive(Debug)]
struct PendingReply {
    zxid: i64,
    round: i64,
    /// A round that releases the reply even without that commit.
    sufficient_round: Option<i64>,
    link: LinkId,
    packet: QuorumPacket,
}

impl Confirmations {
    pub fn pending_syncs(&self) -> usize {
        self.replies.iter().filter(|reply| reply.packet.kind == packet::SYNC).count()
    }

    pub fn remove_link(&mut self, link: LinkId) {
        self.replies.retain(|reply| reply.link != link);
    }

    /// The first commit that a reply waits for; `i64::MAX` if none waits.
    pub fn next_awaited(&self) -> i64 {
        self.replies.front().map_or(i64::MAX, |reply| reply.zxid)
    }

    /// The PING of the round in flight.
    pub fn ping(&self) -> Option<QuorumPacket> {
        (self.confirmed < self.sent).then(|| QuorumPacket::bare(packet::PING, -self.sent))
    }

    /// Sends the replies that are due once everything up to `committed` is committed. A reply goes
    /// before the commit that follows it: a learner must not let a read see writes that its client
    /// sent after the `sync`.
    pub fn release(&mut self, committed: i64, out: &mut Vec<LeaderOutput>) {
        self.release_while(out, |reply, confirmed| {
            reply.zxid <= committed && reply.round <= confirmed
        });
    }

    /// Sends the replies that the commit of `zxid`, which is announced next, confirms.
    pub fn release_before(&mut self, zxid: i64, out: &mut Vec<LeaderOutput>) {
        self.release_while(out, |reply, _| reply.zxid < zxid);
    }

    /// Sends the replies whose `sufficient_round` is confirmed. A learner matches revalidations by
    /// their order, so none may overtake an earlier one on its link.
    fn release_confirmed(&mut self, out: &mut Vec<LeaderOutput>) {
        let mut blocked = BTreeSet::new();
        self.replies.retain(|PendingReply { sufficient_round, link, packet, .. }| {
            let is_due = sufficient_round.is_some_and(|round| round <= self.confirmed)
                && !blocked.contains(link);
            if is_due {
                out.push(LeaderOutput::Send { link: *link, packet: packet.clone() });
            } else if packet.kind == packet::REVALIDATE {
                blocked.insert(*link);
            }
            !is_due
        });
    }

    fn release_while(
        &mut self,
        out: &mut Vec<LeaderOutput>,
        is_due: impl Fn(&PendingReply, i64) -> bool,
    ) {
        while self.replies.front().is_some_and(|reply| is_due(reply, self.confirmed)) {
            let reply = self.replies.pop_front();
            out.extend(reply.map(|r| LeaderOutput::Send { link: r.link, packet: r.packet }));
        }
    }
}

impl LeaderCore {
    /// Answers a learner's `sync` once everything proposed so far is committed, and a quorum has
    /// confirmed this leader.
    pub fn sync(&mut self, link: LinkId, out: &mut Vec<LeaderOutput>) {
        let round = self.request_confirmation(out);
        self.reply_in_order(link, QuorumPacket::bare(packet::SYNC, 0), round, None, out);
    }

    /// As [`Self::revalidated`], once everything proposed so far is committed.
    pub(crate) fn revalidated_on_commit(
        &mut self,
        link: LinkId,
        answer: Revalidated,
        out: &mut Vec<LeaderOutput>,
    ) {
        let packet = QuorumPacket::new(packet::REVALIDATE, 0, answer.to_bytes());
        self.reply_in_order(link, packet, 0, None, out);
    }

    /// As [`Self::revalidated_on_commit`], or as soon as a quorum has confirmed this leader.
    pub(crate) fn revalidated_on_confirmation(
        &mut self,
        link: LinkId,
        answer: Revalidated,
        out: &mut Vec<LeaderOutput>,
    ) {
        let packet = QuorumPacket::new(packet::REVALIDATE, 0, answer.to_bytes());
        // The reply is queued first, since a single voter confirms the round at once.
        self.reply_in_order(link, packet, 0, Some(self.confirmations.sent + 1), out);
        self.request_confirmation(out);
    }

    fn reply_in_order(
        &mut self,
        link: LinkId,
        packet: QuorumPacket,
        round: i64,
        sufficient_round: Option<i64>,
        out: &mut Vec<LeaderOutput>,
    ) {
        let zxid = self.last_proposed;
        let reply = PendingReply { zxid, round, sufficient_round, link, packet };
        self.confirmations.replies.push_back(reply);
        self.confirmations.release(self.last_committed, out);
    }

    /// Returns the round that will confirm this leader as of now.
    pub(crate) fn request_confirmation(&mut self, out: &mut Vec<LeaderOutput>) -> i64 {
        let round = self.confirmations.sent + 1;
        self.confirmations.wanted = round;
        self.advance_rounds(out);
        round
    }

    pub(crate) fn confirmed_round(&self) -> i64 {
        self.confirmations.confirmed
    }

    /// Asks once for the round in flight, if a new read of the oracle is likely to confirm it.
    fn query_oracle(&mut self, out: &mut Vec<LeaderOutput>) {
        let round = self.confirmations.sent;
        if self.oracle == Some(true) && self.confirmations.oracle_asked < round {
            self.confirmations.oracle_asked = round;
            out.push(LeaderOutput::QueryOracle { epoch: self.epoch, round });
        }
    }

    /// The oracle has said yes since the leader of `epoch` sent `round`.
    pub(crate) fn oracle_confirms(&mut self, epoch: i64, round: i64, out: &mut Vec<LeaderOutput>) {
        if epoch == self.epoch {
            self.confirmations.oracle_confirmed = round;
            self.advance_rounds(out);
        }
    }

    /// Whether no other server can lead without this one, except by the oracle.
    fn may_rely_on_oracle(&self) -> bool {
        let may = |it: &QuorumVerifier| it.may_use_oracle() && it.is_voter(self.settings.my_id);
        may(&self.verifier) && self.pending.as_ref().is_none_or(|p| may(&p.verifier))
    }

    /// Handles the zxid in a learner's PING.
    pub(super) fn on_echo(&mut self, link: LinkId, zxid: i64, out: &mut Vec<LeaderOutput>) {
        let round = self.confirmations.sent;
        if let Some(learner) = self.learners.get_mut(&link).filter(|_| zxid == -round) {
            learner.echoed_round = round;
            self.advance_rounds(out);
        }
    }

    pub(super) fn advance_rounds(&mut self, out: &mut Vec<LeaderOutput>) {
        while self.is_established() && self.confirmations.confirmed < self.confirmations.wanted {
            let Confirmations { sent, confirmed, .. } = self.confirmations;
            if confirmed == sent {
                self.confirmations.sent += 1;
                let is_asked = |l: &Learner| l.stage == Stage::Active && !l.observer;
                let ping = || self.confirmations.ping().expect("a round in flight");
                broadcast(&learners::links(&self.learners, is_asked), ping, out);
                continue;
            }
            let echoed = self.sids(|l| l.echoed_round == sent);
            let by_oracle =
                self.confirmations.oracle_confirmed == sent && self.may_rely_on_oracle();
            let by_quorum =
                !self.is_oracle_stale && self.is_quorum_of_all(|sid| echoed.contains(&sid));
            if !by_oracle && !by_quorum {
                return self.query_oracle(out);
            }
            self.confirmations.confirmed = sent;
            self.confirmations.release(self.last_committed, out);
            self.confirmations.release_confirmed(out);
        }
    }
}
