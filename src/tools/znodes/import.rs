//! `ironkeeper import`. It validates the whole export before its first write.

mod input;
mod plan;
mod writer;

use std::io::{self, BufRead, IsTerminal};

use super::format::{InvalidExport, Reader, Record};
use super::paths;
use super::tree_client::{Absent, TreeClient};
use crate::admin::Json;
use crate::cli::program::{Arguments, Opt, Subcommand};
use crate::tools::remote::{
    self, DRY_RUN, Error, Kind, Listing, Progress, Remote, Report, Result, progress,
};
use crate::wire::{Stat, code};
use input::Input;
use plan::Outcome;
use writer::Writer;

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "import",
    summary: "create a subtree from an export",
    forms: &["PATH [OPTIONS]"],
    examples: &[
        "ironkeeper import /app --dry-run < app.jsonl",
        "ironkeeper export /app --server old:2181 | ironkeeper import /app --server new:2181",
    ],
    description: "\
Reads the output of 'ironkeeper export' from standard input, and creates its znodes
at PATH, whose parent must exist. A truncated or invalid export changes nothing.
An existing znode that differs is left alone, and the exit code is then 1. Nothing
is ever deleted. After an interruption, run the same command again.",
    options: &[
        Opt::flag("", "overwrite", "replace the data and ACLs of existing znodes"),
        Opt::flag("", "dry-run", "list the differences, but change nothing"),
    ],
    run: |arguments| remote::run_listing(arguments, import),
    ..remote::COMMAND
};

/// The digits that a server appends to the name of a sequential znode.
const SEQUENCE_DIGITS: usize = 10;

impl From<InvalidExport> for Error {
    fn from(error: InvalidExport) -> Self {
        Self::refused(error)
    }
}

fn import(arguments: &Arguments, listing: &mut Listing) -> Result<Report> {
    let top = &remote::path_operand(arguments)?;
    if io::stdin().is_terminal() {
        return Err(Error::usage("standard input is a terminal. Redirect an export to it"));
    }
    let remote = Remote::new(arguments)?;
    let unusable =
        |error| Error::failed(format!("Cannot read standard input, or copy it to TMPDIR: {error}"));
    let mut input = Input::take().map_err(unusable)?;
    let total = validate(Reader::new(input.rewound().map_err(unusable)?)?, top)?;
    let client = &mut TreeClient::connect(remote, arguments)?;
    check_parent(client, top)?;

    let (overwrites, is_dry_run) = (arguments.has("overwrite"), arguments.has(DRY_RUN.long));
    if is_dry_run {
        listing.begin("znodes", "");
    }
    let (mut summary, mut importing) = (Summary::default(), Progress::on_terminal());
    let mut report = |path: &str, shown: &str, outcome| {
        let done = summary.add(path, outcome);
        importing.update(format_args!("Processed {done} of {total} znodes"));
        if let Some(action) = action(outcome) {
            let json = || Json::object([("action", action.into()), ("path", shown.into())]);
            listing.add(format_args!("{action} {shown}"), json);
        }
    };
    let reader = Reader::new(input.rewound().map_err(unusable)?)?;
    let written = write(reader, top, Writer::new(client, overwrites, is_dry_run, &mut report));
    written.map_err(|error| {
        // That kind would say that nothing has changed.
        let error = if error.kind == Kind::Refused { Error::failed(error) } else { error };
        error.context(format!("Import incomplete after {} of {total} znodes", summary.done))
    })?;
    summary.report(top, overwrites, is_dry_run)
}

/// Returns the number of records.
fn validate(mut reader: Reader<impl BufRead>, top: &str) -> Result<usize> {
    let mut count = 0;
    while let Some(record) = reader.next()? {
        if paths::is_within(&paths::absolute(&record.path, top), paths::SYSTEM) {
            return Err(Error::refused(
                "Refusing to import into /zookeeper, which the servers use",
            ));
        }
        count += 1;
    }
    Ok(count)
}

fn check_parent(client: &mut TreeClient, top: &str) -> Result<()> {
    let Some(parent) = paths::parent(top) else { return Ok(()) };
    match client.read_one::<Stat>(code::EXISTS, parent)? {
        Err(Absent::Missing) => Err(Error::refused(format!(
            "{parent} does not exist. Create it with 'ironkeeper put --parents'"
        ))),
        _ => Ok(()),
    }
}

