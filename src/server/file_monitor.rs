//! Watches the files of a running server. The `file-check` thread checks their metadata every
//! second, and the `scrub` thread slowly verifies their checksums. Neither changes a data file: the
//! commit thread starts the repair, and the snapshot thread completes it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use super::disk_space::FreeSpace;
use super::guarded_disk::GuardedDisk;
use crate::admin::Status;
use crate::base::sys;
use crate::replica::driver::Input;
use crate::replica::{Boot, Replica};
use crate::storage::Layout;
use crate::storage::epoch::Epochs;
use crate::storage::manifest::{self, Expected, Finding, Manifest};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A repair that produced no snapshot, for example on a full disk, is retried after this time.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// How long a shutdown waits for a repair.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

const FIRST_SCRUB_DELAY: Duration = Duration::from_secs(5);
/// The scrub sleeps after each slice, which limits it to 16 MiB/s.
const SCRUB_SLICE: usize = 256 << 10;
const SCRUB_SLICE_PAUSE: Duration = Duration::from_millis(16);
/// The pause after a pass is this multiple of its duration, within the bounds below.
const SCRUB_IDLE_FACTOR: u32 = 100;
const MIN_SCRUB_PAUSE: Duration = Duration::from_secs(30);
const MAX_SCRUB_PAUSE: Duration = Duration::from_secs(6 * 3600);

/// What the server's threads share about the state of the disk.
pub(crate) struct FileMonitor {
    pub manifest: Arc<Manifest>,
    pub free_space: FreeSpace,
    disk: Arc<GuardedDisk>,
    layout: Layout,
    status: Arc<Status>,
    is_member: bool,
    /// The replica knows of damage. Only the commit thread uses this.
    is_repairing: AtomicBool,
}

impl FileMonitor {
    /// Starts both threads, on the files that recovery has just read.
    pub(super) fn start(
        disk: Arc<GuardedDisk>,
        layout: &Layout,
        boot: &Boot,
        status: &Arc<Status>,
        is_member: bool,
    ) -> io::Result<Arc<Self>> {
        let layout = layout.clone();
        let manifest = Manifest::scan(&*disk, &layout, boot.newest_snapshot, boot.last_logged);
        let manifest = Arc::new(manifest.map_err(io::Error::other)?);
        disk.set_manifest(&manifest);
        let (free_space, status) = (FreeSpace::new(layout.log_dir()), Arc::clone(status));
        let monitor = Arc::new(Self {
            manifest,
            free_space,
            disk,
            layout,
            status,
            is_member,
            is_repairing: false.into(),
        });
        let (checker, scrubber) = (Arc::clone(&monitor), Arc::clone(&monitor));
        thread::Builder::new().name("file-check".into()).spawn(move || checker.run_checks())?;
        thread::Builder::new().name("scrub".into()).spawn(move || scrubber.run_scrubs())?;
        Ok(monitor)
    }

    /// Takes the start or end of a repair, or a disk space sample. Called after every batch.
    pub(crate) fn next_input(&self) -> Option<Input> {
        if self.manifest.take_repair_request() {
            self.is_repairing.store(true, Relaxed);
            return Some(Input::RepairFiles);
        }
        if self.is_repairing.load(Relaxed) && !self.manifest.has_defects() {
            self.is_repairing.store(false, Relaxed);
            return Some(Input::FilesRepaired);
        }
        self.free_space.take_sample().map(Input::FreeLogSpace)
    }

    /// Checks whether memory may have data that the files lack.
    pub(crate) fn needs_repair(&self) -> bool {
        if self.manifest.depends_on_running_snapshot(&*self.disk) {
            return true;
        }
        self.check();
        self.manifest.has_defects()
    }

    /// Checks once more and waits for the repair, while memory still has the data.
    pub(crate) fn before_shutdown(&self) {
        let deadline = Instant::now() + SHUTDOWN_TIMEOUT;
        let wait_while = |condition: &dyn Fn() -> bool| {
            while condition() && Instant::now() < deadline {
                thread::sleep(Duration::from_millis(10));
            }
        };
        wait_while(&|| self.manifest.depends_on_running_snapshot(&*self.disk));
        self.check();
        wait_while(&|| self.manifest.has_defects());
    }

    fn run_checks(&self) {
        let mut retry_at = Instant::now() + RETRY_INTERVAL;
        loop {
            thread::sleep(CHECK_INTERVAL);
            if self.check().is_none() || !self.manifest.has_defects() {
                retry_at = Instant::now() + RETRY_INTERVAL;
            } else if Instant::now() >= retry_at {
                retry_at = Instant::now() + RETRY_INTERVAL;
                self.manifest.request_repair();
            }
        }
    }

    fn check(&self) -> Option<()> {
        // An inaccessible directory shows in the checks of its files.
        let _ = self.disk.check();
        self.while_settled(|expected, epochs| {
            let (disk, snap_dir) = (&*self.disk, self.layout.snap_dir());
            let mut findings = expected.check(disk);
            if self.is_member {
                findings.extend(manifest::check_epochs(disk, &snap_dir, epochs));
                findings.extend(manifest::check_member_files(disk, &self.layout));
            }
            findings
        })
    }

    fn run_scrubs(&self) {
        // The rate limit applies even if this fails.
        let _ = sys::lower_thread_priority();
        let mut pause = FIRST_SCRUB_DELAY;
        loop {
            thread::sleep(pause);
            let started = Instant::now();
            pause = self.scrub().map_or(CHECK_INTERVAL, |()| {
                (started.elapsed() * SCRUB_IDLE_FACTOR).clamp(MIN_SCRUB_PAUSE, MAX_SCRUB_PAUSE)
            });
        }
    }

    fn scrub(&self) -> Option<()> {
        let mut unpaced = 0;
        let mut pace = |bytes| {
            unpaced += bytes;
            while unpaced >= SCRUB_SLICE {
                unpaced -= SCRUB_SLICE;
                thread::sleep(SCRUB_SLICE_PAUSE);
            }
        };
        self.while_settled(|expected, _| {
            Vec::from_iter(expected.scrub(&*self.disk, &self.layout.log_dir(), &mut pace))
        })
    }

    /// Runs a check and reports its findings, provided that the server is in the same epoch, and
    /// not synchronizing, before and after it. Returns `None` otherwise.
    fn while_settled(&self, check: impl FnOnce(&Expected, Epochs) -> Vec<Finding>) -> Option<()> {
        let ask = || self.status.inspect(Replica::checkable_epochs).flatten();
        let (expected, epochs) = (self.manifest.expected()?, ask()?);
        let findings = check(&expected, epochs);
        if !findings.is_empty() {
            ask().filter(|now| *now == epochs)?;
            self.manifest.confirm(&expected, findings);
            // Any event wakes the commit thread, which then calls `next_input`.
            ask();
        }
        Some(())
    }
}
