//! `ironkeeper backup`: continues the newest generation of a backup, or starts another.
//!
//! One rule decides: transactions are added only if replaying them on the backup's last state
//! yields the server's digest. Otherwise a new snapshot is taken, and a gap is recorded before it.

use std::io;
use std::mem;
use std::path::Path;
use std::time::{Duration, Instant};

use super::lineage::Origin;
use super::rollover::{self, Rollover};
use super::status;
use crate::admin::Json;
use crate::base::sys;
use crate::storage::log_reader::LogFile;
use crate::storage::offline::point_in_time::{HistoryError, Replay, Stamp};
use crate::storage::{RealDisk, layout};
use crate::tools::console::output::{Progress, Report};
use crate::tools::console::time;
use crate::tools::console::warnings::warn;
use crate::tools::host::memory_guard;
use crate::tools::operations::backups::download::{
    Gap, RESPONSE_TIMEOUT, Transactions, Transfer, header, read_snapshot,
};
use crate::tools::operations::backups::error::{Error, Result};
use crate::tools::operations::backups::manifest::{Generation, Manifest, Range};
use crate::tools::operations::backups::source;
use crate::tools::operations::backups::store::{Ensemble, Incoming, Store, as_owner, load_options};
use crate::tools::remote::retry::retry;
use crate::tools::remote::{self, Admin, Kind, Remote, Response};
use crate::tree::Values;
use crate::wire::parse_zxid;

/// How long to retry while the server is busy with another snapshot, or rate-limits requests.
const BUSY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a member gets to catch up with the one that answered last time.
const LAG_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
const MIN_LOG_BYTES: u64 = 1 << 20;
/// How long a log is extended. That bounds the number of files, and what a corrupt one loses.
const LOG_PERIOD: Duration = Duration::from_secs(15 * 60);
/// The number of ranges that the text report shows.
const RECENT_RANGES: usize = 5;

/// What the server and the newest generation call for.
pub(super) enum Step {
    Continue(Box<Transactions>),
    /// The backup has passed the server's state, which is at this zxid.
    Lagging(i64),
    Snapshot(Option<Gap>),
}

/// In milliseconds.
#[derive(Clone, Copy)]
pub(super) struct Options {
    pub keep: i64,
    /// How far the backup may fall behind, if it is monitored.
    pub alert_after: Option<i64>,
}

/// A backup directory that is being written.
pub(super) struct Backup {
    /// The server to read from.
    pub admin: Admin,
    pub store: Store,
    keep: i64,
    /// The verified last state of the newest generation, without values, once it is loaded.
    pub replay: Option<Replay>,
    /// When this process created the newest log, if it may still extend it.
    pub log_created: Option<Instant>,
    /// A reading of the server's clock; `None` if it provides only snapshots.
    clock: Option<(i64, Instant)>,
    ensemble: Option<Ensemble>,
    /// What was saved: the znodes of a snapshot, and the number of transactions.
    znodes: Option<usize>,
    transactions: usize,
    gap: Option<String>,
}

fn find_admin(remote: &Remote) -> remote::Result<Admin> {
    const COPY_FILES: &str = "To back up a server without an AdminServer, copy its dataDir and \
        then its dataLogDir while it runs, and verify the copy with 'ironkeeper restore --dry-run'";
    remote.any_admin().map_err(|error| match error.kind {
        Kind::Usage => error,
        _ => error.with_remedy(COPY_FILES),
    })
}

pub(super) fn run(remote: &Remote, dir: &Path, options: Options) -> Result<Report> {
    // This reads the keystore, which the directory's owner may not be allowed to.
    let admin = find_admin(remote)?;
    as_owner(dir, |path, writer| {
        let (store, _lock) = Store::lock(path, writer)?;
        let mut backup = Backup::new(&admin, store, options.keep);
        let expired = backup.run_once()?;
        // Freeing a large tree takes a while, and the process is about to exit.
        mem::forget(backup.replay.take());
        if let Some(max_lag) = options.alert_after
            && let Err(error) =
                status::send(&admin, &status::of(dir, &backup.store.manifest, max_lag))
        {
            warn(format_args!("the backup is not monitored. {error}"));
        }
        Ok(backup.report(&backup.summary(), expired, false))
    })
}

