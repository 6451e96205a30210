//! The activity that a learner has reported on its link, until its master confirms the receipt.
//! Times are in ms.

use std::collections::{BTreeMap, VecDeque};

/// Bounds the memory under a master that confirms nothing.
const MAX_ENTRIES: usize = 1 << 16;

#[derive(Debug)]
struct Entry {
    sent_at: i64,
    session: i64,
    remaining_ms: i32,
}

/// Invariant: unless `dropped_at` is set, `entries` has all that the master may lack.
#[derive(Debug, Default)]
pub(crate) struct UnconfirmedReports {
    entries: VecDeque<Entry>,
    dropped_at: Option<i64>,
}

impl UnconfirmedReports {
    pub fn add(&mut self, activity: &[(i64, i32)], now: i64) {
        if self.entries.len() + activity.len() > MAX_ENTRIES {
            *self = Self { entries: VecDeque::new(), dropped_at: Some(now) };
            return;
        }
        let entry = |&(session, remaining_ms)| Entry { sent_at: now, session, remaining_ms };
        self.entries.extend(activity.iter().map(entry));
    }

    /// The master has the reply of time `echo`. A report of the same time may have followed that.
    pub fn confirm(&mut self, echo: i64) {
        self.entries.drain(..self.entries.partition_point(|entry| entry.sent_at < echo));
        self.dropped_at.take_if(|at| *at < echo);
    }

    /// One report that replaces the unconfirmed ones; `None` if some of them are not known.
    pub fn merged(&self, now: i64) -> Option<Vec<(i64, i32)>> {
        let mut sessions = BTreeMap::new();
        for entry in &self.entries {
            let age = i32::try_from(now - entry.sent_at).unwrap_or(i32::MAX);
            let longest = sessions.entry(entry.session).or_insert(0);
            *longest = entry.remaining_ms.saturating_sub(age).max(*longest);
        }
        self.dropped_at.is_none().then(|| sessions.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_repeated_with_its_deadline_until_a_later_reply_is_confirmed() {
        let mut reports = UnconfirmedReports::default();
        reports.add(&[(1, 5_000), (2, 5_000)], 100);
        reports.add(&[(2, 5_000)], 200);
        reports.confirm(100);
        assert_eq!(reports.merged(1_000), Some(vec![(1, 4_100), (2, 4_200)]));
        reports.confirm(101);
        assert_eq!(reports.merged(1_000), Some(vec![(2, 4_200)]));
    }

    #[test]
    fn there_is_no_report_while_dropped_activity_is_unconfirmed() {
        let mut reports = UnconfirmedReports::default();
        reports.add(&vec![(1, 5_000); MAX_ENTRIES + 1], 100);
        reports.add(&[(2, 5_000)], 200);
        reports.confirm(100);
        assert_eq!(reports.merged(200), None);
        reports.confirm(101);
        assert_eq!(reports.merged(200), Some(vec![(2, 5_000)]));
    }
}
