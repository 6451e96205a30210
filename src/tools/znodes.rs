//! `ironkeeper get`, `put` and `ls`: znodes for scripts, without the shell's other output.

use std::io::{self, Read, Write};

use super::remote::{self, DRY_RUN, Error, Remote, Report, Result, Session};
use crate::admin::Json;
use crate::auth::base64;
use crate::cli::print;
use crate::cli::program::{Arguments, JSON, Subcommand, UsageError};
use crate::client::{self, Create};
use crate::wire::{ErrorCode, path};

pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand {
        name: "get",
        summary: "print a znode's data",
        forms: &["PATH [OPTIONS]"],
        description: "Writes exactly the bytes of a znode to standard output.",
        run: |arguments| remote::run(arguments, get),
        ..remote::COMMAND
    },
    Subcommand {
        name: "put",
        summary: "write standard input to a znode",
        forms: &["PATH [OPTIONS]"],
        description: "\
Replaces a znode's data with standard input. A znode that does not exist is
created with the open ACL, as by the shell. Its parent must exist.",
        options: &[DRY_RUN],
        run: |arguments| remote::run(arguments, put),
        ..remote::COMMAND
    },
    Subcommand {
        name: "ls",
        summary: "list a znode's children",
        forms: &["PATH [OPTIONS]"],
        description: "Prints the sorted names of a znode's children, one per line.",
        run: |arguments| remote::run(arguments, list),
        ..remote::COMMAND
    },
];

/// Near the default `jute.maxbuffer`. A server closes the connection of a longer request.
const LARGE_DATA_BYTES: usize = 1_000_000;
const MAX_DATA_BYTES: u64 = 1 << 30;

/// A session that sees what earlier commands wrote through other members, and the path.
fn open(arguments: &Arguments) -> Result<(Session, &str)> {
    let [path] = arguments.exactly(["PATH"])?;
    path::validate(path).map_err(|reason| UsageError::invalid("PATH", path, reason))?;
    let session = Remote::new(arguments)?.session()?;
    session.sync(path)?.wait();
    Ok((session, path))
}

/// A missing znode is an unmet precondition.
fn explain(error: client::Error) -> Error {
    if error.is(ErrorCode::NoNode) { Error::refused(error) } else { error.into() }
}

fn get(arguments: &Arguments) -> Result<Report> {
    let (session, path) = open(arguments)?;
    let znode = session.get_data(path, false).map_err(explain)?;
    let data = znode.data.unwrap_or_default();
    if arguments.has(JSON.long) {
        let mut encoded = String::new();
        base64::encode_into(&data, &mut encoded);
        let fields =
            [("data_base64", encoded.into()), ("version", i64::from(znode.stat.version).into())];
        return Ok(Report::new("", Json::object(fields)));
    }
    let mut out = super::stdout();
    print::note_outcome(out.write_all(&data).and_then(|()| out.flush()));
    Ok(Report::already_printed())
}

fn list(arguments: &Arguments) -> Result<Report> {
    let (session, path) = open(arguments)?;
    let (mut names, _) = session.get_children(path, false).map_err(explain)?;
    names.sort_unstable();
    Ok(Report::new(names.join("\n"), Json::object([("children", Json::list(names))])))
}

fn put(arguments: &Arguments) -> Result<Report> {
    let (session, path) = open(arguments)?;
    let mut data = Vec::new();
    let read = io::stdin().take(MAX_DATA_BYTES).read_to_end(&mut data);
    read.map_err(|error| Error::failed(format!("Cannot read standard input: {error}")))?;
    if data.len() as u64 == MAX_DATA_BYTES {
        return Err(Error::refused("Standard input is too large for a znode"));
    }
    let is_dry_run = arguments.has(DRY_RUN.long);
    let outcome =
        if is_dry_run { check_write(&session, path) } else { write(&session, path, &data) };
    let is_new = outcome.map_err(explain).map_err(|error| match data.len() {
        bytes @ LARGE_DATA_BYTES.. => {
            error.context(format!("{bytes} bytes may exceed jute.maxbuffer"))
        }
        _ => error,
    })?;
    Ok(Report::new("", Json::object([("created", is_new.into()), ("dry_run", is_dry_run.into())])))
}

/// Returns whether the znode is new.
fn write(session: &Session, path: &str, data: &[u8]) -> client::Result<bool> {
    loop {
        match session.set_data(path, data, -1) {
            Err(error) if error.is(ErrorCode::NoNode) => {}
            written => return written.map(|_| false),
        }
        match session.create(&Create::new(path, data)) {
            Err(error) if error.is(ErrorCode::NodeExists) => {}
            created => return created.map(|_| true),
        }
    }
}

/// Tests the write permission with a version that the znode does not have. For a new znode, only
/// tests that the parent exists.
fn check_write(session: &Session, path: &str) -> client::Result<bool> {
    let Some(stat) = session.exists(path, false)? else {
        let parent = path.rsplit_once('/').map(|(parent, _)| parent).filter(|it| !it.is_empty());
        let missing =
            client::Error::Code { code: ErrorCode::NoNode.code(), path: Some(path.into()) };
        return session.exists(parent.unwrap_or("/"), false)?.map(|_| true).ok_or(missing);
    };
    let wrong_version = if stat.version < 0 { i32::MAX } else { -2 };
    match session.set_data(path, b"", wrong_version) {
        Err(error) if !error.is(ErrorCode::BadVersion) => Err(error),
        _ => Ok(false),
    }
}