pub(super) fn dry_run(remote: &Remote, dir: &Path, options: Options) -> Result<Report> {
    const UP_TO_DATE: &str = "Dry run: the backup is up to date";
    let mut backup = Backup::new(&find_admin(remote)?, Store::open_or_empty(dir)?, options.keep);
    let summary = match backup.next_step()? {
        Step::Continue(transactions) if !transactions.is_empty() => {
            format!("Dry run: would save {} bytes of transactions", transactions.size)
        }
        Step::Continue(_) => UP_TO_DATE.to_owned(),
        Step::Lagging(zxid) => {
            warn(lags(zxid));
            UP_TO_DATE.to_owned()
        }
        Step::Snapshot(gap) => {
            backup.check_ensemble()?;
            backup.note_gap(gap);
            "Dry run: would save a snapshot".to_owned()
        }
    };
    let expired = backup.mark_expired();
    Ok(backup.report(&summary, expired, true))
}

pub(super) fn lags(zxid: i64) -> String {
    format!("the server lags the backup, at zxid {zxid:#x}")
}

impl Backup {
    pub fn new(admin: &Admin, store: Store, keep: i64) -> Self {
        let admin = admin.with_timeout(RESPONSE_TIMEOUT);
        Self {
            admin,
            store,
            keep,
            replay: None,
            log_created: None,
            clock: None,
            ensemble: None,
            znodes: None,
            transactions: 0,
            gap: None,
        }
    }

    /// Returns the number of generations that have expired.
    fn run_once(&mut self) -> Result<usize> {
        let step = self.next_step()?;
        // First, since the disk may be full.
        let expired = self.expire()?;
        self.execute(step)?;
        if self.transactions > 0 && self.znodes.is_none() && self.is_full(MIN_LOG_BYTES) {
            self.roll_over()?;
        }
        let expired = expired + self.expire()?;
        self.commit()?;
        Ok(expired)
    }

    /// Brings the backup up to the server's state. The caller commits.
    pub fn execute(&mut self, step: Step) -> Result<()> {
        match step {
            Step::Continue(transactions) => match self.add(*transactions)? {
                None => Ok(()),
                gap => self.download_generation(gap),
            },
            Step::Lagging(zxid) => {
                warn(lags(zxid));
                Ok(())
            }
            Step::Snapshot(gap) => self.download_generation(gap),
        }
    }

    /// Also records the ensemble that the backup now continues.
    pub fn commit(&mut self) -> Result<()> {
        self.store.commit_and_prune()?;
        self.ensemble.map_or(Ok(()), |ensemble| self.store.record_ensemble(ensemble))
    }

    pub fn newest(&self) -> Option<&Generation> {
        self.store.manifest.generations.last()
    }

    /// The time on the server's clock.
    fn now(&self) -> i64 {
        self.clock.map_or_else(sys::wall_clock_ms, |(time, at)| {
            time.saturating_add(at.elapsed().as_millis() as i64)
        })
    }

    /// Requests the transactions that the backup lacks, and reads the server's clock and ensemble.
    pub fn request(&mut self, is_continuous: bool) -> Result<Option<Transactions>> {
        let after = self.newest().map(|newest| newest.last_zxid);
        let response = Transactions::request(&self.admin, after, is_continuous)?;
        self.clock = response.as_ref().map(|response| (response.time, response.received));
        self.ensemble = response.as_ref().and_then(Transactions::ensemble);
        Ok(response)
    }

    /// As [`Self::request`], but waits for a member that lags the backup.
    fn request_when_current(&mut self) -> Result<Option<Transactions>> {
        let saved = self.newest().map_or(i64::MIN, |newest| newest.last_zxid);
        let lags = |response: &Result<Option<Transactions>>| match response {
            Ok(Some(server)) => server.last_zxid < saved,
            _ => false,
        };
        retry(LAG_TIMEOUT, RETRY_INTERVAL, || self.request(false), lags)
    }

    /// Verifies the checksums of the newest generation.
    pub fn find_corruption(&self) -> Result<Option<Gap>> {
        let Some(newest) = self.newest() else { return Ok(None) };
        match self.store.check_all(newest) {
            Err(error) if error.is_corruption() => Ok(Some(Gap::Corrupt(error))),
            checked => checked.map(|()| None),
        }
    }

