//! Standard input as a file that can be read twice: to validate the export, and to import it.

use std::fs::{self, File, OpenOptions};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufReader, Seek, SeekFrom};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::{env, process};

pub(super) struct Input {
    file: File,
    start: u64,
}

impl Input {
    /// A pipe is copied to a temporary file.
    pub fn take() -> io::Result<Self> {
        let mut stdin = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        if stdin.metadata()?.is_file() {
            return Ok(Self { start: stdin.stream_position()?, file: stdin });
        }
        let mut file = unnamed_file()?;
        io::copy(&mut stdin, &mut file)?;
        Ok(Self { file, start: 0 })
    }

    pub fn rewound(&mut self) -> io::Result<BufReader<&File>> {
        self.file.seek(SeekFrom::Start(self.start))?;
        Ok(BufReader::new(&self.file))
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
