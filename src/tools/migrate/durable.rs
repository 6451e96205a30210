//! File changes that survive a power failure.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{OpenOptionsExt, fchown};
use std::path::Path;

use super::error::{Context, Result};
use crate::storage::disk;

/// Durably replaces a file in a directory of root's. Only `uid` can read it.
pub fn write_private(path: &Path, uid: u32, mut content: impl io::Read) -> Result<()> {
    let mut write = || {
        let new = disk::tmp_name(path);
        _ = fs::remove_file(&new);
        let mut file = File::options().write(true).create_new(true).mode(0o400).open(&new)?;
        io::copy(&mut content, &mut file)?;
        fchown(&file, Some(uid), None)?;
        file.sync_all()?;
        fs::rename(&new, path)
    };
    write().at(path)?;
    sync(disk::parent(path))
}

pub fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.at(path).and_then(|()| sync(disk::parent(path))),
    }
}

pub fn sync(path: &Path) -> Result<()> {
    File::open(path).and_then(|it| it.sync_all()).at(path)
}