    /// Replays the newest generation, unless its last state is loaded.
    pub fn take_replay(
        &mut self,
        newest: &Generation,
    ) -> std::result::Result<Replay, HistoryError> {
        if let Some(replay) = self.replay.take() {
            return Ok(replay);
        }
        let history = self.store.history(newest, newest.logs.len());
        Ok(history.state_at(&RealDisk, None, load_options(Values::None))?.replay)
    }

    pub fn next_step(&mut self) -> Result<Step> {
        let response = self.request_when_current()?;
        if response.is_none() {
            warn(
                "the server is Java, and provides only snapshots. For restore points between \
                 them, restore from its data directory",
            );
        }
        let Some(newest) = self.newest() else { return Ok(Step::Snapshot(None)) };
        if let Some(gap) = self.find_corruption()? {
            return Ok(Step::Snapshot(Some(gap)));
        }
        let Some(transactions) = response else {
            return Ok(Step::Snapshot(Some(Gap::NoTransactions)));
        };
        Ok(match transactions.gap_after(newest) {
            None => Step::Continue(Box::new(transactions)),
            Some(Gap::Behind(zxid)) if self.has_passed(zxid, transactions.digest) => {
                Step::Lagging(zxid)
            }
            gap => Step::Snapshot(gap),
        })
    }

    /// Whether a state is part of the backup's latest history. A snapshot of it would make an
    /// older state the latest restore point.
    fn has_passed(&self, zxid: i64, digest: i64) -> bool {
        let latest = self.store.manifest.runs().next_back();
        let holds = |generation: &Generation| {
            let history = self.store.history(generation, generation.logs.len());
            let state = history.state_at(&RealDisk, Some(zxid), load_options(Values::None));
            state.is_ok_and(|state| state.replay.tree.digest() == digest)
        };
        // After a resync from Java, a member's zxid may be the start of an epoch.
        self.newest().is_some_and(|newest| newest.digest == digest)
            || latest
                .and_then(|generations| {
                    generations.iter().rfind(|generation| generation.snapshot.zxid() <= zxid)
                })
                .is_some_and(holds)
    }

    /// Only a snapshot needs this: transactions prove that they continue the backup.
    fn check_ensemble(&self) -> Result<()> {
        let both = self.store.ensemble().zip(self.ensemble);
        let Some((backup, server)) = both.filter(|(old, new)| old.id != new.id) else {
            return Ok(());
        };
        if backup.voters != server.voters
            && let Some(response) = Transactions::request(&self.admin, None, false)?
            && Origin::of(&response.body).is_some_and(|origin| origin.is_foreign_to(&self.store))
        {
            let path = self.store.ensemble_path();
            return Err(Error::OtherEnsemble { path, backup: backup.id, server: server.id });
        }
        warn(format_args!("the ensemble ID has changed from {} to {}", backup.id, server.id));
        Ok(())
    }

    fn note_gap(&mut self, gap: Option<Gap>) {
        let Some((gap, newest)) = gap.zip(self.newest()) else { return };
        let zxid = newest.last_zxid;
        let time = time::format(newest.until);
        warn(format_args!("gap in the backup after zxid {zxid:#x} ({time}). {gap}"));
        self.gap = Some(gap.to_string());
    }

    /// Adds the transactions to the newest generation, or returns why they do not continue it.
    /// The caller commits.
    pub fn add(&mut self, mut transactions: Transactions) -> Result<Option<Gap>> {
        let Some(mut newest) = self.newest().cloned() else { return Ok(Some(Gap::NotLogged)) };
        if let Some(gap) = transactions.gap_after(&newest) {
            return Ok(Some(gap));
        }
        if transactions.is_empty() {
            newest.until = newest.until.max(transactions.until);
            self.replace_newest(newest);
            return Ok(None);
        }
        // The server closes a connection that stalls, so the download comes before the replay.
        let file = transactions.save(&self.store)?;
        // After any failure below, the replay is ahead of the files and must not be kept.
        let mut replay = match self.take_replay(&newest) {
            Ok(replay) => replay,
            Err(error) => return Ok(Some(Gap::Corrupt(error.into()))),
        };
        let (first, count) = match replay_log(&mut replay, &file.path, transactions.digest) {
            Ok(replayed) => replayed,
            Err(HistoryError::Storage(error)) => {
                let error = io::Error::new(io::ErrorKind::InvalidData, error.finding());
                return Err(Error::Download(error));
            }
            Err(error) => return Ok(Some(Gap::Diverged(error))),
        };
        self.write_log(&mut newest, first.zxid, file)?;
        newest.last_zxid = replay.tree.last_zxid();
        newest.digest = replay.tree.digest();
        // This also corrects what an earlier run has read from a fast clock.
        newest.from = newest.from.min(first.time);
        newest.until = transactions.until.max(replay.time.unwrap_or(0));
        self.replace_newest(newest);
        self.replay = Some(replay);
        self.transactions += count;
        Ok(None)
    }

