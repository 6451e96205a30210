//! Prep predicts the digest that applying gives. A leader that predicts wrongly steps down.

use super::*;

/// Any operation, with any flags, also on the znodes that every tree has.
fn any_single(random: &mut Random) -> (i32, Vec<u8>) {
    let path = match random.below(12) {
        0 => "/".to_owned(),
        1 => "/zookeeper".to_owned(),
        2 => format!("/zookeeper{}", random.path()),
        _ => random.path(),
    };
    let flags = random.below(7) as i32;
    match random.below(8) {
        0..3 => {
            let ops = [code::CREATE, code::CREATE2, code::CREATE_CONTAINER];
            create_by(ops[random.below(3) as usize], &path, flags, Acl::open_unsafe())
        }
        3 => create_ttl(&path, flags, 1000),
        4 | 5 => delete(&path, -1),
        6 => set_data(&path, -1),
        _ => random.single(),
    }
}

fn any_request(random: &mut Random) -> (i32, Vec<u8>) {
    match random.below(10) {
        0 => delete_container(&random.path()),
        1 => multi((0..random.below(4)).map(|_| any_single(random)).collect()),
        2 => (code::CREATE_SESSION, CreateSessionTxn { timeout: 4000 }.to_bytes()),
        3 | 4 => random.request(),
        _ => any_single(random),
    }
}

/// [`World::apply`] compares each digest.
fn run_random_requests(w: &mut World, random: &mut Random) -> usize {
    let (mut waiting, mut succeeded) = (VecDeque::new(), 0);
    for _ in 0..60 {
        let session = if random.below(2) == 0 { ME } else { OTHER };
        let request = if random.below(25) == 0 { close() } else { any_request(random) };
        let prepared = w.prepare(session, request);
        succeeded += usize::from(prepared.err == 0);
        if matches!(prepared.body(), Txn::CloseSession(_)) {
            w.sessions.remove_session(session);
        }
        waiting.push_back(prepared);
        while waiting.len() as u64 > random.below(12) {
            w.apply(&waiting.pop_front().unwrap());
        }
    }
    waiting.iter().for_each(|prepared| w.apply(prepared));
    succeeded
}

/// After a restore under a Java leader, the znodes have later zxids than new transactions.
#[test]
fn every_prediction_is_right_also_on_a_tree_whose_zxids_are_ahead() {
    let rules = OwnerRules { extended_types: true, emulate_353: false };
    let mut succeeded = 0;
    for seed in 0..60 {
        let mut random = Random(seed);
        let mut w = World::with(TrackerKind::Standalone, rules);
        for epoch in [3, 2, 1] {
            w.tree.set_last_zxid(epoch << 32);
            w.prep = Prep::new(w.prep.options.clone(), epoch << 32, &w.tree);
            succeeded += run_random_requests(&mut w, &mut random);
        }
    }
    assert!(succeeded > 2_000, "{succeeded} requests succeeded");
}

#[test]
fn a_delete_and_a_close_leave_a_pzxid_that_is_ahead() {
    for request in [delete("/a", -1), close()] {
        let mut w = World::new();
        w.prep = Prep::new(w.prep.options.clone(), 100, &w.tree);
        w.must(ME, create("/a", 1));
        w.tree.set_last_zxid(0);
        w.prep = Prep::new(w.prep.options.clone(), 0, &w.tree);
        w.must(ME, request);
        assert_eq!(w.tree.node(w.tree.root()).stat().pzxid, 101);
    }
}
