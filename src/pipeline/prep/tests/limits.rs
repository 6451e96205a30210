//! What prep decides at a limit, or under a setting that restricts it.

use super::*;

#[test]
fn a_tree_above_half_of_its_limit_does_not_grow_while_memory_is_critical() {
    let (mut w, limit) = (World::new(), MemoryLimit::configured(4 << 20));
    w.prep.limit_memory(limit, &w.tree);
    w.prep.set_memory_critical(true);
    let resize = |len| {
        let data = Some(vec![7; len].into());
        (code::SET_DATA, SetDataRequest { path: "/n".into(), data, version: -1 }.to_bytes())
    };
    w.must(ME, create("/n", 0));
    assert_eq!(w.prep.refused_at(), None);
    assert_eq!(w.run(ME, resize(limit.data() / 2)).err, ErrorCode::QuotaExceeded.code());
    assert_eq!(w.prep.refused_at(), Some(w.time));
    w.prep.set_memory_critical(false);
    assert_eq!(w.err(ME, resize(limit.data() / 2)), 0);
}

/// Gives /p this counter, and the child "a".
fn with_counter(counter: i32) -> World {
    let mut w = World::new();
    w.must(ME, create("/p", 0));
    let prepared = w.prepare(ME, create("/p/a", 0));
    let Txn::Create(mut txn) = prepared.body() else { panic!("not a create") };
    txn.parent_cversion = counter;
    w.tree.apply(&prepared.txn.header(), &Txn::Create(txn), &mut |_| {});
    w.prep = Prep::new(w.prep.options.clone(), w.prep.last_zxid(), &w.tree);
    w
}

/// The place of the deleted parent goes to a znode with the same name under another parent.
#[test]
fn a_znode_that_a_multi_replaces_is_not_found_at_its_old_place() {
    let mut w = World::new();
    for path in ["/p", "/q"] {
        w.must(ME, create(path, 0));
    }
    let replace = vec![delete("/p", -1), create("/q/p", 0), create("/p", 0), create("/p/a", 0)];
    w.must(ME, multi(replace));
    let children = |path| Vec::from_iter(w.tree.children(w.tree.lookup(path).unwrap()));
    assert_eq!((children("/p"), children("/q/p")), (vec!["a"], vec![]));
}

#[test]
fn a_create_after_the_last_cversion_predicts_the_digest() {
    let mut w = with_counter(i32::MAX);
    assert!(w.must(ME, create("/p/b", 0)).txn.record().digest.is_some());
    assert_eq!(children(&w, "/p"), ["a", "b"]);
}

#[test]
fn no_persistent_znode_gets_a_sequence_number_twice() {
    let refused = ErrorCode::BadArguments.code();
    let mut w = with_counter(i32::MAX - 1);
    w.must(ME, create("/p/x", 2));
    assert_eq!(w.err(ME, create("/p/y", 2)), refused);
    w.must(ME, multi(vec![delete("/p/a", -1), delete("/p/x2147483646", -1)]));
    assert_eq!(w.err(ME, create("/p/x", 2)), refused);
    assert_eq!(w.run(ME, multi(vec![create("/p/x", 2)])).err, refused);
    assert!(children(&w, "/p").is_empty());
}

#[test]
fn a_lock_has_one_contender_at_a_time_once_its_numbers_are_used_up() {
    let refused = ErrorCode::BadArguments.code();
    let mut w = with_counter(i32::MAX - 1);
    w.must(ME, create("/p/x", 3));
    // Only the first refusal is logged.
    for _ in 0..2 {
        assert_eq!(w.err(ME, create("/p/y", 3)), refused);
    }
    w.must(ME, multi(vec![delete("/p/a", -1), delete("/p/x2147483646", -1)]));
    assert_eq!(w.run(ME, multi(vec![create("/p/y", 3), create("/p/z", 3)])).err, refused);

    let outstanding = [create("/p/y", 3), create("/p/z", 3)].map(|it| w.prepare(ME, it));
    assert_eq!(outstanding.each_ref().map(|it| it.err), [0, refused]);
    outstanding.iter().for_each(|prepared| w.apply(prepared));
    w.must(ME, create("/p/plain", 1));
    assert_eq!(children(&w, "/p"), ["y2147483647", "plain"]);
}

