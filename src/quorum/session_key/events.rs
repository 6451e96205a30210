//! The inputs and outputs of the session key's state machine, and what it may ask about its server.

use crate::auth::session_passwords::Passwords;
use crate::quorum::JointVerifier;
use crate::quorum::leader::LinkId;
use crate::session::SessionTable;
use crate::storage::state::session_key::Stored;
use crate::wire::Record;
use crate::wire::quorum::{LearnerInfo, QuorumPacket, packet};
use crate::wire::session_key::{KeyReport, SessionKey};
use crate::wire::support::Support;

pub(crate) enum KeyInput {
    /// Time has passed, or something else has changed that a phase or a report depends on.
    Review,
    /// The next phase may be due at once. Only a [`KeyOutput::Then`] has this input.
    Decide,
    /// This server begins to decide, as an established leader or a standalone server.
    TakeCharge,
    /// This server is about to be replaced by a program without the key.
    Decline,
    /// The key must go off without a drain, which could save no session.
    Abandon,
    /// A client has resumed this session, here or on a learner.
    Resumed { session: i64 },
    /// The result of a save. It precedes [`Self::SaveFinished`].
    Stored(Stored),
    /// The log has passed the oldest unfinished [`KeyOutput::Save`].
    SaveFinished,

    /// FOLLOWERINFO or OBSERVERINFO. The learner may continue unless it is refused.
    LearnerArrived { link: LinkId, sid: i64, support: Support },
    /// SESSION_KEY from a learner; `None` if it is malformed.
    LearnersKey { link: LinkId, key: Option<SessionKey> },
    /// KEY_REPORT; `None` if it is malformed.
    LearnersReport { link: LinkId, report: Option<KeyReport> },
    /// A quorum has accepted this candidate's epoch, and no learner has been sent its key yet.
    EpochAccepted,
    /// NEWLEADER is the next packet on the link. The learner stores the key before it joins.
    HistorySent { link: LinkId },

    /// The master's first IDENTITY. The answer precedes ACKEPOCH, so a candidate has the keys of a
    /// quorum before it syncs any learner.
    MasterSupportsKey { is_foreign: bool },
    /// SESSION_KEY from the master.
    MastersKey(SessionKey),
    /// NEWLEADER from the master. If the master has a key, that key has preceded it.
    NewLeader,
}

impl KeyInput {
    /// The input for a learner's packet, if that concerns the key.
    pub fn from_learner(link: LinkId, packet: &QuorumPacket) -> Option<Self> {
        match packet.kind {
            packet::FOLLOWERINFO | packet::OBSERVERINFO => {
                let info: LearnerInfo = packet.decode().ok()?;
                let support = Support::of_learner(&info, packet);
                Some(Self::LearnerArrived { link, sid: info.sid, support })
            }
            packet::SESSION_KEY => Some(Self::LearnersKey { link, key: packet.decode().ok() }),
            packet::KEY_REPORT => Some(Self::LearnersReport { link, report: packet.decode().ok() }),
            _ => None,
        }
    }
}

/// The server must execute the outputs in order, and before the next input.
pub(crate) enum KeyOutput {
    Send {
        link: LinkId,
        packet: QuorumPacket,
    },
    /// Drop this learner, and close its link.
    Refuse {
        link: LinkId,
    },
    /// Issue and verify these passwords from now on.
    Use(Passwords),
    /// Write the key, ahead of later log commands. Answer with [`KeyInput::SaveFinished`].
    Save(SessionKey),
    /// Disconnect the global sessions that are not exempt under the passwords in use. Their clients
    /// get Java's password as they resume.
    DisconnectCoveredSessions,
    /// Make the local sessions that have the key's password global, where that is allowed.
    UpgradeLocalSessions,
    /// The next input. It has to wait for the earlier outputs, which change the [`ServerView`].
    Then(KeyInput),
}

impl KeyOutput {
    pub(super) fn send_key(link: LinkId, key: &SessionKey) -> Self {
        Self::Send { link, packet: QuorumPacket::new(packet::SESSION_KEY, 0, key.to_bytes()) }
    }

    pub(super) fn send_report(link: LinkId, report: &KeyReport) -> Self {
        Self::Send { link, packet: QuorumPacket::new(packet::KEY_REPORT, 0, report.to_bytes()) }
    }
}

/// A learner's link to its leader or observer master.
pub(crate) struct MasterLink {
    pub link: LinkId,
    /// When the master's last packet arrived, monotonic ms; `None` until the link is open.
    pub heard_at: Option<i64>,
}

/// The server, as it is before the outputs of a step. Most steps need none of the lists.
pub(crate) trait ServerView {
    /// Whether the server is standalone, or leads or follows in an established epoch.
    fn serves(&self) -> bool;
    /// Present on a learner.
    fn master(&self) -> Option<MasterLink>;
    fn learner_links(&self) -> Vec<LinkId>;
    /// The servers of the committed and the proposed membership, including observers.
    fn members(&self) -> Vec<i64>;
    fn verifier(&self) -> JointVerifier;
    /// Whether these servers could commit a write for this leader or standalone server.
    fn is_quorum(&self, servers: &[i64]) -> bool;
    /// Present on a server that decides. It includes the sessions that are only proposed.
    fn global_sessions(&self) -> Option<&SessionTable>;
    /// Includes the sessions of held connections, and those that are being upgraded.
    fn local_sessions(&self) -> Vec<i64>;
    /// The longest timeout of a committed session, ms.
    fn longest_timeout(&self) -> i64;
}
