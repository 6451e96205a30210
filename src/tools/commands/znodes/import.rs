//! `ironkeeper import`. It validates the whole export, and compares it with the target, before its
//! first write.

mod extra;
mod input;

use std::io::{self, BufRead, IsTerminal, Seek};
use std::iter;

use super::acl_option;
use super::format::{Counters, Reader, Record};
use crate::admin::Json;
use crate::cli::program::{Arguments, Opt, Subcommand};
use crate::tools::console::listing::Listing;
use crate::tools::console::output::{Progress, Report};
use crate::tools::console::warnings::{self, warn};
use crate::tools::operations::subtree::plan::{Outcome, Policy, Znode};
use crate::tools::operations::subtree::summary::{Note, Summary};
use crate::tools::operations::subtree::tree_client::{Absent, TreeClient};
use crate::tools::operations::subtree::{paths, root, writer};
use crate::tools::remote::{self, DRY_RUN, Error, Kind, Remote, Result};
use crate::wire::{Acl, Stat, code};
use extra::Extra;
use input::Input;

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "import",
    summary: "create a subtree from an export",
    forms: &["PATH [OPTIONS]"],
    examples: &[
        "ironkeeper import /app --overwrite --delete --dry-run < app.jsonl",
        "ironkeeper export /app --server old:2181 | ironkeeper import /app --server new:2181",
    ],
    description: "\
Reads the output of 'ironkeeper export' from standard input, and creates its znodes
at PATH, whose parent must exist. A truncated or invalid export changes nothing.
An existing znode that differs is left alone, and the exit code is then 1. Znodes
that the export lacks are reported. After an interruption, run the same command
again. If PATH is /, --overwrite and --delete also need --allow-root.",
    options: &[
        Opt::flag("", "overwrite", "replace the data and ACLs of existing znodes"),
        Opt::flag("", "delete", "delete the znodes that the export lacks, except ephemeral ones"),
        root::ALLOW_ROOT,
        Opt::value("", "acl", "ACL", "the ACL of new znodes that have none in the export"),
        Opt::flag("", "ignore-counters", "do not advance sequence counters"),
        Opt::flag("", "dry-run", "list the differences, but change nothing"),
    ],
    run: |arguments| remote::run_listing(arguments, import),
    ..remote::COMMAND
};

fn import(arguments: &Arguments, listing: &mut Listing) -> Result<Report> {
    let top = &remote::path_operand(arguments)?;
    let operand = &arguments.operands[0];
    let new_acl = acl_option::parse(arguments)?;
    if let Some(verb) = ["delete", "overwrite"].into_iter().find(|option| arguments.has(option)) {
        root::check(arguments, operand, verb)?;
    }
    if io::stdin().is_terminal() {
        return Err(Error::usage("standard input is a terminal. Redirect an export to it"));
    }
    let remote = Remote::new(arguments)?;
    let input = &mut Input::take()?;
    let counters = &validate(input.reader()?, top)?;
    let client = &mut TreeClient::connect(remote, arguments)?;
    check_parent(client, top)?;

    let policy = Policy {
        overwrites: arguments.has("overwrite"),
        ignores_counters: arguments.has("ignore-counters"),
        is_dry_run: arguments.has(DRY_RUN.long),
    };
    if policy.is_dry_run {
        listing.begin("znodes", "");
    }
    let mut list = |action: &str, path: &str| {
        let json = || Json::object([("action", action.into()), ("path", path.into())]);
        listing.add(format_args!("{action} {path}"), json);
    };
    let source = znodes(input.reader()?, top, counters, new_acl.as_deref())?;
    let survey =
        writer::survey(client, policy, source, Progress::on_terminal(), |path, outcome| {
            action(outcome).into_iter().for_each(|action| list(action, path));
        })?;
    // The extra znodes may then be live items of a queue, or the children of a conflicting one.
    if let Some(znodes) = survey.noted(Note::Conflict).filter(|_| arguments.has("delete")) {
        return Err(Error::refused(format!(
            "Refusing to delete beside znodes that conflict with the export: {znodes}. {}",
            survey.conflict_remedy()
        )));
    }
    // This comes first, because the imported ACLs may hide those znodes or forbid deleting them.
    let extra = if arguments.has("delete") {
        extra::delete(client, input, top, policy.is_dry_run, list)?
    } else {
        let is_unconfirmed_root = root::is_unconfirmed(arguments, operand);
        Extra { is_unconfirmed_root, ..extra::find(client, input, top, list)? }
    };
    let source = znodes(input.reader()?, top, counters, new_acl.as_deref())?;
    let written = writer::write(client, policy, source, Progress::on_terminal(), survey, "Import");
    let summary = written.map_err(|error| match extra.deleted {
        Some(count) if count > 0 => error.context(format_args!("Deleted {count} znodes")),
        _ => error,
    })?;
    report(&summary, &extra, top, policy)
}

