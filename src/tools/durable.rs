//! File changes that survive a power failure, for the commands that set up a host.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

use crate::storage::disk::{self, Disk, RealDisk};

/// Replaces a file by renaming, so the old one may be executing. Follows no link in the last
/// component, so another user may own the directory. `owner` is a user and a group.
pub fn replace(
    path: &Path,
    mode: u32,
    owner: Option<(u32, u32)>,
    mut content: impl Read,
) -> io::Result<()> {
    let new = disk::tmp_name(path);
    // If a leftover cannot be removed, creating the file fails.
    _ = fs::remove_file(&new);
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&new)?;
    io::copy(&mut content, &mut file)?;
    if let Some((uid, gid)) = owner {
        fchown(&file, Some(uid), Some(gid))?;
    }
    file.set_permissions(Permissions::from_mode(mode))?;
    file.sync_all()?;
    // A program cannot be executed while it is open for writing.
    drop(file);
    fs::rename(&new, path)?;
    RealDisk.sync_dir(disk::parent(path))
}

/// The file need not exist.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| RealDisk.sync_dir(disk::parent(path))),
    }
}
