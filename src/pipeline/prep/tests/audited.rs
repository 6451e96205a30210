//! What the audit log learns from a request.

use super::*;
use crate::pipeline::ConnId;
use crate::pipeline::audit::{self, Audited};
use crate::pipeline::origin::ReplyTo;
use crate::pipeline::prep::asked::{AuditedChange, changes, is_audited};
use crate::wire::CreateMode;

fn change<'a>(operation: &'static str, path: &'a str) -> AuditedChange<'a> {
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

/// Executes a request. Returns its audit lines from the operation on.
fn audit_lines(w: &mut World, (op, body): (i32, Vec<u8>)) -> Vec<String> {
    let audited = Audited::new(ME, op, &body).unwrap();
    let prepared = w.prepare(ME, (op, body));
    let record = prepared.txn.record();
    let applied = w.tree.apply(&record.header, &record.txn, &mut |_| {});
    w.prep.applied(record.header.zxid);
    let caller = Caller { ids: w.ids.as_slice().into() };
    let to = ReplyTo { conn: ConnId(1), slot: 0, xid: 7, op, caller, audited: None };
    let mut lines = Vec::new();
    audit::records(&w.auth, &to, &audited, Some(&applied), |(level, line)| {
        assert_eq!(level == log::Level::Error, line.ends_with("failure"), "{line}");
        lines.push(line.split_once("operation=").unwrap().1.replace('\t', " "));
    });
    lines
}

#[test]
fn each_change_has_a_line_and_a_failed_multi_has_one_unless_it_is_an_allowed_dry_run() {
    let mut w = World::new();
    furnished(&mut w);
    let failed_multi = &["multiOperation result=failure"][..];
    let created = "create znode=/open/0000000001 znode_type=persistent_sequential result=success";
    for (request, expected) in [
        (delete("/locked/kid", -1), &["delete znode=/locked/kid result=failure"][..]),
        (multi(vec![check("/open", -1), create("/open/", 2)]), &[created]),
        (multi(vec![set_data("/open", -1), check("/missing", -1)]), failed_multi),
        (multi(vec![set_data("/open", -1), delete("", -1)]), failed_multi),
        (multi(vec![set_data("/open", -1), check("", -1)]), &[]),
        (multi(vec![set_data("/locked", -1), check("", -1)]), failed_multi),
        ((code::MULTI, vec![0]), &[]),
    ] {
        assert_eq!(audit_lines(&mut w, request), expected);
    }
}

#[test]
fn each_kind_of_znode_is_audited_under_the_name_that_java_uses() {
    let mut w = World::new();
    for (request, kind) in [
        (create("/a", 1), "ephemeral"),
        (create_by(code::CREATE_CONTAINER, "/b", 4, Acl::open_unsafe()), "container"),
        (create_ttl("/c", 5, 1), "persistent_with_ttl"),
        (create_ttl("/d", 6, 1), "persistent_sequential_with_ttl"),
    ] {
        let lines = audit_lines(&mut w, request);
        assert!(lines[0].contains(&format!(" znode_type={kind} ")), "{lines:?}");
    }
}