    fn write_log(
        &mut self,
        newest: &mut Generation,
        first_zxid: i64,
        file: Incoming,
    ) -> Result<()> {
        let is_open = self.log_created.is_some_and(|created| created.elapsed() < LOG_PERIOD);
        if let Some(log) = newest.logs.last_mut().filter(|_| is_open) {
            *log = self.store.append(newest.number, log, &file)?;
        } else {
            newest.logs.push(self.store.add(newest.number, layout::log_name(first_zxid), file)?);
            self.log_created = Some(Instant::now());
        }
        Ok(())
    }

    fn replace_newest(&mut self, newest: Generation) {
        self.store.manifest.generations.pop();
        self.store.manifest.generations.push(newest);
    }

    pub fn is_full(&self, min_log_bytes: u64) -> bool {
        self.newest().is_some_and(|newest| rollover::is_full(newest, min_log_bytes, self.keep))
    }

    fn roll_over(&mut self) -> Result<()> {
        // The new log must not depend on the success of what follows.
        self.store.commit()?;
        let Some((newest, replay)) = self.newest().cloned().zip(self.replay.take()) else {
            return Ok(());
        };
        let bytes = replay.tree.memory_bytes_with_values();
        let available = memory_guard::spare().saturating_add(replay.tree.memory_bytes());
        drop(replay);
        if !rollover::fits(bytes, available) {
            return self.download_generation(Some(Gap::NoMemory(bytes)));
        }
        let (rollover, tree) = Rollover::compute(&self.store, newest)?;
        self.znodes = Some(tree.node_count());
        // The process is about to exit.
        mem::forget(tree);
        rollover.commit(&mut self.store)
    }

    /// Starts a generation from a snapshot of the server.
    pub fn download_generation(&mut self, gap: Option<Gap>) -> Result<()> {
        // Two trees may not fit into memory.
        self.replay = None;
        self.check_ensemble()?;
        let response = self.request_snapshot()?;
        // The snapshot is no later than this, even if one of the two hosts has a slow clock.
        let time = self.now().max(sys::wall_clock_ms());
        let zxid = header(&response, "last_zxid", parse_zxid)?;
        let mut file = self.store.incoming()?;
        let mut tee = file.tee(Transfer::new(response, "the snapshot"));
        let read = read_snapshot(&mut tee, zxid);
        tee.finish()?;
        let (tree, compression) = read.map_err(Error::Download)?;
        let mut replay = Replay::new(tree);
        if !replay.verify()? {
            warn(source::FUZZY);
        } else if replay.has_unknown_charset() {
            if self.clock.is_some() {
                return Err(HistoryError::DigestMismatch(zxid).into());
            }
            warn(source::UNKNOWN_CHARSET);
        }
        // Java reports no digest, so only its snapshot shows that nothing has changed.
        let is_same = |it: &Generation| (it.last_zxid, it.digest) == (zxid, replay.tree.digest());
        if matches!(gap, Some(Gap::NoTransactions)) && self.newest().is_some_and(is_same) {
            return Ok(());
        }
        self.note_gap(gap);
        let generation = self.store.add_snapshot(&replay.tree, (file, compression), time)?;
        self.store.manifest.generations.push(generation);
        self.store.commit()?;
        self.znodes = Some(replay.tree.node_count());
        self.replay = Some(replay);
        if let Some(Gap::Diverged(error)) = self.catch_up()? {
            self.replay = None;
            self.store.manifest.discard_newest();
            self.store.commit_and_prune()?;
            return Err(error.into());
        }
        Ok(())
    }

