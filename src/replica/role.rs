//! The roles of a server, each with all that only it needs: what a role knew is gone with it.

use super::{Following, Leading, Restoration, Sequencer};
use crate::quorum::observer_master::ObserverMasterCore;
use crate::session::{LearnerSessionTracker, Sessions};

/// What the server is to its ensemble at this moment.
pub(super) enum Role {
    /// Alone: decides everything itself.
    Standalone(Box<Sequencer>),
    /// Between two roles: the log finishes what it was told, then an election starts.
    Draining(Draining),
    Looking(Looking),
    Leading(Box<Leading>),
    Following(Box<Following>),
}

/// See [`Role::Draining`].
#[derive(Debug, Default)]
pub(super) struct Draining {
    /// The tree is to be loaded from disk first.
    pub reload: bool,
    /// How long this server waits then before it looks for a leader, ms; and until when it waits.
    pub delay: i64,
    pub looks_at: Option<i64>,
    /// What this server goes on with, if it is a standalone one.
    pub restored: Option<Restoration>,
}

/// Without a leader.
#[derive(Debug)]
pub(super) struct Looking {
    pub since: i64,
    /// There while this server serves read-only: all its sessions are local ones.
    pub read_only: Option<LearnerSessionTracker>,
}

impl Role {
    /// There while this server decides what requests become.
    pub fn sequencer(&mut self) -> Option<&mut Sequencer> {
        match self {
            Self::Standalone(sequencer) => Some(sequencer),
            Self::Leading(leading) => leading.authority.as_mut(),
            _ => None,
        }
    }

    /// There while this server is an observer master.
    pub fn observers(&mut self) -> Option<&mut ObserverMasterCore> {
        match self {
            Self::Following(following) => following.observers.as_mut(),
            _ => None,
        }
    }

    /// There while this server serves anybody.
    pub fn sessions(&self) -> Option<&dyn Sessions> {
        match self {
            Self::Standalone(sequencer) => Some(&sequencer.sessions),
            Self::Leading(leading) => leading.authority.as_ref().map(|a| &a.sessions as _),
            Self::Following(following) => following.sessions.as_ref().map(|s| s as _),
            Self::Looking(looking) => looking.read_only.as_ref().map(|s| s as _),
            Self::Draining(_) => None,
        }
    }

    pub fn sessions_mut(&mut self) -> Option<&mut dyn Sessions> {
        match self {
            Self::Standalone(sequencer) => Some(&mut sequencer.sessions),
            Self::Leading(leading) => leading.authority.as_mut().map(|a| &mut a.sessions as _),
            Self::Following(following) => following.sessions.as_mut().map(|s| s as _),
            Self::Looking(looking) => looking.read_only.as_mut().map(|s| s as _),
            Self::Draining(_) => None,
        }
    }

    /// Somebody has heard of these sessions: id, time-out in ms.
    pub fn touch_all(&mut self, sessions: &[(i64, i32)], now: i64) {
        let Some(tracker) = self.sessions_mut() else { return };
        for (session, timeout_ms) in sessions {
            tracker.touch_session(*session, *timeout_ms, now);
        }
    }

    /// Why the role ends when what is committed is applied. Only who follows or leads can leave.
    pub fn leaving(&mut self) -> Option<&mut Option<String>> {
        match self {
            Self::Leading(leading) => Some(&mut leading.leaving),
            Self::Following(following) => Some(&mut following.leaving),
            _ => None,
        }
    }
}
