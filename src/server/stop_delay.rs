//! Lets a leader stop last when all servers are stopped together.
//!
//! Signals never arrive at the same instant. If the followers began an epoch in between, their data
//! would outrank the leader's, even after that server has continued alone with more writes.

use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, at, bounded, select};

use crate::base::mailbox::Sender;
use crate::replica::driver::Input;

/// What Java takes from the leader's SIGTERM to the next epoch. It must stay below the second for
/// which Java's `zkServer.sh stop` waits.
const LIMIT: Duration = Duration::from_millis(750);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns once this server's followers could not replace it, or after [`LIMIT`] or another signal.
/// The server keeps its role and its connections meanwhile.
pub(super) fn wait(replica: &Sender<Input>, signals: &Receiver<()>) {
    let deadline = Instant::now() + LIMIT;
    while let Some(left) = deadline.checked_duration_since(Instant::now()) {
        let (reply, answer) = bounded(1);
        let query = Input::Query(Box::new(move |it, _| _ = reply.send(it.is_replaceable_leader())));
        // A query that is dropped disconnects `answer`.
        let _ = replica.send_timeout(query, left);
        let should_wait = select! {
            recv(answer) -> is_replaceable => is_replaceable == Ok(true),
            recv(signals) -> _ => false,
            recv(at(deadline)) -> _ => false,
        };
        if !should_wait || signals.recv_timeout(POLL_INTERVAL).is_ok() {
            return;
        }
    }
}
