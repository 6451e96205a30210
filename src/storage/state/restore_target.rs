//! The `restoreTarget` file, which exists until a member's restore has finished, so that a repeated
//! `ironkeeper restore` can continue with the same state. `memberState` cannot hold that: a member
//! starts despite an interrupted restore, and then rewrites that file.

use crate::storage::disk::{self, Disk};
use crate::storage::error::{Result, StorageError};
use crate::storage::layout::{self, Layout};
use crate::tree::DataTree;

const FILE_NAME: &str = "restoreTarget";

/// Identifies the state that is being restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Target {
    pub zxid: i64,
    digest: i64,
}

impl Target {
    pub fn of(tree: &DataTree) -> Self {
        Self { zxid: tree.last_zxid(), digest: tree.digest() }
    }

    pub fn load(disk: &dyn Disk, layout: &Layout) -> Option<Self> {
        let bytes = disk::read_all(disk, &layout.snap_dir().join(FILE_NAME)).ok()?;
        let (zxid, digest) = str::from_utf8(&bytes).ok()?.trim_end().split_once(' ')?;
        Some(Self { zxid: zxid.parse().ok()?, digest: digest.parse().ok()? })
    }

    pub fn save(self, disk: &dyn Disk, layout: &Layout) -> Result<()> {
        let path = layout.snap_dir().join(FILE_NAME);
        disk::write_atomically(disk, &path, format!("{} {}\n", self.zxid, self.digest).as_bytes())
            .map_err(StorageError::io("writing", &path))
    }

    pub fn remove(disk: &dyn Disk, layout: &Layout) -> Result<()> {
        layout::remove_if_present(disk, &layout.snap_dir().join(FILE_NAME))
    }
}
