//! `ironkeeper backup --follow`: the steps of `take` in a loop, with the replayed tree kept in
//! memory between them.
//!
//! A failure of one member is no reason for a gap, so each round tries the others. After a failure
//! of the directory, everything is read and verified again, as after a crash.

mod members;
mod problems;
mod stall;
mod upkeep;

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};
use std::{io, mem, thread};

use super::status;
use super::take::{self, Backup, Options, Step};
use crate::admin::Json;
use crate::base::backoff::Backoff;
use crate::base::sys;
use crate::tools::console::output::{Report, progress};
use crate::tools::console::warnings;
use crate::tools::host::owner::Writer;
use crate::tools::operations::backups::download::{Gap, RESPONSE_TIMEOUT};
use crate::tools::operations::backups::error::{Error, Result};
use crate::tools::operations::backups::manifest::Manifest;
use crate::tools::operations::backups::store::{Store, as_owner};
use crate::tools::remote::{self, Admin, Remote};
use members::{INTERVAL, MAX_PAUSE, Members, Ranking};
use problems::Problems;
use stall::{Answer, Decision, DeniedGaps, GAP_DELAY_AFTER_ERROR, Stall};
use upkeep::Upkeep;

/// The default of `--alert-after`.
const ALERT_AFTER_MS: i64 = 60_000;
/// The first timeout of a download. With [`INTERVAL`], it leaves time for a second member within
/// the 2 s that the manual promises. It doubles, since a large download takes long to begin.
const FIRST_TIMEOUT: Duration = Duration::from_millis(700);
/// After this time the process exits in the middle of a step, which is as safe as a crash.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// The subject of problems that are not a member's.
const BACKUP: &str = "backup";
/// The subject of the problem that the backup's user may not read the logs.
const ACCESS: &str = "access";

/// A request to stop.
pub(super) struct Stop(Receiver<()>);

impl Stop {
    /// Call this before any other thread starts, or the signal may be delivered to that one.
    pub fn on_signal() -> io::Result<Self> {
        const SIGNALS: [i32; 2] = [libc::SIGTERM, libc::SIGINT];
        sys::block_signals(&SIGNALS)?;
        let (sender, receiver) = mpsc::channel();
        thread::Builder::new().name("signals".into()).spawn(move || {
            _ = sys::wait_for_signal(&SIGNALS);
            drop(sender);
            thread::sleep(STOP_TIMEOUT);
            progress("Backup stopped");
            sys::exit(0);
        })?;
        Ok(Self(receiver))
    }

    /// Waits for `pause`. Returns `true`, at once, if the backup is to stop.
    fn comes_within(&self, pause: Duration) -> bool {
        self.0.recv_timeout(pause) == Err(mpsc::RecvTimeoutError::Disconnected)
    }
}

/// What outlives a failure of the directory.
struct Context<'a> {
    /// As the operator has named it.
    dir: &'a Path,
    options: Options,
    members: Arc<Members>,
    problems: Arc<Problems>,
    stop: &'a Stop,
    has_succeeded: Cell<bool>,
    /// When restore points were last found missing, which no manifest records. 0 if never.
    lost_at: Cell<i64>,
    denied_gaps: RefCell<DeniedGaps>,
}

impl Context<'_> {
    fn publish(&self, manifest: &Manifest) {
        let max_lag = self.options.alert_after.unwrap_or(ALERT_AFTER_MS);
        let mut status = status::of(self.dir, manifest, max_lag);
        status.gap = status.gap.max(self.lost_at.get());
        self.members.set_status(status);
    }
}

pub(super) fn run(
    remote: Remote,
    user: Option<String>,
    dir: &Path,
    options: Options,
    stop: &Stop,
) -> Result<Report> {
    let problems = Arc::new(Problems::new(user));
    let empty = status::of(dir, &Manifest::default(), ALERT_AFTER_MS);
    let members = Arc::new(Members::new(remote, empty, Arc::clone(&problems))?);
    let context = Context {
        dir,
        options,
        members,
        problems,
        stop,
        has_succeeded: Cell::new(false),
        lost_at: Cell::new(0),
        denied_gaps: RefCell::new(DeniedGaps::new()),
    };
    // A directory that no retry can make a backup is an error, as for a single run.
    match Store::open_or_empty(dir) {
        Err(error @ Error::IsDataDirectory(_)) => return Err(error),
        store => context.publish(&store.map(|store| store.manifest).unwrap_or_default()),
    }
    context.members.start_polling();
    let mut backoff = Backoff::new(INTERVAL, MAX_PAUSE);
    loop {
        let started = Instant::now();
        let error = match as_owner(dir, |path, writer| follow(&context, path, writer)) {
            Ok(report) => return Ok(report),
            Err(error @ (Error::Manifest(..) | Error::NoManifest(_))) => {
                remote::Error::from(error).with_remedy("Move the backup away to start a new one")
            }
            Err(error) => error.into(),
        };
        context.problems.report(BACKUP, error);
        backoff.lost_after(started.elapsed());
        if stop.comes_within(backoff.pause()) {
            return Ok(Report::new("Backup stopped", Json::Object(Vec::new())));
        }
    }
}

