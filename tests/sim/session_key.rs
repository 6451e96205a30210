//! Histories in which programs with and without the session key replace each other. Like all
//! histories, they fail if a server rejects the password of an open session, or exits. They also
//! limit the time for which a server without the key is kept out.

use ironkeeper::internals::replica::Input;
use ironkeeper::internals::storage::Disk;
use ironkeeper::internals::storage::mem_disk::Unsynced;
use ironkeeper::internals::storage::state::session_key;
use ironkeeper::internals::wire::session_key::{Phase, SessionKey};

use super::failover::healthy;
use super::knobs::Fault;
use super::world::{MS, SECOND, Time, World};

const SEEDS: u64 = 24;
/// The 5 s of a drain, and the time to connect and for an election.
const REFUSAL_LIMIT: Time = 5_500 * MS;
const JOIN_LIMIT: Time = REFUSAL_LIMIT + SECOND;

/// Half of the clients only ping. The others also close their sessions, and open new ones.
fn ensemble(seed: u64) -> World {
    healthy(super::offset() + seed, |knobs| {
        knobs.observers = usize::from(!seed.is_multiple_of(3));
        knobs.observer_masters = seed % 3 == 1;
        knobs.local_sessions = seed % 4 >= 2;
        (knobs.idle_clients, knobs.think) = (knobs.clients / 2, 100 * MS);
        knobs.closes_sessions = true;
    })
}

fn seeds() -> impl Iterator<Item = u64> {
    0..super::number("SIM_SEEDS").unwrap_or(SEEDS).max(SEEDS)
}

impl World {
    fn stored_key(&self, s: usize) -> Option<SessionKey> {
        session_key::load(&self.servers[s].disk, &self.servers[s].layout())
    }

    fn has_phase(&self, s: usize, phase: Phase) -> bool {
        self.stored_key(s).is_some_and(|key| key.phase == phase)
    }

    fn is_key_used_in(&self, phase: Phase) -> bool {
        let mut processes = self.servers.iter().filter_map(|server| server.process.as_ref());
        processes.all(|process| process.session_key_phase() == phase)
    }

    fn lose_key_file(&mut self, s: usize) {
        let (disk, dir) = (&self.servers[s].disk, self.servers[s].layout().snap_dir());
        if self.stored_key(s).is_some() {
            disk.remove(&dir.join("sessionKey")).expect("a key");
            disk.sync_dir(&dir).expect("a working disk");
        }
    }

    fn followers(&self) -> Vec<usize> {
        let leader = self.leader().expect("a leader");
        (0..self.knobs.voters).filter(|s| *s != leader).collect()
    }

    fn serves(&self, s: usize) -> bool {
        self.servers[s].process.as_ref().is_some_and(|process| process.serving)
    }

    #[track_caller]
    fn join_without_key(&mut self, s: usize) {
        self.replace_program(s, true);
        self.await_join(s, self.now);
    }

    #[track_caller]
    fn await_join(&mut self, s: usize, started: Time) {
        if !self.run(started + REFUSAL_LIMIT, |w| w.serves(s)) {
            // A restart ends its backoff, which would hide when the refusals have ended.
            self.crash(s, Unsynced::Kept);
            self.start(s);
        }
        assert!(self.run(started + JOIN_LIMIT, |w| w.serves(s)), "server {} is kept out", s + 1);
    }

    #[track_caller]
    fn await_key(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) {
        for _ in 0..2_000 {
            if is_done(self) {
                return;
            }
            self.wait(50 * MS);
        }
        panic!("timed out: {what}");
    }

    /// Waits until the key is on, and some sessions depend on it.
    fn use_key(&mut self) {
        self.await_key("the key", |w| (0..w.servers.len()).all(|s| w.has_phase(s, Phase::On)));
        for c in (0..self.clients.len()).step_by(2) {
            if let Some(leader) = self.leader() {
                self.close_session(leader, self.clients[c].session());
            }
        }
        self.await_key("a protected session", |w| {
            let exempt = w.stored_key(0).expect("a key").exempt;
            w.clients.iter().any(|it| it.session() != 0 && !exempt.contains(it.session()))
        });
    }

