//! `ironkeeper watch`.
//!
//! A server does not replay the events of a persistent watch after a reconnection. The command
//! therefore reports every interruption in its output, and sets the watch in a new session.

use std::io::Write;

use crate::admin::Json;
use crate::cli::print;
use crate::cli::program::{Arguments, JSON, Opt, Subcommand};
use crate::client::{AddWatchMode, KeeperState};
use crate::tools::console::output::{Report, json_line, progress};
use crate::tools::console::time;
use crate::tools::operations::subtree::tree_client::{Absent, TreeClient};
use crate::tools::remote::{self, Error, Kind, Result};
use crate::wire::{ErrorCode, EventType, Stat, code};

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "watch",
    summary: "print the changes of a znode or a subtree",
    forms: &["PATH [OPTIONS]"],
    examples: &["ironkeeper watch /app --recursive"],
    description: "\
Prints a line, or with --json an object, for each event until it is interrupted:
created, changed, deleted or, without --recursive, children. PATH need not exist.
It reconnects for as long as it takes. Changes between the events disconnected
and reconnected are not reported. Needs ZooKeeper 3.6 or later.",
    options: &[Opt::flag("R", "recursive", "also watch all znodes below PATH")],
    run: |arguments| remote::run(arguments, watch),
    ..remote::COMMAND
};

const CHANGES: [(EventType, &str); 4] = [
    (EventType::NodeCreated, "created"),
    (EventType::NodeDataChanged, "changed"),
    (EventType::NodeDeleted, "deleted"),
    (EventType::NodeChildrenChanged, "children"),
];

/// A line of the output.
struct Event<'a> {
    name: &'a str,
    path: &'a str,
    /// Servers send it since ZooKeeper 3.9.
    zxid: Option<i64>,
    is_gap: bool,
}

fn watch(arguments: &Arguments) -> Result<Report> {
    let path = remote::path_operand(arguments)?;
    let mode = if arguments.has("recursive") {
        AddWatchMode::PersistentRecursive
    } else {
        AddWatchMode::Persistent
    };
    let client = &mut TreeClient::open(arguments)?;
    match client.read_one::<Stat>(code::EXISTS, &path)? {
        // The server would accept the watch, and withhold its events.
        Err(Absent::Denied) => return Err(Absent::Denied.error(&path)),
        Err(Absent::Missing) => progress(format_args!("{path} does not exist yet")),
        Ok(_) => {}
    }
    let mut out = crate::tools::console::stdout::stdout();
    let as_json = arguments.has(JSON.long);
    let mut print = |event: Event<'_>| {
        let written = writeln!(out, "{}", event.line(as_json)).and_then(|()| out.flush());
        let is_open = written.is_ok();
        print::note_outcome(written);
        is_open
    };
    let shown = client.shown(&path);
    let status = |name, is_gap| Event { name, path: shown, zxid: None, is_gap };
    let mut start = status("watching", false);
    loop {
        add_watch(client, &path, mode)?;
        if !(print(start) && follow(client, &mut print) && print(status("disconnected", true))) {
            return Ok(Report::already_printed());
        }
        client.reconnect(None)?;
        start = status("reconnected", true);
    }
}

fn add_watch(client: &mut TreeClient, path: &str, mode: AddWatchMode) -> Result<()> {
    loop {
        client.session.discard_events();
        match client.session.add_watch(path, mode) {
            Ok(()) => return Ok(()),
            Err(error) if error.is(ErrorCode::Unimplemented) => {
                let message = "The server has no persistent watches. They need ZooKeeper 3.6";
                return Err(Error::new(Kind::Unsupported, message));
            }
            Err(error) => match Error::from(error) {
                error if error.kind == Kind::Unreachable => client.reconnect(None)?,
                error => return Err(error),
            },
        }
    }
}

/// Prints events until the connection is lost. Returns `false` if the output is closed.
fn follow(client: &TreeClient, print: &mut impl FnMut(Event<'_>) -> bool) -> bool {
    let is_connected = |state| state == KeeperState::SyncConnected;
    client.session.events().take_while(|event| is_connected(event.state)).all(|event| {
        let change = CHANGES.iter().find(|(kind, _)| *kind as i32 == event.kind);
        change.zip(event.path.as_ref()).is_none_or(|((_, name), path)| {
            let zxid = Some(event.zxid).filter(|zxid| *zxid > 0);
            print(Event { name, path: client.shown(path), zxid, is_gap: false })
        })
    })
}

impl Event<'_> {
    fn line(&self, as_json: bool) -> String {
        let Self { name, path, zxid, is_gap } = self;
        let now = time::format(time::now());
        if !as_json {
            let note = if *is_gap { " (events may have been missed)" } else { "" };
            return format!("{now} {name} {path}{note}");
        }
        let mut fields =
            vec![("time", now.into()), ("event", (*name).into()), ("path", (*path).into())];
        fields.extend(zxid.map(|zxid| ("zxid", format!("{zxid:#x}").into())));
        fields.extend(is_gap.then(|| ("may_have_missed_events", true.into())));
        json_line(&Json::object(fields))
    }
}
