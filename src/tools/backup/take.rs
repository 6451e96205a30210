//! `ironkeeper backup`: continues the newest generation of a backup, or starts another.
//!
//! One rule decides: transactions are added only if replaying them on the backup's last state
//! yields the server's digest. Otherwise a new snapshot is taken, and a gap is recorded before it.

use std::fmt;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::time::{Duration, Instant};
use std::{mem, thread};

use super::error::{Error, Result};
use super::lineage::Origin;
use super::manifest::{Generation, Manifest, Range};
use super::source::{self, parse_zxid};
use super::store::{Ensemble, Incoming, Store, load_options};
use super::time;
use super::warnings::warn;
use crate::admin::Json;
use crate::storage::compress::{GZIP_MAGIC, GzipReader, SNAPPY_MAGIC, SnappyReader};
use crate::storage::log_reader::{HEADER, LogFile};
use crate::storage::offline::point_in_time::{HistoryError, Replay, Stamp};
use crate::storage::{Compression, RealDisk, layout, snapshot};
use crate::tools::memory_guard;
use crate::tools::owner::{Resolved, Writer};
use crate::tools::remote::{self, Admin, Kind, Progress, Remote, Report, Response};
use crate::tree::{DataTree, Values};

/// A server responds only when it has written its snapshot, or has checked its logs.
pub(in crate::tools) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(600);
/// How long to retry while the server is busy with another snapshot, or rate-limits requests.
const BUSY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a member gets to catch up with the one that answered last time.
const LAG_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// A generation ends when its logs are larger than this and than its snapshot, or too many.
const MIN_LOG_BYTES: u64 = 1 << 20;
const MAX_LOGS: usize = 10_000;
/// The number of ranges that the text report shows.
const RECENT_RANGES: usize = 5;

/// Why the newest generation cannot be continued.
enum Gap {
    Corrupt(Error),
    NoTransactions,
    NotLogged,
    Behind(i64),
    Diverged(HistoryError),
    /// With the bytes of the tree.
    NoMemory(usize),
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const OTHER: &str = "It was restored or recovered, or belongs to another ensemble";
        match self {
            Self::Corrupt(error) => error.fmt(f),
            Self::NoTransactions => f.write_str("The server provides only snapshots"),
            Self::NotLogged => f.write_str(
                "The server's logs do not continue the backup. They were purged, or the server \
                 was resynced, restored or replaced",
            ),
            Self::NoMemory(bytes) => write!(
                f,
                "Starting the next generation without a gap needs {} MB of memory, which are not \
                 available",
                bytes >> 20
            ),
            Self::Behind(zxid) => write!(f, "The server is only at zxid {zxid:#x}. {OTHER}"),
            Self::Diverged(error) => write!(f, "The server has another history: {error}. {OTHER}"),
        }
    }
}

/// A response to the `transactions` command.
struct Transactions {
    last_zxid: i64,
    digest: i64,
    /// The server's clock, and when it was read.
    time: i64,
    received: Instant,
    /// A time up to which the response has all transactions, even if one of the two hosts has a
    /// fast clock.
    until: i64,
    size: u64,
    body: Response,
}

impl Transactions {
    /// Returns `None` for a server that lacks the command.
    fn request(admin: &Admin, after: Option<i64>) -> Result<Option<Self>> {
        let started = Instant::now();
        let text = after.map(|zxid| format!("{zxid:#x}"));
        let parameters = Vec::from_iter(text.as_deref().map(|text| ("after", text)));
        loop {
            let requested = time::now();
            let body = match admin.download("transactions", &parameters) {
                Err(error) if error.kind == Kind::Unsupported => return Ok(None),
                body => body?,
            };
            let last_zxid = header(&body, "last_zxid", parse_zxid)?;
            if after.is_none_or(|after| last_zxid >= after) || started.elapsed() > LAG_TIMEOUT {
                let time = header(&body, "time", |text| text.parse().ok())?;
                return Ok(Some(Self {
                    last_zxid,
                    digest: header(&body, "digest", |text| text.parse().ok())?,
                    time,
                    until: requested.min(time),
                    received: Instant::now(),
                    size: header(&body, "Content-Length", |text| text.parse().ok())?,
                    body,
                }));
            }
            thread::sleep(RETRY_INTERVAL);
        }
    }