    /// Adds what was committed during a snapshot's download, which also proves its digest.
    fn catch_up(&mut self) -> Result<Option<Gap>> {
        if self.clock.is_none() {
            return Ok(None);
        }
        self.request_when_current()?.map_or(Ok(None), |transactions| self.add(transactions))
    }

    fn request_snapshot(&self) -> Result<Response> {
        let mut waiting = Progress::start();
        let download = || self.admin.download("snapshot", &[("streaming", "true")]);
        let is_busy = |response: &remote::Result<Response>| match response {
            Err(error) if error.is_busy => {
                waiting.update(format_args!("Retrying: {error}"));
                true
            }
            _ => false,
        };
        Ok(retry(BUSY_TIMEOUT, RETRY_INTERVAL, download, is_busy)?)
    }

    fn mark_expired(&mut self) -> usize {
        // A wrong clock on one side must not expire anything.
        let (server, local) = (self.now(), sys::wall_clock_ms());
        self.store.manifest.expire(server.min(local).saturating_sub(self.keep), server.max(local))
    }

    /// Deletes the generations that have expired, and returns their number.
    pub fn expire(&mut self) -> Result<usize> {
        let Some(_lock) = self.store.exclude_readers() else { return Ok(0) };
        let count = self.mark_expired();
        if count > 0 {
            self.store.commit_and_prune()?;
        }
        Ok(count)
    }

    fn summary(&self) -> String {
        match (self.znodes, self.transactions) {
            (None, 0) => "Backup is up to date".to_owned(),
            (None, count) => format!("Backup complete: {count} transactions"),
            (Some(znodes), count) => {
                format!("Backup complete: a snapshot of {znodes} znodes, and {count} transactions")
            }
        }
    }

    pub fn report(&self, summary: &str, expired: usize, dry_run: bool) -> Report {
        let manifest = &self.store.manifest;
        source::warn_of_damage(&self.store, &[]);
        let mut text = format!("{summary}\n");
        if expired > 0 {
            text += &format!("Expired generations: {expired}\n");
        }
        text += &restore_points(manifest);
        let range = |range: &Range| {
            let times = range.times.unwrap_or_default();
            let zxid = |zxid| format!("{zxid:#x}");
            Json::object([
                ("from", time::format(times.0).into()),
                ("until", time::format(times.1).into()),
                ("first_zxid", zxid(range.zxids.0).into()),
                ("last_zxid", zxid(range.zxids.1).into()),
            ])
        };
        let json = Json::object([
            ("dry_run", dry_run.into()),
            ("snapshot_znodes", Json::optional(self.znodes)),
            ("transactions", self.transactions.into()),
            ("gap", Json::optional(self.gap.clone())),
            ("expired_generations", expired.into()),
            ("restore_points", Json::list(manifest.ranges().iter().map(range))),
        ]);
        Report::new(text, json)
    }
}

fn restore_points(manifest: &Manifest) -> String {
    let ranges = manifest.ranges();
    let (older, recent) = ranges.split_at(ranges.len().saturating_sub(RECENT_RANGES));
    match older.len() {
        _ if recent.is_empty() => String::new(),
        0 => format!("Restore points:\n{}", Range::list(recent)),
        count => format!("Restore points, after {count} earlier ranges:\n{}", Range::list(recent)),
    }
}

/// Replays a log that must lead to `digest`. Returns its first zxid with its earliest time, which
/// shows a search by time that a clock went back, and the number of its records.
fn replay_log(
    replay: &mut Replay,
    path: &Path,
    digest: i64,
) -> std::result::Result<(Stamp, usize), HistoryError> {
    let mut log = LogFile::open(&RealDisk, path)?;
    let mut first = None;
    let mut count = 0;
    while log.advance()? {
        let zxid = log.record().zxid;
        // A Java leader logs wrong digests for some requests, so only the server's own counts.
        replay.apply(log.record())?;
        if let Some(time) = replay.time {
            let first = first.get_or_insert(Stamp { zxid, time });
            first.time = first.time.min(time);
        }
        count += 1;
    }
    let is_complete = log.position() == log.size() && replay.confirm(digest);
    let first = first.filter(|_| is_complete);
    Ok((first.ok_or(HistoryError::DigestMismatch(replay.tree.last_zxid()))?, count))
}
