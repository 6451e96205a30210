//! What a source covers, and how that compares with the question. Pure.
//!
//! Every source states its content in one way: as runs of consecutive transactions, each of which
//! is known to be committed up to some point. Whatever lies outside the runs is unknown.

use crate::storage::offline::point_in_time::Stamp;
use crate::wire::epoch_start;

/// The times in question. Without a bound, the question reaches as far as the record does.
#[derive(Debug, Clone, Copy)]
pub(super) struct Period {
    pub since: Option<i64>,
    pub until: Option<i64>,
}

impl Period {
    /// The two times may be in either order, since a new leader's clock can be behind.
    pub fn overlaps(self, one: i64, other: i64) -> bool {
        self.since.is_none_or(|since| since <= one.max(other))
            && self.until.is_none_or(|until| until >= one.min(other))
    }

    pub fn starts_after(self, time: i64) -> bool {
        self.since.is_some_and(|since| since > time)
    }

    fn bounds(self) -> impl Iterator<Item = i64> {
        self.since.into_iter().chain(self.until)
    }
}

/// Two points of the record, and all between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Span {
    pub first: Stamp,
    pub last: Stamp,
}

/// The unknown part between two points. `None` is the beginning of time, or the present.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Gap {
    pub after: Option<Stamp>,
    pub before: Option<Stamp>,
}

#[derive(Debug, Default)]
struct Run {
    committed: Option<Span>,
    unconfirmed: Option<Span>,
}

impl Run {
    fn span(&self) -> Option<Span> {
        let first = self.committed.or(self.unconfirmed)?.first;
        Some(Span { first, last: self.unconfirmed.or(self.committed)?.last })
    }
}

#[derive(Debug, Default)]
pub(super) struct Coverage {
    runs: Vec<Run>,
    /// Nothing happened before the first run.
    pub has_origin: bool,
    /// The last run reaches the time at which the command started.
    pub is_current: bool,
}

/// Whether this is the zxid of a standalone server or an ensemble before its first transaction.
pub(super) fn is_origin(zxid: i64) -> bool {
    zxid == 0 || zxid == epoch_start(1)
}

impl Coverage {
    /// Begins a run that is not known to continue the previous one. If it stays empty, it still
    /// shows that the history has reached the zxid `start`.
    pub fn begin_run(&mut self, start: i64) {
        self.has_origin |= self.runs.is_empty() && is_origin(start);
        self.runs.push(Run::default());
    }

    /// Extends the current run.
    pub fn reach(&mut self, last: Stamp, is_committed: bool) {
        let run = self.runs.last_mut().expect("a source begins a run before it extends it");
        let span = if is_committed { &mut run.committed } else { &mut run.unconfirmed };
        span.get_or_insert(Span { first: last, last }).last = last;
    }

    pub fn committed(&self) -> Vec<Span> {
        self.runs.iter().filter_map(|run| run.committed).collect()
    }

    /// The parts of the period whose transactions may never have been committed.
    pub fn unconfirmed(&self, period: Period) -> Vec<Span> {
        let spans = self.runs.iter().filter_map(|run| run.unconfirmed);
        spans.filter(|span| period.overlaps(span.first.time, span.last.time)).collect()
    }

    /// The gaps that may hide a part of the answer.
    pub fn missing(&self, period: Period) -> Vec<Gap> {
        let mut gaps = Vec::new();
        let mut after = None;
        for (index, run) in self.runs.iter().enumerate() {
            let Some(Span { first, last }) = run.span() else { continue };
            let asks_earlier = period.bounds().any(|time| time < first.time);
            if index > 0 || asks_earlier && !self.has_origin {
                gaps.push(Gap { after, before: Some(first) });
            }
            after = Some(last);
        }
        let lacks_end = match self.runs.last().and_then(Run::span) {
            Some(span) => !self.is_current && period.bounds().any(|time| time > span.last.time),
            None => !(self.has_origin && self.runs.len() == 1),
        };
        if lacks_end {
            gaps.push(Gap { after, before: None });
        }
        gaps.retain(|Gap { after, before }| {
            let start = after.map_or(i64::MIN, |it| it.time);
            period.overlaps(start, before.map_or(i64::MAX, |it| it.time))
        });
        gaps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs of the zxids after one and up to another. Each zxid is also its time.
    fn of(runs: &[(i64, i64)]) -> Coverage {
        let mut coverage = Coverage::default();
        for &(after, upto) in runs {
            coverage.begin_run(after);
            (after + 1..=upto).for_each(|zxid| coverage.reach(Stamp { zxid, time: zxid }, true));
        }
        coverage
    }

    /// An open end is 0, in the question and in the result.
    fn missing(coverage: &Coverage, since: i64, until: i64) -> Vec<[i64; 2]> {
        let [since, until] = [since, until].map(|time| (time > 0).then_some(time));
        let zxids = |gap: Gap| [gap.after, gap.before].map(|it| it.map_or(0, |it| it.zxid));
        coverage.missing(Period { since, until }).into_iter().map(zxids).collect()
    }

    #[test]
    fn a_gap_counts_if_the_question_touches_it() {
        let coverage = of(&[(9, 20), (25, 25), (29, 40)]);
        assert_eq!(missing(&coverage, 0, 0), [[20, 30]]);
        assert_eq!(missing(&coverage, 22, 23), [[20, 30]]);
        assert_eq!(missing(&coverage, 5, 45), [[0, 10], [20, 30], [40, 0]]);
        assert_eq!(missing(&coverage, 0, 5), [[0, 10]]);
        assert_eq!(missing(&coverage, 45, 0), [[40, 0]]);
        for (since, until) in [(0, 19), (10, 19), (31, 40), (31, 0)] {
            assert!(missing(&coverage, since, until).is_empty(), "{since} to {until}");
        }
    }

    #[test]
    fn an_empty_run_shows_a_gap_unless_nothing_has_happened() {
        assert!(missing(&of(&[(0, 0)]), 0, 0).is_empty());
        assert_eq!(missing(&of(&[(7, 7)]), 0, 0), [[0, 0]]);
        assert_eq!(missing(&of(&[(0, 3), (7, 7)]), 0, 0), [[3, 0]]);
        assert_eq!(missing(&of(&[(0, 0), (7, 9)]), 0, 0), [[0, 8]]);
    }
}
