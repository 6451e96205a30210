//! The commit thread: takes every event that waits, lets the node decide, delivers what it put
//! out. Decides nothing itself.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use super::arrivals::Arrivals;
use super::boot::StorageSettings;
use super::exit;
use super::file_monitor::FileMonitor;
use super::keepalive::Keepalive;
use super::log_orders;
use super::log_thread::Orders;
use super::peers::Peers;
use super::snapshots::Snapshots;
use crate::admin::Status;
use crate::base::log_limiter::LogLimiter;
use crate::base::sys;
use crate::net::{Clients, ServerView, Serving};
use crate::replica::{Command, Cx, Event, Now, Outputs, Replica};
use crate::transport::Listener;
use crate::tree::Db;

/// What is taken before outputs are delivered: so many events, or requests if an event brings
/// several. Few enough that the log writes the first while the rest are still decided.
const BATCH_MAX: usize = 128;

/// Longest sleep, ms: the clock is looked at so often at least.
const SLEEP_MS_MAX: i64 = 1_000;

/// How much of the time between two looks at the clock the process must have stood still. Of each
/// such time some is left, so that sessions also expire on a server that is always as slow.
fn stood_still(last: i64, now: i64) -> Option<i64> {
    let passed = now - last;
    (passed > 2 * SLEEP_MS_MAX).then_some(passed - SLEEP_MS_MAX)
}

const BEHIND: &str = "Transaction log is falling behind: the dataLogDir disk is too slow or has \
                      stalled. Throttling requests until the log catches up";

/// Everything the commit thread delivers to.
pub struct CommitThread {
    pub node: Replica,
    pub db: Arc<Db>,
    pub clients: Clients,
    /// Of clients.
    pub listener: Arc<Listener>,
    pub view: Arc<ServerView>,
    pub storage: StorageSettings,
    pub log: Orders,
    pub snapshots: Snapshots,
    pub files: Arc<FileMonitor>,
    pub peers: Option<Peers>,
    pub keepalive: Option<Arc<Keepalive>>,
    pub status: Arc<Status>,
    pub started: Instant,
    /// When events were taken last, monotonic ms.
    pub last_look: i64,
}

impl CommitThread {
    fn now(&self) -> Now {
        now(self.started)
    }

    /// Runs until `Event::Stop` comes.
    pub fn run(mut self, mut arrivals: Arrivals) {
        let mut out = Outputs::new(self.clients.io_threads());
        {
            let db = self.db.read();
            self.node.start(Cx { db: &db, now: now(self.started) }, &mut out);
        }
        self.deliver(&mut out);
        let mut log_limiter = LogLimiter::per_minute();
        loop {
            let now = self.now();
            let sleep = (self.node.next_deadline() - now.mono).clamp(0, SLEEP_MS_MAX);
            let sleep = Duration::from_millis(sleep as u64);
            if let Err(e) = arrivals.wait(sleep, self.peers.as_ref()) {
                exit::on_bug(&format!("the commit thread cannot wait for events: {e}"));
            }
            self.keepalive.iter().for_each(|keepalive| keepalive.begin_batch());
            if self.take_batch(&mut arrivals, &mut out) {
                return self.stop(&mut out);
            }
            self.deliver(&mut out);
            self.keepalive.iter().for_each(|k| k.end_batch(self.node.monitored_links()));
            let behind = self.node.is_behind();
            if behind && log_limiter.allows(self.now().mono) {
                log::warn!("{BEHIND}");
            }
            self.view.set_behind(behind);
        }
    }

    /// Lets the node take what waits; true if the server is to stop.
    fn take_batch(&mut self, arrivals: &mut Arrivals, out: &mut Outputs) -> bool {
        let mut stop = false;
        out.random = super::boot::random();
        let now = self.now();
        let db = Arc::clone(&self.db);
        let db = db.read();
        let cx = Cx { db: &db, now };
        if let Some(ms) = stood_still(std::mem::replace(&mut self.last_look, now.mono), now.mono) {
            log::warn!(
                "Detected pause in process or host machine of approximately {ms} ms. Session \
                 deadlines were extended by that amount"
            );
            self.node.step(Event::StoodStill { ms }, cx, out);
        }
        let mut taken = 0;
        while let Some(event) = arrivals.next() {
            taken += match &event {
                Event::Io(requests) => requests.len(),
                _ => 1,
            };
            match event {
                Event::Stop => stop = true,
                Event::Tick => self.status.run_modifications(&mut self.node, cx, out),
                event => self.node.step(event, cx, out),
            }
            if taken >= BATCH_MAX {
                break;
            }
        }
        if self.node.next_deadline() <= now.mono {
            self.node.step(Event::Tick, cx, out);
        }
        self.node.time_session_closes(sys::elapsed_ms_with_suspend(self.started) - now.mono);
        self.files.notify(&mut self.node, cx, out);
        self.node.end_batch(out);
        stop
    }

