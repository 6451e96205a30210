//! Where log lines are written: standard output, or a file that is rotated by size.

use std::env;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::console::Console;
use crate::base::sys;

/// The size in bytes at which a file is rotated, and the number of old files that are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Limits {
    pub size: u64,
    pub kept: u32,
}

impl Limits {
    /// Those of ROLLINGFILE in Apache's logback.xml.
    pub const LOG: Self = Self { size: 256 << 20, kept: 20 };
    /// Those of RFAAUDIT.
    pub const AUDIT: Self = Self { size: 10 << 20, kept: 10 };
    /// The file is never rotated.
    pub const NONE: Self = Self { size: u64::MAX, kept: 0 };
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Destination {
    Stdout,
    File(PathBuf, Limits),
}

impl Destination {
    /// `None` for standard output.
    pub fn path(&self) -> Option<&PathBuf> {
        match self {
            Self::Stdout => None,
            Self::File(path, _) => Some(path),
        }
    }

    /// Whether it is systemd's journal. A process inherits `JOURNAL_STREAM` even if its output is
    /// redirected, so the device and inode in that variable must be compared.
    pub fn is_journal(&self) -> bool {
        let is_named = |(device, inode)| {
            env::var("JOURNAL_STREAM").is_ok_and(|stream| stream == format!("{device}:{inode}"))
        };
        *self == Self::Stdout && output_identity().is_some_and(is_named)
    }
}

/// Opens the first of `candidates` that can be opened. Without one, lines are discarded.
pub(super) fn open(candidates: &[Destination]) -> Box<dyn Write> {
    let Some((first, rest)) = candidates.split_first() else { return Box::new(io::sink()) };
    let Destination::File(path, limits) = first else {
        // `Stdout` would keep what it could not write, and try again when the process exits.
        return match io::stdout().as_fd().try_clone_to_owned() {
            Ok(output) => Box::new(Console(File::from(output))),
            Err(_) => Box::new(Console(io::stdout())),
        };
    };
    match RollingFile::open(path.clone(), *limits) {
        Ok(file) if is_output(&file.file) => Box::new(Console(file)),
        Ok(file) => Box::new(file),
        Err(error) => {
            let next = rest.first().and_then(Destination::path);
            let next = next.map_or("standard output".into(), |path| path.to_string_lossy());
            log::warn!(
                "Failed to open log file {}: {error}. Logging to {next}. Correct the path or its \
                 permissions, and restart",
                path.display()
            );
            open(rest)
        }
    }
}

/// A log file that makes room when it is full: `<file>.1` is the one before, `<file>.2` the one
/// before that.
struct RollingFile {
    path: PathBuf,
    file: File,
    /// Bytes in the file.
    size: u64,
    limits: Limits,
}

impl RollingFile {
    fn open(path: PathBuf, limits: Limits) -> io::Result<Self> {
        if let Some(directory) = path.parent() {
            fs::create_dir_all(directory)?;
        }
        let file = OpenOptions::new().create(true).append(true).open(&path)?;
        // Never rename a device, a pipe or /dev/stdout, which may lead to a regular file.
        let is_device = path.parent() == Some(Path::new("/dev")) || !file.metadata()?.is_file();
        let limits = if is_device { Limits::NONE } else { limits };
        let size = file.metadata()?.len();
        Ok(Self { path, file, size, limits })
    }

    fn roll(&mut self) -> io::Result<()> {
        let numbered = |number: u32| format!("{}.{number}", self.path.display());
        for number in (1..self.limits.kept).rev() {
            // There may be none of that number yet.
            let _ = fs::rename(numbered(number), numbered(number + 1));
        }
        match fs::rename(&self.path, numbered(1)) {
            // Somebody has moved it, or removed it, and wants a new one.
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
            _ => {}
        }
        let is_output = is_output(&self.file);
        *self = Self::open(self.path.clone(), self.limits)?;
        if is_output { sys::redirect_output(&self.file) } else { Ok(()) }
    }
}

/// Whether what the process prints goes there, too.
fn is_output(file: &File) -> bool {
    identity(file).is_some_and(|it| output_identity() == Some(it))
}

fn output_identity() -> Option<(u64, u64)> {
    identity(&io::stdout().as_fd().try_clone_to_owned().ok()?.into())
}

fn identity(file: &File) -> Option<(u64, u64)> {
    file.metadata().map(|it| (it.dev(), it.ino())).ok()
}

impl Write for RollingFile {
    /// Is given whole lines.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.size >= self.limits.size && self.roll().is_err() {
            // Better too long a file than no log; the next try is after as much again.
            self.size = 0;
        }
        let written = self.file.write(bytes)?;
        self.size += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_file_makes_room() {
        let dir = std::env::temp_dir().join(format!("ironkeeper-logging-{}", std::process::id()));
        let path = dir.join("logs/zk.log");
        let read = |name: &str| fs::read_to_string(dir.join("logs").join(name)).ok();
        for line in ["one\n", "two\n", "three\n", "four\n", "five\n", "six\n", "seven\n"] {
            // Also what an earlier process left counts.
            let mut log = RollingFile::open(path.clone(), Limits { size: 8, kept: 2 }).unwrap();
            log.write_all(line.as_bytes()).unwrap();
        }
        let found = || ["zk.log", "zk.log.1", "zk.log.2", "zk.log.3"].map(read);
        let expected = [Some("seven\n"), Some("five\nsix\n"), Some("three\nfour\n"), None];
        assert_eq!(found(), expected.map(|text| text.map(str::to_owned)));
        // One that somebody takes away is made anew.
        let mut log = RollingFile::open(path.clone(), Limits { size: 8, kept: 2 }).unwrap();
        fs::remove_file(&path).unwrap();
        for line in ["eight\n", "nine\n"] {
            log.write_all(line.as_bytes()).unwrap();
        }
        let found = found();
        fs::remove_dir_all(&dir).unwrap();
        assert_eq!(found[0].as_deref(), Some("nine\n"));
    }

    #[test]
    fn a_device_is_not_rotated() {
        let file = RollingFile::open("/dev/null".into(), Limits::LOG).unwrap();
        assert_eq!(file.limits, Limits::NONE);
    }
}
