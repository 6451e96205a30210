//! Reads a znode for the znode browser, with the ACL checks that apply to a client with the same
//! identities.

use std::collections::BinaryHeap;
use std::str;

use crate::admin::access::{self, Denied};
use crate::admin::facts::AdminContext;
use crate::admin::http::Request;
use crate::admin::json::Json;
use crate::admin::words::NOT_SERVING;
use crate::auth::mask_digests;
use crate::net::Serving;
use crate::tree::{EphemeralKind, ttl_of};
use crate::wire::{Acl, Stat, perms};

/// The number of children per page.
const PAGE_SIZE: usize = 200;
/// Longer znode data is truncated.
const MAX_DATA_BYTES: usize = 64 << 10;

/// A name is in the JSON value, and in its text.
const NAME_COPIES: usize = 2;

/// An HTTP status and the reason for it.
type HttpError = (u16, String);

/// The znode at `path`, with one page of its children starting at the name `from`.
pub fn read(context: &AdminContext, request: &Request) -> Result<Json, HttpError> {
    if context.serving() == Serving::No {
        return Err((503, NOT_SERVING.into()));
    }
    let reject = |denied: Denied| (denied.status(), denied.to_string());
    let ids = access::reader_ids(context, request).map_err(reject)?;
    let parameter = |name| request.parameters.get(name).map_or("", String::as_str);
    let db = context.db.read();
    let tree = &db.tree;
    if !tree.has_data() {
        return Err((503, NOT_SERVING.into()));
    }
    let id = tree.lookup(parameter("path"));
    // Before the 404, which would reveal whether the path exists.
    let acl = id.map_or(&[][..], |id| tree.acl(tree.node(id).acl_id()));
    access::check_read(context, acl, &ids).map_err(reject)?;
    let id = id.ok_or((404, "Znode does not exist".into()))?;
    let node = tree.node(id);
    let has_permission = |permission| context.auth.check_acl(acl, permission, &ids);
    if !has_permission(perms::READ) {
        return Err((
            403,
            "Permission denied. Log in as a user with READ permission on this znode".into(),
        ));
    }
    let owner = node.persisted().ephemeral_owner;
    let kind = match node.kind() {
        EphemeralKind::Void => "persistent".to_owned(),
        EphemeralKind::Normal => format!("ephemeral (session {owner:#x})"),
        EphemeralKind::Container => "container".to_owned(),
        EphemeralKind::Ttl => format!("persistent with TTL {} ms", ttl_of(owner)),
    };
    let acl = if has_permission(perms::ADMIN) { acl.into() } else { mask_digests(acl) };
    let (stat, data) = (node.stat(), data_json(node.data()));
    let acl = Json::List(acl.iter().map(acl_entry_json).collect());
    let view = tree.freeze();
    // Release the lock before scanning what may be very many children.
    drop(db);
    let (names, next) = page(view.children(id), parameter("from"));
    let bytes = NAME_COPIES * names.iter().map(|name| name.len()).sum::<usize>();
    context.view.memory.reserve(bytes).map_err(|error| (503, error.to_string()))?;
    Ok(Json::object([
        ("kind", kind.into()),
        ("stat", stat_json(&stat)),
        ("acl", acl),
        ("data", data),
        ("children", Json::list(names)),
        ("next", next.map_or(Json::Null, Json::from)),
    ]))
}

/// One sorted page of names starting at `from`, and the first name of the next page.
fn page<'a>(names: impl Iterator<Item = &'a str>, from: &str) -> (Vec<&'a str>, Option<&'a str>) {
    let mut first = BinaryHeap::new();
    for name in names.filter(|name| *name >= from) {
        first.push(name);
        if first.len() > PAGE_SIZE + 1 {
            first.pop();
        }
    }
    let mut names = first.into_sorted_vec();
    let next = if names.len() > PAGE_SIZE { names.pop() } else { None };
    (names, next)
}

/// The data as text if it is printable UTF-8, otherwise in hexadecimal.
fn data_json(data: Option<&[u8]>) -> Json {
    let Some(data) = data else { return Json::Null };
    let data = &data[..data.len().min(MAX_DATA_BYTES)];
    match text(data) {
        Some(text) => Json::object([("text", text.into())]),
        None => {
            let hex = data.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
            Json::object([("hex", hex.into())])
        }
    }
}

fn text(data: &[u8]) -> Option<&str> {
    let text = str::from_utf8(data).or_else(|e| match e.error_len() {
        // Truncation split the last character.
        None if data.len() == MAX_DATA_BYTES => str::from_utf8(&data[..e.valid_up_to()]),
        _ => Err(e),
    });
    let is_text = |c: char| !c.is_control() || matches!(c, '\t' | '\n' | '\r');
    text.ok().filter(|text| text.chars().all(is_text))
}

/// Zxids are strings, because JavaScript would round them.
fn stat_json(stat: &Stat) -> Json {
    let hex = |n: i64| Json::from(format!("0x{n:x}"));
    Json::object([
        ("created", Json::from(stat.ctime)),
        ("created_by", hex(stat.czxid)),
        ("changed", stat.mtime.into()),
        ("changed_by", hex(stat.mzxid)),
        ("children_changed_by", hex(stat.pzxid)),
        ("version", i64::from(stat.version).into()),
        ("children_version", i64::from(stat.cversion).into()),
        ("acl_version", i64::from(stat.aversion).into()),
        ("bytes", i64::from(stat.data_length).into()),
        ("children", i64::from(stat.num_children).into()),
    ])
}

fn acl_entry_json(Acl { perms, id }: &Acl) -> Json {
    let identity = format!("{}:{}", id.scheme, id.id);
    Json::object([("who", Json::from(identity)), ("rights", i64::from(*perms).into())])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn children_are_sorted_and_paginated() {
        let names: Vec<String> = (0..1_000).rev().map(|n| format!("n{n:03}")).collect();
        let page = |from| page(names.iter().map(String::as_str), from);
        let (first, next) = page("");
        assert_eq!((first.len(), first[0], first[199], next), (200, "n000", "n199", Some("n200")));
        let (last, next) = page("n800");
        assert_eq!((last.len(), last[0], last[199], next), (200, "n800", "n999", None));
        assert_eq!(page("n9999"), (vec![], None));
    }

    #[test]
    fn only_printable_utf8_is_shown_as_text() {
        let long = "é".repeat(MAX_DATA_BYTES);
        let split = &long.as_bytes()[1..=MAX_DATA_BYTES];
        let cases: [(&[u8], bool); 6] = [
            (b"", true),
            ("a\tb\r\n<b>é</b>".as_bytes(), true),
            (b"\x1b[31m", false),
            (b"\0", false),
            (&long.as_bytes()[..MAX_DATA_BYTES - 1], false),
            (split, false),
        ];
        for (data, is_text) in cases {
            assert_eq!(text(data).is_some(), is_text, "{:?}", &data[..data.len().min(9)]);
        }
        let unaligned = format!("x{long}");
        assert_eq!(
            text(&unaligned.as_bytes()[..MAX_DATA_BYTES]).map(str::len),
            Some(MAX_DATA_BYTES - 1)
        );
    }
}
