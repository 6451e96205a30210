//! `ironkeeper history`: reads the transactions of a server, a data directory or a backup.

mod events;
mod listing;

use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use super::source::{Point, Source};
use super::store::Store;
use super::take::RESPONSE_TIMEOUT;
use super::time;
use crate::cli::program::{Arguments, JSON, Opt, Subcommand, UsageError};
use crate::session::parse_session_id;
use crate::storage::log_reader::{Frames, HEADER, LogFile};
use crate::storage::point_in_time::History;
use crate::storage::{RealDisk, StorageError};
use crate::tools::remote::{self, Error, Kind, Remote, Report, Result, progress};
use crate::tools::session::inventory::Inventory;
use crate::wire::{epoch_of, path};
use listing::{Filter, Listing};

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "history",
    summary: "list what happened to a znode or a session",
    forms: &["[PATH] [OPTIONS]"],
    description: "\
Lists the logged changes of PATH, or all of them, with their time and session, and
says from when the record is complete. Reads a running server, with the
permissions of 'backup', or the files in --from.",
    options: &[
        Opt::flag("", "recursive", "include the znodes below PATH"),
        Opt::value("", "session", "ID", "only this session"),
        Opt::value("", "since", "TIME", "such as 2026-12-19T12:41:02Z or '5m ago'"),
        Opt::value("", "until", "TIME", "the end of the range"),
        Opt::value("", "from", "DIR", "read this backup or data directory"),
        Opt::value("", "log-dir", "DIR", "the dataLogDir that belongs to a data directory"),
    ],
    run: execute,
    ..remote::COMMAND
};

fn execute(arguments: &Arguments) -> std::result::Result<ExitCode, UsageError> {
    let mut listing = Listing::new(filter(arguments)?, arguments.has(JSON.long));
    let outcome = read(arguments, &mut listing);
    match &outcome {
        Ok(()) => listing.finish(None),
        Err(error) if listing.has_open_json() => {
            listing.finish(Some(error));
            return Ok(error.kind.exit_code().into());
        }
        Err(_) => drop(listing),
    }
    remote::run(arguments, |_| outcome.map(|()| Report::already_printed()))
}

fn filter(arguments: &Arguments) -> std::result::Result<Filter, UsageError> {
    let is_recursive = arguments.has("recursive");
    if is_recursive || !arguments.operands.is_empty() {
        let [path] = arguments.exactly(["PATH"])?;
        path::validate(path).map_err(|reason| UsageError::invalid("PATH", path, reason))?;
    }
    let bound = |option: &str, default: i64| {
        let Some(text) = arguments.value(option) else { return Ok(default) };
        let parsed = time::parse(&text, time::now(), time::local_zone).map(|time| time.ms);
        parsed.map_err(|error| UsageError::invalid(&arguments.origin(option), &text, error))
    };
    let times = bound("since", i64::MIN)?..=bound("until", i64::MAX)?;
    if times.is_empty() {
        return Err(UsageError::Other("--since is later than --until".to_owned()));
    }
    let session = arguments.value("session").map(|text| {
        let invalid =
            || UsageError::invalid("--session", &text, "expected an id such as 0x1000a2b");
        parse_session_id(text.trim()).ok_or_else(invalid)
    });
    let path = arguments.operands.first().cloned();
    Ok(Filter { path, is_recursive, session: session.transpose()?, times })
}

fn read(arguments: &Arguments, listing: &mut Listing) -> Result<()> {
    let log_dir = arguments.value("log-dir").map(PathBuf::from);
    let Some(path) = arguments.value("from").map(PathBuf::from) else {
        if log_dir.is_some() {
            return Err(Error::usage("--log-dir requires --from"));
        }
        return read_server(&Remote::new(arguments)?, listing);
    };
    if !path.is_dir() {
        return Err(Error::usage(format!("--from {} is not a directory", path.display())));
    }
    if Remote::names_address(arguments) || arguments.has("config") {
        find_clients(&Remote::new(arguments)?, listing);
    }
    match Store::open(&path)? {
        Some(_) if log_dir.is_some() => Err(Error::usage("a backup takes no --log-dir")),
        Some(store) => read_backup(&store, listing),
        None => read_data_directory(&Source { path, log_dir, point: Point::Latest }, listing),
    }
}

fn find_clients(remote: &Remote, listing: &mut Listing) {
    match Inventory::collect(remote) {
        Ok(inventory) => listing.sessions = inventory.sessions,
        Err(error) => progress(format_args!("Client addresses are not shown: {error}")),
    }
}

fn read_server(remote: &Remote, listing: &mut Listing) -> Result<()> {
    const USE_FILES: &str = "Use another member, or pass its dataDir as --from";
    let admin = remote.any_admin()?.with_timeout(RESPONSE_TIMEOUT);
    find_clients(remote, listing);
    let mut body = match admin.download("transactions", &[("after", "oldest")]) {
        Err(error) if error.kind == Kind::Unsupported || error.status == Some(400) => {
            return Err(Error::refused(format!(
                "{} is Java or an earlier release. {USE_FILES}",
                admin.url
            )));
        }
        body => body?,
    };
    if body.header("gap").is_some() {
        return Err(Error::failed(format!("{} cannot read its logs. {USE_FILES}", admin.url)));
    }
    let failure =
        |reason: &dyn std::fmt::Display| Error::failed(format!("Download failed: {reason}"));
    body.read_exact(&mut [0; HEADER.len()]).map_err(|error| failure(&error))?;
    let mut frames = Frames::new(Path::new("transactions"), body);
    while !listing.is_closed
        && let Some(frame) = frames.read().map_err(|error| failure(&error))?
    {
        if !frame.has_valid_checksum() {
            return Err(failure(&"checksum mismatch"));
        }
        listing.add(&frame.txn)?;
    }
    Ok(())
}

fn read_backup(store: &Store, listing: &mut Listing) -> Result<()> {
    for generation in &store.manifest.generations {
        if !generation.is_continuous {
            listing.note_gap();
        }
        for log in &generation.logs {
            store.check_size(generation.number, log)?;
        }
        read_logs(&store.history(generation, generation.logs.len()), listing)?;
    }
    Ok(())
}

fn read_data_directory(source: &Source, listing: &mut Listing) -> Result<()> {
    let (snap_dir, log_dir) = source.directories();
    let history = History::in_directories(&RealDisk, &snap_dir, &log_dir).map_err(Error::failed)?;
    if history.logs().is_empty() {
        let dir = log_dir.display();
        return Err(Error::refused(format!(
            "No transaction log in {dir}. Pass dataLogDir as --log-dir"
        )));
    }
    read_logs(&history, listing)
}

fn read_logs(history: &History, listing: &mut Listing) -> Result<()> {
    let failure = |error: StorageError| Error::failed(error.finding());
    for (_, path) in history.logs() {
        let mut log = LogFile::open(&RealDisk, path).map_err(failure)?;
        while !listing.is_closed && log.advance().map_err(failure)? {
            let record = log.record();
            match listing.last {
                // Java can log a transaction twice.
                Some(last) if record.zxid <= last.zxid => continue,
                Some(last) if may_have_gap(history, last.zxid, record.zxid) => listing.note_gap(),
                _ => {}
            }
            listing.add(record.bytes)?;
        }
    }
    Ok(())
}

/// As for a restore, one election is no sign of a gap, but an epoch without a log may be.
fn may_have_gap(history: &History, last: i64, next: i64) -> bool {
    match history.is_adjacent(last, next) {
        Ok(is_proven) => !is_proven && epoch_of(next) > epoch_of(last) + 1,
        Err(_) => true,
    }
}
