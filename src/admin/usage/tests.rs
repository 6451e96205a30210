//! The reports on small trees, for callers with and without access.

use super::load::{self, Load, RecentLoad};
use super::viewer::Viewer;
use crate::admin::tree_scan::limits::{Scanner, TreeLimits};
use crate::admin::tree_scan::sizes::{self, Order, Query, Size, Sizes};
use crate::net::{RecentRequests, Sample, Target};
use crate::pipeline::ConnId;
use crate::tree::{DataTree, Db, Seed, TreeBuilder, TreeOptions, Watches};
use crate::wire::{Acl, StatPersisted, perms};

/// Builds a tree from paths, data lengths and sequence counters. A znode named `secret` is
/// unreadable.
fn tree<P: AsRef<str>>(znodes: impl IntoIterator<Item = (P, usize, i32)>) -> DataTree {
    let mut builder = TreeBuilder::new(TreeOptions::default());
    builder.add_acl(1, &Acl::world(perms::WRITE));
    builder.add_node("", None, -1, &StatPersisted::default()).unwrap();
    for (path, bytes, cversion) in znodes {
        let (path, stat) = (path.as_ref(), StatPersisted { cversion, ..Default::default() });
        let acl = if path.ends_with("/secret") { 1 } else { -1 };
        builder.add_node(path, Some(&vec![0; bytes]), acl, &stat).unwrap();
    }
    builder.finish(1, None).unwrap()
}

fn example() -> DataTree {
    tree([
        ("/app", 1, 0),
        ("/app/big", 500, 0),
        ("/app/queue", 0, 0),
        ("/app/queue/a", 10, 0),
        ("/app/queue/bb", 20, 0),
        ("/app/secret", 7_000, 0),
        ("/app/secret/open", 9_000, 0),
    ])
}

fn db(tree: DataTree) -> Db {
    Db::new(tree, Watches::new(Seed::default()))
}

fn anyone() -> Viewer<'static> {
    Viewer::new(|acl| acl.iter().any(|entry| entry.perms & perms::READ != 0))
}

fn superuser() -> Viewer<'static> {
    Viewer::new(|_| true)
}

#[test]
fn a_path_is_visible_if_it_exists_and_it_and_all_ancestors_are_readable() {
    let tree = example();
    for (path, expected) in [
        ("", Some("")),
        ("/app/queue/a", Some("/app/queue/a")),
        ("/app/deleted", Some("/app")),
        ("/app/deleted/queue/a", Some("/app")),
        ("/app/secret", None),
        ("/app/secret/open", None),
        ("/app/secret/deleted", None),
        ("/app/secret/", None),
        ("/app//secret", Some("/app")),
        ("//app", Some("")),
        ("app/secret", Some("")),
    ] {
        assert_eq!(anyone().visible_prefix(&tree, path), expected, "{path}");
        assert_eq!(superuser().visible_prefix(&tree, path), Some(path));
        assert_eq!(Viewer::nobody().visible_prefix(&tree, path), None);
    }
}

#[test]
fn paths_need_no_check_only_if_every_acl_is_known_to_be_readable() {
    let (open, secret) = (tree([("/app", 0, 0)]), example());
    for (viewer, tree, rows, expected) in [
        (anyone(), &open, 9, true),
        (Viewer::nobody(), &open, 9, false),
        (anyone(), &secret, 9, false),
        (anyone(), &secret, 0, false),
        (superuser(), &secret, 9, true),
    ] {
        assert_eq!(viewer.may_read_all(tree.acl_lists(), rows), expected);
    }
}

/// One sample for each path, weight and size.
fn reads<P: AsRef<str>>(requests: impl IntoIterator<Item = (P, u64, u64)>) -> RecentLoad {
    let sample = |(path, weight, bytes): (P, u64, u64)| Sample {
        weight,
        conn: ConnId(1),
        session: 1,
        address: [10, 0, 0, 1].into(),
        is_write: false,
        bytes,
        target: Some(Target { path: path.as_ref().into(), is_below: false }),
    };
    RecentLoad(RecentRequests {
        millis: 10_000,
        samples: requests.into_iter().map(sample).collect(),
    })
}

fn rows(load: &RecentLoad, mut viewer: Viewer<'_>) -> String {
    let paths = load.by_path(&db(example()), &mut viewer);
    let rows = paths.rows.iter().map(|(path, load)| format!("{path} {}, ", load.reads));
    format!("{}hidden {}", rows.collect::<String>(), paths.hidden.reads)
}

#[test]
fn hot_paths_name_only_what_the_viewer_may_see() {
    let load = reads([
        ("/", 5, 1),
        ("/app/big", 40, 1),
        ("/app/deleted", 30, 1),
        ("/app/secret", 20, 1),
        ("/app/secret/open", 10, 1),
    ]);
    assert_eq!(rows(&load, anyone()), "/app/big 40, /app/* 30, / 5, hidden 30");
    assert_eq!(
        rows(&load, superuser()),
        "/app/big 40, /app/deleted 30, /app/secret 20, /app/secret/open 10, / 5, hidden 0"
    );
    assert_eq!(rows(&load, Viewer::nobody()), "hidden 105");
}

#[test]
fn light_paths_count_towards_their_nearest_heavy_ancestor() {
    let spread = (0..1_000).map(|n| (format!("/locks/{n}/owner"), 1, 1));
    let others = [("/hot", 500, 1), ("/large", 1, 900), ("/a/rare", 2, 1), ("invalid", 1, 1)];
    let load = reads(spread.chain(others.map(|(path, n, bytes)| (path.to_owned(), n, bytes))));
    assert_eq!(rows(&load, superuser()), "/locks/* 1000, /hot 500, /* 3, /large 1, hidden 0");
}

