//! Tells a planned restart from a crash, for the alert rules. Nothing else depends on it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

pub(crate) const FILE_NAME: &str = "ironkeeper.running";

/// An empty file in `dataDir`, which only a clean stop removes.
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
        let _ = fs::remove_file(self.path);
    }
}
