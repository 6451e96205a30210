//! Decodes a request into the changes that the audit log reports.

use std::borrow::Cow;
use std::fmt::Write;

use super::multi::read_ops;
use super::ops::{Op, read_set_acl};
use crate::wire::proto::ReconfigRequest;
use crate::wire::{Acl, CreateMode, DecodeError, Reader, code, perms};

/// One requested change.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct AuditedChange<'a> {
    pub operation: &'static str,
    pub path: Option<Cow<'a, str>>,
    /// The mode of a `create`.
    pub mode: Option<CreateMode>,
    /// The new ACL of a `setAcl`.
    pub acl: Option<String>,
}

/// Whether requests of this type are audited.
pub fn is_audited(op: i32) -> bool {
    matches!(
        op,
        code::CREATE
            | code::CREATE2
            | code::CREATE_CONTAINER
            | code::CREATE_TTL
            | code::DELETE
            | code::SET_DATA
            | code::SET_ACL
            | code::MULTI
            | code::RECONFIG
    )
}

/// The changes that a request asks for, one entry per operation of a multi; `None` for a check.
pub fn changes(op: i32, body: &[u8]) -> Result<Vec<Option<AuditedChange<'_>>>, DecodeError> {
    let mut r = Reader::new(body);
    Ok(match op {
        code::MULTI => read_ops(&mut r)?.into_iter().map(change).collect(),
        code::RECONFIG => {
            r.record::<ReconfigRequest>()?;
            vec![Some(AuditedChange { operation: "reconfig", ..AuditedChange::default() })]
        }
        code::SET_ACL => {
            let (path, acl, _) = read_set_acl(&mut r)?;
            let acl = Some(acl_text(&acl.list()));
            vec![Some(AuditedChange { operation: "setAcl", path, acl, ..AuditedChange::default() })]
        }
        _ => vec![change(Op::read(op, &mut r)?)],
    })
}

/// Whether a multi ends with a check of the empty path, so that it can never be applied. Operator
/// commands send one to learn whether the other operations would be allowed.
pub(crate) fn is_dry_run(multi: &[u8]) -> bool {
    let ops = read_ops(&mut Reader::new(multi)).unwrap_or_default();
    matches!(ops.last(), Some(check @ Op::Check { .. }) if check.path() == Some(""))
}

fn change(op: Op<'_>) -> Option<AuditedChange<'_>> {
    let (operation, path, mode) = match op {
        Op::Create(create) => ("create", create.path, CreateMode::from_flags(create.flags)),
        Op::Delete { path, .. } => ("delete", path, None),
        Op::SetData { path, .. } => ("setData", path, None),
        Op::Check { .. } => return None,
    };
    Some(AuditedChange { operation, path, mode, acl: None })
}

/// Formats each entry as `scheme:id:cdrwa`, without separators, as Java does.
fn acl_text(acl: &[Acl]) -> String {
    let letters = [
        (perms::CREATE, 'c'),
        (perms::DELETE, 'd'),
        (perms::READ, 'r'),
        (perms::WRITE, 'w'),
        (perms::ADMIN, 'a'),
    ];
    let mut text = String::new();
    for Acl { perms, id } in acl {
        let _ = write!(text, "{}:{}:", id.scheme, id.id);
        text.extend(letters.iter().filter(|(bit, _)| perms & bit != 0).map(|(_, letter)| letter));
    }
    text
}
