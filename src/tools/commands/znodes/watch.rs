//! `ironkeeper watch`.
//!
//! A server does not replay the events of a persistent watch after a reconnection. The command
//! therefore reports every interruption in its output, and sets the watch in a new session.

use std::io::{self, Write};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crossbeam_channel::{Receiver, bounded, select};

use crate::admin::Json;
use crate::base::sys;
use crate::cli::print;
use crate::cli::program::{Arguments, JSON, Opt, Subcommand};
use crate::client::{AddWatchMode, KeeperState};
use crate::tools::console::output::{Report, json_line, progress};
use crate::tools::console::time;
use crate::tools::operations::subtree::tree_client::{Absent, TreeClient};
use crate::tools::remote::{self, Error, Kind, Remote, Result};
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

/// How long a signal waits for a command that is busy, as with a blocked output or a reconnection.
const BUSY_TIMEOUT: Duration = Duration::from_millis(200);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Delays SIGINT and SIGTERM, by which this command normally ends, until its session is closed.
struct Interrupt {
    has_come: Receiver<()>,
    thread: JoinHandle<()>,
}

impl Interrupt {
    /// Call this before any other thread starts, or the signal may be delivered to that one.
    fn intercept() -> io::Result<Self> {
        let mut signals = vec![libc::SIGINT, libc::SIGTERM];
        signals.retain(|signal| !sys::is_ignored(*signal));
        sys::block_signals(&signals)?;
        let (sender, has_come) = bounded(0);
        let thread = thread::Builder::new().name("signals".into()).spawn(move || {
            let Ok(signal) = sys::wait_for_signal(&signals) else { return };
            if sender.send_timeout((), BUSY_TIMEOUT).is_ok() {
                // This returns as soon as the receiver is dropped.
                let _ = sender.send_timeout((), CLOSE_TIMEOUT);
            }
            sys::deliver(signal);
        })?;
        Ok(Self { has_come, thread })
    }

    /// Lets the signal that has come end the process.
    fn resume(self) {
        drop(self.has_come);
        let _ = self.thread.join();
    }
}

/// Why events are no longer printed.
enum End {
    Disconnected,
    OutputClosed,
    Interrupted,
}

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
    let remote = Remote::new(arguments)?;
    let interrupt = Interrupt::intercept()
        .map_err(|error| Error::failed(format!("Cannot handle signals: {error}")))?;
    let mut client = TreeClient::connect(remote, arguments)?;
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
        add_watch(&mut client, &path, mode)?;
        if !print(start) {
            break;
        }
        match follow(&client, &interrupt, &mut print) {
            End::Disconnected if print(status("disconnected", true)) => client.reconnect(None)?,
            End::Disconnected | End::OutputClosed => break,
            End::Interrupted => {
                drop(client);
                interrupt.resume();
                break;
            }
        }
        start = status("reconnected", true);
    }
    Ok(Report::already_printed())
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

fn follow(
    client: &TreeClient,
    interrupt: &Interrupt,
    print: &mut impl FnMut(Event<'_>) -> bool,
) -> End {
    loop {
        let event = select! {
            recv(client.session.events()) -> event => event.ok(),
            recv(interrupt.has_come) -> _ => return End::Interrupted,
        };
        let Some(event) = event.filter(|event| event.state == KeeperState::SyncConnected) else {
            return End::Disconnected;
        };
        let change = CHANGES.iter().find(|(kind, _)| *kind as i32 == event.kind);
        let zxid = Some(event.zxid).filter(|zxid| *zxid > 0);
        if let Some(((_, name), path)) = change.zip(event.path.as_ref())
            && !print(Event { name, path: client.shown(path), zxid, is_gap: false })
        {
            return End::OutputClosed;
        }
    }
}

impl Event<'_> {
    fn line(&self, as_json: bool) -> String {
        let Self { name, path, zxid, is_gap } = self;
        let now = time::format(sys::wall_clock_ms());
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
