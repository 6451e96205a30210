//! The deletion of containers that have expired.

use super::*;

/// A standalone server with unused containers, of which it deletes `per_minute`.
fn with_containers(count: usize, per_minute: i64) -> Bench {
    let change = |settings: &mut ReplicaSettings| {
        settings.quorum = None;
        settings.container_max_per_minute = per_minute;
        settings.container_max_never_used_ms = 1;
    };
    Bench::prepared(1, THREE, change, |setup, tree| {
        for index in 0..count {
            let (path, acl) = (format!("/{index}"), Acl::open_unsafe().into());
            let txn =
                CreateContainerTxn { path: path.into(), data: None, acl, parent_cversion: -1 };
            apply(tree, 0, &Txn::CreateContainer(txn));
        }
        setup
    })
}

#[test]
fn a_container_that_gets_a_child_before_its_turn_stays() {
    let mut bench = with_containers(2, 1);
    bench.wait(60_000);
    bench.log_done();
    assert!(!bench.has_znode("/0"));
    apply(&mut bench.db.write().tree, 1, &create_txn("/1/child"));
    bench.wait(60_000);
    assert!(!bench.has_logged(2), "a failed deletion is logged");
}

/// Requests are handled between the steps.
#[test]
fn a_long_scan_continues_a_millisecond_later() {
    let mut bench = with_containers(10_001, 1);
    bench.wait(60_000);
    assert!(!bench.has_logged(1));
    assert_eq!(bench.driver.sleep_ms(bench.host.now), 1);
    bench.wait(1);
    assert!(bench.has_logged(1));
}

/// ZOOKEEPER-5129.
#[test]
fn a_znode_that_an_uncommitted_write_has_put_in_a_containers_place_stays() {
    let mut bench = with_containers(2, 10_000);
    bench.wait(59_000);
    let session = bench.open_session();
    let mut delete = Vec::new();
    delete.put_str("/0");
    delete.put_i32(-1);
    bench.request(session, 1, code::DELETE, delete);
    bench.request(session, 2, code::CREATE, create_request("/0", 0));
    bench.wait(1_000);
    bench.log_done();
    assert_eq!(bench.replies(), [(1, 0), (2, 0)]);
    assert!(bench.has_znode("/0") && !bench.has_znode("/1"));
}
