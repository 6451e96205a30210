//! Sends heartbeats on behalf of the commit thread while one batch keeps it busy, for example the
//! close of a session with many ephemeral znodes. They do not count for `syncLimit`, which still
//! ends the role of a server whose commit thread hangs.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use super::peers::Links;
use crate::quorum::leader::LinkId;
use crate::replica::{LinkCommand, Replica};
use crate::wire::{Record, heartbeat};

/// What the commit thread publishes. The thread exits when this is dropped.
#[derive(Default)]
pub struct Keepalive {
    /// Incremented before and after each batch, so it is odd during one.
    phase: AtomicU64,
    links: Mutex<Vec<LinkId>>,
}

impl Keepalive {
    /// Returns `None` if the server sends no heartbeats.
    pub fn start(node: &Replica, links: &Links) -> io::Result<Option<Arc<Self>>> {
        let Some(interval_ms) = node.heartbeat_interval() else { return Ok(None) };
        let keepalive = Arc::<Self>::default();
        let links = links.clone();
        let weak = Arc::downgrade(&keepalive);
        thread::Builder::new().name("keepalive".into()).spawn(move || {
            let mut last_phase = 0;
            loop {
                thread::sleep(Duration::from_millis(interval_ms as u64));
                let Some(keepalive) = weak.upgrade() else { return };
                let phase = keepalive.phase.load(Relaxed);
                if std::mem::replace(&mut last_phase, phase) == phase && phase % 2 == 1 {
                    let ids = keepalive.links().clone();
                    for link in ids.into_iter().filter_map(|id| links.get(id)) {
                        link.send(LinkCommand::Bytes(heartbeat::keepalive().to_bytes()));
                    }
                }
            }
        })?;
        Ok(Some(keepalive))
    }

    pub fn begin_batch(&self) {
        self.phase.fetch_add(1, Relaxed);
    }

    /// `monitored` are the links whose peers now expect heartbeats.
    pub fn end_batch(&self, monitored: Vec<LinkId>) {
        let mut links = self.links();
        *links = monitored;
        self.phase.store(self.phase.load(Relaxed).next_multiple_of(2), Relaxed);
    }

    fn links(&self) -> MutexGuard<'_, Vec<LinkId>> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
