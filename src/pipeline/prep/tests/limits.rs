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

const END: u64 = i32::MAX as u64;

/// Gives /p this counter, and the child "a".
fn with_counter(counter: i32) -> World {
    let mut w = World::new();
    w.must(ME, create("/p", 0));
    let Prepared { header, txn: Txn::Create(mut txn), .. } = w.prepare(ME, create("/p/a", 0))
    else {
        panic!("not a create")
    };
    txn.parent_cversion = counter;
    w.tree.apply(&header, &Txn::Create(txn), &mut |_| {});
    change_leader(&mut w);
    w
}

fn change_leader(w: &mut World) {
    w.prep = Prep::new(w.prep.options.clone(), w.prep.last_zxid(), &w.tree);
}

/// The numbers of the znodes that a transaction creates.
fn numbers(txn: &Txn) -> Vec<u64> {
    match txn {
        Txn::Create(txn) => Vec::from_iter(crate::wire::path::sequence_number(&txn.path)),
        Txn::Multi(parts) => parts.iter().flat_map(numbers).collect(),
        _ => Vec::new(),
    }
}

fn next_number(w: &mut World) -> u64 {
    numbers(&w.must(ME, create("/p/n", 2)).txn)[0]
}

#[test]
fn a_create_after_the_last_cversion_predicts_the_digest() {
    let mut w = with_counter(i32::MAX);
    assert!(w.must(ME, create("/p/b", 0)).digest.is_some());
    assert_eq!(children(&w, "/p"), ["a", "b"]);
}

#[test]
fn sequence_numbers_go_on_after_the_counter_ends() {
    let mut w = with_counter(i32::MAX - 1);
    let both = || multi(vec![create("/p/x", 3), create("/p/y", 2)]);
    let requests = [both(), create("/p/z", 3), both()];
    let outstanding = requests.map(|request| w.prepare(ME, request));
    let issued = Vec::from_iter(outstanding.iter().flat_map(|it| numbers(&it.txn)));
    assert_eq!(issued, Vec::from_iter(END - 1..END + 4));
    outstanding.iter().for_each(|prepared| w.apply(prepared));

    change_leader(&mut w);
    assert_eq!(next_number(&mut w), END + 4);
    w.must(ME, delete(&format!("/p/n{}", END + 4), -1));
    assert_eq!(next_number(&mut w), END + 5, "a deleted number is not issued again");
    w.must(ME, create("/p/restored3000000000", 0));
    assert_eq!(next_number(&mut w), 3_000_000_001);
}

#[test]
fn a_number_after_the_counter_is_above_outstanding_and_undeleted_children() {
    let mut w = with_counter(i32::MAX - 1);
    let outstanding = w.prepare(ME, create("/p/x3000000000", 0));
    let next = w.prepare(ME, create("/p/n", 2));
    assert_eq!(numbers(&next.txn), [3_000_000_001]);
    w.apply(&outstanding);
    w.apply(&next);

    change_leader(&mut w);
    let undone = vec![delete("/p/n3000000001", -1), create("/p/m", 2), check("/none", 0)];
    assert_ne!(w.run(ME, multi(undone)).err, 0);
    assert!(next_number(&mut w) > 3_000_000_001);
}

#[test]
fn sequence_numbers_never_get_an_eleventh_digit() {
    let mut w = with_counter(i32::MAX);
    w.must(ME, create("/p/n9999999998", 0));
    assert_eq!(next_number(&mut w), 9_999_999_999);
    // Only the first refusal is logged.
    for _ in 0..2 {
        assert_eq!(w.run(ME, create("/p/n", 2)).err, ErrorCode::BadArguments.code());
    }
    w.must(ME, create("/p/plain", 0));
    for name in children(&w, "/p") {
        w.must(ME, delete(&format!("/p/{name}"), -1));
    }
    w.must(ME, multi(vec![delete("/p", -1), create("/p", 0)]));
    assert_eq!(next_number(&mut w), 0);
}

#[test]
fn a_multi_logs_create2_only_if_that_is_enabled() {
    for (is_enabled, logged) in [(true, code::CREATE2), (false, code::CREATE)] {
        let mut w = World::new();
        w.prep.options.multi_create2 = is_enabled;
        let request = multi(vec![create_by(code::CREATE2, "/a", 0, Acl::open_unsafe())]);
        let Txn::Multi(parts) = w.must(ME, request).txn else { panic!("not a multi") };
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
