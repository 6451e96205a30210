//! Finds the transaction that a time names in a backup.
//!
//! The times in the transactions decide. Those in the manifest come from other clocks, and count
//! only before the first and after the last transaction of an unbroken run of generations.

use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;

use super::error::{Error, Result};
use super::manifest::Generation;
use super::store::Store;
use crate::base::sys;
use crate::storage::RealDisk;
use crate::storage::offline::point_in_time::{Position, Stamp, stamps};
use crate::tools::console::time;
use crate::tools::console::warnings::warn;

/// The zxid of the state at `time`, and the generation that holds it.
pub fn locate(store: &Store, time: i64) -> Result<(&Generation, i64)> {
    let mut found = None;
    let mut before_gap = None;
    for run in store.manifest.runs() {
        let first = &run[0];
        let last = &run[run.len() - 1];
        let logs = logs_around(store, run, time..=time);
        let Position { before, after, again } = Position::of(&RealDisk, &logs, time);
        if let Some(again) = again {
            return Err(Error::AmbiguousTime(before, again));
        }
        if before.is_none() && time < first.from || after.is_none() && time > last.until {
            continue;
        }
        let zxid = before.map_or(first.snapshot.zxid(), |it| it.zxid);
        // A running backup has extended the newest log, and may not have finished doing so.
        if zxid > last.last_zxid {
            continue;
        }
        check_logs(store, run, zxid, after.map_or(last.last_zxid, |txn| txn.zxid))?;
        // A time that a report has printed for the last state names that state.
        let is_printed = [before.map_or(first.from, |txn| txn.time), last.until].contains(&time);
        if after.is_none() && !is_printed {
            if Some(last) != store.manifest.generations.last() || time > sys::wall_clock_ms() {
                before_gap = Some(Error::UnprovenTime.near([(zxid, Some(last.until))]));
                continue;
            }
            warn(format_args!(
                "The backup has no later transaction. It last ran at {}",
                time::format(last.until)
            ));
        }
        let generation =
            run.iter().rfind(|generation| generation.snapshot.zxid() <= zxid).unwrap_or(first);
        if found.replace((generation, zxid)).is_some() {
            return Err(Error::AmbiguousHistory(store.manifest.ranges()));
        }
    }
    found.ok_or_else(|| before_gap.unwrap_or_else(|| Error::NotHeld(store.manifest.ranges())))
}

/// What is known of a log's times without reading all of it.
struct LogTimes {
    /// The time of its first transaction.
    start: i64,
    /// The times of its generation, from the manifest.
    from: i64,
    until: i64,
}

/// The logs of a run that have the transactions of `period`, and one on either side of it. A week
/// of logs would take too long to read. Logs whose start is unreadable are left out.
pub fn logs_around(
    store: &Store,
    run: &[Generation],
    period: RangeInclusive<i64>,
) -> Vec<(i64, PathBuf)> {
    let mut logs = Vec::new();
    let mut times = Vec::new();
    for generation @ &Generation { from, until, .. } in run {
        for log in store.logs(generation) {
            if let Some(first) = first_stamp(&log) {
                times.push(LogTimes { start: first.time, from, until });
                logs.push(log);
            }
        }
    }
    logs[around(&times, period)].to_vec()
}

pub fn first_stamp(log: &(i64, PathBuf)) -> Option<Stamp> {
    stamps(&RealDisk, std::slice::from_ref(log)).next()
}

/// Skips logs only at both ends, and only while all their times agree. So a clock that is seen to
/// pass the period twice widens the range to both places.
fn around(logs: &[LogTimes], period: RangeInclusive<i64>) -> Range<usize> {
    let early = logs.iter().take_while(|log| log.start.max(log.until) < *period.start()).count();
    let late = logs.iter().rev().take_while(|log| log.start.min(log.from) > *period.end()).count();
    early.saturating_sub(1)..logs.len() - late.saturating_sub(1)
}

/// Fails if a corrupt log may hide a transaction after `last`, up to `next`.
fn check_logs(store: &Store, run: &[Generation], last: i64, next: i64) -> Result<()> {
    for generation in run.iter().filter(|generation| generation.last_zxid > last) {
        let start = generation.logs.partition_point(|log| log.zxid() - 1 <= last);
        let logs = &generation.logs[start.saturating_sub(1)..];
        for log in logs.iter().take_while(|log| log.zxid() <= next) {
            let refusal = |error: Error| error.near(store.nearest(generation, last));
            store.check(generation.number, log).map_err(refusal)?;
        }
    }
    Ok(())
}

/// The time of the last transaction in a generation's snapshot, if the previous one has logged it.
pub fn logged_time(store: &Store, generation: &Generation) -> Option<i64> {
    let previous =
        store.manifest.generations.iter().rfind(|other| other.number < generation.number);
    let previous = previous.filter(|_| generation.is_continuous)?;
    store.history(previous, previous.logs.len()).time_at(&RealDisk, generation.snapshot.zxid())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Log `n` is a generation with the times from `10 n` to `10 n + 10`.
    fn logs() -> Vec<LogTimes> {
        (0..9).map(|n| LogTimes { start: 10 * n + 1, from: 10 * n, until: 10 * n + 10 }).collect()
    }

    #[test]
    fn a_period_needs_its_logs_and_their_neighbours() {
        assert_eq!(around(&logs(), 45..=45), 3..6);
        assert_eq!(around(&logs(), 40..=50), 2..7);
        assert_eq!(around(&logs(), -5..=-5), 0..1);
        assert_eq!(around(&logs(), 95..=i64::MAX), 8..9);
        assert_eq!(around(&[], 5..=5), 0..0);
    }

    #[test]
    fn any_sign_of_a_wrong_clock_widens_the_range() {
        let after = |change: fn(&mut [LogTimes])| {
            let mut logs = logs();
            change(&mut logs);
            around(&logs, 45..=45)
        };
        assert_eq!(after(|logs| logs[2].start = 99), 1..6);
        assert_eq!(after(|logs| logs[2].until = 99), 1..6);
        assert_eq!(after(|logs| logs[6].start = 0), 3..8);
        assert_eq!(after(|logs| logs[6].from = 0), 3..8);
    }
}
