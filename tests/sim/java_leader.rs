//! A leader that looks like Java's to its peers: it sends no digest of its tree, and some of its
//! predicted digests are wrong although all trees are equal.

use ironkeeper::internals::quorum::observation::Rule;
use ironkeeper::internals::storage::mem_disk::Unsynced;
use ironkeeper::internals::wire::election::Notification;
use ironkeeper::internals::wire::quorum::packet;
use ironkeeper::internals::wire::txn::SetDataTxn;
use ironkeeper::internals::wire::{QuorumPacket, Txn, TxnHeader, TxnRecord, counter_of};

use super::canary::Corruption;
use super::divergence::{Cause, isolate_and_reset_links};
use super::failover::healthy;
use super::knobs::{FixedRequest, Knobs};
use super::trace;
use super::world::{MS, SECOND, World};

/// Java keeps an error until no write is outstanding. Here that takes this many transactions.
const RUN: i64 = 40;

/// Each epoch begins with right digests. Two runs with different errors follow, and so on.
fn error_at(zxid: i64) -> i64 {
    i64::from(counter_of(zxid)) / RUN % 3
}

/// Removes the data report, which Java's votes lack.
pub fn imitate_vote(vote: &mut Notification) {
    vote.extensions.report = None;
}

pub fn imitate_packet(sent: &mut QuorumPacket) {
    match sent.kind {
        packet::LEADERINFO => sent.data = Some(sent.payload()[..4].into()),
        packet::DIFF | packet::TRUNC => sent.data = None,
        packet::PROPOSAL | packet::INFORM => {
            let mut record = TxnRecord::from_bytes(sent.payload()).expect("a transaction");
            record.digest.iter_mut().for_each(|it| it.digest += error_at(sent.zxid));
            sent.data = Some(record.to_bytes().into());
        }
        _ => {}
    }
}

/// An ensemble with two observers, under load. A learner that has missed a write gets a snapshot.
fn under_java_leader(seed: u64, adjust: impl FnOnce(&mut Knobs)) -> (World, usize) {
    let world = healthy(seed, |knobs| {
        (knobs.environment.imitates_java, knobs.has_ascii_paths) = (true, true);
        (knobs.failover_ms, knobs.observers, knobs.clients) = (0, 2, 4);
        (knobs.ring, knobs.size_factor) = (1, -1.0);
        adjust(knobs);
    });
    let leader = world.leader().expect("a leader");
    (world, leader)
}

fn assert_all_serve_without_a_remedy(world: &mut World, seed: u64) {
    let is_serving =
        |w: &World| w.servers.iter().all(|it| it.process.as_ref().is_some_and(|p| p.serving));
    assert!(world.run(world.now + 10 * SECOND, is_serving), "seed {seed}");
    world.wait(500 * MS);
    for rule in [Rule::MismatchReload, Rule::MismatchResync, Rule::MismatchSnapshot] {
        assert_eq!(trace::times_applied(0, rule), 0, "seed {seed}: {rule:?}");
    }
}

#[test]
fn learners_stay_with_a_java_leader_that_predicts_wrong_digests() {
    for seed in 0..4 {
        let (mut world, leader) = under_java_leader(seed, |_| {});
        // The observers of a master that restarts would rejoin by DIFF, which confirms nothing.
        let learner = match world.knobs.observer_masters {
            true => world.knobs.voters,
            false => (leader + 1) % 3,
        };
        let connections = world.connections_without(None);
        assert_all_serve_without_a_remedy(&mut world, seed);
        world.assert_still_connected(&connections, seed);
        let process = world.servers[learner].process.as_ref().expect("a running server");
        assert!(process.db.read().tree.digest_mismatches() > 0, "seed {seed}");

        for _ in 0..3 {
            world.crash(learner, Unsynced::Kept);
            world.wait(300 * MS);
            world.start(learner);
            assert_all_serve_without_a_remedy(&mut world, seed);
        }

        // The migration ends, and the wrong digests stay in the logs.
        world.crash(leader, Unsynced::Kept);
        world.knobs.environment.imitates_java = false;
        world.start(leader);
        assert_all_serve_without_a_remedy(&mut world, seed);
    }
}

#[test]
fn wrong_data_in_memory_is_discarded_when_a_java_leader_fails_before_the_next_snapshot() {
    let (mut world, leader) = under_java_leader(0, |knobs| knobs.snap_count = 1_000_000);
    let diverged = (leader + 1) % 3;
    world.create_canary();
    world.wait(SECOND);
    world.busy = false;
    world.wait(SECOND);
    assert!(world.diverge(diverged, Cause::Memory, Corruption::WrongData));
    world.busy = true;
    world.wait(SECOND);

    world.crash(leader, Unsynced::Kept);
    world.knobs.environment.imitates_java = false;
    world.start(leader);
    assert_all_serve_without_a_remedy(&mut world, 0);
    let process = world.servers[diverged].process.as_ref().expect("a running server");
    assert!(!world.checks.canary.is_diverged(&process.db.read().tree));
}

/// The write overwrites the difference, so no digest could show it.
#[test]
fn a_follower_reloads_if_a_java_diff_does_not_continue_the_version_of_a_znode() {
    let (mut world, leader) = under_java_leader(0, |knobs| {
        // So few writes of the root that all digests are right.
        (knobs.clients, knobs.think, knobs.depth) = (1, 500 * MS, 1);
        (knobs.fixed_request, knobs.local_sessions) = (Some(FixedRequest::LargeWrite), false);
        (knobs.observers, knobs.ring, knobs.snap_count) = (0, 500, 1_000_000);
    });
    let follower = (leader + 1) % 3;
    world.busy = false;
    world.wait(SECOND);
    isolate_and_reset_links(&mut world, follower);
    world.wait(SECOND);
    {
        let process = world.servers[follower].process.as_ref().expect("a running server");
        let tree = &mut process.db.write().tree;
        let version = tree.node(tree.root()).stat().version + 1;
        let txn = Txn::SetData(SetDataTxn { path: "/".into(), data: None, version });
        let header = TxnHeader { zxid: tree.last_zxid(), op: txn.op(), ..TxnHeader::default() };
        assert_eq!(tree.apply(&header, &txn, &mut |_| {}).err, 0);
    }
    let since = world.now;
    world.busy = true;
    assert!(world.run(since + 10 * SECOND, |w| w.checks.acked_since(since)));
    world.busy = false;
    world.blocked.clear();
    assert!(world.run(world.now + 20 * SECOND, World::agrees));
    let times = [Rule::MismatchReload, Rule::MismatchResync].map(|it| trace::times_applied(0, it));
    assert_eq!(times, [1, 0]);
}
