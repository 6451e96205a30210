//! The AdminServer commands that `ironkeeper top` and `ironkeeper du` use.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::{Call, Command};
use crate::admin::access;
use crate::admin::http::Response;
use crate::admin::json::Json;
use crate::admin::protection::Need;
use crate::admin::tree_scan::sizes::{self, Order, Query, Size};
use crate::admin::usage::load::{self, RecentLoad};
use crate::admin::usage::viewer::Viewer;
use crate::wire::{Id, path};

pub(super) const COMMANDS: &[Command] = &[
    Command::reader(&["du"], |call| du(call).unwrap_or_else(|failure| failure)),
    Command::reader(&["top"], |call| top(call)),
];

const MAX_DEPTH: usize = 1_000;
const MAX_ROWS: usize = 1_000;
/// Each walk occupies a core, and its frozen view makes writes copy what they change.
const MAX_WALKS: usize = 2;
static WALKS: AtomicUsize = AtomicUsize::new(0);

/// One of [`MAX_WALKS`] permits, until it is dropped.
struct WalkPermit;

impl WalkPermit {
    fn acquire() -> Option<Self> {
        let increment = |walks| (walks < MAX_WALKS).then_some(walks + 1);
        WALKS.fetch_update(Relaxed, Relaxed, increment).ok().map(|_| Self)
    }
}

impl Drop for WalkPermit {
    fn drop(&mut self) {
        WALKS.fetch_sub(1, Relaxed);
    }
}

fn top(call: &Call<'_, '_, '_>) -> Response {
    let context = call.context;
    let recent = RecentLoad::of(context);
    let paths = recent.by_path(&context.db, &mut Viewer::of(context, &call.ids));
    let addresses = load::busiest(recent.by_address()).into_iter();
    let addresses = addresses
        .map(|(address, load)| recent.json([("address", address.to_string().into())], load));
    // User names are otherwise visible only in ACLs, so they need the permissions of an operator.
    let is_operator = access::check(context, call.request, &call.ids, Need::AllPermissions).is_ok();
    let identities = is_operator.then(|| context.clients.identities(load::TIMEOUT));
    let sessions = load::busiest(recent.sum_by(|it| Some((it.session, it.address, it.conn))));
    let sessions = sessions.into_iter().map(|((session, address, conn), load)| {
        let ids = identities.as_ref().and_then(|identities| identities.get(&conn));
        let fields = [
            ("session", format!("{session:#x}").into()),
            ("address", address.to_string().into()),
            ("user", Json::optional(ids.and_then(|ids| user(call, ids)))),
        ];
        recent.json(fields, load)
    });
    call.success([
        ("window_ms", recent.0.millis.into()),
        ("total", recent.json([], recent.total())),
        ("addresses", Json::list(addresses)),
        ("sessions", Json::list(sessions)),
        ("paths", recent.paths_json(paths.rows)),
        ("hidden_paths", recent.json([], paths.hidden)),
    ])
}

/// The names that a client has authenticated with, without any password hash.
fn user(call: &Call<'_, '_, '_>, ids: &[Id]) -> Option<String> {
    let names = ids.iter().filter(|id| id.scheme != "ip").map(|id| call.context.auth.user_name(id));
    let names: Vec<_> = names.filter(|name| !name.is_empty()).collect();
    (!names.is_empty()).then(|| sizes::shorten(&names.join(",")))
}

fn du(call: &Call<'_, '_, '_>) -> Result<Response, Response> {
    let context = call.context;
    let path = call.parameter("path").unwrap_or("/");
    path::validate(path).map_err(|reason| call.failure(400, reason))?;
    let query = query(call)?;
    let viewer = Viewer::of(context, &call.ids);
    let db = context.db.read();
    if !db.tree.has_data() {
        return Err(call.failure(503, crate::admin::words::NOT_SERVING));
    }
    let top = db.tree.lookup(path);
    // Before the 404, which would reveal whether the path exists.
    let acl = top.map_or(&[][..], |id| db.tree.acl(db.tree.node(id).acl_id()));
    access::check_read(context, acl, &call.ids)
        .map_err(|denial| call.failure(denial.status(), denial))?;
    let top = top.ok_or_else(|| call.failure(404, format!("Znode does not exist: {path}")))?;
    if !viewer.may_read(acl) {
        return Err(call.failure(403, format!("No READ permission on {path}")));
    }
    if context.view.memory.views_are_costly() {
        return Err(call.failure(503, "Memory is short during a snapshot or scan. Retry later"));
    }
    let busy =
        || format!("Too many du commands: {MAX_WALKS} are running. Retry when they are done");
    let _permit = WalkPermit::acquire().ok_or_else(|| call.failure(429, busy()))?;
    let view = db.tree.freeze();
    drop(db);
    let sizes = sizes::measure(&view, top, |acl| viewer.may_read(acl), query);
    let number = |n: u64| Json::from(n as i64);
    // Only on request, so that the other orders keep the fields that scripts know.
    let memory = |size: Size| {
        let is_wanted = query.order == Order::Memory && size.memory > 0;
        is_wanted.then(|| ("memory_bytes", number(size.memory)))
    };
    let list = |rows: Vec<(String, Size)>, count: &str| {
        Json::list(rows.into_iter().map(|(path, size)| {
            let fields = [
                ("path", path.into()),
                (count, number(size.znodes)),
                ("bytes", number(size.bytes)),
            ];
            Json::object(fields.into_iter().chain(memory(size)))
        }))
    };
    let fields = [
        ("path", path.into()),
        ("zxid", format!("{:#x}", view.last_zxid()).into()),
        ("znodes", number(sizes.total.znodes)),
        ("bytes", number(sizes.total.bytes)),
        ("unreadable_subtrees", number(sizes.unreadable)),
        ("max_buffer", number(context.config.jute_max_buffer.into())),
        ("subtrees", list(sizes.subtrees, "znodes")),
        ("child_lists", list(sizes.child_lists, "children")),
    ];
    Ok(call.success(fields.into_iter().chain(memory(sizes.total))))
}

fn query(call: &Call<'_, '_, '_>) -> Result<Query, Response> {
    let number = |name: &str, default: usize, range: RangeInclusive<usize>| {
        let value = call.parameter(name).map_or(Some(default), |text| text.parse().ok());
        let min = range.start();
        let max = range.end();
        let invalid = || call.failure(400, format!("Invalid {name}: expected {min} to {max}"));
        value.filter(|value| range.contains(value)).ok_or_else(invalid)
    };
    let order = match call.parameter("sort") {
        None | Some("bytes") => Order::Bytes,
        Some("znodes") => Order::Znodes,
        Some("memory") => Order::Memory,
        Some(_) => return Err(call.failure(400, "Invalid sort: expected bytes, znodes or memory")),
    };
    let depth = number("depth", 1, 1..=MAX_DEPTH)?;
    let limit = number("limit", 10, 1..=MAX_ROWS)?;
    Ok(Query { depth, limit, order })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_walks_are_bounded() {
        let mut permits: Vec<_> =
            (0..MAX_WALKS + 3).filter_map(|_| WalkPermit::acquire()).collect();
        assert_eq!(permits.len(), MAX_WALKS);
        permits.pop();
        assert!(WalkPermit::acquire().is_some());
    }
}
