//! When this server last heard each session, and how much of that a leader has received. It
//! outlives roles and connections. Times are in ms.

use crate::tree::SegmentedMap;

/// Before every time, and safe to add to.
pub(super) const NEVER: i64 = i64::MIN / 2;

#[derive(Debug)]
struct Entry {
    timeout_ms: i32,
    heard: i64,
    /// An activity that the leader has received, and the first one after that.
    delivered: i64,
    pending: i64,
}

impl Entry {
    fn delivered(&self, before: i64) -> i64 {
        [self.heard, self.pending].into_iter().find(|at| *at < before).unwrap_or(self.delivered)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Activity {
    sessions: SegmentedMap<i64, Entry>,
    /// A leader has received all activity before this time.
    delivered_before: i64,
}

impl Activity {
    /// Adds a client that the leader has heard of at `heard` or later.
    pub fn start(&mut self, session: i64, timeout_ms: i32, heard: i64) {
        self.sessions
            .insert(session, Entry { timeout_ms, heard, delivered: heard, pending: heard });
    }

    /// Returns the session's timeout, if it has had a connection to this server.
    pub fn touch(&mut self, session: i64, now: i64) -> Option<i32> {
        let entry = self.sessions.get_mut(&session)?;
        if entry.pending < self.delivered_before {
            entry.delivered = entry.delivered(self.delivered_before);
            entry.pending = now;
        }
        entry.heard = now;
        Some(entry.timeout_ms)
    }

    pub fn remove(&mut self, session: i64) {
        self.sessions.remove(&session);
    }

    pub fn retain(&mut self, keep: impl Fn(i64) -> bool) {
        self.sessions.retain(|session, _| keep(*session));
    }

    /// The sessions that were heard within their timeout, with the rest of it.
    pub fn recent(&self, now: i64) -> impl Iterator<Item = (i64, i32)> {
        self.sessions.iter().filter_map(move |(session, entry)| {
            let remaining = entry.heard + i64::from(entry.timeout_ms) - now;
            (remaining > 0).then_some((*session, remaining as i32))
        })
    }

    /// The last activity of the session that a leader is known to have received.
    pub fn delivered(&self, session: i64) -> i64 {
        self.sessions.get(&session).map_or(NEVER, |entry| entry.delivered(self.delivered_before))
    }

    pub fn set_delivered_before(&mut self, time: i64) {
        self.delivered_before = self.delivered_before.max(time);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_activity_before_the_lease_is_delivered() {
        let mut activity = Activity::default();
        activity.start(1, 10_000, 0);
        activity.set_delivered_before(3_000);
        for now in [3_000, 3_100, 3_200] {
            activity.touch(1, now);
            assert_eq!(activity.delivered(1), 0);
        }
        for (lease, delivered) in [(3_050, 3_000), (3_300, 3_200)] {
            activity.set_delivered_before(lease);
            assert_eq!(activity.delivered(1), delivered);
        }
        assert_eq!(activity.delivered(2), NEVER);
        assert_eq!(Vec::from_iter(activity.recent(13_000)), [(1, 200)]);
        assert_eq!(activity.recent(13_200).count(), 0);
    }
}
