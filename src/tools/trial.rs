//! A disk on which a start can be tried: it shows what is on the real one, and keeps to itself what
//! the start would change there.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::base::sys;
use crate::storage::disk::{DirEntry, DiskFile, Existing, parent};
use crate::storage::{Disk, RealDisk};

/// What a new file has: nobody reads again what he has just written.
const NOTHING: &str = "/dev/null";

/// See the module.
#[derive(Default)]
pub struct Trial {
    /// Names that stand for something else than on the real disk: where that is, or `None` for
    /// nothing.
    names: Mutex<BTreeMap<PathBuf, Option<PathBuf>>>,
}

impl Trial {
    fn names(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Option<PathBuf>>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Where a file is on the real disk.
    fn place(&self, path: &Path) -> io::Result<PathBuf> {
        let place = self.names().get(path).cloned();
        place.unwrap_or_else(|| Some(path.into())).ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn is_made(&self, dir: &Path) -> bool {
        self.names().get(dir).is_some_and(Option::is_some)
    }
}

impl Disk for Trial {
    fn is_dir(&self, dir: &Path) -> bool {
        RealDisk.is_dir(dir) || self.is_made(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        if !self.is_dir(dir) {
            self.check_writable(dir)?;
            self.names().insert(dir.into(), Some(NOTHING.into()));
        }
        Ok(())
    }

    /// Of a directory that is still to be made, whether it can be.
    fn check_writable(&self, dir: &Path) -> io::Result<()> {
        let there = dir.ancestors().find(|dir| dir.exists()).unwrap_or(Path::new("."));
        sys::check_access(there)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut files = match RealDisk.list(dir) {
            Err(e) if e.kind() == ErrorKind::NotFound && self.is_made(dir) => Vec::new(),
            listed => listed?,
        };
        let names = self.names();
        files.retain(|file| !names.contains_key(&dir.join(&file.name)));
        for (path, place) in names.iter().filter(|(path, _)| parent(path) == dir) {
            let Some(place) = place else { continue };
            let mut moved = RealDisk.list(parent(place))?;
            moved.retain(|file| place.ends_with(&file.name));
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
        self.names().insert(path.into(), Some(NOTHING.into()));
        self.open(path)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(Unchanging(RealDisk.open(&self.place(path)?)?)))
    }

    fn open_write(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.open(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let place = self.place(from)?;
        let mut names = self.names();
        names.insert(from.into(), None);
        names.insert(to.into(), Some(place));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.names().insert(path.into(), None);
        Ok(())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn date(&self) -> String {
        RealDisk.date()
    }
}

/// A file that forgets what is written.
struct Unchanging(Box<dyn DiskFile>);

impl DiskFile for Unchanging {
    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(offset, buf)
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
