//! Updates a file of at most one sector, so that a crash leaves the old or the new content.

use std::io::{self, ErrorKind};
use std::path::Path;

use super::disk::{self, Disk, Existing, SECTOR};
use super::overlap::Overlap;

#[derive(Clone, Copy)]
pub(super) enum Durability<'a> {
    /// A power failure may undo the update, or leave a new file empty.
    Unsynced,
    Synced(&'a Overlap),
}

impl Durability<'_> {
    pub fn synced_if(is_synced: bool) -> Self {
        if is_synced { Self::Synced(&Overlap::None) } else { Self::Unsynced }
    }
}

/// Overwrites the file, in the time of one fsync at most. Replaces it instead if its length
/// changes, if it is not writable, or if it has another name, as in a copy made with `cp -al`.
pub(super) fn write(
    disk: &dyn Disk,
    path: &Path,
    bytes: &[u8],
    durability: Durability<'_>,
) -> io::Result<()> {
    let len = bytes.len() as u64;
    assert!(len <= SECTOR, "a state file of {len} bytes");
    let opened = (!disk.is_linked(path)).then(|| disk.open_write(path));
    let mut file = match (opened, durability) {
        (Some(Ok(file)), _) if file.size().is_ok_and(|size| size == len) => file,
        (Some(Err(e)), Durability::Unsynced) if e.kind() == ErrorKind::NotFound => {
            disk.create(path, Existing::Replace)?
        }
        _ => return disk::write_atomically(disk, path, bytes),
    };
    match durability {
        Durability::Unsynced => file.write_at(0, bytes),
        // Java or the operator may have created the file without syncing its directory.
        Durability::Synced(overlap) => overlap.run(
            || file.write_at(0, bytes).and_then(|()| file.sync_data().map(drop)),
            || disk.sync_dir(disk::parent(path)),
        ),
    }
}
