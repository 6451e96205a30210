//! Finds the transaction that a time names in a backup.
//!
//! The times in the transactions decide. Those in the manifest come from other clocks, and count
//! only before the first and after the last transaction of an unbroken run of generations.

use super::error::{Error, Result};
use super::manifest::Generation;
use super::store::Store;
use crate::storage::RealDisk;
use crate::storage::offline::point_in_time::Position;
use crate::tools::console::time;
use crate::tools::console::warnings::warn;

/// The zxid of the state at `time`, and the generation that holds it.
pub fn locate(store: &Store, time: i64) -> Result<(&Generation, i64)> {
    let mut found = None;
    let mut before_gap = None;
    for run in store.manifest.runs() {
        let first = &run[0];
        let last = &run[run.len() - 1];
        let logs: Vec<_> = run.iter().flat_map(|generation| store.logs(generation)).collect();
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
            if Some(last) != store.manifest.generations.last() || time > time::now() {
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
