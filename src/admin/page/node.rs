//! A node for the page that looks into the tree. It is read as a client would read it who has the
//! rights of whoever asks; nothing changes.

use std::collections::BinaryHeap;
use std::str;

use crate::admin::access::{self, Denied};
use crate::admin::facts::Insight;
use crate::admin::http::Request;
use crate::admin::json::Json;
use crate::admin::words::NOT_SERVING;
use crate::auth::mask_digests;
use crate::net::Serving;
use crate::tree::{EphemeralKind, ttl_of};
use crate::wire::{Acl, Stat, perms};

/// Children that are shown at a time.
const CHILDREN: usize = 200;
/// Bytes of data that are shown.
const DATA: usize = 64 << 10;

/// An HTTP status and the reason for it.
type Refusal = (u16, String);

/// The node at `path`, and those of its children whose names are not before `from`.
pub fn read(insight: &Insight, request: &Request) -> Result<Json, Refusal> {
    if insight.serving() == Serving::No {
        return Err((503, NOT_SERVING.into()));
    }
    let refusal = |denied: Denied| (denied.status(), denied.to_string());
    let ids = access::reader(insight, request).map_err(refusal)?;
    let parameter = |name| request.parameters.get(name).map_or("", String::as_str);
    let db = insight.db.read();
    let tree = &db.tree;
    let id = tree.lookup(parameter("path"));
    // Before the 404, which would reveal whether the path exists.
    let acl = id.map_or(&[][..], |id| tree.acl(tree.node(id).acl_id()));
    access::check_read(insight, acl, &ids).map_err(refusal)?;
    let id = id.ok_or((404, "There is no such node".into()))?;
    let node = tree.node(id);
    let may = |right| insight.auth.check_acl(acl, right, &ids);
    if !may(perms::READ) {
        return Err((403, "You may not read this node: log in as somebody who may".into()));
    }
    let owner = node.persisted().ephemeral_owner;
    let kind = match node.kind() {
        EphemeralKind::Void => "persistent".to_owned(),
        EphemeralKind::Normal => format!("ephemeral, of session {owner:#x}"),
        EphemeralKind::Container => "a container".to_owned(),
        EphemeralKind::Ttl => format!("goes when idle for {} ms", ttl_of(owner)),
    };
    let acl = if may(perms::ADMIN) { acl.into() } else { mask_digests(acl) };
    let (stat, data) = (node.stat(), shown(node.data()));
    let acl = Json::List(acl.iter().map(entry).collect());
    let view = tree.freeze();
    // Children may be many: nobody is to wait until they have been looked through.
    drop(db);
    let (names, next) = page(view.children(id), parameter("from"));
    Ok(Json::object([
        ("kind", kind.into()),
        ("stat", described(&stat)),
        ("acl", acl),
        ("data", data),
        ("children", Json::list(names)),
        ("next", next.map_or(Json::Null, Json::from)),
    ]))
}

/// The first names from `from` on, in order, and the one behind them.
fn page<'a>(names: impl Iterator<Item = &'a str>, from: &str) -> (Vec<&'a str>, Option<&'a str>) {
    let mut first = BinaryHeap::new();
    for name in names.filter(|name| *name >= from) {
        first.push(name);
        if first.len() > CHILDREN + 1 {
            first.pop();
        }
    }
    let mut names = first.into_sorted_vec();
    let next = if names.len() > CHILDREN { names.pop() } else { None };
    (names, next)
}

/// Data as text if that is what they are, else in hexadecimal.
fn shown(data: Option<&[u8]>) -> Json {
    let Some(data) = data else { return Json::Null };
    let data = &data[..data.len().min(DATA)];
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
        // Its last character is cut through.
        None if data.len() == DATA => str::from_utf8(&data[..e.valid_up_to()]),
        _ => Err(e),
    });
    let is_text = |c: char| !c.is_control() || matches!(c, '\t' | '\n' | '\r');
    text.ok().filter(|text| text.chars().all(is_text))
}

/// Numbers that JavaScript would round are text.
fn described(stat: &Stat) -> Json {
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

fn entry(Acl { perms, id }: &Acl) -> Json {
    let who = format!("{}:{}", id.scheme, id.id);
    Json::object([("who", Json::from(who)), ("rights", i64::from(*perms).into())])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn children_come_in_order_a_page_at_a_time() {
        let names: Vec<String> = (0..1_000).rev().map(|n| format!("n{n:03}")).collect();
        let page = |from| page(names.iter().map(String::as_str), from);
        let (first, next) = page("");
        assert_eq!((first.len(), first[0], first[199], next), (200, "n000", "n199", Some("n200")));
        let (last, next) = page("n800");
        assert_eq!((last.len(), last[0], last[199], next), (200, "n800", "n999", None));
        assert_eq!(page("n9999"), (vec![], None));
    }

    #[test]
    fn only_text_is_shown_as_text() {
        let long = "é".repeat(DATA);
        let cut = &long.as_bytes()[1..=DATA];
        let cases: [(&[u8], bool); 6] = [
            (b"", true),
            ("a\tb\r\n<b>é</b>".as_bytes(), true),
            (b"\x1b[31m", false),
            (b"\0", false),
            (&long.as_bytes()[..DATA - 1], false),
            (cut, false),
        ];
        for (data, is_text) in cases {
            assert_eq!(text(data).is_some(), is_text, "{:?}", &data[..data.len().min(9)]);
        }
        let odd = format!("x{long}");
        assert_eq!(text(&odd.as_bytes()[..DATA]).map(str::len), Some(DATA - 1));
    }
}
