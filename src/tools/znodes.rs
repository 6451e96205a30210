//! `ironkeeper get`, `put`, `ls` and `delete`: znodes for scripts, without the shell's output.

mod delete;

use std::io::{self, Read, Write};

use super::remote::{self, DRY_RUN, Error, Remote, Report, Result, Session, progress};
use crate::admin::Json;
use crate::auth::base64;
use crate::cli::print;
use crate::cli::program::{Arguments, JSON, Subcommand};
use crate::client::error::CONNECTION_LOSS;
use crate::client::multi::{Op, OpResult};
use crate::client::{self, Create};
use crate::wire::proto::{CreateRequest, SetDataRequest};
use crate::wire::{Acl, CreateMode, ErrorCode, Put, code};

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
    delete::SUBCOMMAND,
];

/// No server limits requests to less, in practice.
const SMALL_DATA_BYTES: usize = 1_024;
/// What a write adds to the path and the data, at most.
const WRITE_OVERHEAD_BYTES: usize = 72;
const MAX_DATA_BYTES: u64 = 1 << 30;

/// A session that sees what earlier commands wrote through other members, and the path.
fn open(arguments: &Arguments) -> Result<(Session, String)> {
    let path = remote::path_operand(arguments)?;
    let session = Remote::new(arguments)?.session()?;
    session.catch_up(&path)?;
    Ok((session, path))
}

/// A missing znode is an unmet precondition.
fn explain(error: client::Error) -> Error {
    if error.is(ErrorCode::NoNode) { Error::refused(error) } else { error.into() }
}

fn get(arguments: &Arguments) -> Result<Report> {
    let (session, path) = &open(arguments)?;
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
    let (session, path) = &open(arguments)?;
    let (mut names, _) = session.get_children(path, false).map_err(explain)?;
    names.sort_unstable();
    Ok(Report::new(names.join("\n"), Json::object([("children", Json::list(names))])))
}

fn put(arguments: &Arguments) -> Result<Report> {
    let (session, path) = &open(arguments)?;
    let mut data = Vec::new();
    let read = io::stdin().take(MAX_DATA_BYTES).read_to_end(&mut data);
    read.map_err(|error| Error::failed(format!("Cannot read standard input: {error}")))?;
    if data.len() as u64 == MAX_DATA_BYTES {
        return Err(Error::refused("Standard input is too large for a znode"));
    }
    let is_dry_run = arguments.has(DRY_RUN.long);
    // A command that fails earlier in a pipeline leaves the input empty.
    let emptied = if data.is_empty() { session.exists(path, false).ok().flatten() } else { None };
    let outcome =
        if is_dry_run { check_write(session, path, &data) } else { write(session, path, &data) };
    let is_new =
        outcome.map_err(|error| match is_too_large(session, path, data.len(), &error) {
            true => Error::refused(format!(
                "Data too large: the server rejects a request with {} bytes. Store less, or raise \
             jute.maxbuffer on all servers and clients",
                data.len()
            )),
            false => explain(error),
        })?;
    let warning = emptied.filter(|stat| stat.data_length > 0).map(|stat| {
        let verb = if is_dry_run { "would replace" } else { "has replaced" };
        format!("empty input {verb} the {} bytes of {path}", stat.data_length)
    });
    if let Some(warning) = &warning {
        progress(format_args!("Warning: {warning}"));
    }
    let json = Json::object([
        ("created", is_new.into()),
        ("dry_run", is_dry_run.into()),
        ("warnings", Json::list(warning)),
    ]);
    Ok(Report::new("", json))
}

/// A server closes the connection of a request above its `jute.maxbuffer`, without a reason. That
/// was the cause if it answers a short read, but not one that is padded to the same length.
fn is_too_large(session: &Session, path: &str, bytes: usize, error: &client::Error) -> bool {
    let is_answered = |padding: usize| {
        let read = session.submit(code::EXISTS, |body| {
            body.put_str(path);
            body.resize(body.len() + padding, 0);
        });
        read.wait().err != CONNECTION_LOSS
    };
    matches!(error, client::Error::Code { code: CONNECTION_LOSS, .. })
        && bytes > SMALL_DATA_BYTES
        && is_answered(1)
        && !is_answered(bytes + WRITE_OVERHEAD_BYTES)
        // This also reconnects, so that the session can be closed.
        && is_answered(1)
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

/// As [`write()`], without an effect.
fn check_write(session: &Session, path: &str, data: &[u8]) -> client::Result<bool> {
    // A failed multi is logged with its data, and the checks need only the length.
    let data: &[u8] = &vec![0; data.len()];
    let set = SetDataRequest { path: path.into(), data: Some(data.into()), version: -1 };
    match check(session, path, Op::SetData(set)) {
        Err(error) if error.is(ErrorCode::NoNode) => {}
        checked => return checked.map(|()| false),
    }
    let create = CreateRequest {
        path: path.into(),
        data: Some(data.into()),
        acl: Some(Acl::open_unsafe()),
        flags: CreateMode::Persistent as i32,
    };
    check(session, path, Op::Create(create)).map(|()| true)
}

/// Lets the server run all its checks of an operation, in a multi that can never be applied.
fn check(session: &Session, path: &str, operation: Op) -> client::Result<()> {
    let invalid = Op::Check { path: String::new(), version: -1 };
    match session.multi(vec![operation, invalid])?.first() {
        Some(OpResult::Error(code)) if *code != 0 => Err(client::Error::new(*code, path)),
        _ => Ok(()),
    }
}
