//! The last hour of a server, for its page: a few numbers for every ten seconds. The thread that
//! looks after the server's health takes them; whoever is busy counts as always.

use std::collections::{BTreeMap, VecDeque};
use std::iter;
use std::time::Duration;

use super::certificates::Certificate;
use super::json::Json;
use crate::base::metrics::{SummaryTotal, Totals};

/// Between two samples.
pub const STEP: Duration = Duration::from_secs(10);
/// An hour of them.
const SAMPLES: usize = 360;
/// Steps in which nothing was counted after which what was is forgotten: ten minutes.
const QUIET: usize = 60;

/// What is sampled: how it is called, and the summary that it comes from.
const SOURCES: [(&str, &str); 3] =
    [("reads", "readlatency"), ("writes", "updatelatency"), ("fsyncs", "fsynctime")];

/// Of one summary in one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Sample {
    count: u32,
    /// 99 of 100 took at most so many ms.
    slow_ms: u32,
}

#[derive(Debug, Default)]
pub struct History {
    samples: VecDeque<[Sample; SOURCES.len()]>,
    last: [SummaryTotal; SOURCES.len()],
    refusals: Recent,
    slow_syncs: Recent,
    /// As they were when they were last looked at.
    pub certificates: Vec<Certificate>,
}

/// What has been counted of late, by key.
#[derive(Debug, Default)]
struct Recent {
    counts: BTreeMap<Box<str>, i64>,
    quiet: usize,
    last: BTreeMap<Box<str>, i64>,
}

impl Recent {
    fn add<'a>(&mut self, now: impl Iterator<Item = (&'a str, i64)>) {
        self.quiet += 1;
        for (key, count) in now {
            let before = self.last.insert(key.into(), count).unwrap_or(0);
            // There may have been a reset.
            let new = if before <= count { count - before } else { count };
            if new > 0 {
                *self.counts.entry(key.into()).or_default() += new;
                self.quiet = 0;
            }
        }
        if self.quiet > QUIET {
            self.counts.clear();
        }
    }
}

impl History {
    /// Clients that limits have turned away of late, by limit and address.
    pub fn refusals(&self) -> &BTreeMap<Box<str>, i64> {
        &self.refusals.counts
    }

    /// Syncs of the log that took too long of late.
    pub fn slow_syncs(&self) -> i64 {
        self.slow_syncs.counts.values().sum()
    }

    /// Notes what has happened since the step before.
    pub fn add(&mut self, totals: &Totals) {
        let refused = totals.refused_clients.iter();
        self.refusals.add(refused.map(|(key, clients)| (&**key, *clients)));
        self.slow_syncs.add(iter::once(("", totals.slow_fsyncs)));
        let summaries = || totals.basic.iter().chain(&totals.advanced);
        let now = SOURCES.map(|(_, name)| {
            let found = summaries().find(|(other, _)| *other == name);
            found.map(|(_, summary)| summary.clone()).unwrap_or_default()
        });
        let whole = |n: i64| u32::try_from(n).unwrap_or(u32::MAX);
        let sample = |i: usize| {
            let step = now[i].since(&self.last[i]);
            Sample { count: whole(step.basics.count), slow_ms: whole(step.quantile(0.99)) }
        };
        let samples = std::array::from_fn(sample);
        if self.samples.len() == SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back(samples);
        self.last = now;
    }

    /// The oldest first. Where nothing happened, nothing was slow either.
    pub fn json(&self) -> Json {
        let source = |(i, (name, _)): (usize, (&str, &str))| {
            let of = |value: fn(&Sample) -> Json| {
                Json::List(self.samples.iter().map(|all| value(&all[i])).collect())
            };
            let slow = |s: &Sample| match s.count {
                0 => Json::Null,
                _ => i64::from(s.slow_ms).into(),
            };
            let fields = [("count", of(|s| i64::from(s.count).into())), ("slow_ms", of(slow))];
            (name.to_owned(), Json::object(fields))
        };
        let mut fields = vec![
            ("step_seconds".to_owned(), (STEP.as_secs() as i64).into()),
            ("steps".to_owned(), SAMPLES.into()),
        ];
        fields.extend(SOURCES.into_iter().enumerate().map(source));
        Json::Object(fields)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::metrics::Registry;

    #[test]
    fn trouble_is_remembered_until_there_is_none_for_long() {
        let registry = Registry::default();
        let (shard, mut history) = (registry.shard(), History::default());
        let key = "maxClientCnxns 10.0.0.1";
        for (more, expected) in [(2, 2), (0, 2), (3, 5)] {
            (0..more).for_each(|_| shard.refused_clients.add(key, 1));
            history.add(&registry.totals());
            assert_eq!(history.refusals()[key], expected);
        }
        shard.slow_fsyncs.add(2);
        registry.reset();
        shard.refused_clients.add(key, 1);
        (0..=QUIET).for_each(|_| history.add(&registry.totals()));
        assert_eq!((history.refusals()[key], history.slow_syncs()), (6, 2));
        history.add(&registry.totals());
        assert_eq!((history.refusals().len(), history.slow_syncs()), (0, 0));
    }

    #[test]
    fn each_step_tells_of_itself_alone_and_the_oldest_goes() {
        let registry = Registry::default();
        let shard = registry.shard();
        let mut history = History::default();
        shard.readlatency.add_many(70, 3);
        history.add(&registry.totals());
        shard.readlatency.add_many(2, 5);
        shard.fsynctime.add(9);
        history.add(&registry.totals());
        history.add(&registry.totals());
        let text = history.json().to_string();
        let lists = ["[ 3, 5, 0 ]", "[ 70, 2, null ]", "[ 0, 0, 0 ]", "[ 0, 1, 0 ]"];
        assert!(lists.iter().all(|list| text.contains(list)), "{text}");
        (3..SAMPLES).for_each(|_| history.add(&registry.totals()));
        assert_eq!(history.samples[0][0], Sample { count: 3, slow_ms: 70 });
        registry.reset();
        shard.readlatency.add(1);
        history.add(&registry.totals());
        assert_eq!(history.samples.len(), SAMPLES);
        assert_eq!(history.samples[0][0], Sample { count: 5, slow_ms: 2 });
        assert_eq!(history.samples[SAMPLES - 1][0], Sample { count: 1, slow_ms: 1 });
    }
}
