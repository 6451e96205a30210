//! Scripted histories for local sessions, which cannot move to another server.

use super::failover::{SEEDS, healthy};
use super::knobs::FixedRequest;
use super::world::{MS, SECOND, Time, World};

/// Each client only pings. Observers use an observer master.
fn ensemble(seed: u64, observers: usize) -> World {
    healthy(seed, |knobs| {
        knobs.observers = observers;
        knobs.observer_masters = true;
        knobs.local_sessions = true;
        knobs.session_timeouts = vec![40_000];
        knobs.idle_clients = knobs.clients;
    })
}

impl World {
    fn observer_master(&self) -> usize {
        let observer = self.knobs.voters;
        let is_master = |s: &usize| self.wires.values().any(|wire| wire.connects(observer, *s));
        (0..observer).find(is_master).expect("an observer master")
    }
}

#[test]
fn they_survive_a_link_that_times_out_just_before_it_is_back() {
    for seed in 0..SEEDS {
        let mut world = ensemble(seed, 0);
        let follower = (world.leader().expect("a leader") + 1) % world.knobs.voters;
        let connections = world.connections_without(None);
        world.isolate(follower);
        world.wait((world.knobs.sync_limit * world.knobs.tick_ms) as Time * MS + 300 * MS);
        world.heal(0);
        world.wait(3 * SECOND);
        world.assert_still_connected(&connections, seed);
    }
}

/// A client could time out while a new link is being set up.
#[test]
fn a_follower_keeps_its_link_through_a_short_partition() {
    for seed in 0..SEEDS {
        let mut world = ensemble(seed, 0);
        let follower = (world.leader().expect("a leader") + 1) % world.knobs.voters;
        let links = world.next_wire;
        world.isolate(follower);
        world.wait(4 * SECOND);
        world.back_off_links_of(follower, SECOND);
        world.heal(0);
        world.wait(4 * SECOND);
        assert_eq!(world.next_wire, links, "seed {seed}");
    }
}

#[test]
fn they_survive_a_partition_of_an_observer_or_its_master() {
    for seed in 0..SEEDS {
        let mut world = ensemble(seed, 1);
        let connections = world.connections_without(None);
        for s in [world.knobs.voters, world.observer_master()] {
            world.isolate(s);
            world.wait(4 * SECOND);
            world.back_off_links_of(s, 2 * SECOND);
            world.heal(0);
            world.wait(4 * SECOND);
            world.assert_still_connected(&connections, seed);
        }
    }
}

#[test]
fn their_clients_can_reconnect_to_a_partitioned_server() {
    for seed in 0..SEEDS {
        let mut world = ensemble(seed, 0);
        let leader = world.leader();
        let connection = world.connections_without(leader).pop_first().expect("a connection");
        world.isolate(world.conns[&connection].s);
        world.wait(3 * SECOND);
        let connection = world.reconnect(connection);
        world.wait(SECOND);
        world.assert_still_connected(&[connection].into(), seed);
    }
}

#[test]
fn an_observer_master_does_not_wait_for_a_failed_leader() {
    for seed in 0..SEEDS {
        let mut world = ensemble(seed, 1);
        let leader = world.leader().expect("a leader");
        let leaders = world.coverage.leaders;
        let connections = world.connections_without(Some(leader));
        world.isolate(leader);
        assert!(world.run(world.now + SECOND, |w| w.coverage.leaders > leaders), "seed {seed}");
        world.wait(15 * SECOND);
        world.assert_still_connected(&connections, seed);
    }
}

/// It has the longest log and wins, but the next leader truncates that log.
#[test]
fn they_survive_a_failed_candidacy_of_their_server() {
    for seed in 0..SEEDS {
        let mut world = healthy(seed, |knobs| {
            knobs.observers = 0;
            knobs.local_sessions = true;
            knobs.fixed_request = Some(FixedRequest::LargeWrite);
            knobs.clients = 40;
            knobs.snap_count = 100_000;
        });
        let leader = world.leader().expect("a leader");
        let (connections, truncs) = (world.connections_without(None), world.coverage.truncs);
        world.isolate(leader);
        world.wait(200 * MS);
        world.knobs.environment.closed_quorum_port = Some(leader);
        Vec::from_iter(world.wires.keys().copied()).into_iter().for_each(|it| world.cut_wire(it));
        world.heal(0);
        world.wait(5 * SECOND);
        assert!(world.coverage.truncs > truncs, "seed {seed}");
        world.assert_still_connected(&connections, seed);
        world.finish();
    }
}