    fn await_all(&mut self) {
        self.await_key("all servers", |w| (0..w.servers.len()).all(|s| w.serves(s)));
    }

    /// At a moment of the step that has just begun.
    fn fail_leader(&mut self) {
        let latest = self.rng.pick(&[5 * MS, 50 * MS, 500 * MS, 2 * SECOND]);
        let delay = self.rng.below(latest);
        self.wait(delay);
        let Some(leader) = self.leader() else { return };
        let fault = self.rng.pick(&[Fault::Kill, Fault::PowerCut, Fault::Isolate, Fault::Pause]);
        // A partition blocks links only while `chaos` is set, but a crash then schedules a restart.
        self.chaos = fault == Fault::Isolate;
        self.inject(fault, leader, Some(SECOND));
        self.chaos = false;
        self.wait(SECOND);
        self.start(leader);
    }

    fn replace_program(&mut self, s: usize, lacks_session_key: bool) {
        self.stop(s);
        self.crash(s, Unsynced::Kept);
        self.wait(700 * MS);
        self.servers[s].lacks_session_key = lacks_session_key;
        self.start(s);
    }

    fn in_random_order(&mut self) -> Vec<usize> {
        let mut servers = Vec::from_iter(0..self.servers.len());
        servers.sort_by_cached_key(|_| self.rng.next());
        servers
    }

    /// Makes every client resume its session, so that a wrong password shows.
    fn move_clients(&mut self) {
        for serial in self.connections_without(None) {
            self.cut_conn(serial);
        }
        self.wait(2 * SECOND);
    }
}

#[test]
fn a_downgrade_and_an_upgrade_survive_a_failed_leader_at_each_step() {
    for seed in seeds() {
        let mut world = ensemble(seed);
        world.use_key();
        let order = world.in_random_order();
        world.notify(order[0], Input::DeclineSessionKey);
        world.fail_leader();
        // The server forgets the request if it was the leader that has failed.
        world.notify(order[0], Input::DeclineSessionKey);
        world.await_key("Off", |w| w.has_phase(order[0], Phase::Off));
        for lacks_session_key in [true, false] {
            for s in order.iter().copied() {
                world.replace_program(s, lacks_session_key);
                world.fail_leader();
                world.await_all();
            }
        }
        world.use_key();
        world.move_clients();
    }
}

#[test]
fn a_server_without_the_key_joins_only_after_the_clients_have_javas_passwords() {
    for seed in seeds() {
        let mut world = ensemble(seed);
        for _ in 0..2 {
            let since = world.now;
            world.use_key();
            assert!(world.now < since + 30 * SECOND, "seed {seed}: the key came on late");
            let s = world.in_random_order()[0];
            world.join_without_key(s);
            world.await_all();
            world.move_clients();
            // It returns with the key as it was before the drain.
            world.replace_program(s, false);
            world.fail_leader();
            world.await_all();
            world.move_clients();
        }
    }
}

/// The leader learns of the session too late to exempt it, and its client has left the follower.
#[test]
fn a_session_survives_an_upgrade_on_a_follower_that_learns_late_of_the_key() {
    const EPHEMERAL: i32 = 1;
    for seed in seeds().take(8) {
        let mut world = healthy(super::offset() + seed, |knobs| {
            (knobs.observers, knobs.local_sessions, knobs.failover_ms) = (0, true, 0);
            knobs.idle_clients = knobs.clients;
        });
        let (leader, followers) = (world.leader().expect("a leader"), world.followers());
        let (lagging, declining) = (followers[0], followers[1]);
        world.notify(declining, Input::DeclineSessionKey);
        world.await_key("Off", |w| w.is_key_used_in(Phase::Off));
        let c = world.clients.len();
        world.client_connects_to(lagging);
        world.wait(SECOND);
        let session = world.clients[c].session();

        world.blocked.insert((0, leader, lagging));
        world.replace_program(declining, false);
        world.await_key("Starting", |w| w.has_phase(leader, Phase::Starting));
        world.send_first_create(c, "/lock", EPHEMERAL);
        world.wait(100 * MS);
        world.cut_conn(world.clients[c].conn.expect("a connection"));
        world.wait(100 * MS);
        world.heal(0);
        world.await_key("On", |w| w.is_key_used_in(Phase::On));

        world.client_connect(c, leader);
        world.wait(SECOND);
        assert!(world.is_in_session(&world.clients[c]), "seed {seed}");
        assert_eq!(world.clients[c].session(), session, "seed {seed}");
    }
}