#[test]
fn the_busiest_clients_include_those_with_few_large_requests() {
    let load = |n: u64| Load { reads: n, writes: 0, bytes: if n == 1 { 1 << 20 } else { n } };
    let busiest = load::busiest((1..=1_000).map(|n| (n, load(n))).collect());
    assert_eq!((busiest.len(), busiest[0].0, busiest[199].0), (200, 1_000, 1));
}

fn du(tree: &DataTree, path: &str, viewer: Viewer<'_>, query: Query) -> Sizes {
    let top = tree.lookup(path).unwrap();
    let mut sizes = sizes::measure(&tree.freeze(), top, |acl| viewer.may_read(acl), query);
    // Only the test of that order depends on the cost of a znode.
    if query.order != Order::Memory {
        sizes.total.memory = 0;
        sizes.subtrees.iter_mut().for_each(|(_, size)| size.memory = 0);
    }
    sizes
}

fn row(path: &str, znodes: u64, bytes: u64) -> (String, Size) {
    (path.to_owned(), Size { znodes, bytes, memory: 0 })
}

const QUERY: Query = Query { depth: 1, limit: 10, order: Order::Bytes };

#[test]
fn sizes_leave_out_unreadable_subtrees() {
    let expected = Sizes {
        total: Size { znodes: 5, bytes: 531, memory: 0 },
        unreadable: 1,
        subtrees: vec![row("/app/big", 1, 500), row("/app/queue", 3, 30)],
        child_lists: vec![row("/app", 3, 88 + 7 + 9 + 10), row("/app/queue", 2, 88 + 5 + 6)],
    };
    assert_eq!(du(&example(), "/app", anyone(), QUERY), expected);
    let all = du(&example(), "/app", superuser(), QUERY);
    assert_eq!((all.total.bytes, &all.subtrees[0]), (16_531, &row("/app/secret", 2, 16_000)));
}

#[test]
fn sizes_follow_the_depth_the_order_and_the_limit() {
    let sizes = du(&example(), "/", anyone(), Query { depth: 2, limit: 2, order: Order::Znodes });
    assert_eq!(sizes.subtrees, [row("/app", 5, 531), row("/app/queue", 3, 30)]);
    let leaf = du(&example(), "/app/big", anyone(), QUERY);
    assert_eq!((leaf.total.bytes, leaf.subtrees.len(), leaf.child_lists.len()), (500, 0, 0));
}

#[test]
fn memory_is_counted_as_the_limit_counts_it() {
    let by_memory = Query { order: Order::Memory, ..QUERY };
    let with_acls = example();
    let total = du(&with_acls, "/", superuser(), by_memory).total;
    assert_eq!(total.memory, with_acls.memory_bytes() as u64);

    let locks = tree([("/data", 200, 0), ("/locks", 0, 0), ("/locks/a", 0, 0), ("/locks/b", 0, 0)]);
    let subtrees = du(&locks, "/", anyone(), by_memory).subtrees;
    let position = |wanted| subtrees.iter().position(|(path, _)| path == wanted).unwrap();
    assert!(position("/locks") < position("/data"), "{subtrees:?}");
}

#[test]
fn a_deep_tree_needs_no_stack_and_its_paths_are_truncated() {
    const DEPTH: usize = 3_000;
    let deepest = "/é".repeat(DEPTH);
    let tree = tree((1..=DEPTH).map(|n| (&deepest[..3 * n], usize::from(n == DEPTH), 0)));
    let measure = || du(&tree, &deepest[..3 * 400], anyone(), Query { depth: DEPTH, ..QUERY });
    let sizes = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(64 << 10);
        thread.spawn_scoped(scope, measure).unwrap().join().unwrap()
    });
    assert_eq!(sizes.total, Size { znodes: 2_601, bytes: 1, memory: 0 });
    assert_eq!(sizes.subtrees[0].0, format!("{}/…", "/é".repeat(341)));
}

#[test]
fn limits_warn_from_80_percent_and_name_only_visible_znodes() {
    let alerts = |counter, max_buffer, is_visible| {
        let znodes = [("/queue", 0, counter), ("/queue/a-child-with-a-name-of-28-bs", 0, 0)];
        let limits = TreeLimits::scan(&tree(znodes).freeze(), max_buffer);
        assert_eq!((limits.sequence.highest, limits.child_list.highest), (counter as u64, 120));
        let may_see = &mut |_: &str| is_visible;
        [limits.sequence_alert(may_see), limits.child_list_alert(may_see)]
    };
    assert_eq!(alerts(1_717_986_917, 151, true), [None, None]);
    for alert in alerts(1_717_986_918, 150, true) {
        assert!(alert.as_ref().unwrap().contains(": /queue is at 80%. "), "{alert:?}");
    }
    for alert in alerts(i32::MAX, 150, false).map(Option::unwrap) {
        assert!(alert.contains("may not read") && !alert.contains(['/', '%']), "{alert}");
    }
}

#[test]
fn an_unchanged_tree_is_not_scanned_again() {
    let (db, mut scanner) = (db(example()), Scanner::default());
    assert!(scanner.step(&db, 1_000).is_some());
    assert!(scanner.step(&db, 1_000).is_none());
    db.write().tree.set_last_zxid(2);
    assert!(scanner.step(&db, 1_000).is_some());
}
