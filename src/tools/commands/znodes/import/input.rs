//! Standard input as a file that can be read repeatedly: to validate, compare and import it.

use std::fs::{self, File, OpenOptions};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufReader, Seek, SeekFrom};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::{env, process};

use crate::tools::commands::znodes::format::{InvalidExport, Reader};
use crate::tools::remote::{Error, Result};

impl From<InvalidExport> for Error {
    fn from(error: InvalidExport) -> Self {
        Self::refused(error)
    }
}

fn unusable(error: io::Error) -> Error {
    Error::failed(format!("Cannot read standard input, or copy it to TMPDIR: {error}"))
}

pub(super) struct Input {
    file: File,
    start: u64,
}

impl Input {
    pub fn take() -> Result<Self> {
        Self::from_stdin().map_err(unusable)
    }

    /// A pipe is copied to a temporary file.
    fn from_stdin() -> io::Result<Self> {
        let mut stdin = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        if stdin.metadata()?.is_file() {
            return Ok(Self { start: stdin.stream_position()?, file: stdin });
        }
        let mut file = unnamed_file()?;
        io::copy(&mut stdin, &mut file)?;
        Ok(Self { file, start: 0 })
    }

    /// Reads from the beginning.
    pub fn reader(&mut self) -> Result<Reader<BufReader<&File>>> {
        self.file.seek(SeekFrom::Start(self.start)).map_err(unusable)?;
        Ok(Reader::new(BufReader::new(&self.file))?)
    }
}

/// No other user can read it, and it is gone when the process exits.
fn unnamed_file() -> io::Result<File> {
    let unique = RandomState::new().hash_one(process::id());
    let path = env::temp_dir().join(format!("ironkeeper-import-{unique:x}"));
    let file =
        OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    fs::remove_file(path).map(|()| file)
}
