//! Decides whether a quorum shares the tree from which a learner's differs.
//!
//! A leader's tree can diverge after a quorum has established it, and its followers find that out
//! at different times. So a follower counts only once it has compared the same data, and stayed.

use std::collections::BTreeMap;

use crate::quorum::JointVerifier;
use crate::wire::data_report::VerifiedTree;
use crate::wire::election::{Notification, ServerState};

/// Where a leader's tree has differed from the local one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Mismatch {
    pub leader: i64,
    /// The digest of each later transaction includes the difference.
    pub after: i64,
    /// The digest of the leader's tree, if that was compared instead of a transaction's.
    pub digest: Option<i64>,
}

impl Mismatch {
    /// Whether a tree has the leader's side of the difference.
    fn is_shared_by(&self, tree: VerifiedTree) -> bool {
        tree.last_verified > self.after || Some(tree.digest) == self.digest
    }
}

/// The last vote of a follower.
#[derive(Debug)]
struct Follower {
    leader: i64,
    /// `None` from Java, if it compares no digests, and once a Java leader has confirmed its tree.
    /// Such a follower always counts, since no digest would make it leave.
    tree: Option<VerifiedTree>,
}

#[derive(Debug, Default)]
pub(crate) struct MismatchTracker {
    unresolved: Option<Mismatch>,
    followers: BTreeMap<i64, Follower>,
}

impl MismatchTracker {
    /// Keeps the zxid of the first mismatch with a leader: under load, the followers' votes never
    /// catch up with the latest.
    pub fn record(&mut self, mismatch: Mismatch) {
        let first = self.unresolved.filter(|first| first.leader == mismatch.leader);
        self.unresolved = Some(Mismatch { after: first.unwrap_or(mismatch).after, ..mismatch });
    }

    pub fn is_unresolved_with(&self, leader: i64) -> bool {
        self.unresolved.is_some_and(|mismatch| mismatch.leader == leader)
    }

    /// Resolves a mismatch that the local tree no longer has. If it was not found in a transaction,
    /// later zxids may be of another history, unless this server serves again.
    pub fn review(&mut self, own: VerifiedTree, serves: bool) {
        self.unresolved.take_if(|it| (it.digest.is_none() || serves) && it.is_shared_by(own));
    }

    pub fn resolve(&mut self) {
        self.unresolved = None;
    }

    pub fn heard(&mut self, from: i64, vote: &Notification, tree: Option<VerifiedTree>) {
        match vote.state {
            ServerState::Following => {
                self.followers.insert(from, Follower { leader: vote.leader, tree })
            }
            _ => self.followers.remove(&from),
        };
    }

    /// Whether the leader of the unresolved mismatch and the followers that share its tree are a
    /// quorum.
    pub fn is_outvoted(&self, verifier: &JointVerifier) -> bool {
        let Some(mismatch) = self.unresolved else { return false };
        let shares_tree = |follower: &Follower| {
            follower.leader == mismatch.leader
                && follower.tree.is_none_or(|tree| mismatch.is_shared_by(tree))
        };
        // With an oracle, one of two voters is a quorum.
        verifier.oracle().is_some() && verifier.current().may_use_oracle()
            || verifier.is_current_quorum(|sid| {
                sid == mismatch.leader || self.followers.get(&sid).is_some_and(shares_tree)
            })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::config::QuorumConfig;

    /// Server 1 differs from its leader, server 3.
    const MISMATCH: Mismatch = Mismatch { leader: 3, after: 10, digest: Some(77) };

    fn voters(count: i64) -> JointVerifier {
        let lines = (1..=count).map(|sid| format!("server.{sid}=host{sid}:2888:3888\n"));
        let config = QuorumConfig::parse(&lines.collect::<String>(), false).unwrap();
        JointVerifier::new(Arc::new(config), None)
    }

    fn vote(state: ServerState, leader: i64) -> Notification {
        let config = None;
        Notification {
            state,
            leader,
            zxid: 0,
            election_epoch: 1,
            peer_epoch: 1,
            version: 2,
            config,
            extensions: Box::default(),
        }
    }

    fn tree(last_verified: i64, digest: i64) -> VerifiedTree {
        VerifiedTree { last_verified, digest }
    }

    fn tracker() -> MismatchTracker {
        let mut tracker = MismatchTracker::default();
        tracker.record(MISMATCH);
        tracker
    }

    #[test]
    fn a_follower_counts_once_it_has_compared_the_same_data() {
        for (reported, counts) in [
            (Some(tree(10, 76)), false),
            (Some(VerifiedTree::NOTHING), false),
            (Some(tree(11, 76)), true),
            (Some(tree(9, 77)), true),
            (None, true),
        ] {
            let mut tracker = tracker();
            tracker.heard(2, &vote(ServerState::Following, 3), reported);
            assert_eq!(tracker.is_outvoted(&voters(3)), counts, "{reported:?}");
            assert!(!tracker.is_outvoted(&voters(5)), "{reported:?}");
        }
    }

    #[test]
    fn a_server_that_has_left_the_leader_does_not_count() {
        for later in [vote(ServerState::Looking, 3), vote(ServerState::Following, 1)] {
            let mut tracker = tracker();
            tracker.heard(2, &vote(ServerState::Following, 3), None);
            tracker.heard(2, &later, None);
            assert!(!tracker.is_outvoted(&voters(3)), "{later:?}");
        }
    }

    #[test]
    fn a_vote_need_not_be_newer_than_the_latest_mismatch() {
        let mut tracker = tracker();
        tracker.heard(2, &vote(ServerState::Following, 3), Some(tree(15, 76)));
        tracker.record(Mismatch { after: 20, ..MISMATCH });
        assert!(tracker.is_outvoted(&voters(3)));
    }

    #[test]
    fn a_leader_with_an_oracle_needs_no_follower_only_among_two_voters() {
        for (count, answer, is_outvoted) in
            [(2, None, false), (2, Some(false), true), (3, Some(false), false)]
        {
            let (mut verifier, mut tracker) = (voters(count), tracker());
            tracker.record(Mismatch { leader: 2, ..MISMATCH });
            verifier.set_oracle(answer);
            assert_eq!(tracker.is_outvoted(&verifier), is_outvoted, "{answer:?}");
        }
    }

    #[test]
    fn only_the_leaders_transactions_resolve_a_mismatch() {
        for (digest, last_verified, serves, is_resolved) in [
            (None, 10, true, false),
            (None, 11, false, true),
            (Some(77), 11, false, false),
            (Some(77), 11, true, true),
        ] {
            let mut tracker = MismatchTracker::default();
            tracker.record(Mismatch { digest, ..MISMATCH });
            tracker.review(tree(last_verified, 76), serves);
            assert_eq!(tracker.is_unresolved_with(3), !is_resolved, "{digest:?} {last_verified}");
            assert!(!tracker.is_unresolved_with(2));
        }
    }
}