/// Follows the ensemble until a signal, or until a failure that another member cannot avoid.
fn follow(context: &Context<'_>, path: &Path, writer: Writer) -> Result<Report> {
    let (store, _lock) = Store::lock(path, writer)?;
    if context.has_succeeded.get() && store.manifest.generations.is_empty() {
        warnings::warn(format_args!(
            "the backup in {} is gone, so a new one begins. Check that its disk is mounted",
            context.dir.display()
        ));
        context.lost_at.set(sys::wall_clock_ms());
    }
    let mut follower = Follower {
        context,
        backup: Backup::new(&context.members.admins[0], store, context.options.keep),
        timeout: FIRST_TIMEOUT,
        stall: Stall::default(),
        refused_at: None,
        upkeep: Upkeep::new(),
        expired: 0,
    };
    let outcome = follower.run();
    let Follower { mut backup, upkeep, expired, .. } = follower;
    let Err(error) = outcome else {
        // Freeing a large tree takes a while, and the process is about to exit.
        mem::forget(backup.replay.take());
        backup.store.reload()?;
        return Ok(backup.report("Backup stopped", expired, false));
    };
    upkeep.finish();
    if error.is_disk_full() {
        // Only what is on disk counts: the manifest in memory may be ahead of it.
        backup.store.reload()?;
        backup.expire()?;
    }
    Err(error)
}

/// Returns an error that another member may avoid, and fails with any other.
fn member_failure(error: Error, admin: &Admin) -> Result<remote::Error> {
    match error {
        Error::Remote(error) => Ok(error),
        Error::Download(error) => {
            Ok(remote::Error::unreachable(format!("Download from {} failed: {error}", admin.url)))
        }
        error => Err(error),
    }
}

fn lacks_id(admin: &Admin) -> remote::Error {
    remote::Error::refused(format!(
        "{} serves without an ensemble ID, and does not continue the backup. Until it has a quorum \
         again, back it up into another directory",
        admin.url
    ))
}

fn awaits_others(admin: &Admin) -> remote::Error {
    remote::Error::refused(format!(
        "{} lacks the backup's next transactions. Waiting up to {} s for another member, before \
         taking a new snapshot",
        admin.url,
        GAP_DELAY_AFTER_ERROR.as_secs()
    ))
}

fn awaits_next_snapshot() -> remote::Error {
    remote::Error::refused(format!(
        "{}. Until then the backup has only occasional snapshots, up to an hour apart",
        Gap::Denied
    ))
}

struct Follower<'a> {
    context: &'a Context<'a>,
    backup: Backup,
    timeout: Duration,
    stall: Stall,
    /// When a server without an ID last had another history. Finding that out can cost a replay.
    refused_at: Option<Instant>,
    upkeep: Upkeep,
    expired: usize,
}

