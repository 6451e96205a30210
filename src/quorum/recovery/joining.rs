//! The rules for an empty voter of which no peer that it has reached expects data. As far as they
//! know, it has forgotten nothing, so it may elect a voter that has the data. Quorums of edited
//! server lines need not intersect, however, so it also goes by what it has seen of the servers
//! that have data.

use super::{Peer, Recovery};
use crate::quorum::verifier::JointVerifier;
use crate::quorum::vote::Vote;
use crate::wire::data_report::Condition;
use crate::wire::identity::EnsembleId;

/// For how long a voter that has not answered may still have a leader, ms.
pub(super) const ANSWER_MS: i64 = 3_000;

/// A listed server that has a committed ensemble ID, as an empty server sees it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PeerWithData {
    pub id: EnsembleId,
    /// Its server lines have this server, at this address.
    pub lists_us: bool,
    /// A quorum has connected to its leader, or it has only sent a notice. Until then, a candidate
    /// may need this server's vote.
    pub may_have_leader: bool,
    /// The last zxid that it has logged as such a leader's follower; otherwise 0.
    pub followed_to: i64,
    /// Monotonic ms.
    pub heard_at: i64,
}

impl Recovery {
    /// Records whether the server at the listed address of `sid` has an ensemble's data.
    pub fn reached(&mut self, sid: i64, peer: Option<PeerWithData>) {
        self.peers_with_data.remove(&sid);
        if let Some(peer) = peer {
            self.first_reached_at.get_or_insert(peer.heard_at);
            if !peer.lists_us {
                self.followed_to = self.followed_to.max(peer.followed_to);
            }
            self.peers_with_data.insert(sid, peer);
        }
    }

    /// The holders that lack this server's line. They speak only when they are asked.
    pub fn peers_to_ask(&self) -> Vec<i64> {
        self.peers_with_data.iter().filter(|(_, it)| !it.lists_us).map(|(sid, _)| *sid).collect()
    }

    pub(super) fn lacks_our_line(&self, sid: i64) -> bool {
        self.peers_with_data.get(&sid).is_some_and(|peer| !peer.lists_us)
    }

    pub(super) fn voters_with_data(
        &self,
        verifier: &JointVerifier,
    ) -> impl Iterator<Item = (i64, PeerWithData)> {
        self.peers_with_data
            .iter()
            .map(|(sid, it)| (*sid, *it))
            .filter(|(sid, _)| verifier.is_voter(*sid))
    }

    pub(super) fn is_joining(&self) -> bool {
        self.is(Condition::Replaced) && self.state.no_data_expected
    }

    /// It would help to elect a second leader while a voter still has one under other server lines.
    pub(super) fn may_vote_while_joining(&self, verifier: &JointVerifier) -> bool {
        let has_data = |peer: &Peer| match peer.report {
            Some(it) => {
                (it.condition == Condition::Intact || it.zxid > 0) && it.zxid >= self.followed_to
            }
            // A Java server that votes for another shows only that one's data.
            None => peer.candidate_zxid.is_some_and(|zxid| zxid >= self.followed_to),
        };
        let is_recent = |time: i64| self.reviewed_at < time + ANSWER_MS;
        let may_serve_apart = |sid: i64| match self.peers_with_data.get(&sid) {
            Some(peer) => !peer.lists_us && peer.may_have_leader && is_recent(peer.heard_at),
            None if sid == self.my_id || self.peers.contains_key(&sid) => false,
            // It may be further away than the others.
            None => self.first_reached_at.is_some_and(is_recent),
        };
        self.is_joining()
            && self.peers.iter().any(|(sid, peer)| has_data(peer) && !self.lacks_our_line(*sid))
            && !verifier.voters().into_iter().any(may_serve_apart)
    }

    /// Whether this member may take a role under the winner of an election. A joining one supports
    /// the best candidate that it hears in time, and better ones may be paused or far away.
    pub fn accepts_winner(&self, vote: &Vote, verifier: &JointVerifier) -> bool {
        if !self.is_joining() || self.waiver(verifier).is_some() {
            return true;
        }
        // An established leader's vote has the zxid with which it was elected.
        let report = self.peers.get(&vote.leader).and_then(|peer| peer.report);
        let zxid = report.map_or(vote.zxid, |report| report.zxid.max(vote.zxid));
        let is_stale = self.may_vote_while_joining(verifier) && zxid < self.followed_to;
        (vote.peer_epoch > 0 || vote.zxid > 0) && !is_stale
    }
}
