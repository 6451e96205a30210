//! Access to the state that several roles have.

use super::sessions::expiry::Expiry;
use super::{Following, Leading, Role, Sequencer};
use crate::quorum::failure_detector::LearnerMonitor;
use crate::quorum::leader::LinkId;
use crate::quorum::observer_master::ObserverMasterCore;
use crate::session::lease::Horizon;
use crate::session::{SessionTracker, Sessions};

impl Role {
    /// For code that only a learner reaches.
    #[track_caller]
    pub fn following(&mut self) -> &mut Following {
        let Self::Following(following) = self else { panic!("this server is not a learner") };
        following
    }

    /// For code that only a leader reaches.
    #[track_caller]
    pub fn leading(&mut self) -> &mut Leading {
        let Self::Leading(leading) = self else { panic!("this server is not the leader") };
        leading
    }

    /// Whether the last role has ended, and the next has not begun.
    pub fn is_vacant(&self) -> bool {
        matches!(self, Self::Draining(_) | Self::Looking(_))
    }

    /// Present on a standalone server and on an established leader.
    pub fn sequencer(&mut self) -> Option<&mut Sequencer> {
        match self {
            Self::Standalone(sequencer) => Some(sequencer),
            Self::Leading(leading) => leading.authority.as_mut(),
            _ => None,
        }
    }

    /// Present while this server is an observer master.
    pub fn observers(&mut self) -> Option<&mut ObserverMasterCore> {
        match self {
            Self::Following(following) => following.observers.as_mut(),
            _ => None,
        }
    }

    /// Present on an established leader, and on an observer master that gets heartbeats itself.
    pub fn learner_monitor(&self) -> Option<&LearnerMonitor> {
        match self {
            Self::Leading(leading) if leading.authority.is_some() => Some(&leading.monitor),
            Self::Following(f) if f.observers.is_some() => f.heartbeats.observer_monitor(),
            _ => None,
        }
    }

    pub fn learner_monitor_mut(&mut self) -> Option<&mut LearnerMonitor> {
        match self {
            Self::Leading(leading) if leading.authority.is_some() => Some(&mut leading.monitor),
            Self::Following(f) if f.observers.is_some() => f.heartbeats.observer_monitor_mut(),
            _ => None,
        }
    }

    /// The links of the learners of a leader or an observer master.
    pub fn learner_links(&self) -> Vec<LinkId> {
        match self {
            Self::Leading(leading) => leading.core.all_links(),
            Self::Following(f) => f.observers.as_ref().map_or(Vec::new(), |core| core.all_links()),
            _ => Vec::new(),
        }
    }

    /// Part of a packet has arrived on a link.
    pub fn received_bytes(&mut self, link: LinkId, now: i64) {
        match self {
            Self::Leading(leading) => leading.core.received_bytes(link, now),
            Self::Following(f) if f.link == link => f.with_core(|core, _| core.received_bytes(now)),
            _ => self.observers().into_iter().for_each(|core| core.received_bytes(link, now)),
        }
    }

    pub fn learner_disconnected(&mut self, link: LinkId) {
        if let Self::Leading(leading) = self {
            leading.core.disconnected(link, &mut leading.out);
        }
        if let Some(core) = self.observers() {
            core.disconnected(link);
        }
        if let Some(monitor) = self.learner_monitor_mut() {
            monitor.retain(|other| other != link);
        }
    }

    /// Present while this server tracks sessions, that is, while it serves.
    pub fn sessions(&self) -> Option<&dyn Sessions> {
        match self {
            Self::Standalone(sequencer) => Some(&sequencer.sessions),
            Self::Leading(leading) => leading.authority.as_ref().map(|a| &a.sessions as _),
            Self::Following(following) => following.sessions.as_ref().map(|s| s as _),
            Self::Looking(looking) => looking.read_only.as_deref().map(|s| s as _),
            Self::Draining(_) => None,
        }
    }

    pub fn sessions_mut(&mut self) -> Option<&mut dyn Sessions> {
        match self {
            Self::Standalone(sequencer) => Some(&mut sequencer.sessions),
            Self::Leading(leading) => leading.authority.as_mut().map(|a| &mut a.sessions as _),
            Self::Following(following) => following.sessions.as_mut().map(|s| s as _),
            Self::Looking(looking) => looking.read_only.as_deref_mut().map(|s| s as _),
            Self::Draining(_) => None,
        }
    }

    /// Present on an established leader.
    pub fn expiry(&mut self) -> Option<(&mut Expiry, &mut SessionTracker)> {
        let Self::Leading(leading) = self else { return None };
        Some((&mut leading.expiry, &mut leading.authority.as_mut()?.sessions))
    }

    /// Present while this server can have learners that serve.
    pub fn horizon(&mut self) -> Option<&mut Horizon> {
        match self {
            Self::Leading(leading) => Some(leading.expiry.horizon()),
            Self::Following(following) => Some(following.heartbeats.observer_horizon()),
            _ => None,
        }
    }

    /// The master whose snapshot precedes the pending writes of the log. Those complete even if the
    /// master has stopped waiting for them.
    pub fn snapshot_source(&self) -> Option<i64> {
        match self {
            Self::Following(following) => following.has_snapshot.then_some(following.master),
            Self::Draining(draining) => draining.snapshot_source,
            _ => None,
        }
    }

    /// Renews sessions, each given as its id and its timeout in ms.
    pub fn touch_all(&mut self, sessions: &[(i64, i32)], now: i64) {
        let Some(tracker) = self.sessions_mut() else { return };
        for (session, timeout_ms) in sessions {
            tracker.touch_session(*session, *timeout_ms, now);
        }
    }

    /// The reason to step down once committed work is applied. `None` unless leading or following.
    pub fn leaving(&mut self) -> Option<&mut Option<String>> {
        match self {
            Self::Leading(leading) => Some(&mut leading.leaving),
            Self::Following(following) => Some(&mut following.leaving),
            _ => None,
        }
    }
}
