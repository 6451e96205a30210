//! Keeps a second server, and the commands that change data, off a data directory. Java has no
//! such lock, so one that cannot be taken never prevents a start.
//!
//! A lock of the directory holds only on this host, even if NFS reports success. Where other hosts
//! may mount the directory, a file in it is locked too.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, mem, thread};

use crossbeam_channel::bounded;

use crate::base::sys;
use crate::storage::disk::{Disk, Existing};
use crate::storage::{Layout, StorageError};

const FILE_NAME: &str = ".lock";
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const LOCK_SERVICE_TIMEOUT: Duration = Duration::from_secs(5);

/// The outcome of an attempt to lock data directories.
pub(crate) enum Lock {
    Acquired,
    /// Another server had the lock until now, so the caller must try again.
    Released,
    /// A server on this host has the lock of this directory.
    Held(PathBuf),
}

/// Locks both directories for the rest of the process, and waits for another server while
/// `should_wait(elapsed)` holds. A lock that another host keeps is an error.
pub(super) fn acquire(
    disk: &dyn Disk,
    layout: &Layout,
    should_wait: impl Fn(Duration) -> bool,
) -> Result<Lock, StorageError> {
    let mut locks = Vec::new();
    for (dir, opened) in open_directories(layout)? {
        let needs_file = needs_file(&opened);
        match poll(&dir, || sys::lock(&opened), &should_wait) {
            Lock::Acquired => locks.push(Arc::new(opened)),
            other => return Ok(other),
        }
        if needs_file && let Some(file) = open_file(disk, &dir) {
            match poll(&dir, || lock_file(&file), &should_wait) {
                Lock::Acquired => locks.push(file),
                Lock::Released => return Ok(Lock::Released),
                Lock::Held(_) => return Err(held_elsewhere(layout, &dir)),
            }
        }
    }
    mem::forget(locks);
    Ok(Lock::Acquired)
}

/// Locks recreated data directories for the rest of the process. Locking what this process already
/// holds fails, and changes nothing.
pub(super) fn relock(disk: &dyn Disk, layout: &Layout) {
    for dir in [layout.snap_dir(), layout.log_dir()] {
        let Ok(opened) = File::open(&dir) else { continue };
        if needs_file(&opened)
            && let Some(file) = open_file(disk, &dir)
            && lock_file(&file).is_ok()
        {
            mem::forget(file);
        }
        if sys::lock(&opened).is_ok() {
            mem::forget(opened);
        }
    }
}

/// Each directory once, whatever it is called.
fn open_directories(layout: &Layout) -> Result<Vec<(PathBuf, File)>, StorageError> {
    let (mut dirs, mut previous) = (Vec::new(), None);
    for dir in [layout.snap_dir(), layout.log_dir()] {
        let opened = File::open(&dir).and_then(|file| Ok((sys::retry(|| file.metadata())?, file)));
        let (meta, file) = opened.map_err(StorageError::io("opening", &dir))?;
        let identity = Some((meta.dev(), meta.ino()));
        if mem::replace(&mut previous, identity) != identity {
            dirs.push((dir, file));
        }
    }
    Ok(dirs)
}

/// Whether the lock of this directory may miss a server.
fn needs_file(dir: &File) -> bool {
    sys::may_be_shared(dir) || sys::lock(dir).is_err_and(|e| e.kind() != io::ErrorKind::WouldBlock)
}

/// NFS locks only files that are open for writing.
fn open_file(disk: &dyn Disk, dir: &Path) -> Option<Arc<File>> {
    let path = dir.join(FILE_NAME);
    // Through `disk`, so that a command of root leaves a file that the server can open.
    let opened = match disk.create(&path, Existing::Refuse).map(drop) {
        Err(e) if e.kind() != io::ErrorKind::AlreadyExists => Err(e),
        _ => {
            let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
            File::options().write(true).custom_flags(flags).open(&path)
        }
    };
    opened.inspect_err(|e| log_failure(&path, e)).ok().map(Arc::new)
}

/// NFS version 3 waits indefinitely for a lock service that does not answer. If the answer comes
/// after the timeout, the lock holds from then on.
fn lock_file(file: &Arc<File>) -> io::Result<()> {
    let (file, (done, result)) = (Arc::clone(file), bounded(1));
    let lock = move || {
        let locked = sys::lock(&*file);
        // The caller may close the file to release the lock.
        drop(file);
        drop(done.send(locked));
    };
    thread::Builder::new().name("lock".into()).spawn(lock)?;
    result.recv_timeout(LOCK_SERVICE_TIMEOUT).unwrap_or_else(|_| {
        Err(io::Error::new(io::ErrorKind::TimedOut, "the lock service does not answer"))
    })
}

fn poll(
    dir: &Path,
    lock: impl Fn() -> io::Result<()>,
    should_wait: impl Fn(Duration) -> bool,
) -> Lock {
    let started = Instant::now();
    let is_held = |e: &io::Error| e.kind() == io::ErrorKind::WouldBlock;
    match lock() {
        Ok(()) => return Lock::Acquired,
        Err(e) if is_held(&e) => {}
        Err(e) => {
            log_failure(dir, &e);
            return Lock::Acquired;
        }
    }
    log::info!("Waiting for another server to release data directory {}", dir.display());
    while should_wait(started.elapsed()) {
        thread::sleep(POLL_INTERVAL);
        // Any other error means that the file may have been deleted.
        if !lock().is_err_and(|e| is_held(&e)) {
            return Lock::Released;
        }
    }
    Lock::Held(dir.into())
}

fn log_failure(path: &Path, error: &io::Error) {
    log::info!(
        "Failed to lock data directory {}: {error}. Continuing without protection against a \
         second server. Make .lock writable or, on NFS, check the lock service",
        path.display()
    );
}

/// NFS version 3 keeps the locks of a dead host until it boots. A new file has none.
fn held_elsewhere(layout: &Layout, dir: &Path) -> StorageError {
    // A command of root reaches the directories through `/proc`.
    let name = |path: &Path| Some(fs::canonicalize(path).ok()?.display().to_string());
    let files = [layout.snap_dir(), layout.log_dir()].map(|dir| name(&dir.join(FILE_NAME)));
    let mut files = Vec::from_iter(files.into_iter().flatten());
    files.dedup();
    StorageError::Datadir(format!(
        "Data directory {} is locked by another server, on a host that shares this file system. \
         Stop that server, or give this one its own dataDir and dataLogDir. If that host has \
         failed, make sure that it is powered off, and delete {}",
        name(dir).unwrap_or_else(|| dir.display().to_string()),
        files.join(" and ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::RealDisk;

    #[test]
    fn a_directory_that_takes_no_lock_is_locked_by_a_file_in_it() {
        let dir = std::env::temp_dir().join(format!("ironkeeper-file-{}", std::process::id()));
        fs::create_dir(&dir).unwrap();
        // Nothing that is opened like this can be locked.
        let opened = File::options().read(true).custom_flags(libc::O_PATH).open(&dir).unwrap();
        assert!(needs_file(&opened));
        let [first, second] = [(); 2].map(|()| open_file(&RealDisk, &dir).unwrap());
        assert!(matches!(poll(&dir, || lock_file(&first), |_| false), Lock::Acquired));
        assert!(matches!(poll(&dir, || lock_file(&second), |_| false), Lock::Held(_)));
        fs::remove_dir_all(&dir).unwrap();
    }
}
