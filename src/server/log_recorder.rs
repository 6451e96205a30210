//! Updates a standalone server's `lastLog` on another thread. Operators give the log its own disk
//! so that writes do not wait for the one that snapshots keep busy.

use std::thread::{self, JoinHandle};

use super::boot::StorageSettings;
use super::exit;
use crate::base::disk_calls;
use crate::storage::state::last_log::{self, LogId};

#[derive(Default)]
pub(super) struct LogRecorder {
    running: Option<JoinHandle<()>>,
}

impl LogRecorder {
    /// Skips the log while the previous one is being recorded, since a record may be outdated.
    pub fn record(&mut self, log: LogId, settings: &StorageSettings) {
        if self.running.as_ref().is_some_and(|thread| !thread.is_finished()) {
            return;
        }
        let StorageSettings { disk, layout, log: options, .. } = settings.clone();
        let write = move || {
            if let Err(error) = last_log::record_synced(&*disk, &layout, log, options.force_sync) {
                exit::on_disk_error(&error);
            }
        };
        self.running = thread::Builder::new().name("last-log".into()).spawn(write).ok();
    }

    /// Call before the history is replaced, which removes the record, and before the process exits.
    pub fn wait(&mut self) {
        if let Some(thread) = self.running.take() {
            // A panic exits the process.
            let _ = disk_calls::track(|| thread.join());
        }
    }
}
