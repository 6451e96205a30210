//! A [`Disk`] for dry runs. It reads from the real disk, tracks created, renamed and removed files
//! in memory, and discards written data.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use super::memory_guard::Shortage;
use crate::base::sys;
use crate::storage::disk::{DirEntry, DiskFile, Existing, is_exposed, parent};
use crate::storage::{Disk, RealDisk};

/// Backs every created file. Startup does not read back what it has just written.
const EMPTY_FILE: &str = "/dev/null";

/// An overlay that never modifies the real disk.
#[derive(Default)]
pub struct DryRunDisk {
    /// Maps each changed path to the real file behind it, or to `None` if it was removed.
    overlay: Mutex<BTreeMap<PathBuf, Option<PathBuf>>>,
    shortage: Arc<OnceLock<Shortage>>,
}

impl DryRunDisk {
    /// A disk whose reads fail once `shortage` is set.
    pub fn until(shortage: &Arc<OnceLock<Shortage>>) -> Self {
        Self { shortage: Arc::clone(shortage), ..Self::default() }
    }

    fn overlay(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Option<PathBuf>>> {
        self.overlay.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The real file behind a path.
    fn real_path(&self, path: &Path) -> io::Result<PathBuf> {
        let real_path = self.overlay().get(path).cloned();
        real_path.unwrap_or_else(|| Some(path.into())).ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn is_created(&self, dir: &Path) -> bool {
        self.overlay().get(dir).is_some_and(Option::is_some)
    }
}

impl Disk for DryRunDisk {
    fn is_dir(&self, dir: &Path) -> bool {
        RealDisk.is_dir(dir) || self.is_created(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        if !self.is_dir(dir) {
            self.check_writable(dir)?;
            self.overlay().insert(dir.into(), Some(EMPTY_FILE.into()));
        }
        Ok(())
    }

    fn close_to_others(&self, dir: &Path) -> io::Result<bool> {
        Ok(is_exposed(dir))
    }

    /// For a directory that does not exist yet, checks whether it can be created.
    fn check_writable(&self, dir: &Path) -> io::Result<()> {
        let existing = dir.ancestors().find(|dir| dir.exists()).unwrap_or(Path::new("."));
        sys::check_access(existing)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut files = match RealDisk.list(dir) {
            Err(e) if e.kind() == ErrorKind::NotFound && self.is_created(dir) => Vec::new(),
            listed => listed?,
        };
        let overlay = self.overlay();
        files.retain(|file| !overlay.contains_key(&dir.join(&file.name)));
        for (path, real_path) in overlay.iter().filter(|(path, _)| parent(path) == dir) {
            let Some(real_path) = real_path else { continue };
            let mut moved = RealDisk.list(parent(real_path))?;
            moved.retain(|file| real_path.ends_with(&file.name));
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            files.extend(moved.into_iter().map(|file| DirEntry { name: name.clone(), ..file }));
        }
        files.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(files)
    }

    fn list_dirs(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list_dirs(dir)
    }

    fn create(&self, path: &Path, _: Existing) -> io::Result<Box<dyn DiskFile>> {
        self.overlay().insert(path.into(), Some(EMPTY_FILE.into()));
        self.open(path)
    }

    /// Used next to the configuration file, in a directory that startup does not probe first.
    fn create_like(&self, path: &Path, _: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.check_writable(parent(path))?;
        self.create(path, Existing::Replace)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(DryRunFile(RealDisk.open(&self.real_path(path)?)?, Arc::clone(&self.shortage))))
    }

    fn open_write(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.open(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let real_path = self.real_path(from)?;
        let mut overlay = self.overlay();
        overlay.insert(from.into(), None);
        overlay.insert(to.into(), Some(real_path));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.overlay().insert(path.into(), None);
        Ok(())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn date(&self) -> String {
        RealDisk.date()
    }
}

/// A file that discards writes.
struct DryRunFile(Box<dyn DiskFile>, Arc<OnceLock<Shortage>>);

impl DiskFile for DryRunFile {
    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        match self.1.get() {
            Some(shortage) => Err(io::Error::new(ErrorKind::OutOfMemory, *shortage)),
            None => self.0.read_at(offset, buf),
        }
    }

    fn data_from(&self, offset: u64) -> io::Result<Option<u64>> {
        self.0.data_from(offset)
    }

    fn write_at(&mut self, _: u64, _: &[u8]) -> io::Result<()> {
        Ok(())
    }

    fn set_len(&mut self, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn write_back(&mut self, _: u64, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn sync_data(&mut self) -> io::Result<Duration> {
        Ok(Duration::ZERO)
    }
}