fn write(mut reader: Reader<impl BufRead>, top: &str, mut writer: Writer<'_>) -> Result<()> {
    let mut next = reader.next()?;
    while let Some(record) = next {
        next = reader.next()?;
        let has_children = next.as_ref().is_some_and(|it| paths::is_within(&it.path, &record.path));
        writer.add(Record { path: paths::absolute(&record.path, top), ..record }, has_children)?;
    }
    writer.finish()
}

/// The word in the list of a dry run.
fn action(outcome: Outcome) -> Option<&'static str> {
    match outcome {
        Outcome::Created => Some("create"),
        Outcome::Overwritten => Some("overwrite"),
        Outcome::Different => Some("differs"),
        Outcome::Unreadable => Some("unreadable"),
        Outcome::Unchanged => None,
    }
}

/// A number of znodes, and the first of them.
#[derive(Default)]
struct Tally {
    count: usize,
    first: String,
}

impl Tally {
    fn add(&mut self, path: &str) {
        if self.count == 0 {
            self.first = path.into();
        }
        self.count += 1;
    }

    fn describe(&self) -> Option<String> {
        let more = if self.count > 1 { ", ..." } else { "" };
        (self.count > 0).then(|| format!("{} ({}{more})", self.count, self.first))
    }
}

#[derive(Default)]
struct Summary {
    done: usize,
    created: usize,
    overwritten: usize,
    unchanged: usize,
    different: Tally,
    unreadable: Tally,
    /// Created znodes with the name of a sequential one.
    sequential: Tally,
}

impl Summary {
    /// Returns the number of znodes so far.
    fn add(&mut self, path: &str, outcome: Outcome) -> usize {
        match outcome {
            Outcome::Created => self.created += 1,
            Outcome::Overwritten => self.overwritten += 1,
            Outcome::Unchanged => self.unchanged += 1,
            Outcome::Different => self.different.add(path),
            Outcome::Unreadable => self.unreadable.add(path),
        }
        let digits = path.bytes().rev().take_while(u8::is_ascii_digit).count();
        if outcome == Outcome::Created && digits >= SEQUENCE_DIGITS {
            self.sequential.add(path);
        }
        self.done += 1;
        self.done
    }

    fn report(self, top: &str, overwrites: bool, is_dry_run: bool) -> Result<Report> {
        let Self { created, overwritten, unchanged, different, unreadable, sequential, .. } = self;
        let mut warnings = Vec::from_iter(sequential.describe().map(|znodes| {
            format!(
                "sequence counters are not copied, so new sequential znodes may collide with or \
                 sort before the imported ones: {znodes}"
            )
        }));
        let unreadable_znodes = unreadable.describe().map(|znodes| {
            format!("existing znodes that cannot be read, and were not compared: {znodes}")
        });
        warnings.extend(unreadable_znodes.clone().filter(|_| !overwrites));
        warnings.iter().for_each(|warning| progress(format_args!("Warning: {warning}")));
        let counts =
            format!("created: {created}, overwritten: {overwritten}, unchanged: {unchanged}");
        let state = if is_dry_run { "would be incomplete" } else { "incomplete" };
        if let Some(znodes) = different.describe() {
            let remedy = match overwrites {
                true => "They are ephemeral, or their ACL forbids the import",
                false => "Pass --overwrite to replace them",
            };
            return Err(Error::failed(format!(
                "Import {state} ({counts}). Existing znodes that differ: {znodes}. {remedy}"
            )));
        }
        if let Some(znodes) = unreadable_znodes.filter(|_| overwrites) {
            let message = format!("Import {state} ({counts}). Not authorized: {znodes}");
            return Err(Error::new(Kind::NotAuthorized, message));
        }
        let verb = if is_dry_run { "Would import" } else { "Imported" };
        let json = Json::object([
            ("created", created.into()),
            ("overwritten", overwritten.into()),
            ("unchanged", unchanged.into()),
            ("unreadable", unreadable.count.into()),
            ("dry_run", is_dry_run.into()),
            ("warnings", Json::list(warnings)),
        ]);
        Ok(Report::new(format!("{verb} {top} ({counts})"), json))
    }
}
