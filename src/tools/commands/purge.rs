//! Deletes snapshots and logs that are not needed any more: `ironkeeper purge LOGDIR [SNAPDIR] -n
//! COUNT`, which `zkCleanup.sh` runs. Knows no server; one may be running on the directories.
//! Answers to Java's `PurgeTxnLog`.

use std::error::Error;
use std::path::Path;
use std::process::ExitCode;

use crate::base::calendar::MONTHS;
use crate::base::sys;
use crate::cli::program::{Arguments, Opt, Subcommand, UsageError};
use crate::cli::{err, out};
use crate::server::disk_space;
use crate::storage::purge::{OldFile, old_files, remove};
use crate::storage::{Disk, Layout, RealDisk, StorageError};
use crate::tools::host::data_dirs;
use crate::tools::host::owner::{Resolved, Writer};

const USAGE: &str = "\
Usage:
PurgeTxnLog dataLogDir [snapDir] -n count
\tdataLogDir -- path to the txn log directory
\tsnapDir -- path to the snapshot directory
\tcount -- the number of old snaps/logs you want to keep, value should be \
greater than or equal to 3";

/// The least number of snapshots to keep.
const MIN_COUNT: usize = 3;

pub(crate) const SUBCOMMAND: Subcommand = Subcommand {
    name: "purge",
    summary: "delete old snapshots and transaction logs",
    forms: &["LOGDIR [SNAPDIR] -n COUNT"],
    examples: &["ironkeeper purge /var/lib/zookeeper -n 3"],
    description: "\
Keeps the newest COUNT snapshots and the transaction logs that they need, and
deletes the older ones. LOGDIR is dataLogDir. SNAPDIR is dataDir, and defaults to
LOGDIR. Safe while the server is running.",
    options: &[Opt::value("n", "count", "COUNT", "number of snapshots to keep, at least 3")],
    reject,
    exit_codes: "0 on success, 1 on failure or for invalid arguments",
    run: execute,
    ..Subcommand::DEFAULT
};

fn execute(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    let (layout, count) = parse(arguments)?;
    Ok(match purge(&layout, count) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            err!("{error}");
            ExitCode::FAILURE
        }
    })
}

/// Uses Java's messages, usage text and exit code.
fn reject(_: &Subcommand, error: &UsageError) -> ExitCode {
    err!("{error}");
    out!("{USAGE}");
    ExitCode::FAILURE
}

/// Returns the directories and the number of snapshots to keep.
fn parse(arguments: &Arguments) -> Result<(Layout, usize), UsageError> {
    let [log_dir, snap_dir] = match arguments.operands.as_slice() {
        [log_dir] => [log_dir, log_dir],
        _ => arguments.exactly(["LOGDIR", "SNAPDIR"])?.each_ref(),
    };
    let count = arguments.value("count").ok_or(UsageError::Missing("-n COUNT"))?;
    for dir in [log_dir, snap_dir] {
        if !RealDisk.is_dir(Path::new(dir)) {
            return Err(UsageError::Other(format!("Path '{dir}' does not exist. ")));
        }
    }
    let Ok(number) = count.parse::<i32>() else {
        return Err(UsageError::Other(format!("'{count}' can not be parsed to integer.")));
    };
    let count = usize::try_from(number).unwrap_or(0);
    if count < MIN_COUNT {
        return Err(UsageError::Other(format!(
            "count should be greater than or equal to {MIN_COUNT}"
        )));
    }
    Ok((Layout::new(snap_dir, Some(log_dir.into())), count))
}

