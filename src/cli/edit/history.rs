//! The command history, saved in the user's home directory. Java's shell does not save one.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use crate::base::whitespace::JavaTrim;
use crate::cli::{commands, words};
use crate::storage::disk::{self, RealDisk};

const FILE: &str = ".zkCli_history";
/// The file is trimmed to this many lines when it has more than twice as many.
const MAX_LINES: usize = 1_000;
/// Longer lines are mostly data, and are not saved.
const MAX_LINE_LENGTH: usize = 4_000;

/// The history file. Nothing is saved without a writable home directory.
#[derive(Debug)]
pub struct History {
    file: Option<PathBuf>,
}

impl History {
    /// Opens the history, and returns the saved lines.
    pub fn open(home: Option<&Path>) -> (Self, Vec<String>) {
        let Some(file) = home.map(|home| home.join(FILE)) else {
            return (Self { file: None }, Vec::new());
        };
        let text = fs::read(&file).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        let surplus = lines.len().saturating_sub(MAX_LINES);
        lines.drain(..surplus);
        if surplus > MAX_LINES {
            // If this fails, the next run tries again.
            let _ = shorten(&file, &lines);
        }
        (Self { file: Some(file) }, lines)
    }

    /// Saves a line unless it may contain a password: `addauth`, or an unknown command, which may
    /// be a misspelled `addauth`.
    pub fn add(&self, line: &str) {
        let words = words::split(line);
        let name = words.first().map_or("", String::as_str);
        let is_kept = name != "addauth" && commands::names().any(|known| known == name);
        if let Some(file) = self.file.as_ref().filter(|_| is_kept && line.len() <= MAX_LINE_LENGTH)
        {
            // A single write keeps the lines of concurrent shells apart. A failure is not fatal.
            let _ = open_private(file)
                .and_then(|mut file| file.write_all(format!("{}\n", line.java_trim()).as_bytes()));
        }
    }
}

/// Opens a file for appending. A new file is readable only by its owner.
fn open_private(file: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o600).open(file)
}

fn shorten(file: &Path, lines: &[String]) -> io::Result<()> {
    disk::replace(&RealDisk, file, |new| {
        _ = fs::remove_file(new);
        let mut new = open_private(new)?;
        new.write_all((lines.join("\n") + "\n").as_bytes())?;
        new.sync_data()
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn lines_are_saved_unless_they_may_contain_a_password() {
        let home = std::env::temp_dir().join(format!("ironkeeper-home-{}", std::process::id()));
        fs::create_dir_all(&home).unwrap();
        let (history, lines) = History::open(Some(&home));
        assert!(lines.is_empty());
        for line in ["ls /", " addauth digest u:p", "'addauth' digest u:p", "adauth digest u:p"] {
            history.add(line);
        }
        history.add(&format!("set /a {}", "x".repeat(MAX_LINE_LENGTH)));
        assert_eq!(History::open(Some(&home)).1, ["ls /"]);
        let file = home.join(FILE);
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);

        (0..2 * MAX_LINES).for_each(|i| history.add(&format!("get /{i}")));
        assert_eq!(History::open(Some(&home)).1.len(), MAX_LINES);
        let kept = fs::read_to_string(&file).unwrap();
        assert_eq!((kept.lines().count(), kept.lines().next()), (MAX_LINES, Some("get /1000")));
        fs::remove_dir_all(&home).unwrap();
        assert_eq!(History::open(None).1.len(), 0);
    }
}
