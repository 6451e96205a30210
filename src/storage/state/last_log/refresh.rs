//! Brings `lastLog` and its copy up to the data that a start has loaded.

use std::path::PathBuf;

use super::{COPY_NAME, LogId, LogState, Record, copy_path, exists, record_path};
use crate::storage::disk::Disk;
use crate::storage::error::Result;
use crate::storage::layout::{self, Layout};
use crate::storage::state::Mode;

/// Both files, and the log that they should name.
pub(in crate::storage) struct Records {
    record: Option<Record>,
    copy: Option<Record>,
    /// Whether `lastLog` exists, even if it is invalid.
    has_file: bool,
    newest: Option<LogId>,
}

/// A durable change of one file.
pub(in crate::storage) enum Update {
    Write(PathBuf, Record),
    Remove(PathBuf),
}

impl Records {
    pub fn read(disk: &dyn Disk, layout: &Layout) -> Result<Self> {
        Ok(Self {
            copy: Record::read(disk, &copy_path(layout))?,
            record: Record::read(disk, &record_path(layout))?,
            has_file: exists(disk, layout),
            newest: LogId::newest(disk, &layout.log_dir()),
        })
    }

    /// Plans the updates after a recovery up to `last_zxid`, which has synced the newest log. A
    /// file that is current is not written.
    pub fn refresh(&self, layout: &Layout, last_zxid: i64, writer: Mode) -> Vec<Update> {
        let is_one_dir = layout.snap_dir() == layout.log_dir();
        let mut updates = Vec::new();
        if !is_one_dir {
            // A copy in `dataDir` dates from a time without `dataLogDir`. If that setting were
            // lost, the copy would make `dataDir` pass for the log directory.
            updates.push(Update::Remove(layout.snap_dir().join(COPY_NAME)));
        }
        let in_history = self.record.filter(|record| record.log.zxid <= last_zxid);
        let keeps_record = in_history.is_some_and(|record| match self.newest {
            // The server runs on earlier logs, and the disk with the recorded one may be mounted
            // later.
            Some(newest) => {
                writer == Mode::Standalone
                    && record.state == LogState::Superseded
                    && newest.zxid < record.log.zxid
            }
            // A record without its copy would look like the loss of the `dataLogDir` setting.
            None => is_one_dir,
        });
        if keeps_record {
            return updates;
        }
        // After a crash between the two, `lastLog` must name a log that exists, and a copy must not
        // be left alone. So `lastLog` is written first, and removed last.
        let mut files = [(record_path(layout), self.record), (copy_path(layout), self.copy)];
        if self.newest.is_none() {
            files.reverse();
        }
        for (path, recorded) in files {
            match (recorded, self.newest) {
                (_, Some(log))
                    if recorded.is_none_or(|it| it.log != log || it.writer != writer) =>
                {
                    let record = Record { log, state: LogState::Durable, writer };
                    updates.push(Update::Write(path, record));
                }
                (Some(recorded), None) if recorded.log.zxid > last_zxid => {
                    updates.push(Update::Remove(path));
                }
                _ => {}
            }
        }
        updates
    }

    /// Whether a directory without logs still has a `lastLog` after [`Self::refresh`].
    pub fn outlasts(&self, last_zxid: i64) -> bool {
        self.has_file && self.record.is_none_or(|record| record.log.zxid <= last_zxid)
    }
}

impl Update {
    pub fn execute(self, disk: &dyn Disk) -> Result<()> {
        match self {
            Self::Write(path, record) => record.write(disk, &path, true),
            Self::Remove(path) => layout::remove_if_present(disk, &path),
        }
    }
}