fn purge(layout: &Layout, count: usize) -> Result<(), Box<dyn Error>> {
    let (log_dir, snap_dir) = (layout.log_dir(), layout.snap_dir());
    if !RealDisk.is_dir(&log_dir) || !RealDisk.is_dir(&snap_dir) {
        return Ok(());
    }
    layout.check_contents(&RealDisk)?;
    let (logs, snapshots) = (Resolved::new(&log_dir)?, Resolved::new(&snap_dir)?);
    let owner = data_dirs::common_owner([snapshots.owner, logs.owner])?;
    Writer::run(owner, |writer| {
        for dir in [&logs, &snapshots] {
            let named = dir.name_of(dir.path()).unwrap_or_default();
            writer.pin(&dir.path().join("log")).map_err(StorageError::io("opening", &named))?;
        }
        remove_old_files(&writer, &logs, &snapshots, count)
    })??;
    let dir = log_dir.display();
    match Writer::run(owner, |writer| disk_space::request_compaction(&writer, layout))? {
        Ok(false) => {}
        Ok(true) => err!(
            "Disk still full: {dir}. Restart the server: it will replace all logs and snapshots \
             with one snapshot"
        ),
        Err(error) => err!("Cannot request a compaction of {dir}: {error}"),
    }
    Ok(())
}

fn remove_old_files(
    writer: &Writer,
    logs: &Resolved,
    snapshots: &Resolved,
    count: usize,
) -> Result<(), StorageError> {
    for file in old_files(&RealDisk, logs.path(), snapshots.path(), count)? {
        let path = if file.is_log { logs } else { snapshots }.name_of(&file.path);
        let named = OldFile { path: path.unwrap_or_default(), ..file };
        out!("{}", announcement(&named));
        if let Err(error) = remove(writer, &file) {
            err!("Failed to remove {}: {error}", named.path.display());
            if file.is_log {
                break;
            }
        }
    }
    Ok(())
}

/// The line about a file, as Java prints it in an English locale.
pub fn announcement(file: &OldFile) -> String {
    let date = match sys::local_time(file.modified.div_euclid(1000)) {
        None => String::from("?"),
        Some(t) => {
            let (hour, half) = (t.hour % 12, if t.hour < 12 { "AM" } else { "PM" });
            format!(
                "{} {}, {}, {}:{:02}:{:02} {half}",
                MONTHS[t.month % 12],
                t.day,
                t.year,
                if hour == 0 { 12 } else { hour },
                t.minute,
                t.second
            )
        }
    };
    format!("Removing file: {date}\t{}", file.path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<(Layout, usize), String> {
        let words: Vec<_> = text.split_whitespace().map(String::from).collect();
        SUBCOMMAND.parse(&words).and_then(|it| parse(&it)).map_err(|error| error.to_string())
    }

    #[test]
    fn arguments_and_complaints() {
        for (text, complaint) in [
            ("a", "missing -n COUNT"),
            ("/nowhere -n 3", "Path '/nowhere' does not exist. "),
            ("/ -n 2", "count should be greater than or equal to 3"),
            ("/ -n -7", "count should be greater than or equal to 3"),
            ("/ -n x", "'x' can not be parsed to integer."),
            ("/ -x 3", "unknown option '-x'"),
            ("/ -n 9 -n 3", "repeated option '--count'"),
            ("/ / / -n 3", "unexpected argument '/'"),
        ] {
            assert_eq!(parsed(text), Err(complaint.to_string()), "{text}");
        }
        assert_eq!(parsed("/ -n +3"), Ok((Layout::new("/", None), 3)));
        let two = Layout::new("/tmp", Some("/".into()));
        assert_eq!(parsed("/ /tmp -n 4"), Ok((two, 4)));
    }

    #[test]
    fn a_file_is_announced_with_its_local_time() {
        // 86400 × 365.25 × 56.9 s after 1970: the same month and year in every time zone.
        let path = "/d/version-2/log.1".into();
        let file = OldFile { path, is_log: true, modified: 1_795_612_345_000 };
        let line = announcement(&file);
        assert!(line.starts_with("Removing file: Nov 2"), "{line}");
        assert!(line.ends_with("M\t/d/version-2/log.1") && line.contains(", 2026, "), "{line}");
    }
}