#[test]
fn malformed_quota_data_is_refused() {
    let refused = ErrorCode::BadArguments.code();
    let mut w = World::new();
    for path in ["/zookeeper/quota/a", "/zookeeper/quotas", "/zookeeper/quotas/zookeeper_limits"] {
        w.must(ME, create(path, 0));
    }
    let create_with = |path: &str, text: &str| {
        let (data, acl) = (Some(text.as_bytes().into()), Some(Acl::open_unsafe()));
        (code::CREATE, CreateRequest { path: path.into(), data, acl, flags: 0 }.to_bytes())
    };
    for name in ["zookeeper_limits", "zookeeper_stats"] {
        assert_eq!(w.err(ME, create_with(&format!("/zookeeper/quota/{name}"), "count=1")), refused);
        let path = format!("/zookeeper/quota/a/{name}");
        assert_eq!(w.run(ME, multi(vec![create_with(&path, "count")])).err, refused);
        w.must(ME, create_with(&path, ""));
        let set = |text: Option<&str>| {
            let data = text.map(|text| text.as_bytes().into());
            (code::SET_DATA, SetDataRequest { path: path.clone(), data, version: -1 }.to_bytes())
        };
        for text in ["", ",", "count=+5;;bytes=-1,", "count=1,bytes=2=;countHardLimit=5", "a==x"] {
            assert_eq!(w.err(ME, set(Some(text))), 0, "{text}");
        }
        for text in ["x", "count=", "count==", "=5", ",count=5", "count=5k", "count=5\n", "a= 5"] {
            assert_eq!(w.err(ME, set(Some(text))), refused, "{text}");
        }
        assert_eq!(w.err(ME, set(None)), refused);
    }
}

#[test]
fn a_multi_logs_create2_only_if_that_is_enabled() {
    for (is_enabled, logged) in [(true, code::CREATE2), (false, code::CREATE)] {
        let mut w = World::new();
        w.prep.options.multi_create2 = is_enabled;
        let request = multi(vec![create_by(code::CREATE2, "/a", 0, Acl::open_unsafe())]);
        let prepared = w.must(ME, request);
        let Txn::Multi(parts) = prepared.body() else { panic!("not a multi") };
        assert_eq!(Vec::from_iter(parts.iter().map(Txn::op)), [logged]);
    }
}

#[test]
fn hierarchical_quorums_are_reconfigured_only_as_a_whole() {
    let mut w = World::with(TrackerKind::Leader { local_sessions: false }, OwnerRules::default());
    w.ids.push(id("super", ""));
    let groups = "group.1=1:2:3\nweight.1=1\nweight.2=1\nweight.3=1";
    let last = QuorumConfig::parse(&format!("{groups}\n{THREE}"), false).unwrap();
    let leader = Leader { last, ..leader() };
    let observer = "server.4=10.0.0.4:2888:3888:observer;2181";
    let members = THREE.replace("version=100000000", observer);
    for (request, err) in [
        (reconfig(Some(observer), None, None), ErrorCode::BadArguments.code()),
        (reconfig(None, None, Some(&members)), 0),
    ] {
        let Outcome::Txn(prepared) = w.ask_with(ME, request, Some(&leader)) else { panic!() };
        assert_eq!(prepared.err, err);
    }
}

#[test]
fn the_eager_check_refuses_only_what_an_acl_forbids() {
    use ErrorCode::{InvalidAcl, NoAuth};
    let mut w = World::new();
    furnished(&mut w);
    for ((op, body), expected) in [
        (create("/open/new", 0), Ok(())),
        (create("/locked/new", 0), Err(NoAuth)),
        (create_by(code::CREATE2, "/locked/new", 0, vec![]), Err(InvalidAcl)),
        (delete("/locked/kid", -1), Err(NoAuth)),
        (set_data("/locked", -1), Err(NoAuth)),
        (set_acl("/locked", Acl::open_unsafe(), -1), Err(NoAuth)),
        // This server's tree may be behind.
        (set_data("/missing", -1), Ok(())),
        // Java leaves these to the leader.
        (check("/locked", -1), Ok(())),
        (create_ttl("/locked/new", 5, 1), Ok(())),
        (multi(vec![set_data("/locked", -1)]), Ok(())),
    ] {
        let checked = eager_acl_check(&w.tree, &w.auth, op, &body, &w.ids, &w.prep.options);
        assert_eq!(checked, expected, "{op}");
    }
}

#[test]
fn a_container_that_has_got_a_child_is_not_deleted_by_the_server() {
    let mut w = World::new();
    w.must(ME, create_by(code::CREATE_CONTAINER, "/c", 4, Acl::open_unsafe()));
    w.prepare(ME, create("/c/kid", 0));
    let (op, body) = delete_container("/c");
    let mut context = Context {
        tree: &w.tree,
        sessions: &mut w.sessions,
        auth: &w.auth,
        ensemble: None,
        time: 0,
        now: 0,
        metrics: &w.metrics,
    };
    let outcome = w.prep.prepare(&PrepRequest::own(0, op, &body), &mut context);
    assert!(matches!(outcome, Outcome::Txn(it) if it.err == ErrorCode::NotEmpty.code()));
}
