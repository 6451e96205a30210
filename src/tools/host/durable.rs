//! File changes that survive a power failure, for the commands that set up a host.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;
use std::process::Command;

use super::owner::Resolved;
use crate::storage::disk::{self, Disk, RealDisk};

/// Replaces a file by renaming, so the old one may be executing. Follows no link in the last
/// component, so another user may own the directory. `owner` is a user and a group.
pub fn replace(
    path: &Path,
    mode: u32,
    owner: Option<(u32, u32)>,
    content: impl Read,
) -> io::Result<()> {
    replace_with(path, content, |file| {
        if let Some((uid, gid)) = owner {
            fchown(file, Some(uid), Some(gid))?;
        }
        file.set_permissions(Permissions::from_mode(mode))
    })
}

fn replace_with(
    path: &Path,
    mut content: impl Read,
    set_attributes: impl FnOnce(&File) -> io::Result<()>,
) -> io::Result<()> {
    disk::replace(&RealDisk, path, |new| {
        // If a leftover cannot be removed, creating the file fails.
        _ = fs::remove_file(new);
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(new)?;
        io::copy(&mut content, &mut file)?;
        set_attributes(&file)?;
        file.sync_all()
    })
}

/// For root: changes the content of a file if it exists, and keeps its attributes. Follows no
/// link of another user. Returns whether the content has changed.
pub fn edit(path: &Path, change: impl FnOnce(&[u8]) -> Vec<u8>) -> io::Result<bool> {
    let dir = Resolved::new(disk::parent(path))?;
    if dir.has_foreign_link() {
        return Err(io::Error::other("the path has a link of another user"));
    }
    let path = dir.path().join(path.file_name().unwrap_or_default());
    if !dir.is_complete || !path.symlink_metadata().is_ok_and(|it| it.is_file()) {
        return Ok(false);
    }
    let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
    let mut file = File::options().read(true).custom_flags(flags).open(&path)?;
    let mut old = Vec::new();
    file.read_to_end(&mut old)?;
    let new = change(&old);
    if new != old {
        replace_with(&path, new.as_slice(), |new| copy_attributes(file, new))?;
    }
    Ok(new != old)
}

/// The owner, mode, ACL and SELinux label. Unlike paths, descriptors cannot be redirected.
fn copy_attributes(from: File, to: &File) -> io::Result<()> {
    let mut cp = Command::new("/bin/cp");
    cp.args(["--attributes-only", "--preserve=all", "--no-preserve=timestamps"]);
    cp.args(["/proc/self/fd/0", "/proc/self/fd/1"]).stdin(from).stdout(to.try_clone()?);
    let output = cp.output()?;
    match output.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim())),
    }
}

/// The file need not exist.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| RealDisk.sync_dir(disk::parent(path))),
    }
}
