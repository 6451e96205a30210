//! `ironkeeper export`.

use std::io::{self, BufWriter, Write};

use super::format::{self, Record};
use super::tree_client::{Absent, TreeClient};
use super::walk::{Scope, Visit, Walk, Znode};
use super::{acl, paths};
use crate::cli::program::{Arguments, Opt, Subcommand};
use crate::tools::remote::{self, Error, Kind, Progress, Report, Result, progress};

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "export",
    summary: "write a subtree to standard output",
    forms: &["PATH [OPTIONS]"],
    examples: &["ironkeeper export /app > app.jsonl"],
    description: "\
Writes the paths, data and ACLs of a subtree as sorted lines of JSON, for
'ironkeeper import'. Ephemeral znodes and /zookeeper are left out. Versions, times
and sequence counters are not exported, and container and TTL znodes become
persistent ones. The export is not atomic while clients write: for a consistent
copy, stop them, or use 'ironkeeper backup'.",
    options: &[Opt::flag("", "no-acl", "leave out the ACLs; the import is then open to everyone")],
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
    let (mut count, mut ephemerals, mut changed) = (0, 0, 0);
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
        changed += usize::from(znode.stat.mzxid.max(znode.stat.pzxid) > client.start_zxid);
        let line = record(znode, top, !arguments.has("no-acl"))?.line();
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
        _ => writeln!(out, "{}", format::END).and_then(|()| out.flush()).map_err(failed)?,
    }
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
