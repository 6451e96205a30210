//! Tells a planned restart from a crash, for the alert rules and the session key.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

pub(crate) use crate::storage::layout::RUN_MARKER as FILE_NAME;

/// An empty file in `dataDir`, which a clean stop removes and a crash leaves behind.
pub(super) struct RunMarker {
    path: PathBuf,
    /// Also set if the file cannot be created, as on a disk that makes the server exit.
    pub follows_failure: bool,
}

impl RunMarker {
    pub fn create(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE_NAME);
        Self { follows_failure: File::create_new(&path).is_err(), path }
    }

    pub fn remove(self) {
        // At worst, the next start counts as unplanned.
        let _ = fs::remove_file(&self.path);
    }
}

impl Drop for RunMarker {
    /// A refused start leaves `dataDir` as it was, with or without the marker of an earlier run.
    fn drop(&mut self) {
        if !self.follows_failure {
            let _ = fs::remove_file(&self.path);
        }
    }
}
