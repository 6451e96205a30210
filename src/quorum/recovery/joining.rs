//! The rules for a *joining* voter: an empty one that has found a voter with data, but no peer that
//! expects data of it. As far as those peers know, it has forgotten nothing, so it may help to
//! elect a voter that has the data.
//!
//! The members may still run with earlier server lines that lack this voter, and their quorum need
//! not intersect one of the new lines. So this voter also keeps track of what it sees of them.

use super::{Peer, Recovery};
use crate::quorum::verifier::JointVerifier;
use crate::quorum::vote::Vote;
use crate::wire::data_report::Condition;
use crate::wire::identity::EnsembleId;

/// For how long a voter that has not answered may still have a leader, ms.
pub(super) const ANSWER_MS: i64 = 3_000;

/// What an empty server knows about a peer that it has reached, and that has a committed ensemble
/// ID.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PeerWithData {
    pub id: EnsembleId,
    /// The peer's server lines have this server, at this address.
    pub lists_us: bool,
    /// A quorum has connected to the peer's leader, or the peer has sent only a notice, which does
    /// not say. A mere candidate does not count, since it may need this server's vote.
    pub may_have_leader: bool,
    /// The last zxid that the peer has logged, if it follows such a leader; otherwise 0.
    pub followed_to: i64,
    /// Monotonic ms.
    pub heard_at: i64,
}

impl PeerWithData {
    /// Whether the peer may have a leader under server lines that lack this server.
    pub fn may_serve_apart(&self) -> bool {
        !self.lists_us && self.may_have_leader
    }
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

    /// The peers with data that have no line for this server. They send it a vote only in answer to
    /// its own, so it has to repeat that to learn whether they still have a leader.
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

    /// Whether this member is joining, and its vote may count now. That takes a peer that lists it,
    /// and has all that a follower under other lines has logged. And no voter may still have a
    /// leader under other lines, or this vote could elect a second one.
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
            Some(peer) => peer.may_serve_apart() && is_recent(peer.heard_at),
            None if sid == self.my_id || self.peers.contains_key(&sid) => false,
            // This voter has not answered yet, perhaps only because it is further away than the
            // others.
            None => self.first_reached_at.is_some_and(is_recent),
        };
        self.is_joining()
            && self.peers.iter().any(|(sid, peer)| has_data(peer) && !self.lacks_our_line(*sid))
            && !verifier.voters().into_iter().any(may_serve_apart)
    }

    /// Whether this member may take a role under the winner of an election. A joining member
    /// without a waiver rejects an empty winner. While its own vote counts, it also rejects one
    /// that lacks what a follower under other lines has logged. Such a server can win if the better
    /// candidates are paused or far away.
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
