//! What the audit log learns from a request.

use super::*;
use crate::pipeline::prep::asked::{AuditedChange, changes, is_audited};
use crate::wire::CreateMode;

fn change(operation: &'static str, path: &str) -> AuditedChange {
    AuditedChange { operation, path: Some(path.into()), ..AuditedChange::default() }
}

#[test]
fn each_write_is_audited_with_what_it_asks_for() {
    let created = |mode| Some(AuditedChange { mode: Some(mode), ..change("create", "/a") });
    let by = |op, flags| create_by(op, "/a", flags, Acl::open_unsafe());
    let acl = [Acl::world(perms::ALL), Acl::world(perms::READ | perms::ADMIN)].concat();
    let acl_text = Some("world:anyone:cdrwaworld:anyone:ra".into());
    let reconfigured = AuditedChange { operation: "reconfig", ..AuditedChange::default() };
    for ((op, body), expected) in [
        (by(code::CREATE, 1), vec![created(CreateMode::Ephemeral)]),
        (by(code::CREATE2, 2), vec![created(CreateMode::PersistentSequential)]),
        (by(code::CREATE_CONTAINER, 4), vec![created(CreateMode::Container)]),
        (create_ttl("/a", 5, 1), vec![created(CreateMode::PersistentWithTtl)]),
        (delete("/a", -1), vec![Some(change("delete", "/a"))]),
        (set_data("/a", -1), vec![Some(change("setData", "/a"))]),
        (
            set_acl("/a", acl, -1),
            vec![Some(AuditedChange { acl: acl_text, ..change("setAcl", "/a") })],
        ),
        (reconfig(None, Some("1"), None), vec![Some(reconfigured)]),
        // A check keeps its place, since the results are matched by position.
        (multi(vec![check("/a", 0), delete("/b", 0)]), vec![None, Some(change("delete", "/b"))]),
    ] {
        assert!(is_audited(op), "{op}");
        assert_eq!(changes(op, &body), Ok(expected));
        assert!(changes(op, &body[..2]).is_err(), "{op}");
    }
    assert!(![code::GET_DATA, code::MULTI_READ, code::CHECK].into_iter().any(is_audited));
}
