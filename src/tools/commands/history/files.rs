//! Reads the record from a backup or a data directory.

use std::path::{Path, PathBuf};

use super::coverage::Period;
use super::listing::{Listing, header_of};
use crate::storage::log_reader::{LogFile, RawTxn};
use crate::storage::offline::point_in_time::{History, Stamp};
use crate::storage::state::last_log;
use crate::storage::{RealDisk, StorageError, committed};
use crate::tools::operations::backups::error::Error as BackupError;
use crate::tools::operations::backups::source::Source;
use crate::tools::operations::backups::store::{Store, load_options};
use crate::tools::operations::backups::timeline;
use crate::tools::remote::{Error, Result};
use crate::tree::Values;
use crate::wire::{TxnHeader, counter_of};

/// A backup has only committed transactions, and its manifest records the gaps.
pub(super) fn read_backup(store: &Store, listing: &mut Listing) -> Result<()> {
    let Period { since, until } = listing.period();
    let period = since.unwrap_or(i64::MIN)..=until.unwrap_or(i64::MAX);
    for generations in store.manifest.runs() {
        let first = &generations[0];
        let last = &generations[generations.len() - 1];
        listing.coverage.begin_run(first.snapshot.zxid());
        listing.coverage.reach(Stamp { zxid: first.snapshot.zxid(), time: first.from }, true);
        let wanted = timeline::logs_around(store, generations, period.clone());
        for generation in generations {
            for (entry, log) in generation.logs.iter().zip(store.logs(generation)) {
                if wanted.binary_search(&log).is_err()
                    && store.check_size(generation.number, entry).is_ok()
                    && let Some(first) = timeline::first_stamp(&log)
                {
                    listing.coverage.reach(first, true);
                    continue;
                }
                let (zxid, path) = log;
                match store.check(generation.number, entry) {
                    Ok(()) => list_log(&path, entry.size, listing)?,
                    Err(error) if error.is_corruption() => {
                        listing.note_corruption(match error {
                            // The same exit code as for a corrupt log in a data directory.
                            BackupError::Checksum(_) => Error::failed(error),
                            _ => error.into(),
                        });
                        listing.coverage.begin_run(zxid);
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        }
        listing.coverage.reach(Stamp { zxid: last.last_zxid, time: last.until }, true);
    }
    Ok(())
}

/// A running backup extends its newest log beyond the `size` that the manifest has committed.
fn list_log(path: &Path, size: u64, listing: &mut Listing) -> Result<()> {
    let mut log = LogFile::open(&RealDisk, path).map_err(failure)?;
    while !listing.is_closed && log.position() < size && log.advance().map_err(failure)? {
        listing.add(log.record().bytes, true)?;
    }
    Ok(())
}

/// Consecutive transactions in a data directory.
struct Run {
    /// 0 if the run is proven to begin the history.
    start: i64,
    last: i64,
    count: usize,
}

/// `own_session` is one that the ensemble has just granted. If the logs have its creation, they
/// are complete and committed up to the present.
pub(super) fn read_data_directory(
    source: &Source,
    own_session: Option<i64>,
    listing: &mut Listing,
) -> Result<()> {
    let (snap_dir, log_dir) = source.directories();
    let history = History::in_directories(&RealDisk, &snap_dir, &log_dir).map_err(Error::failed)?;
    if history.logs().is_empty() {
        let dir = log_dir.display();
        return Err(Error::refused(format!(
            "No transaction log in {dir}. Pass dataLogDir as --log-dir"
        )));
    }
    // Only the end of a run shows how much of it is committed, so the logs are read twice.
    let (runs, present) = find_runs(&history, own_session, listing)?;
    let is_standalone = last_log::newest_log_is_standalone(&RealDisk, &snap_dir, &log_dir);
    let known = present.or(runs.last().map(|run| run.last).filter(|_| is_standalone));
    let mut logs = Logs::new(&history);
    for run in &runs {
        let committed = committed::up_to(run.last, &history.snapshot_zxids(), known);
        listing.coverage.begin_run(run.start);
        for _ in 0..run.count {
            let changed = || Error::failed("The logs have changed. Run the command again");
            let txn = logs.read()?.filter(|txn| txn.zxid <= run.last).ok_or_else(changed)?;
            listing.add(txn.bytes, txn.zxid <= committed)?;
            if listing.is_closed {
                return Ok(());
            }
        }
    }
    listing.coverage.is_current = present.is_some();
    Ok(())
}

/// Also returns the zxid that created `own_session`, at which the runs then end.
fn find_runs(
    history: &History,
    own_session: Option<i64>,
    listing: &mut Listing,
) -> Result<(Vec<Run>, Option<i64>)> {
    let mut logs = Logs::new(history);
    let mut runs = Vec::new();
    let mut run = Run { start: 0, last: 0, count: 0 };
    let mut present = None;
    while present.is_none()
        && let Some(txn) = logs.read()?
    {
        let next = header_of(txn.bytes)?;
        if !continues(history, run.last, &next, listing.period()) {
            runs.extend(Some(run).filter(|run| run.count > 0));
            run = Run { start: next.zxid, last: 0, count: 0 };
        }
        run.last = next.zxid;
        run.count += 1;
        present = (Some(next.client_id) == own_session).then_some(next.zxid);
    }
    let reached = history.known_zxid().max(run.last);
    let lacks_end = reached > run.last && counter_of(reached) > 0
        || logs.damage.last().is_some_and(|(after, _)| *after == run.last);
    logs.damage.into_iter().for_each(|(_, error)| listing.note_corruption(failure(error)));
    runs.push(run);
    if lacks_end && present.is_none() {
        runs.push(Run { start: reached, last: reached, count: 0 });
    }
    Ok((runs, present))
}

/// At a change of leader, Java's files may prove this only through digests. That takes a replay,
/// which is not worth it before the period in question.
fn continues(history: &History, last: i64, next: &TxnHeader, period: Period) -> bool {
    let prove =
        || history.prove_adjacent(&RealDisk, (last, next.zxid), load_options(Values::None)).is_ok();
    history.is_adjacent(last, next.zxid).is_ok_and(|is_proven| {
        is_proven
            || is_within_log(history, last, next.zxid)
            || !period.starts_after(next.time) && prove()
    })
}

/// Within one log file only a resync leaves a gap, and its snapshot outlasts every older one.
fn is_within_log(history: &History, last: i64, next: i64) -> bool {
    let snapshot = history.snapshot_zxids().into_iter().filter(|zxid| *zxid < next).max();
    snapshot.is_some_and(|zxid| zxid <= last)
        && !history.logs().iter().any(|(first, _)| last < *first && *first <= next)
}

/// The readable transactions of a data directory. Corruption hides only the rest of its file.
struct Logs<'a> {
    files: std::slice::Iter<'a, (i64, PathBuf)>,
    current: Option<LogFile>,
    last: i64,
    /// Each with the last zxid before it.
    damage: Vec<(i64, StorageError)>,
}

impl<'a> Logs<'a> {
    fn new(history: &'a History) -> Self {
        Self { files: history.logs().iter(), current: None, last: 0, damage: Vec::new() }
    }

    fn read(&mut self) -> Result<Option<RawTxn<'_>>> {
        loop {
            match self.advance() {
                Ok(()) => return Ok(self.current.as_ref().map(LogFile::record)),
                Err(error @ StorageError::Io { .. }) => return Err(failure(error)),
                Err(error) => self.damage.push((self.last, error)),
            }
            self.current = None;
        }
    }

    fn advance(&mut self) -> std::result::Result<(), StorageError> {
        loop {
            while let Some(log) = &mut self.current
                && log.advance()?
            {
                // Java can log a transaction twice.
                if log.record().zxid > self.last {
                    self.last = log.record().zxid;
                    return Ok(());
                }
            }
            self.current = None;
            let Some((_, path)) = self.files.next() else { return Ok(()) };
            self.current = Some(LogFile::open(&RealDisk, path)?);
        }
    }
}

fn failure(error: StorageError) -> Error {
    Error::failed(error.finding())
}
