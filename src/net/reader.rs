//! A reader thread executes the long reads of one I/O thread on frozen trees, without any lock.

use std::net::SocketAddr;
use std::sync::Condvar;

use super::connection::ReadJob;
use super::mail::Mail;
use super::shared::Shared;
use crate::base::background::yield_cpu;
use crate::base::mailbox::{Receiver, Sender};
use crate::base::metrics::ServerMetrics;
use crate::pipeline::log_undecodable;
use crate::pipeline::read::{ReadView, Viewer};

/// The queue of a reader thread. Each job comes with the address of its client.
pub type Jobs = Sender<(ReadJob, SocketAddr), Condvar>;

/// Runs until the I/O thread drops its [`Jobs`].
pub fn run(
    mut jobs: Receiver<(ReadJob, SocketAddr), Condvar>,
    io_thread: usize,
    shared: &Shared,
    metrics: &ServerMetrics,
) {
    let count = |path: &str, bytes| metrics.read_per_namespace.open().add_to_namespace(path, bytes);
    while let Ok((ReadJob { mut state, conn, session, ids, xid, op, body }, peer)) = jobs.recv() {
        state.set_checkpoint(yield_cpu);
        let view = ReadView {
            state: &state,
            auth: &shared.auth,
            limits: shared.multi_read_limits,
            count: &count,
        };
        let mut reply = Vec::new();
        let viewer = Viewer { conn, session, ids: &ids };
        let splice = view.answer_sharing(&viewer, xid, op, &body, &mut reply).unwrap_or_else(|e| {
            log_undecodable(peer, session, (op, &body), &e);
            None
        });
        let zxid = state.tree.last_zxid();
        // Fails only during shutdown.
        let _ = shared.mailboxes[io_thread].send(Mail::LongRead { conn, reply, splice, zxid });
    }
}
