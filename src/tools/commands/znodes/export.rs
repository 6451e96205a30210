//! `ironkeeper export`.

use std::io::{self, BufWriter, Write};

use super::format::{self, Counters, Record};
use super::walk::{Scope, Visit, Walk, Znode};
use crate::cli::program::{Arguments, Opt, Subcommand};
use crate::tools::console::output::{Progress, Report, progress};
use crate::tools::operations::subtree::tree_client::{Absent, TreeClient};
use crate::tools::operations::subtree::{acl, paths, plan};
use crate::tools::remote::{self, Error, Kind, Result};

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "export",
    summary: "write a subtree to standard output",
    forms: &["PATH [OPTIONS]"],
    examples: &["ironkeeper export /app > app.jsonl"],
    description: "\
Writes the paths, data, ACLs and sequence counters of a subtree as sorted lines of
JSON, for 'ironkeeper import'. Ephemeral znodes and /zookeeper are left out.
Versions and times are not exported, and container and TTL znodes become
persistent ones. The export is not atomic while clients write: for a consistent
copy, stop them, or use 'ironkeeper backup'.",
    options: &[Opt::flag("", "no-acl", "leave out the ACLs; see 'ironkeeper import --acl'")],
    run: |arguments| remote::run(arguments, export),
    ..remote::COMMAND
};

/// After an error the end mark is missing, so that `import` rejects what was written.
fn export(arguments: &Arguments) -> Result<Report> {
    let top = &remote::path_operand(arguments)?;
    let client = &mut TreeClient::open(arguments)?;
    let mut walk = Walk::new(top, Scope::Contents);
    let mut out = BufWriter::new(io::stdout().lock());
    let failed = |error| Error::failed(format!("Cannot write the export: {error}"));
    let mut count = 0;
    let mut ephemerals = 0;
    let mut changed = 0;
    let mut counters = CounterCollector::default();
    let mut exporting = Progress::beside_output();
    let is_left_out = |path: &str| top == "/" && paths::is_within(path, paths::SYSTEM);
    while let Some(visit) = walk.next(client)? {
        let znode = match visit {
            Visit::Readable(znode) if !is_left_out(&znode.path) => *znode,
            Visit::Denied(path) if !is_left_out(&path) => return Err(Absent::Denied.error(&path)),
            _ => continue,
        };
        if znode.stat.ephemeral_owner != 0 && znode.stat.num_children == 0 {
            ephemerals += 1;
            continue;
        }
        let stat = znode.stat;
        changed += usize::from(client.is_recent(stat.mzxid) || client.is_recent(stat.pzxid));
        let record = record(znode, top, !arguments.has("no-acl"))?;
        let line = record.line();
        counters.visit(record.path, plan::counter(&stat));
        // Not before the loop, so that the export of a missing znode writes nothing.
        if count == 0 {
            writeln!(out, "{}", format::header()).map_err(failed)?;
        }
        writeln!(out, "{line}").map_err(failed)?;
        count += 1;
        exporting.update(format_args!("Exported {count} znodes"));
    }
    match (count, ephemerals) {
        (0, 0) => return Err(Absent::Missing.error(top)),
        (0, _) => return Err(Error::refused(format!("{top} is ephemeral, and is not exported"))),
        _ => writeln!(out, "{}", format::end(counters.finish())).map_err(failed)?,
    }
    out.flush().map_err(failed)?;
    progress(format_args!(
        "Exported {top} (znodes: {count}, ephemeral and left out: {ephemerals})"
    ));
    changed += walk.missing;
    if changed > 0 {
        progress(format_args!(
            "Warning: the export is not atomic, and clients changed or deleted at least {changed} \
             of its znodes while it ran"
        ));
    }
    Ok(Report::already_printed())
}

/// Finds the counters that are higher than the number of exported children.
#[derive(Default)]
struct CounterCollector {
    /// The last znode and its ancestors, each with its counter and its children so far.
    open: Vec<(String, u32, u32)>,
    counters: Counters,
}

impl CounterCollector {
    fn visit(&mut self, path: String, counter: u32) {
        self.close(self.open.partition_point(|(top, ..)| paths::is_within(&path, top)));
        if let Some((.., children)) = self.open.last_mut() {
            *children += 1;
        }
        self.open.push((path, counter, 0));
    }

    fn close(&mut self, from: usize) {
        let ahead = self.open.drain(from..).filter(|(_, counter, children)| counter > children);
        self.counters.extend(ahead.map(|(path, counter, _)| (path, counter)));
    }

    fn finish(mut self) -> Counters {
        self.close(0);
        self.counters
    }
}

fn record(Znode { path, data, acl, .. }: Znode, top: &str, has_acls: bool) -> Result<Record> {
    // No password matches a masked digest, so the copy would lock its owner out.
    if has_acls && acl::is_masked(&acl) {
        let message = format!(
            "Not authorized: the server hides the password digests in the ACL of {path}. \
             Authenticate as a user with the ADMIN permission, or pass --no-acl"
        );
        return Err(Error::new(Kind::NotAuthorized, message));
    }
    let path = paths::relative(&path, top).expect("a walk stays in its subtree").to_owned();
    Ok(Record { path, data, acl: has_acls.then_some(acl) })
}