fn validate(mut reader: Reader<impl BufRead + Seek>, top: &str) -> Result<Counters> {
    while let Some(record) = reader.next()? {
        if paths::is_within(&paths::absolute(&record.path, top), paths::SYSTEM) {
            return Err(Error::refused(
                "Refusing to import into /zookeeper, which the servers use",
            ));
        }
    }
    Ok(reader.counters)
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

/// The records of an export, as the writer takes them.
fn znodes(
    mut reader: Reader<impl BufRead + Seek>,
    top: &str,
    counters: &Counters,
    new_acl: Option<&[Acl]>,
) -> Result<impl Iterator<Item = Result<Znode>>> {
    let mut next = reader.next()?;
    Ok(iter::from_fn(move || {
        let Record { path, data, acl } = next.take()?;
        next = match reader.next() {
            Ok(record) => record,
            Err(error) => return Some(Err(error.into())),
        };
        Some(Ok(Znode {
            // An export is sorted so that the descendants of a znode directly follow it.
            has_children: next.as_ref().is_some_and(|next| paths::is_within(&next.path, &path)),
            counter: counters.get(&path).copied().unwrap_or(0),
            path: paths::absolute(&path, top),
            data,
            keeps_acl: acl.is_none(),
            acl: acl.or_else(|| new_acl.map(Vec::from)),
            ..Znode::default()
        }))
    }))
}

/// The word in the list of a dry run.
fn action(outcome: Outcome) -> Option<&'static str> {
    match outcome {
        Outcome::Created => Some("create"),
        Outcome::Overwritten { .. } => Some("overwrite"),
        Outcome::Different | Outcome::Ephemeral | Outcome::Reused => Some("differs"),
        Outcome::Unreadable => Some("unreadable"),
        Outcome::Unchanged | Outcome::Failed | Outcome::Skipped => None,
    }
}

const UNREADABLE: &str = "existing znodes that cannot be read, and were not compared";

fn warnings(summary: &Summary, extra: &Extra, policy: Policy) -> Vec<String> {
    let noted = |note, text: &str| summary.noted(note).map(|znodes| format!("{text}: {znodes}"));
    let warnings = [
        noted(
            Note::Counter,
            "sequence counters stay lower than in the source, so these znodes will give out \
             numbers again",
        ),
        noted(
            Note::AheadOfCounter,
            "the export has no sequence counter that is high enough, so new sequential znodes may \
             collide with or sort before the imported ones",
        ),
        noted(Note::Unreadable, UNREADABLE).filter(|_| !policy.overwrites),
        extra.warning(),
        summary.missing_login().map(|fault| fault.to_string()),
    ];
    warnings.into_iter().flatten().collect()
}

fn report(summary: &Summary, extra: &Extra, top: &str, policy: Policy) -> Result<Report> {
    warnings(summary, extra, policy).into_iter().for_each(warn);
    let Summary { created, unchanged, steps, .. } = *summary;
    let overwritten = summary.count(Note::Overwritten);
    let deleted = extra.deleted.map_or(String::new(), |count| format!(", deleted: {count}"));
    let counts =
        format!("created: {created}, overwritten: {overwritten}, unchanged: {unchanged}{deleted}");
    let state = if policy.is_dry_run { "would be incomplete" } else { "incomplete" };
    let remedy = if policy.overwrites {
        "Their ACL forbids the import"
    } else {
        "Pass --overwrite to replace them"
    };
    let different = summary.noted(Note::Different);
    let different =
        different.map(|znodes| format!("Existing znodes that differ: {znodes}. {remedy}"));
    let conflicts = summary.noted(Note::Conflict).map(|znodes| {
        let remedy = summary.conflict_remedy();
        format!(
            "Conflicts with an ephemeral znode, or without --overwrite with a sequential one that \
             differs: {znodes}. {remedy}"
        )
    });
    let problems = Vec::from_iter(different.into_iter().chain(conflicts)).join(". ");
    if !problems.is_empty() {
        return Err(Error::failed(format!("Import {state} ({counts}). {problems}")));
    }
    if let Some(znodes) = summary.noted(Note::Unreadable).filter(|_| policy.overwrites) {
        let message = format!("Import {state} ({counts}). Not authorized: {UNREADABLE}: {znodes}");
        return Err(Error::new(Kind::NotAuthorized, message));
    }
    let verb = if policy.is_dry_run { "Would import" } else { "Imported" };
    let json = Json::object([
        ("created", created.into()),
        ("overwritten", overwritten.into()),
        ("unchanged", unchanged.into()),
        ("unreadable", summary.count(Note::Unreadable).into()),
        ("deleted", extra.deleted.unwrap_or(0).into()),
        ("extra", extra.remaining.count.into()),
        ("counter_steps", steps.into()),
        ("dry_run", policy.is_dry_run.into()),
        ("warnings", warnings::take()),
    ]);
    Ok(Report::new(format!("{verb} {top} ({counts})"), json))
}
