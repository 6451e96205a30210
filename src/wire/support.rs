//! Which additions to Java's protocol a peer supports.
//!
//! No message announces all of them, so a [`Support`] describes one message, and each field names
//! the messages that can announce it. Additions that are data, such as an identity, need no field:
//! a peer that lacks them does not send them.

use super::election::Notification;
use super::identity::Identity;
use super::quorum::{LearnerInfo, PROTOCOL_UNDOES, QuorumPacket, packet};

/// What a message announces. Java's messages announce nothing, which is the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Support {
    /// The peer has fast failover enabled, in this server's version. Announced in votes, and in a
    /// learner's answer to the offer of heartbeats.
    pub fast_failover: bool,
    /// The leader begins a sync with the digest of the common history. Announced in LEADERINFO, by
    /// the leader's previous epoch. An observer master does not announce it.
    pub history_digest: bool,
    /// The leader takes an ACK for all earlier proposals too. Announced in the same way.
    pub cumulative_acks: bool,
    /// The peer takes SESSION_KEY and KEY_REPORT. Announced in each message with an identity.
    pub session_key: bool,
    /// The learner can undo all that was never committed. Announced in FOLLOWERINFO and
    /// OBSERVERINFO, by [`PROTOCOL_UNDOES`].
    pub undo: bool,
}

impl Support {
    pub fn of_vote(vote: &Notification) -> Self {
        let fast_failover = vote.extensions.supports_fast_failover;
        Self { fast_failover, ..Self::of_identity(vote.extensions.identity) }
    }

    /// `info` is the start of `packet`, which is FOLLOWERINFO or OBSERVERINFO.
    pub fn of_learner(info: &LearnerInfo, packet: &QuorumPacket) -> Self {
        let undo = info.protocol_version >= PROTOCOL_UNDOES;
        Self { undo, ..Self::of_identity(Identity::of_packet(packet)) }
    }

    /// `epoch_before` is that field of LEADERINFO.
    pub fn of_leader(epoch_before: Option<i64>) -> Self {
        let is_ours = epoch_before.is_some();
        Self { history_digest: is_ours, cumulative_acks: is_ours, ..Self::default() }
    }

    /// A learner that accepts the offer of heartbeats answers with HEARTBEAT, and any other learner
    /// with PING.
    pub fn of_answer_to_offer(answer: &QuorumPacket) -> Self {
        Self { fast_failover: answer.kind == packet::HEARTBEAT, ..Self::default() }
    }

    pub fn of_identity(identity: Option<Identity>) -> Self {
        Self { session_key: identity.is_some_and(|it| it.supports_session_key), ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Record;
    use crate::wire::quorum::PROTOCOL_VERSION;

    #[test]
    fn only_an_ironkeeper_learner_announces_support() {
        let java = LearnerInfo {
            sid: 2,
            protocol_version: PROTOCOL_VERSION,
            config_version: 0,
            last_zxid: None,
        };
        let packet =
            |info: LearnerInfo| QuorumPacket::new(packet::FOLLOWERINFO, 0, info.to_bytes());
        assert_eq!(Support::of_learner(&java, &packet(java)), Support::default());

        let ours = LearnerInfo { protocol_version: PROTOCOL_UNDOES, last_zxid: Some(0), ..java };
        let mut packet = packet(ours);
        Identity { supports_session_key: true, ..Identity::default() }.append_to(&mut packet);
        let expected = Support { session_key: true, undo: true, ..Support::default() };
        assert_eq!(Support::of_learner(&ours, &packet), expected);
    }
}