#[test]
fn an_emptied_member_gets_the_key_and_can_lead() {
    for seed in seeds().take(8) {
        let mut world = ensemble(seed);
        world.use_key();
        let key = world.stored_key(0);
        let s = (world.leader().expect("a leader") + 1) % world.knobs.voters;
        world.crash(s, Unsynced::Kept);
        world.wipe(s);
        assert_eq!(world.stored_key(s), None);
        world.start(s);
        world.await_all();
        world.wait(SECOND);
        assert!(world.transfer_leadership(world.leader().expect("a leader"), Some(s as i64 + 1)));
        world.move_clients();
        assert_eq!((world.leader(), world.stored_key(s)), (Some(s), key), "seed {seed}");
    }
}

#[test]
fn a_member_that_has_lost_its_key_can_lead() {
    for seed in seeds().take(8) {
        let mut world = ensemble(seed);
        world.use_key();
        world.blackout();
        // It wins, since the others have no later log and a lower ID.
        let rank = |s: &usize| (world.checks.log_rank(*s), *s);
        let s = (0..world.knobs.voters).max_by_key(rank).expect("a voter");
        world.lose_key_file(s);
        world.heal_everything();
        world.await_all();
        world.use_key();
        world.move_clients();
    }
}

#[test]
fn full_disks_and_lost_key_files_end_no_session() {
    for seed in seeds() {
        let mut world = ensemble(seed);
        world.use_key();
        let order = world.in_random_order();
        for s in order.iter().copied() {
            world.servers[s].cannot_save_key = world.rng.chance(500);
        }
        world.crash(order[0], Unsynced::Kept);
        world.notify(order[1], Input::DeclineSessionKey);
        let delay = world.rng.pick(&[5 * MS, 50 * MS, 500 * MS, 3 * SECOND]);
        world.wait(delay);
        world.blackout();
        for s in order.iter().copied() {
            if world.rng.chance(300) {
                world.lose_key_file(s);
            }
        }
        world.heal_everything();
        world.await_all();
        world.move_clients();
        world.await_key("the key", |w| w.is_key_used_in(Phase::On));
        world.move_clients();
        world.join_without_key(order[0]);
        world.move_clients();
    }
}

/// Without fast failover and with idle clients, a drain leaves no trace in the logs.
#[test]
fn the_outdated_key_of_an_elected_member_ends_no_session() {
    for seed in (0..8).step_by(2) {
        let mut world = healthy(seed, |knobs| {
            (knobs.observers, knobs.local_sessions, knobs.failover_ms) = (0, false, 0);
            knobs.idle_clients = knobs.clients;
        });
        world.use_key();
        world.wait(SECOND);
        let [other, absent] = world.followers()[..] else { panic!("three voters") };
        world.crash(absent, Unsynced::Kept);
        // The other voter then has either no key, or a later version.
        world.servers[other].cannot_save_key = seed.is_multiple_of(4);
        world.notify(other, Input::DeclineSessionKey);
        world.await_key("Off", |w| w.is_key_used_in(Phase::Off));
        world.blackout();
        world.start(other);
        world.start(absent);
        world.await_key("a leader", |w| w.leader().is_some());
        assert_eq!(world.leader(), Some(absent), "seed {seed}");
        world.move_clients();
    }
}