impl Follower<'_> {
    fn run(&mut self) -> Result<()> {
        let mut pause = Duration::ZERO;
        while !self.context.stop.comes_within(pause) {
            let started = Instant::now();
            if self.round()? {
                self.after_success()?;
            }
            pause = INTERVAL.saturating_sub(started.elapsed());
        }
        Ok(())
    }

    /// Returns whether the backup now has the state of a member.
    fn round(&mut self) -> Result<bool> {
        // Before a request, so that the response does not age during a replay.
        let is_loaded = self.load()?;
        let members = &self.context.members;
        let ensemble = self.backup.store.ensemble().map(|ensemble| ensemble.id);
        let zxid = self.backup.newest().map_or(-1, |newest| newest.last_zxid);
        let ranking = members.ranking(ensemble, zxid);
        if !is_loaded {
            return self.start_from_snapshot(&ranking);
        }
        let mut failure = None;
        for &index in &ranking.candidates {
            let answer = match self.download(index) {
                Ok(None) => return Ok(true),
                Ok(Some(_)) => Answer::Gap,
                Err(error) => {
                    failure = Some(member_failure(error, &members.admins[index])?);
                    Answer::Error
                }
            };
            self.stall.record(index, answer, Instant::now());
            members.note_failure(index);
        }
        let problem = match self.stall.decide(&ranking, members.admins.len(), Instant::now()) {
            Decision::Snapshot(index) => return self.start_generation(index),
            Decision::ReportGap(index) => Some(awaits_others(&members.admins[index])),
            Decision::ReportError => failure,
            Decision::Wait => None,
        };
        if let Some(error) = problem {
            self.context.problems.report(BACKUP, error);
        }
        self.continue_without_id(&ranking.without_id)
    }

    /// For a backup that is empty, or whose newest generation is corrupt.
    fn start_from_snapshot(&mut self, ranking: &Ranking) -> Result<bool> {
        if let Some(&index) = ranking.without_id.first() {
            self.context.problems.report(BACKUP, lacks_id(&self.context.members.admins[index]));
        }
        ranking.candidates.first().map_or(Ok(false), |&best| self.start_generation(best))
    }

    /// Transactions prove that they continue the backup. A snapshot does not, so none is taken.
    fn continue_without_id(&mut self, indices: &[usize]) -> Result<bool> {
        if self.refused_at.is_some_and(|at| at.elapsed() < MAX_PAUSE) {
            return Ok(false);
        }
        let members = &self.context.members;
        for &index in indices {
            let admin = &members.admins[index];
            let error = match self.download(index) {
                Ok(None) => return Ok(true),
                Ok(Some(_)) => {
                    self.refused_at = Some(Instant::now());
                    lacks_id(admin)
                }
                Err(error) => member_failure(error, admin)?,
            };
            self.context.problems.report(BACKUP, error);
            members.note_failure(index);
        }
        Ok(false)
    }

    /// Returns whether the backup has a newest generation that is intact.
    fn load(&mut self) -> Result<bool> {
        let backup = &mut self.backup;
        let Some(newest) = backup.newest().cloned() else { return Ok(false) };
        if backup.replay.is_some() {
            // Appending would go on working if the snapshot or an earlier log were deleted.
            backup.store.check_sizes(&newest)?;
        } else if backup.find_corruption()?.is_none() {
            backup.replay = backup.take_replay(&newest).ok();
        }
        Ok(backup.replay.is_some())
    }

    fn download(&mut self, index: usize) -> Result<Option<Gap>> {
        self.backup.admin = self.context.members.admins[index].with_own_deadline(self.timeout);
        let started = Instant::now();
        let outcome = self.backup.request(true).and_then(|response| match response {
            Some(transactions) => self.backup.add(transactions),
            None => Ok(Some(Gap::NoTransactions)),
        });
        if outcome.is_err() && started.elapsed() >= self.timeout {
            self.timeout = (2 * self.timeout).min(RESPONSE_TIMEOUT);
        }
        outcome
    }

    /// Does what a single run would, which decides again whether a snapshot is needed.
    fn start_generation(&mut self, index: usize) -> Result<bool> {
        self.backup.admin = self.context.members.admins[index].with_timeout(RESPONSE_TIMEOUT);
        let step = self.backup.next_step()?;
        if let Step::Lagging(zxid) = step {
            self.context.problems.report(BACKUP, remote::Error::failed(take::lags(zxid)));
            return Ok(false);
        }
        if matches!(step, Step::Snapshot(Some(Gap::Denied)))
            && let Some(delay) =
                self.context.denied_gaps.borrow_mut().delay_snapshot(Instant::now())
        {
            self.context.problems.report(ACCESS, awaits_next_snapshot());
            // Each round makes the members scan their logs, and log the refusal.
            self.context.stop.comes_within(delay.min(MAX_PAUSE));
            return Ok(false);
        }
        self.backup.execute(step).map(|()| true)
    }

    fn after_success(&mut self) -> Result<()> {
        self.backup.commit()?;
        self.context.publish(&self.backup.store.manifest);
        self.timeout = FIRST_TIMEOUT;
        self.stall = Stall::default();
        if !self.context.has_succeeded.replace(true) {
            progress(format_args!("Following the ensemble into {}", self.context.dir.display()));
        }
        self.context.problems.resolve(BACKUP, "The backup is up to date again");
        // They have been printed, and would accumulate for the report.
        warnings::take();
        // Only now: an ensemble that is down or refused must not cost restore points.
        self.expired += self.backup.expire()?;
        self.upkeep.step(&mut self.backup, &self.context.problems)?;
        if self.upkeep.take_new_damage() {
            self.context.lost_at.set(sys::wall_clock_ms());
        }
        Ok(())
    }
}
