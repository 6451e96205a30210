//! Access to the replica from other threads.

use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crossbeam_channel::{Receiver, RecvTimeoutError, bounded, unbounded};

use crate::base::mailbox::Sender;
use crate::base::sys;
use crate::peer::link_stats::LearnerStats;
use crate::replica::{
    Cx, Event, Inspection, Outputs, Replica, Restoration, RoleReport, SnapshotFor,
};
use crate::storage::SnapshotFile;
use crate::tree::DataTree;

/// How long a query waits for the commit thread.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A change cannot be withdrawn, so its caller waits for as long as the server can stay up.
const MODIFY_TIMEOUT: Duration = Duration::from_secs(3_600);

type Modification = Box<dyn FnOnce(&mut Replica, Cx<'_>, &mut Outputs) + Send>;

/// Holds the role and the learners' statistics, which the commit thread publishes, and forwards all
/// other queries to that thread.
#[derive(Debug)]
pub struct Status {
    started: Instant,
    role: Mutex<(RoleReport, Instant)>,
    learners: LearnerStats,
    events: Sender<Event>,
    /// At most one for each HTTP connection, since the caller waits.
    modifications: (crossbeam_channel::Sender<Modification>, Receiver<Modification>),
}

impl Status {
    /// `events` is the commit thread's mailbox; `started` is the origin of its clock.
    pub fn new(events: Sender<Event>, started: Instant) -> Self {
        let role = Mutex::new((RoleReport::default(), started));
        Self {
            started,
            role,
            learners: LearnerStats::default(),
            events,
            modifications: unbounded(),
        }
    }

    pub fn set_role(&self, role: RoleReport) {
        let mut current = self.lock();
        if current.0.mode != role.mode {
            current.1 = Instant::now();
        }
        current.0 = role;
    }

    pub fn role(&self) -> RoleReport {
        self.lock().0.clone()
    }

    pub(crate) fn learners(&self) -> &LearnerStats {
        &self.learners
    }

    /// Milliseconds since the server entered its current mode.
    pub fn uptime_ms(&self) -> i64 {
        self.lock().1.elapsed().as_millis() as i64
    }

    /// The replica's monotonic clock, in milliseconds.
    pub fn now(&self) -> i64 {
        sys::elapsed_ms_with_suspend(self.started)
    }

    /// The origin of the replica's clock, in milliseconds since the Unix epoch.
    pub fn epoch(&self) -> i64 {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        now.as_millis() as i64 - self.now()
    }

    /// Runs a query on the commit thread. Returns `None` on timeout, or if that thread has exited.
    pub fn inspect<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Replica) -> T + Send + 'static,
    ) -> Option<T> {
        self.try_inspect(INSPECT_TIMEOUT, query).ok()
    }

    fn try_inspect<T: Send + 'static>(
        &self,
        timeout: Duration,
        query: impl FnOnce(&Replica) -> T + Send + 'static,
    ) -> Result<T, RecvTimeoutError> {
        let (sender, receiver) = bounded(1);
        let start = Instant::now();
        let query = Inspection(Box::new(move |node| {
            // The caller may have timed out.
            let _ = sender.send(query(node));
        }));
        // A failed send drops `sender`, which disconnects the channel.
        let _ = self.events.send_timeout(Event::Inspect(query), timeout);
        receiver.recv_timeout(timeout.saturating_sub(start.elapsed()))
    }

    /// Changes the replica on the commit thread. Returns `None` if that thread has exited.
    pub(crate) fn modify<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Replica, Cx<'_>, &mut Outputs) -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, receiver) = bounded(1);
        let modification: Modification = Box::new(move |node, cx, out| {
            let _ = sender.send(change(node, cx, out));
        });
        self.modifications.0.send(modification).ok()?;
        self.events.send(Event::Tick).ok()?;
        // Events are handled in order, so the change is made once this query is answered.
        self.try_inspect(MODIFY_TIMEOUT, |_| ()).ok()?;
        receiver.try_recv().ok()
    }

    /// The commit thread calls this for each [`Event::Tick`] in its mailbox.
    pub(crate) fn run_modifications(&self, node: &mut Replica, cx: Cx<'_>, out: &mut Outputs) {
        self.modifications.1.try_iter().for_each(|change| change(node, cx, out));
    }

    /// Takes a snapshot of the committed state, and blocks until it is on disk or has failed.
    pub fn snapshot(&self) -> Result<SnapshotFile, String> {
        let (sender, receiver) = bounded(1);
        let callback = SnapshotFor(Box::new(move |saved| {
            // Cannot fail: the caller waits without a timeout.
            let _ = sender.send(saved);
        }));
        let _ = self.events.send(Event::SnapshotWanted(callback));
        let saved = receiver.recv().map_err(
            |_| "the server has no leader, keeps no transaction log, or is shutting down",
        )?;
        saved.ok_or_else(|| "no disk space left in dataDir".to_owned())
    }

    /// Replaces the data tree of a standalone server. Blocks, and returns whether it succeeded.
    pub fn restore(&self, tree: DataTree) -> bool {
        let (sender, receiver) = bounded(1);
        let done = Inspection(Box::new(move |_| {
            // Cannot fail: the caller waits without a timeout.
            let _ = sender.send(());
        }));
        let restoration = Restoration { tree: Some(Box::new(tree)), done };
        // No timeout, since the duration depends on the data. A refusal drops the sender.
        self.events.send(Event::Restore(restoration)).is_ok() && receiver.recv().is_ok()
    }

    fn lock(&self) -> MutexGuard<'_, (RoleReport, Instant)> {
        self.role.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::mailbox::{Receiver, UNBOUNDED, mailbox};
    use mio::{Poll, Token, Waker};

    fn events() -> (Sender<Event>, Receiver<Event>) {
        let poll = Poll::new().unwrap();
        mailbox(UNBOUNDED, Waker::new(poll.registry(), Token(0)).unwrap())
    }

    #[test]
    fn inspect_returns_at_once_if_the_commit_thread_has_exited() {
        let (events, mut received) = events();
        let status = Status::new(events, Instant::now());
        let inspect = || status.try_inspect(Duration::from_secs(60), |_| 1);
        std::thread::scope(|scope| {
            // Receives the query and drops it without a reply.
            scope.spawn(|| {
                while received.try_recv().is_none() {
                    std::thread::yield_now();
                }
            });
            assert_eq!(inspect(), Err(RecvTimeoutError::Disconnected));
        });
        drop(received);
        assert_eq!(inspect(), Err(RecvTimeoutError::Disconnected));
    }

    #[test]
    fn uptime_restarts_when_the_mode_changes() {
        let started = Instant::now() - Duration::from_secs(1_000);
        let status = Status::new(events().0, started);
        let role = |mode, zab_state| RoleReport { mode, zab_state, leader: None };
        status.set_role(role("", "discovery"));
        assert!(status.uptime_ms() >= 1_000_000, "{}", status.uptime_ms());
        status.set_role(role("leader", "broadcast"));
        assert!(status.uptime_ms() < 1_000_000, "{}", status.uptime_ms());
        assert_eq!(status.role(), role("leader", "broadcast"));
        assert!(status.now() >= 1_000_000);
    }
}