    fn ensemble(&self) -> Option<Ensemble> {
        Ensemble::parse(self.body.header("ensemble_id")?, self.body.header("voters")?)
    }

    fn is_empty(&self) -> bool {
        self.size <= HEADER.len() as u64
    }

    /// The gap that shows without a replay.
    fn gap_after(&self, generation: &Generation) -> Option<Gap> {
        if self.last_zxid < generation.last_zxid {
            Some(Gap::Behind(self.last_zxid))
        } else if self.body.header("gap").is_some() {
            Some(Gap::NotLogged)
        } else if self.is_empty() && self.digest != generation.digest {
            Some(Gap::Diverged(HistoryError::DigestMismatch(self.last_zxid)))
        } else {
            None
        }
    }
}

pub(in crate::tools) fn header<T>(
    response: &Response,
    name: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<T> {
    let invalid = || remote::Error::failed(format_args!("The response has no valid {name} header"));
    Ok(response.header(name).and_then(parse).ok_or_else(invalid)?)
}

/// What the server and the newest generation call for.
enum Step {
    Continue(Box<Transactions>),
    /// The backup has the server's state already.
    Nothing,
    Snapshot(Option<Gap>),
}

/// One run of the command.
struct Backup {
    admin: Admin,
    store: Store,
    keep: i64,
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

pub(super) fn run(remote: &Remote, dir: &Path, keep: i64) -> Result<Report> {
    // This reads the keystore, which the directory's owner may not be allowed to.
    let admin = find_admin(remote)?;
    let target = Resolved::new(dir).map_err(Error::io(dir))?;
    let owner =
        target.owner.filter(|_| !(target.is_complete && Store::belongs_to_root(target.path())));
    if let (None, Some(other)) = (owner, target.owner) {
        warn(format_args!(
            "the backup belongs to root, but its directory to UID {}. Give both one \
             owner with chown -R",
            other.uid
        ));
    }
    Writer::run(owner, |writer| take(&admin, target.path_for_writer(), writer, keep))
        .map_err(Error::io(dir))?
}

fn take(admin: &Admin, dir: &Path, writer: Writer, keep: i64) -> Result<Report> {
    let (store, _lock) = Store::lock(dir, writer)?;
    let mut backup = Backup::new(admin, store, keep);
    let step = backup.next_step()?;
    // First, since the disk may be full.
    let mut expired = backup.expire();
    if expired > 0 {
        backup.store.commit_and_prune()?;
    }
    let step = match step {
        Step::Continue(transactions) => backup.continue_generation(*transactions)?,
        step => step,
    };
    if let Step::Snapshot(gap) = step {
        backup.download_generation(gap)?;
    }
    expired += backup.expire();
    backup.store.commit_and_prune()?;
    if let Some(ensemble) = backup.ensemble {
        backup.store.record_ensemble(ensemble)?;
    }
    let summary = match (backup.znodes, backup.transactions) {
        (None, 0) => "Backup is up to date".to_owned(),
        (None, count) => format!("Backup complete: {count} transactions"),
        (Some(znodes), count) => {
            format!("Backup complete: a snapshot of {znodes} znodes, and {count} transactions")
        }
    };
    Ok(backup.report(&summary, expired, false))
}

pub(super) fn dry_run(remote: &Remote, dir: &Path, keep: i64) -> Result<Report> {
    let mut backup = Backup::new(&find_admin(remote)?, Store::open_or_empty(dir)?, keep);
    let summary = match backup.next_step()? {
        Step::Continue(transactions) if !transactions.is_empty() => {
            format!("Dry run: would save {} bytes of transactions", transactions.size)
        }
        Step::Continue(_) | Step::Nothing => "Dry run: the backup is up to date".to_owned(),
        Step::Snapshot(gap) => {
            backup.check_ensemble()?;
            backup.note_gap(gap);
            "Dry run: would save a snapshot".to_owned()
        }
    };
    let expired = backup.expire();
    Ok(backup.report(&summary, expired, true))
}

impl Backup {
    fn new(admin: &Admin, store: Store, keep: i64) -> Self {
        let admin = admin.with_timeout(RESPONSE_TIMEOUT);
        Self {
            admin,
            store,
            keep,
            clock: None,
            ensemble: None,
            znodes: None,
            transactions: 0,
            gap: None,
        }
    }

    fn newest(&self) -> Option<&Generation> {
        self.store.manifest.generations.last()
    }

    /// The time on the server's clock.
    fn now(&self) -> i64 {
        self.clock.map_or_else(time::now, |(time, at)| {
            time.saturating_add(at.elapsed().as_millis() as i64)
        })
    }

    fn next_step(&mut self) -> Result<Step> {
        let response = Transactions::request(&self.admin, self.newest().map(|it| it.last_zxid))?;
        self.clock = response.as_ref().map(|it| (it.time, it.received));
        if response.is_none() {
            warn(
                "the server is Java or an earlier release, and provides only snapshots. \
                 For restore points between them, restore from its data directory",
            );
        }
        self.ensemble = response.as_ref().and_then(Transactions::ensemble);
        let Some(newest) = self.newest() else { return Ok(Step::Snapshot(None)) };
        match newest.entries().try_for_each(|entry| self.store.check(newest.number, entry)) {
            Err(error) if error.is_corruption() => {
                return Ok(Step::Snapshot(Some(Gap::Corrupt(error))));
            }
            checked => checked?,
        }
        let Some(transactions) = response else {
            return Ok(Step::Snapshot(Some(Gap::NoTransactions)));
        };
        Ok(match transactions.gap_after(newest) {
            None => Step::Continue(Box::new(transactions)),
            Some(Gap::Behind(zxid)) if self.has_passed(zxid, transactions.digest) => {
                warn(format_args!("the server lags the backup, at zxid {zxid:#x}"));
                Step::Nothing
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
            let state = history.state_at(&RealDisk, Some(zxid), load_options(&Values::None));
            state.is_ok_and(|state| state.replay.tree.digest() == digest)
        };
        // After a resync from Java, a member's zxid may be the start of an epoch.
        self.newest().is_some_and(|newest| newest.digest == digest)
            || latest
                .and_then(|it| it.iter().rfind(|it| it.snapshot.zxid() <= zxid))
                .is_some_and(holds)
    }

    /// Only a snapshot needs this: transactions prove that they continue the backup.
    fn check_ensemble(&self) -> Result<()> {
        let both = self.store.ensemble().zip(self.ensemble);
        let Some((backup, server)) = both.filter(|(old, new)| old.id != new.id) else {
            return Ok(());
        };
        if backup.voters != server.voters
            && let Some(response) = Transactions::request(&self.admin, None)?
            && Origin::of(&response.body).is_some_and(|it| it.is_foreign_to(&self.store))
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

    /// Adds the transactions to the newest generation. Returns what is left to do.
    fn continue_generation(&mut self, mut transactions: Transactions) -> Result<Step> {
        let Some(newest) = self.newest().cloned() else { return Ok(Step::Snapshot(None)) };
        if transactions.is_empty() {
            self.update_newest(|it| it.until = it.until.max(transactions.until));
            return Ok(Step::Nothing);
        }
        // The server closes a connection that stalls, so the download comes before the replay.
        let file = self.download_log(&mut transactions)?;
        let history = self.store.history(&newest, newest.logs.len());
        let mut replay = match history.state_at(&RealDisk, None, load_options(&Values::None)) {
            Ok(state) => state.replay,
            Err(error) => return Ok(Step::Snapshot(Some(Gap::Corrupt(error.into())))),
        };
        if let Some(gap) = self.add_log(&mut replay, file, &transactions)? {
            return Ok(Step::Snapshot(Some(gap)));
        }
        if self.newest().is_some_and(|newest| is_full(newest, self.keep)) {
            return self.save_generation(replay.tree);
        }
        // Freeing a large tree takes a while, and the process is about to exit.
        mem::forget(replay);
        Ok(Step::Nothing)
    }

    fn update_newest(&mut self, update: impl FnOnce(&mut Generation)) {
        if let Some(newest) = self.store.manifest.generations.last_mut() {
            update(newest);
        }
    }

    fn download_log(&self, transactions: &mut Transactions) -> Result<Incoming> {
        let mut file = self.store.incoming()?;
        let mut tee = file.tee(Transfer::new(&mut transactions.body, "transactions"));
        let copied = io::copy(&mut tee, &mut io::sink());
        tee.finish()?;
        copied.map_err(Error::Download)?;
        Ok(file)
    }

    /// Replays a downloaded log, and adds it to the newest generation if it continues that.
    fn add_log(
        &mut self,
        replay: &mut Replay,
        file: Incoming,
        transactions: &Transactions,
    ) -> Result<Option<Gap>> {
        let (first, count) = match replay_log(replay, &file.path, transactions.digest) {
            Ok(replayed) => replayed,
            Err(HistoryError::Storage(error)) => {
                let error = io::Error::new(io::ErrorKind::InvalidData, error.finding());
                return Err(Error::Download(error));
            }
            Err(error) => return Ok(Some(Gap::Diverged(error))),
        };
        let number = self.newest().map_or(0, |newest| newest.number);
        let entry = self.store.add(number, layout::log_name(first.zxid), file)?;
        self.update_newest(|newest| {
            newest.logs.push(entry);
            newest.last_zxid = replay.tree.last_zxid();
            newest.digest = replay.tree.digest();
            // This also corrects what an earlier run has read from a fast clock.
            newest.from = newest.from.min(first.time);
            newest.until = transactions.until.max(replay.time.unwrap_or(0));
        });
        self.transactions += count;
        self.store.commit().map(|()| None)
    }

    /// Starts a generation from the last state of the newest one, without any load on the server.
    fn save_generation(&mut self, without_values: DataTree) -> Result<Step> {
        let bytes = without_values.memory_bytes_with_values();
        let verified = without_values.zxid_digest();
        let fits =
            bytes + bytes / 8 < memory_guard::spare().saturating_add(without_values.memory_bytes());
        drop(without_values);
        let Some(newest) = self.newest().filter(|_| fits) else {
            return Ok(Step::Snapshot(Some(Gap::NoMemory(bytes))));
        };
        let history = self.store.history(newest, newest.logs.len());
        let state = history.state_at(&RealDisk, None, load_options(&Values::All))?;
        // The process is about to exit.
        let tree = &*mem::ManuallyDrop::new(state.replay.tree);
        if tree.zxid_digest() != verified {
            return Err(HistoryError::DigestMismatch(verified.zxid).into());
        }
        let mut file = self.store.incoming()?;
        snapshot::write_file(&tree.freeze(), true, &mut file).map_err(Error::io(&file.path))?;
        let time = self.newest().map_or(0, |newest| newest.until);
        self.add_generation(tree, (file, Compression::None), time, true).map(|()| Step::Nothing)
    }

    /// Starts a generation from a snapshot of the server.
    fn download_generation(&mut self, gap: Option<Gap>) -> Result<()> {
        self.check_ensemble()?;
        let response = self.request_snapshot()?;
        // The snapshot is no later than this, even if one of the two hosts has a slow clock.
        let time = self.now().max(time::now());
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
        self.add_generation(&replay.tree, (file, compression), time, false)?;
        if let Some(Gap::Diverged(error)) = self.catch_up(&mut replay)? {
            self.store.manifest.discard_newest();
            self.store.commit_and_prune()?;
            return Err(error.into());
        }
        mem::forget(replay);
        Ok(())
    }

    /// Adds what was committed during a snapshot's download, which also proves its digest.
    fn catch_up(&mut self, replay: &mut Replay) -> Result<Option<Gap>> {
        let request = |_| Transactions::request(&self.admin, Some(replay.tree.last_zxid()));
        let Some(mut transactions) = self.clock.map_or(Ok(None), request)? else { return Ok(None) };
        match self.newest().and_then(|newest| transactions.gap_after(newest)) {
            None if transactions.is_empty() => self.continue_generation(transactions).map(|_| None),
            None => {
                let file = self.download_log(&mut transactions)?;
                self.add_log(replay, file, &transactions)
            }
            gap => Ok(gap),
        }
    }

    fn request_snapshot(&self) -> Result<Response> {
        let started = Instant::now();
        let mut waiting = Progress::start();
        loop {
            match self.admin.download("snapshot", &[("streaming", "true")]) {
                Err(error) if error.is_busy && started.elapsed() < BUSY_TIMEOUT => {
                    waiting.update(format_args!("Retrying: {error}"));
                    thread::sleep(RETRY_INTERVAL);
                }
                response => return Ok(response?),
            }
        }
    }

    fn add_generation(
        &mut self,
        tree: &DataTree,
        (file, compression): (Incoming, Compression),
        time: i64,
        is_continuous: bool,
    ) -> Result<()> {
        let last_zxid = tree.last_zxid();
        let digest = tree.digest();
        let number = self.newest().map_or(1, |newest| newest.number.saturating_add(1));
        let snapshot =
            self.store.add(number, layout::snapshot_name(last_zxid, compression), file)?;
        let from = time;
        let until = time;
        let logs = Vec::new();
        let generation =
            Generation { number, is_continuous, from, until, last_zxid, digest, snapshot, logs };
        self.store.manifest.generations.push(generation);
        self.znodes = Some(tree.node_count());
        self.store.commit()
    }

    fn expire(&mut self) -> usize {
        // A wrong clock on one side must not expire anything.
        let now = self.now().min(time::now());
        self.store.manifest.expire(now.saturating_sub(self.keep))
    }

    fn report(&self, summary: &str, expired: usize, dry_run: bool) -> Report {
        let manifest = &self.store.manifest;
        source::warn_of_damage(&self.store);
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

/// Bounds the time of a replay, and lets retention delete the generation eventually.
fn is_full(generation: &Generation, keep: i64) -> bool {
    generation.log_bytes() > generation.snapshot.size.max(MIN_LOG_BYTES)
        || generation.logs.len() >= MAX_LOGS
        || generation.until.saturating_sub(generation.from) > keep
}

/// Replays a log that must lead to `digest`. Returns its first record and the number of all.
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
        if !replay.apply(log.record())? {
            return Err(HistoryError::DigestMismatch(zxid));
        }
        first = first.or(replay.time.map(|time| Stamp { zxid, time }));
        count += 1;
    }
    let is_complete = log.position() == log.size() && replay.tree.digest() == digest;
    let first = first.filter(|_| is_complete);
    Ok((first.ok_or(HistoryError::DigestMismatch(replay.tree.last_zxid()))?, count))
}

/// Reads a snapshot to its end. Java does not say how it is compressed, but its first byte does.
fn read_snapshot(input: impl Read, zxid: i64) -> io::Result<(DataTree, Compression)> {
    let mut input = BufReader::new(input);
    let options = load_options(&Values::None);
    let read = |input: &mut dyn Read| snapshot::read_with(input, Some(zxid), options);
    let loaded = match input.fill_buf()?.first() {
        Some(byte) if *byte == GZIP_MAGIC[0] => {
            (read(&mut GzipReader::new(&mut input)?)?, Compression::Gzip)
        }
        Some(byte) if *byte == SNAPPY_MAGIC[0] => {
            (read(&mut SnappyReader::new(&mut input)?)?, Compression::Snappy)
        }
        _ => (read(&mut input)?, Compression::None),
    };
    io::copy(&mut input, &mut io::sink()).map(|_| loaded)
}

/// Reports the progress of a download.
struct Transfer<R> {
    input: R,
    what: &'static str,
    bytes: u64,
    progress: Progress,
}

impl<R> Transfer<R> {
    fn new(input: R, what: &'static str) -> Self {
        Self { input, what, bytes: 0, progress: Progress::start() }
    }
}

impl<R: Read> Read for Transfer<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        self.bytes += count as u64;
        self.progress.update(format_args!("Downloading {}: {} MiB", self.what, self.bytes >> 20));
        Ok(count)
    }
}
