//! Scripted histories in which clients reconnect while their writes wait for the disks.

use super::failover::healthy;
use super::knobs::FixedRequest;
use super::world::{MS, SECOND, Time, World};

/// Each combination of the number of voters, fast failover, observer masters and local sessions.
const SEEDS: u64 = 16;

fn stalled_ensemble(seed: u64, stall: Time) -> World {
    let mut world = healthy(seed, |knobs| {
        knobs.failover_ms = if seed & 2 == 0 { 400 } else { 0 };
        knobs.observers = 2;
        knobs.observer_masters = seed & 4 == 0;
        knobs.local_sessions = seed & 8 != 0;
        knobs.fixed_request = Some(FixedRequest::SetData);
        knobs.session_timeouts = vec![4_000];
    });
    let until = world.now + stall;
    world.servers.iter_mut().for_each(|server| server.disk_hangs_until = until);
    world
}

#[test]
fn a_reply_belongs_to_the_request_of_its_connection() {
    for seed in 0..SEEDS {
        let mut world = stalled_ensemble(seed, 2 * SECOND);
        for step in [0, 1, 0, 2] {
            for serial in world.connections_without(None) {
                world.move_to(serial, (world.conns[&serial].s + step) % world.servers.len());
            }
            world.wait(300 * MS);
        }
        world.wait(2 * SECOND);
        world.finish();
    }
}

#[test]
fn stalled_disks_lose_no_session() {
    // A local session cannot move.
    for seed in 0..SEEDS / 2 {
        let mut world = stalled_ensemble(seed, 12 * SECOND);
        for _ in 0..12 {
            for serial in world.connections_without(None) {
                world.move_to(serial, (world.conns[&serial].s + 1) % world.servers.len());
            }
            world.wait(SECOND);
            let are_accepted = world.clients.iter().all(|client| world.is_in_session(client));
            assert!(are_accepted, "seed {seed}: a connect request waits for the disks");
        }
        world.wait(SECOND);
        assert_eq!(world.coverage.sessions_expired, 0, "seed {seed}");
        world.finish();
    }
}

/// Its reads could miss a write that the session has sent to the new leader in the meantime.
#[test]
fn a_deposed_leader_resumes_no_session() {
    for seed in 0..4 {
        let mut world = healthy(seed, |knobs| {
            knobs.failover_ms = if seed & 2 == 0 { 8_000 } else { 0 };
            (knobs.local_sessions, knobs.idle_clients) = (false, knobs.clients);
        });
        let (leader, leaders) = (world.leader().expect("a leader"), world.coverage.leaders);
        for serial in world.connections_without(Some(leader)) {
            world.move_to(serial, leader);
        }
        world.wait(100 * MS);
        world.isolate(leader);
        (0..world.servers.len()).for_each(|s| world.reset_links_of(s));
        world.wait(SECOND);
        assert_eq!(world.coverage.leaders, leaders + 1, "seed {seed}");
        for serial in world.connections_without(None) {
            world.move_to(serial, leader);
        }
        world.wait(100 * MS);
        assert!(!world.clients.iter().any(|client| world.is_in_session(client)), "seed {seed}");
        world.knobs.idle_clients = 0;
        world.finish();
    }
}
