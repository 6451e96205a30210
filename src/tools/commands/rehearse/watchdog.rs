//! Stops the observer before its backlog endangers the leader, or its memory this host. Each
//! server is polled by a thread of its own, so that an unresponsive one cannot delay the decision.

use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use std::{panic, thread};

use super::backlog::Backlog;
use super::observer::Observer;
use crate::tools::host::memory_guard;
use crate::tools::operations::members::survey::{POLL_INTERVAL, Survey};
use crate::tools::remote::server_stats::{Mode, ServerStats};
use crate::tools::remote::{Admin, Error, Remote, Result};

/// Followers matter only if the leader changes or does not respond.
const FOLLOWER_POLL_INTERVAL: Duration = Duration::from_secs(1);

enum Response {
    Member(ServerStats),
    Observer(ServerStats),
}

pub(super) struct Watchdog {
    responses: mpsc::Receiver<Response>,
    /// In bytes.
    limit: u64,
}

impl Watchdog {
    pub fn start(remote: &Arc<Remote>, survey: &Survey, observer: &Admin, limit: u64) -> Self {
        let (sender, responses) = mpsc::channel();
        for address in survey.members.iter().filter_map(|it| it.address.clone()) {
            let remote = Arc::clone(remote);
            poll(sender.clone(), Response::Member, move || remote.server_stats(&address));
        }
        let observer = observer.clone();
        poll(sender, Response::Observer, move || observer.server_stats());
        Self { responses, limit }
    }

    /// Runs `work`, which must return once the observer has exited.
    pub fn supervise<T: Send>(
        self,
        observer: &Observer,
        work: impl FnOnce() -> Result<T> + Send,
    ) -> Result<T> {
        let started = Instant::now();
        let mut backlog = Backlog::default();
        thread::scope(|scope| {
            let worker = scope.spawn(|| within_memory(observer, work));
            while !worker.is_finished() {
                match self.responses.recv_timeout(POLL_INTERVAL) {
                    Ok(Response::Member(state)) => backlog.record_member(&state, started.elapsed()),
                    Ok(Response::Observer(state)) => backlog.record_observer(&state),
                    Err(_) => {}
                }
                if let Some(risk) = backlog.risk(self.limit, started.elapsed()) {
                    let log = observer.log_tail();
                    observer.stop();
                    return Err(Error::failed(format!(
                        "The observer's log ends with:\n{log}\n{risk}"
                    )));
                }
            }
            worker.join().unwrap_or_else(|payload| panic::resume_unwind(payload))
        })
    }
}

fn within_memory<T>(observer: &Observer, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let mut shortage = None;
    let stop = |found| {
        shortage = Some(found);
        observer.stop();
    };
    let used = || observer.peak_memory().unwrap_or(0) as usize;
    let result = memory_guard::watch_process(used, stop, work);
    shortage.map_or(result, |shortage| Err(Error::failed(shortage)))
}

/// Polls until the receiver is dropped.
fn poll(
    sender: mpsc::Sender<Response>,
    response: fn(ServerStats) -> Response,
    ask: impl Fn() -> Result<ServerStats> + Send + 'static,
) {
    thread::spawn(move || {
        loop {
            let state = ask().unwrap_or_default();
            let is_follower = state.mode == Some(Mode::Follower);
            if sender.send(response(state)).is_err() {
                return;
            }
            thread::sleep(if is_follower { FOLLOWER_POLL_INTERVAL } else { POLL_INTERVAL });
        }
    });
}
