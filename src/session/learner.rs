//! The session tracker of a follower or observer: it reports to the leader who was heard of, and
//! leaves expiry of global sessions to it. Java: `quorum.LearnerSessionTracker`.

use std::collections::{BTreeMap, BTreeSet};

use super::table::SessionTable;
use super::{GlobalDump, SessionDump, Sessions, take_unused_id};

/// See the module.
#[derive(Debug)]
pub struct LearnerSessionTracker {
    next_id: i64,
    /// Global sessions by createSession and closeSession transactions, with time-outs (ms).
    committed: BTreeMap<i64, i32>,
    /// Heard of since the last report, with time-outs.
    touched: BTreeMap<i64, i32>,
    local: Option<SessionTable>,
    /// No longer local, createSession not yet applied.
    upgrading: BTreeSet<i64>,
}

impl LearnerSessionTracker {
    /// `first_id` is what [`super::first_session_id`] gives.
    pub fn new(
        committed: BTreeMap<i64, i32>,
        tick_time: i64,
        first_id: i64,
        local_sessions: bool,
    ) -> Self {
        Self {
            next_id: first_id,
            committed,
            touched: BTreeMap::new(),
            local: local_sessions.then(|| SessionTable::new(tick_time)),
            upgrading: BTreeSet::new(),
        }
    }

    /// What to tell the leader with the next PING: sessions heard of, with time-outs.
    pub fn take_touched(&mut self) -> BTreeMap<i64, i32> {
        std::mem::take(&mut self.touched)
    }
}

impl Sessions for LearnerSessionTracker {
    fn tables(&self) -> [Option<&SessionTable>; 2] {
        [None, self.local.as_ref()]
    }

    fn tables_mut(&mut self) -> [Option<&mut SessionTable>; 2] {
        [None, self.local.as_mut()]
    }

    /// One that is not local is an id for a createSession request to the leader.
    fn create_session(&mut self, timeout: i32, now: i64) -> i64 {
        let id = take_unused_id(&mut self.next_id, |id| self.committed.contains_key(&id));
        if let Some(local) = &mut self.local {
            local.track(id, timeout, now);
        }
        id
    }

    fn commit_session(&mut self, id: i64, timeout: i32) {
        self.remove_session(id);
        self.touched.insert(id, timeout);
        self.committed.insert(id, timeout);
    }

    fn remove_session(&mut self, id: i64) {
        if let Some(local) = &mut self.local {
            local.remove(id);
        }
        self.upgrading.remove(&id);
        self.committed.remove(&id);
        self.touched.remove(&id);
    }

    /// Without local sessions everything is reported, and the leader judges.
    fn touch_session(&mut self, id: i64, timeout: i32, now: i64) -> bool {
        if let Some(local) = &mut self.local {
            if local.touch(id, timeout, now) {
                return true;
            }
            if !self.committed.contains_key(&id) && !self.upgrading.contains(&id) {
                return false;
            }
        }
        self.touched.insert(id, timeout);
        true
    }

    /// The leader has to be asked for the transaction.
    fn upgrade_session(&mut self, id: i64, _now: i64) -> Option<i32> {
        let timeout = self.local.as_mut()?.remove(id)?;
        self.upgrading.insert(id);
        Some(timeout)
    }

    fn upgrading(&self) -> Vec<i64> {
        self.upgrading.iter().copied().collect()
    }

    fn dump(&self) -> SessionDump {
        SessionDump {
            local: self.local.as_ref().map(SessionTable::dump),
            global: GlobalDump::Known(self.committed.iter().map(|(k, v)| (*k, *v)).collect()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tracker(local: bool) -> LearnerSessionTracker {
        LearnerSessionTracker::new(BTreeMap::from([(50, 4000)]), 2000, 2 << 56, local)
    }

    #[test]
    fn touches_are_reported_once() {
        let mut t = tracker(false);
        assert!(t.touch_session(50, 4000, 1));
        assert!(t.touch_session(51, 6000, 1), "the leader judges");
        t.commit_session(52, 8000);
        assert_eq!(t.take_touched(), BTreeMap::from([(50, 4000), (51, 6000), (52, 8000)]));
        assert!(t.take_touched().is_empty());
        t.touch_session(50, 4000, 2);
        t.remove_session(50);
        assert!(t.take_touched().is_empty());
    }

    #[test]
    fn local_sessions_stay_here() {
        let mut t = tracker(true);
        let id = t.create_session(4000, 0);
        assert!(t.is_local(id));
        assert!(t.touch_session(id, 4000, 2000));
        assert!(!t.touch_session(99, 4000, 0));
        assert!(t.take_touched().is_empty());
        assert_eq!(t.next_expiry(), Some(8000));
        assert_eq!(t.tables_mut()[1].as_mut().unwrap().expire_at_most(8000, usize::MAX), [id]);
        assert!(!t.touch_session(id, 4000, 8000));
    }

    #[test]
    fn an_upgrade_ends_when_its_transaction_is_applied() {
        let mut t = tracker(true);
        let id = t.create_session(4000, 0);
        assert_eq!(t.upgrade_session(id, 0), Some(4000));
        assert!(!t.is_local(id));
        assert!(t.touch_session(id, 4000, 1), "kept alive while upgrading");
        t.commit_session(id, 4000);
        let known = GlobalDump::Known(vec![(50, 4000), (id, 4000)]);
        assert_eq!(t.dump().global, known);
    }
}
