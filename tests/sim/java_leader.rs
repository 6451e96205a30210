//! A leader that looks like Java's to its peers: it sends no digest of its tree, and some of its
//! predicted digests are wrong although all trees are equal.

use ironkeeper::internals::quorum::observation::Rule;
use ironkeeper::internals::storage::mem_disk::Unsynced;
use ironkeeper::internals::wire::election::Notification;
use ironkeeper::internals::wire::quorum::packet;
use ironkeeper::internals::wire::{QuorumPacket, Record, TxnRecord, counter_of};

use super::failover::healthy;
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
    if let Some(config) = &mut vote.config {
        let lines = config.split('\n').filter(|line| !line.starts_with("#data "));
        *config = Vec::from_iter(lines).join("\n");
    }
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
fn under_java_leader(seed: u64) -> (World, usize) {
    let world = healthy(seed, |knobs| {
        (knobs.environment.imitates_java, knobs.has_ascii_paths) = (true, true);
        (knobs.failover_ms, knobs.observers, knobs.clients) = (0, 2, 4);
        (knobs.ring, knobs.size_factor) = (1, -1.0);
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
        let (mut world, leader) = under_java_leader(seed);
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