    /// First what needs time elsewhere – disk and peers –, then commits and clients.
    fn deliver(&mut self, out: &mut Outputs) {
        self.deliver_orders(out);
        if self.node.has_ready() {
            let db = Arc::clone(&self.db);
            let mut db = db.write();
            self.node.commit(&mut db, self.now(), out);
            self.send_to_clients(out);
            drop(db);
            self.clients.wake();
            self.node.end_batch(out);
            self.deliver_orders(out);
        }
        self.send_to_clients(out);
        self.clients.wake();
        // Held connections must not be served, however briefly, by a role that has already ended.
        let last_stop = out.commands.iter().rposition(|c| matches!(c, Command::StopServing));
        for (index, command) in out.commands.drain(..).enumerate() {
            if Some(index) >= last_stop || !matches!(command, Command::Serve { .. }) {
                self.carry_out(command);
            }
        }
    }

    /// The door is closed before those who are in are sent away: they come back at once.
    fn send_to_clients(&self, out: &mut Outputs) {
        if out.commands.iter().any(|command| matches!(command, Command::StopServing)) {
            self.view.set_serving(Serving::No);
        }
        out.io.drain(|io_thread, message| self.clients.send(io_thread, message));
    }

    /// Peers first: the ACKs that the log thread sends must not overtake that of NEWLEADER.
    fn deliver_orders(&mut self, out: &mut Outputs) {
        // Rare, and every vote and acknowledgement below may depend on it.
        if let Some(state) = self.node.take_member_state()
            && let Err(error) = state.save(&*self.storage.disk, &self.storage.layout)
        {
            exit::on_disk_error(&error);
        }
        if let Some(peers) = &mut self.peers {
            for (link, commands) in std::mem::take(&mut out.links) {
                peers.deliver(link, commands, |stats| {
                    if let Some(sid) = self.node.learner_id(link) {
                        self.status.learners().register(sid, stats);
                    }
                });
            }
        }
        if !out.log.is_empty() && self.log.send(log_orders::pack(&mut out.log)).is_err() {
            exit::on_bug("the transaction log thread has exited");
        }
    }

    fn carry_out(&mut self, command: Command) {
        match command {
            Command::Serve { read_only: true } => self.view.set_serving(Serving::ReadOnly),
            Command::Serve { read_only: false } => {
                self.view.set_epoch(self.node.current_epoch());
                self.view.set_serving(Serving::Yes);
            }
            Command::StopServing => self.view.set_serving(Serving::No),
            Command::TakeSnapshot(tree) => self.snapshots.take(tree, None),
            Command::SaveFor(tree, whom) => self.snapshots.take(tree, Some(whom)),
            Command::Report(report) => self.status.set_role(report),
            Command::Answer(question) => (question.0)(&self.node),
            Command::ListenForClients(address) => {
                if let Err(e) = self.listener.move_to(vec![address], |_, _| {}) {
                    exit::on_bug(&format!("cannot start a thread to rebind the client port: {e}"));
                }
            }
            other => {
                if let Some(peers) = &mut self.peers {
                    peers.carry_out(other);
                }
            }
        }
    }

    /// What clients were promised is durable before the process ends: the log thread empties its
    /// queue when this end of it is dropped.
    fn stop(mut self, out: &mut Outputs) {
        self.view.set_serving(Serving::No);
        let now = self.now();
        self.node.transfer_before_shutdown(Cx { db: &self.db.read(), now }, out);
        self.deliver_orders(out);
        log::info!("shutting down");
        if let Some(peers) = self.peers {
            peers.stop();
        }
    }
}

pub fn now(started: Instant) -> Now {
    let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Now { mono: sys::elapsed_ms_with_suspend(started), wall: wall.as_millis() as i64 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sleep_is_no_standstill() {
        for (now, expected) in
            [(5_000, None), (7_000, None), (7_001, Some(1_001)), (65_000, Some(59_000))]
        {
            assert_eq!(stood_still(5_000, now), expected, "{now}");
        }
    }
}
