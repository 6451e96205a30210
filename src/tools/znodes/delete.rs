//! `ironkeeper delete`.
//!
//! A subtree is listed and its permissions are checked before the first deletion. Only the listed
//! paths are deleted, at their listed versions, so the command ends even while clients write.

use std::collections::BTreeSet;

use super::{check, open};
use crate::admin::Json;
use crate::cli::program::{Arguments, Opt, Subcommand};
use crate::client;
use crate::client::multi::Op;
use crate::tools::remote::{self, DRY_RUN, Error, Report, Result, Session};
use crate::wire::ErrorCode;

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "delete",
    summary: "delete a znode or a subtree",
    forms: &["PATH [OPTIONS]"],
    description: "\
Deletes a znode. One that does not exist is not an error. Refuses /, /zookeeper
and the znodes below /zookeeper. With --recursive, it stops at a znode whose data
has changed, or that has gained a child, since the subtree was listed.",
    options: &[Opt::flag("", "recursive", "also delete the znodes below PATH"), DRY_RUN],
    run: |arguments| remote::run(arguments, delete),
    ..remote::COMMAND
};

struct Listed {
    path: String,
    version: i32,
}

fn delete(arguments: &Arguments) -> Result<Report> {
    // "/$NAME" with an empty variable must not delete a whole chroot either.
    if arguments.operands == ["/"] {
        return Err(Error::refused("Refusing to delete /. Name one of its children"));
    }
    if remote::path_operand(arguments)?.split('/').nth(1) == Some("zookeeper") {
        return Err(Error::refused("Refusing to delete in /zookeeper, which the servers use"));
    }
    let (session, path) = &open(arguments)?;
    let is_dry_run = arguments.has(DRY_RUN.long);
    let count = if arguments.has("recursive") {
        let znodes = list(session, path)?;
        check_permissions(session, &znodes)?;
        if is_dry_run { znodes.len() } else { delete_listed(session, &znodes)? }
    } else {
        delete_leaf(session, path, is_dry_run)?
    };
    let text = match count {
        0 => format!("{path} does not exist: nothing to do"),
        _ if is_dry_run => format!("Would delete {path} (znodes: {count})"),
        _ => format!("Deleted {path} (znodes: {count})"),
    };
    let fields = [("deleted", (count as i64).into()), ("dry_run", is_dry_run.into())];
    Ok(Report::new(text, Json::object(fields)))
}

fn delete_leaf(session: &Session, path: &str, is_dry_run: bool) -> Result<usize> {
    let outcome = match is_dry_run {
        true => check(session, path, Op::Delete { path: path.into(), version: -1 }),
        false => session.delete(path, -1),
    };
    match outcome {
        Ok(()) => Ok(1),
        Err(error) if error.is(ErrorCode::NoNode) => Ok(0),
        Err(error) if error.is(ErrorCode::NotEmpty) => {
            Err(Error::refused(format!("{path} has children. Pass --recursive to delete them")))
        }
        Err(error) => Err(error.into()),
    }
}

/// The subtree, with each znode before its children.
fn list(session: &Session, root: &str) -> client::Result<Vec<Listed>> {
    let mut znodes = Vec::new();
    let mut pending = vec![root.to_owned()];
    while let Some(path) = pending.pop() {
        let (children, stat) = match session.get_children(&path, false) {
            Err(error) if error.is(ErrorCode::NoNode) => continue,
            listed => listed?,
        };
        pending.extend(children.iter().map(|child| format!("{path}/{child}")));
        znodes.push(Listed { path, version: stat.version });
    }
    Ok(znodes)
}

/// The permission is the parent's, so one child of each is tried, in a multi that is never applied.
fn check_permissions(session: &Session, znodes: &[Listed]) -> client::Result<()> {
    let mut parents = BTreeSet::new();
    for Listed { path, .. } in znodes {
        if parents.insert(path.rsplit_once('/').map(|(parent, _)| parent)) {
            // The wrong version ends the multi before its invalid operation, which is logged.
            match check(session, path, Op::Delete { path: path.clone(), version: i32::MIN }) {
                Err(error) if error.is(ErrorCode::BadVersion) || error.is(ErrorCode::NoNode) => {}
                checked => checked?,
            }
        }
    }
    Ok(())
}

fn delete_listed(session: &Session, znodes: &[Listed]) -> Result<usize> {
    let mut count = 0;
    for Listed { path, version } in znodes.iter().rev() {
        let error = match session.delete(path, *version) {
            Ok(()) => {
                count += 1;
                continue;
            }
            Err(error) if error.is(ErrorCode::NoNode) => continue,
            Err(error) if error.is(ErrorCode::BadVersion) || error.is(ErrorCode::NotEmpty) => {
                Error::failed(format!("a client has changed {path}. Stop it, and try again"))
            }
            Err(error) => error.into(),
        };
        return Err(error.context(format!("Deleted only {count} of {} znodes", znodes.len())));
    }
    Ok(count)
}
