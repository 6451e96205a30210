//! The znodes that the target has and the export lacks.
//!
//! A walk of the target has the order of an export, so the two are compared without keeping either
//! in memory. Ephemeral znodes and `/zookeeper` are in no export, and do not count.

use super::input::Input;
use crate::tools::commands::znodes::delete::{self, Filter};
use crate::tools::commands::znodes::walk::{Scope, Visit, Walk};
use crate::tools::operations::subtree::paths;
use crate::tools::operations::subtree::summary::Tally;
use crate::tools::operations::subtree::tree_client::TreeClient;
use crate::tools::remote::Result;

#[derive(Default)]
pub(super) struct Extra {
    /// `None` without `--delete`.
    pub deleted: Option<usize>,
    pub remaining: Tally,
    /// PATH may be `/` by mistake, so `--delete` is no good advice.
    pub is_unconfirmed_root: bool,
}

impl Extra {
    pub fn warning(&self) -> Option<String> {
        let znodes = self.remaining.if_any()?;
        let reason = match self.deleted {
            None if self.is_unconfirmed_root => "Check PATH for an empty variable",
            None => "Unless they are in use, pass --delete to delete them",
            Some(_) => "They stay, because a client is using them or has an ephemeral znode there",
        };
        Some(format!("the target has znodes that the export lacks: {znodes}. {reason}"))
    }
}

/// Returns a function that gets the paths of a walk, and tells which belong into the target.
fn belonging(input: &mut Input, top: &str) -> Result<impl FnMut(&str) -> Result<bool>> {
    let mut reader = input.reader()?;
    let mut next = reader.next()?;
    Ok(move |path: &str| {
        let relative = paths::relative(path, top).expect("a walk stays in its subtree");
        while next.as_ref().is_some_and(|next| next.path.split('/').lt(relative.split('/'))) {
            next = reader.next()?;
        }
        let is_exported = next.as_ref().is_some_and(|next| next.path == relative);
        Ok(is_exported || paths::is_within(path, paths::SYSTEM))
    })
}

/// `list` gets an action and a path for each.
pub(super) fn find(
    client: &mut TreeClient,
    input: &mut Input,
    top: &str,
    mut list: impl FnMut(&str, &str),
) -> Result<Extra> {
    let mut belongs = belonging(input, top)?;
    let mut walk = Walk::new(top, Scope::Stats);
    let mut extra = Extra::default();
    while let Some(visit) = walk.next(client)? {
        let path = match visit {
            Visit::Readable(znode) if znode.stat.ephemeral_owner != 0 => continue,
            Visit::Readable(znode) => znode.path,
            Visit::Denied(path) => path,
        };
        if !belongs(&path)? {
            extra.remaining.add(&path);
            list("extra", client.shown(&path));
        }
    }
    Ok(extra)
}

/// Deletes them as a cleanup does: after checking all permissions, and only as they were when the
/// command connected.
pub(super) fn delete(
    client: &mut TreeClient,
    input: &mut Input,
    top: &str,
    is_dry_run: bool,
    mut list: impl FnMut(&str, &str),
) -> Result<Extra> {
    let filter = Filter { only_persistent: true, ..Filter::default() };
    let list = |path: &str| {
        list("delete", path);
        true
    };
    let survey = delete::survey(client, top, filter, &mut belonging(input, top)?, list)?;
    if is_dry_run {
        return Ok(Extra { deleted: Some(survey.chosen), ..Extra::default() });
    }
    let deleted = Some(survey.delete(client, &mut belonging(input, top)?)?);
    Ok(Extra { deleted, ..find(client, input, top, |_, _| {})? })
}
