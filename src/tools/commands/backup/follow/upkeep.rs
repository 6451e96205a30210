//! What a continuous backup does besides adding transactions: starting generations, and verifying
//! its files. Both take too long for a round, so they run in a thread, one at a time.

use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{mem, panic};

use super::problems::Problems;
use crate::base::sys;
use crate::tools::commands::backup::rollover::{self, Rollover};
use crate::tools::commands::backup::take::Backup;
use crate::tools::host::memory_guard;
use crate::tools::operations::backups::download::{Gap, RESPONSE_TIMEOUT};
use crate::tools::operations::backups::error::Result;
use crate::tools::operations::backups::manifest::Generation;
use crate::tools::operations::backups::source::warn_of_damage;
use crate::tools::remote::Error;

/// A generation of this size is replayed in seconds, and lasts minutes under the heaviest load.
const MIN_LOG_BYTES: u64 = 256 << 20;
/// Every later restore point depends on the files of the newest generation, so they are verified
/// often: at this average rate, within these limits.
const VERIFIED_BYTES_PER_SECOND: u64 = 1 << 20;
const VERIFY_EVERY_SECONDS: (u64, u64) = (5, 15 * 60);
/// A reader that takes longer is probably a forgotten pager.
const MAX_READ: Duration = Duration::from_secs(600);
/// Each attempt begins another log.
const ROLLOVER_RETRY: Duration = Duration::from_secs(300);
/// The subject of [`Problems`].
const ROLLOVER: &str = "rollover";

/// What the thread has found.
enum Outcome {
    Verified,
    Snapshot(Box<Rollover>),
    /// With the bytes of the next generation's tree.
    NoMemory(usize),
    NoSpace(usize),
}

enum Task {
    None,
    Running(JoinHandle<Result<Outcome>>),
    /// It has waited since then for the commands that read the logs that it would move.
    Ready(Box<Rollover>, Instant),
}

pub(super) struct Upkeep {
    task: Task,
    verified: Instant,
    /// No rollover starts before this.
    retry_at: Instant,
    /// The generations with a missing or truncated file.
    damaged: Vec<u32>,
    has_new_damage: bool,
}

impl Upkeep {
    pub fn new() -> Self {
        Self {
            task: Task::None,
            verified: Instant::now(),
            retry_at: Instant::now(),
            damaged: Vec::new(),
            has_new_damage: false,
        }
    }

    /// Never waits for the thread. Fails if the newest generation is corrupt.
    pub fn step(&mut self, backup: &mut Backup, problems: &Problems) -> Result<()> {
        self.task = match mem::replace(&mut self.task, Task::None) {
            Task::None => self.start(backup)?,
            Task::Running(thread) if thread.is_finished() => {
                let outcome = thread.join().unwrap_or_else(|cause| panic::resume_unwind(cause))?;
                self.after(outcome, backup, problems)?
            }
            running @ Task::Running(_) => running,
            Task::Ready(rollover, since) => {
                if let Some(_lock) = backup.store.exclude_readers() {
                    problems.resolve(ROLLOVER, "A new generation has begun");
                    return rollover.commit(&mut backup.store);
                }
                if since.elapsed() > MAX_READ {
                    let message = "Nothing expires while another command reads the backup. End it";
                    problems.report(ROLLOVER, Error::refused(message));
                }
                Task::Ready(rollover, since)
            }
        };
        Ok(())
    }

    /// Whether restore points have been found missing since the last call.
    pub fn take_new_damage(&mut self) -> bool {
        mem::take(&mut self.has_new_damage)
    }

    /// Waits for the thread, whose temporary file the next one would use too.
    pub fn finish(self) {
        if let Task::Running(thread) = self.task {
            drop(thread.join());
        }
    }

    fn after(
        &mut self,
        outcome: Outcome,
        backup: &mut Backup,
        problems: &Problems,
    ) -> Result<Task> {
        match outcome {
            Outcome::Verified => {}
            Outcome::Snapshot(rollover) => return Ok(Task::Ready(rollover, Instant::now())),
            Outcome::NoMemory(bytes) => {
                backup.admin = backup.admin.with_timeout(RESPONSE_TIMEOUT);
                backup.download_generation(Some(Gap::NoMemory(bytes)))?;
            }
            Outcome::NoSpace(bytes) => {
                self.retry_at = Instant::now() + ROLLOVER_RETRY;
                let message = format!(
                    "The next generation needs about {} MB in {}, and nothing expires without \
                     it. Free disk space",
                    bytes.div_ceil(1 << 20),
                    backup.store.dir.display()
                );
                problems.report(ROLLOVER, Error::failed(message));
            }
        }
        Ok(Task::None)
    }

    fn start(&mut self, backup: &mut Backup) -> Result<Task> {
        let Some(newest) = backup.newest().cloned() else { return Ok(Task::None) };
        if backup.is_full(MIN_LOG_BYTES) && Instant::now() >= self.retry_at {
            return start_rollover(backup, newest);
        }
        let seconds = (newest.snapshot.size + newest.log_bytes()) / VERIFIED_BYTES_PER_SECOND;
        let (shortest, longest) = VERIFY_EVERY_SECONDS;
        if self.verified.elapsed().as_secs() < seconds.clamp(shortest, longest) {
            return Ok(Task::None);
        }
        self.verified = Instant::now();
        // Not in the thread, which could take an expired file for a missing one.
        let damaged = warn_of_damage(&backup.store, &self.damaged);
        self.has_new_damage |= !damaged.is_empty();
        self.damaged.extend(damaged);
        let store = backup.store.duplicate();
        spawn(move || store.check_all(&newest).map(|()| Outcome::Verified))
    }
}

fn start_rollover(backup: &mut Backup, newest: Generation) -> Result<Task> {
    let Some(replay) = &backup.replay else { return Ok(Task::None) };
    let measure = replay.tree.memory_bytes_with_values_later();
    // The snapshot is of the state at the end of this log.
    backup.log_created = None;
    let store = backup.store.duplicate();
    spawn(move || {
        let bytes = measure();
        // A snapshot is about as large as its tree. If it filled the disk, the logs would stop.
        if sys::free_space(&store.dir).is_ok_and(|free| !rollover::fits(bytes, free as usize)) {
            return Ok(Outcome::NoSpace(bytes));
        }
        if !rollover::fits(bytes, memory_guard::spare()) {
            return Ok(Outcome::NoMemory(bytes));
        }
        let (rollover, tree) = Rollover::compute(&store, newest)?;
        drop(tree);
        sys::give_back_memory();
        Ok(Outcome::Snapshot(Box::new(rollover)))
    })
}

fn spawn(work: impl FnOnce() -> Result<Outcome> + Send + 'static) -> Result<Task> {
    let thread = thread::Builder::new().name("upkeep".into()).spawn(work);
    Ok(Task::Running(thread.map_err(Error::failed)?))
}
