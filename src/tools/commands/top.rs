//! `ironkeeper top`: polls every member's AdminServer, and prints the load once or redraws it.

mod keyboard;
mod report;

use std::io::{self, IsTerminal, Write};
use std::thread;
use std::time::Duration;

use crate::base::sys;
use crate::cli::program::{Arguments, JSON, Opt, Subcommand};
use crate::tools::console::options;
use crate::tools::console::output::Report;
use crate::tools::remote::{self, Error, Member, Remote, Result};
use keyboard::Keyboard;
use report::EnsembleLoad;

pub const SUBCOMMAND: Subcommand = Subcommand {
    name: "top",
    summary: "show the clients and paths that cause load",
    forms: &["[OPTIONS]"],
    examples: &["ironkeeper top --once"],
    description: "\
Shows the client addresses, sessions and paths with the most requests in the last
10 seconds, across the ensemble. High rates are estimated from a sample. /a/* stands
for the znodes below /a that have no row of their own. Paths that you may not read
are not shown.

On a terminal the report refreshes until you press q or Ctrl-C. Otherwise it is
printed once, and the exit code is 6 if a member is missing from it.",
    options: &[
        Opt::value("", "limit", "N", "rows in each table (default: 10, or what fits the terminal)"),
        Opt::value("", "sort", "requests|bytes", "the order of the rows (default: requests)"),
        Opt::flag("", "once", "print one report, even on a terminal"),
    ],
    run: |arguments| remote::run(arguments, top),
    ..remote::COMMAND
};

const DEFAULT_LIMIT: usize = 10;
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// Reading the membership opens a session, which is a write, so it is not done on every refresh.
const REFRESHES_PER_DISCOVERY: usize = 15;

fn top(arguments: &Arguments) -> Result<Report> {
    arguments.exactly([])?;
    let limit = options::count(arguments, "limit")?;
    let by_bytes = options::sort(arguments, &["requests", "bytes"])? == "bytes";
    let refreshes =
        io::stdout().is_terminal() && !arguments.has("once") && !arguments.has(JSON.long);
    let mut keyboard = None;
    if refreshes {
        sys::use_unicode();
        keyboard = Keyboard::open().map_err(unreadable_keys)?;
    }
    let remote = Remote::new(arguments)?;
    let members = remote.members()?;
    let load = poll(&remote, &members, by_bytes);
    if let Some(error) = load.total_failure() {
        return Err(error);
    }
    if refreshes {
        keyboard.iter().try_for_each(Keyboard::listen).map_err(unreadable_keys)?;
        return Err(refresh(&remote, members, load, limit, keyboard.as_ref()));
    }
    let limit = limit.unwrap_or(DEFAULT_LIMIT);
    Ok(Report { text: load.text(limit), json: load.json(limit), is_healthy: load.is_complete() })
}

fn unreadable_keys(error: io::Error) -> Error {
    Error::failed(format!("Cannot read from the terminal: {error}"))
}

fn poll(remote: &Remote, members: &[Member], by_bytes: bool) -> EnsembleLoad {
    let reports = Remote::for_each(members, |member| remote.admin(member)?.get("top", &[]));
    EnsembleLoad::merge(members.iter().map(|member| member.id).zip(reports), by_bytes)
}

/// Redraws the screen until the process ends or the terminal is gone.
fn refresh(
    remote: &Remote,
    mut members: Vec<Member>,
    mut load: EnsembleLoad,
    limit: Option<usize>,
    keyboard: Option<&Keyboard>,
) -> Error {
    // Scrolls what is on the screen into the scrollback, instead of overwriting it.
    let mut prefix = "\n".repeat(screen_size().1);
    loop {
        for _ in 0..REFRESHES_PER_DISCOVERY {
            if let Some(keyboard) = keyboard {
                keyboard.capture();
            }
            let (width, height) = screen_size();
            let fits = |limit: &usize| load.text(*limit).lines().count() < height;
            let limit = limit.or_else(|| (1..height).take_while(fits).last()).unwrap_or(1);
            let frame = std::mem::take(&mut prefix) + &frame(&load.text(limit), width, height);
            if let Err(error) = io::stdout().write_all(frame.as_bytes()).and(io::stdout().flush()) {
                return Error::failed(format!("Cannot write to the terminal: {error}"));
            }
            thread::sleep(REFRESH_INTERVAL);
            load = poll(remote, &members, load.by_bytes);
        }
        // Without a quorum, the report shows that for each of the last known members.
        members = remote.members().unwrap_or(members);
    }
}

fn screen_size() -> (usize, usize) {
    sys::terminal_size().map_or((80, 24), |(columns, rows)| (columns.into(), rows.into()))
}

/// The output that replaces the screen with `text`, clipped so that it neither wraps nor scrolls.
fn frame(text: &str, width: usize, height: usize) -> String {
    const HOME: &str = "\x1b[H";
    const ERASE_LINE: &str = "\x1b[K";
    const ERASE_BELOW: &str = "\x1b[J";
    let mut frame = HOME.to_owned();
    for line in text.lines().take(height.saturating_sub(1)) {
        let mut used = 0;
        frame.extend(line.chars().take_while(|c| {
            used += sys::columns(*c);
            used < width
        }));
        frame.extend([ERASE_LINE, "\n"]);
    }
    frame + ERASE_BELOW
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_clipped_to_the_screen() {
        assert_eq!(frame("abcdef\ng\nh\n", 4, 3), "\x1b[Habc\x1b[K\ng\x1b[K\n\x1b[J");
    }
}
