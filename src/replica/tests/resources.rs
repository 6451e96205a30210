//! A server that is short of memory or disk space.

use super::*;

const MB: usize = 1 << 20;

fn write(bench: &mut Bench, session: i64, path: &str, bytes: usize) -> i32 {
    let mut body = Vec::new();
    body.put_str(path);
    body.put_buffer(Some(&vec![1; bytes]));
    body.put_i32(-1);
    bench.request(session, 1, code::SET_DATA, body);
    bench.log_done();
    bench.replies()[0].1
}

#[test]
fn a_new_memory_limit_applies_at_once_and_its_refusals_are_reported() {
    for mut bench in [leader(standalone), leader(|_| {})] {
        let session = bench.open_session();
        assert_eq!(write(&mut bench, session, "/", MB / 4), 0);
        assert_eq!(bench.replica().refused_write_at(), None);
        bench.input(Input::Memory { limit: MemoryLimit::configured(MB), free: MB });
        assert_eq!(write(&mut bench, session, "/", MB / 2), ErrorCode::QuotaExceeded as i32);
        assert_eq!(bench.replica().refused_write_at(), Some(bench.host.now.mono));
    }
    assert_eq!(follower(|_| {}).0.replica().refused_write_at(), None);
}

/// A purge can only delete the logs before a snapshot.
#[test]
fn a_log_that_has_used_a_third_of_its_space_causes_a_snapshot() {
    let mut bench = leader(standalone);
    let session = bench.open_session();
    (0..100).for_each(|_| assert_eq!(write(&mut bench, session, "/", MB / 100), 0));
    for (free, is_taken) in [(3 * MB, false), (2 * MB, true)] {
        bench.input(Input::FreeLogSpace(free as u64));
        let commands = &bench.host.out.commands;
        assert_eq!(commands.iter().any(|it| matches!(it, Output::TakeSnapshot(_))), is_taken);
    }
}

#[test]
fn an_idle_server_frees_what_a_snapshot_has_kept_without_sleeping() {
    let bench = &mut leader(standalone);
    let paths = Vec::from_iter((0..2_000).map(|index| format!("/{index}")));
    let set = |path: &String, version| {
        let (path, data) = (path.clone(), Some(vec![0; 1_000].into()));
        apply(
            &mut bench.db.write().tree,
            0,
            &Txn::SetData(SetDataTxn { path: path.into(), data, version }),
        );
    };
    paths.iter().for_each(|path| apply(&mut bench.db.write().tree, 0, &create_txn(path)));
    paths.iter().for_each(|path| set(path, 1));
    let snapshot = bench.db.read().tree.freeze();
    paths.iter().for_each(|path| set(path, 2));
    drop(snapshot);
    bench.batch(Vec::new());
    assert!(bench.db.read().tree.can_free_outdated(), "one batch frees only a part");
    while bench.db.read().tree.can_free_outdated() {
        assert_eq!(bench.driver.sleep_ms(bench.host.now), 0);
        bench.batch(Vec::new());
    }
    assert!(bench.driver.sleep_ms(bench.host.now) > 0);
}

#[test]
fn a_follower_keeps_fewer_recent_transactions_while_memory_is_short() {
    let (mut bench, link) = follower(|_| {});
    let limit = MemoryLimit::configured(32 * MB);
    let mut zxids = FIRST..;
    for (free, expected) in [(32 * MB, MB / 2..=MB), (MB, 1..=MB / 8)] {
        bench.input(Input::Memory { limit, free });
        for zxid in zxids.by_ref().take(30) {
            let write =
                SetDataTxn { path: "/".into(), data: Some(vec![0; MB / 20].into()), version: 1 };
            bench.hear_commit(link, &record(zxid, 1, 1, Txn::SetData(write)));
        }
        let memory = bench.replica().memory();
        assert!(expected.contains(&memory.recent_transactions), "{memory:?}");
        assert!(memory.log_queue > MB);
    }
}

#[test]
fn a_server_refuses_growth_at_half_its_limit_while_memory_is_critical() {
    let mut bench = leader(standalone);
    let session = bench.open_session();
    let limit = MemoryLimit::configured(MB);
    for (free, expected) in [(0, ErrorCode::QuotaExceeded as i32), (MB, 0)] {
        bench.input(Input::Memory { limit, free });
        assert_eq!(write(&mut bench, session, "/", MB / 4), expected);
    }
}

#[test]
fn the_queue_of_a_burst_of_outputs_is_not_kept() {
    for (capacity, kept) in [(100, 100), (100_000, 0)] {
        let mut queue = Vec::<u8>::new();
        outputs::reuse(Vec::with_capacity(capacity), &mut queue);
        assert_eq!(queue.capacity(), kept);
    }
}