#[test]
fn a_quorum_that_has_the_key_keeps_it_beside_an_emptied_voter() {
    for seed in seeds().take(8) {
        let mut world = ensemble(seed);
        world.use_key();
        let (key, emptied) = (world.stored_key(0), world.followers()[0]);
        // A power failure can leave `lastLog` behind the newest log, which costs the key.
        (0..world.servers.len()).for_each(|s| world.crash(s, Unsynced::Kept));
        world.wipe(emptied);
        world.heal_everything();
        world.await_all();
        world.move_clients();
        assert_eq!(world.stored_key(emptied), key, "seed {seed}");
    }
}

#[test]
fn a_learner_whose_disk_stalls_keeps_no_server_out() {
    for seed in seeds().filter(|seed| !seed.is_multiple_of(6)).take(8) {
        let mut world = ensemble(seed);
        world.use_key();
        // A quorum remains: this is an observer, or one of five voters.
        let followers = world.followers();
        let stalled = if world.knobs.voters == 5 { followers[1] } else { world.knobs.voters };
        world.servers[stalled].disk_hangs_until = world.now + 2 * JOIN_LIMIT;
        world.join_without_key(followers[0]);
        world.move_clients();
    }
}

#[test]
fn an_election_does_not_restart_the_wait_of_a_server_without_the_key() {
    for seed in seeds().take(8) {
        let mut world = healthy(super::offset() + seed, |knobs| {
            (knobs.observers, knobs.observer_masters) = (1, seed % 4 >= 2);
            (knobs.local_sessions, knobs.session_timeouts) = (false, vec![30_000]);
            (knobs.think, knobs.closes_sessions) = (100 * MS, true);
        });
        world.use_key();
        let observer = world.knobs.voters;
        world.replace_program(observer, true);
        // Its session is never resumed, so the drain outlasts the wait.
        let (session, started) = (world.kill_client(), world.now);
        let delay = world.rng.range(2 * SECOND, 4_500 * MS);
        world.wait(delay);
        let leader = world.leader().expect("a leader");
        world.crash(leader, Unsynced::Kept);
        world.await_key("a leader", |w| w.leader().is_some());
        // Otherwise the observer may wait for it as its master.
        world.start(leader);
        world.await_join(observer, started);
        assert!(world.now >= started + 5 * SECOND, "seed {seed}: no wait for {session:#x}");
        world.move_clients();
    }
}

/// Without fast failover, the followers wait for that leader for longer than a server is refused.
#[test]
fn the_time_without_a_leader_does_not_count_towards_the_drain() {
    for seed in seeds().take(4) {
        let mut world = healthy(super::offset() + seed, |knobs| {
            (knobs.observers, knobs.local_sessions, knobs.failover_ms) = (1, false, 0);
            (knobs.tick_ms, knobs.init_limit, knobs.sync_limit) = (2_000, 10, 5);
            (knobs.think, knobs.session_timeouts) = (100 * MS, vec![30_000]);
            knobs.closes_sessions = true;
        });
        world.use_key();
        let (observer, followers) = (world.knobs.voters, world.followers());
        let leader = world.leader().expect("a leader");
        world.replace_program(observer, true);
        world.kill_client();
        world
            .await_key("the drain", |w| followers.iter().all(|s| w.has_phase(*s, Phase::Draining)));
        world.isolate(leader);
        world.await_key("a leader", |w| w.leader().is_some_and(|it| it != leader));
        let elected = world.now;
        world.await_join(observer, elected);
        assert!(world.now >= elected + 4 * SECOND, "seed {seed}");
    }
}

#[test]
fn each_drain_chooses_a_new_secret() {
    for seed in seeds().take(8) {
        let mut world = ensemble(seed);
        let mut secrets = Vec::new();
        for _ in 0..3 {
            world.use_key();
            let secret = world.stored_key(0).expect("a key").secret;
            assert!(!secrets.contains(&secret), "seed {seed}");
            secrets.push(secret);
            let s = world.followers()[0];
            world.notify(s, Input::DeclineSessionKey);
            world.await_key("Off", |w| w.is_key_used_in(Phase::Off));
            world.move_clients();
            world.replace_program(s, false);
        }
    }
}
