//! Decides what an import does with one znode. Pure.
//!
//! An ACL may forbid the importer to create the znode's children. Such a znode gets an *interim*
//! ACL until its subtree is complete: the exported entries, one for the importer, and a mark that
//! grants nothing. By the mark, a repeated import knows which ACLs it still has to set.

use crate::tools::znodes::acl;
use crate::tools::znodes::format::Record;
use crate::wire::{Acl, Id, Stat, perms};

/// The znode at a record's path.
pub(super) enum Live {
    Missing,
    Denied,
    Found { stat: Stat, has_same_data: bool, acl: Vec<Acl> },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Created,
    Overwritten,
    Unchanged,
    /// It exists with other data or another ACL, or is ephemeral, and is left alone.
    Different,
    /// It exists, and the importer may not read it.
    Unreadable,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Write {
    Create,
    /// Precedes new data, which the previous ACL must not expose.
    InterimAcl {
        version: i32,
    },
    Data {
        version: i32,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Step {
    pub outcome: Outcome,
    pub write: Option<Write>,
    /// After the write, the znode has the interim ACL.
    pub is_interim: bool,
}

fn mark() -> Acl {
    Acl { perms: 0, id: Id::new("ip", "0.0.0.0") }
}

pub(super) fn is_interim(acl: &[Acl]) -> bool {
    acl.contains(&mark())
}

pub(super) fn interim(acl: &[Acl], importer: &Id) -> Vec<Acl> {
    [acl, &[Acl { perms: perms::ALL, id: importer.clone() }, mark()]].concat()
}

pub(super) fn step(record: &Record, has_children: bool, live: &Live, overwrites: bool) -> Step {
    let allows_anyone = |perm| record.acl.as_ref().is_none_or(|it| acl::of_anyone(it) & perm != 0);
    let leave = |outcome| Step { outcome, write: None, is_interim: false };
    let (stat, has_same_data, live_acl) = match live {
        Live::Missing => {
            let is_interim = has_children && !allows_anyone(perms::CREATE);
            return Step { outcome: Outcome::Created, write: Some(Write::Create), is_interim };
        }
        Live::Denied if record.acl.is_some() && allows_anyone(perms::READ) => {
            return leave(Outcome::Different);
        }
        Live::Denied => return leave(Outcome::Unreadable),
        Live::Found { stat, .. } if stat.ephemeral_owner != 0 => return leave(Outcome::Different),
        Live::Found { stat, has_same_data, acl } => (stat, *has_same_data, acl),
    };
    let wanted = record.acl.as_ref().filter(|wanted| !acl::is_same(live_acl, wanted));
    let is_interim = wanted.is_some_and(|it| is_interim(live_acl) && acl::includes(live_acl, it));
    let write = if wanted.is_some() && !is_interim {
        Write::InterimAcl { version: stat.aversion }
    } else if !has_same_data {
        Write::Data { version: stat.version }
    } else {
        return Step { is_interim, ..leave(Outcome::Unchanged) };
    };
    if !overwrites {
        return Step { is_interim, ..leave(Outcome::Different) };
    }
    Step { outcome: Outcome::Overwritten, write: Some(write), is_interim: wanted.is_some() }
}
