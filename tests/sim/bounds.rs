//! Time bounds on elections and session expiry, which README.md states. They are checked against
//! the true state of links, disks and clients, not against what a server believes.

use std::collections::BTreeMap;

use super::knobs::Fault;
use super::trace::trace;
use super::world::{MS, SECOND, Time, World};

/// The time between two samples of the world.
pub const SAMPLE: Time = 20 * MS;
const ELECTION: Time = 3 * SECOND;
/// Waiting for a leader, draining the log and electing take up to four sequential fsyncs each.
const ELECTION_FSYNCS: u64 = 12;
/// Three heartbeats: by then a leader and its learner have the same knowledge.
const EXCHANGE: Time = 260 * MS;
const GRACE: Time = 2_500 * MS;

/// A server and its incarnation.
type ProcessId = (usize, u64);

#[derive(Default)]
struct Session {
    timeout: Time,
    /// The last activity that a leader can know of.
    known: Time,
    /// Later activity, with the process that has heard it.
    unreported: Vec<(ProcessId, Time)>,
}

/// The client that dies before the faults begin.
#[derive(Default)]
struct DeadClient {
    session: i64,
    /// The time with a working leader since then, or since a restart of its timeout.
    silence: Time,
}

/// Recent stalls of a link or a disk. Servers measure them as latency, and extend their timeout.
#[derive(Default)]
struct Stalls {
    current: Time,
    longest: Time,
    healthy_for: Time,
}

impl Stalls {
    /// Returns the longest stall that has ended, until it is followed by `memory` without one.
    fn sample(&mut self, is_stalled: bool, memory: Time) -> Time {
        if is_stalled {
            (self.current, self.healthy_for) = (self.current + SAMPLE, 0);
        } else {
            self.healthy_for += SAMPLE;
            let longest = self.longest.max(std::mem::take(&mut self.current));
            self.longest = if self.healthy_for > memory { 0 } else { longest };
        }
        self.longest
    }
}

#[derive(Default)]
pub struct Bounds {
    /// The last time with a working leader, without a candidate, or with a new fault.
    outage_start: Time,
    is_working: bool,
    link_stalls: BTreeMap<u64, Stalls>,
    disk_stalls: BTreeMap<usize, Stalls>,
    /// What those add to the limit of this outage.
    allowance: Time,
    /// The longest fsync so far.
    fsync: Time,
    dead: DeadClient,
    /// The only faults are brief ones of the leader, one at a time, and no process exits.
    pub timeouts_continue: bool,
    /// Since when each server has been part of the working leadership.
    attached: Vec<Option<Time>>,
    sessions: BTreeMap<i64, Session>,
    /// Proposals of an early expiry, by zxid. Those of a deposed leader may never commit.
    early: BTreeMap<i64, String>,
    /// The first violation of each bound, so that one does not hide the others.
    violations: BTreeMap<&'static str, String>,
    faults: Vec<(Time, Fault, usize)>,
}

impl Bounds {
    pub fn new(servers: usize) -> Self {
        Self { attached: vec![None; servers], ..Self::default() }
    }

    pub fn fault(&mut self, fault: Fault, s: usize, now: Time) {
        self.outage_start = now;
        self.faults.push((now / MS, fault, s + 1));
    }

    /// Whether an election or the expiry of this session is still to be checked.
    pub fn waits_for(&self, session: i64) -> bool {
        self.violations.is_empty() && (!self.is_working || self.sessions.contains_key(&session))
    }

    pub fn client_died(&mut self, session: i64) {
        self.dead = DeadClient { session, silence: 0 };
    }

    pub fn leader_changed(&mut self) {
        self.attached.fill(None);
        let continued = self.dead.silence.saturating_sub(EXCHANGE);
        self.dead.silence = if self.timeouts_continue { continued } else { 0 };
    }

    /// Whether all servers have been with a working leader for a few heartbeats.
    pub fn is_whole(&self, now: Time) -> bool {
        self.attached.iter().all(|since| since.is_some_and(|since| now - since >= EXCHANGE))
    }

    pub fn connected(&mut self, session: i64, timeout_ms: i32) {
        self.sessions.entry(session).or_default().timeout = timeout_ms as Time * MS;
    }

    pub fn heard(&mut self, session: i64, process: ProcessId, now: Time) {
        if let Some(session) = self.sessions.get_mut(&session) {
            session.unreported.push((process, now));
        }
    }

    /// A leader proposes the expiry of a session.
    pub fn expiring(&mut self, id: i64, zxid: i64, now: Time) {
        let Some(Session { known, timeout, .. }) = self.sessions.get(&id) else { return };
        // Clocks may be fast by 2 %.
        if now - *known < *timeout * 97 / 100 {
            let [now, known, timeout] = [now, *known, *timeout].map(|time| time / MS);
            let text = format!("at {now} ms, session {id:#x} of {timeout} ms, heard at {known} ms");
            self.early.insert(zxid, text);
        }
    }

    /// By how much the failover timeout may have grown with latency, according to the manual.
    fn sample_stalls(&mut self, w: &World) -> Time {
        let links =
            w.wires.iter().filter(|(_, wire)| wire.is_open_at_learner()).map(|(id, wire)| {
                let [a, b] = wire.ends.map(|end| end.s);
                let is_stalled = w.is_paused(a) || w.is_paused(b) || !w.reachable(a, b);
                3 * self.link_stalls.entry(*id).or_default().sample(is_stalled, 2 * SECOND)
            });
        let disks = w.servers.iter().enumerate().map(|(s, server)| {
            let stalls = self.disk_stalls.entry(s).or_default();
            4 * stalls.sample(server.disk_hangs_until > w.now, 4 * stalls.longest + SAMPLE)
        });
        let sync_limit = (w.knobs.sync_limit * w.knobs.tick_ms) as Time * MS;
        sync_limit.min(links.max().unwrap_or(0) + disks.max().unwrap_or(0))
    }

    fn check_election(&mut self, w: &World) {
        self.allowance =
            self.sample_stalls(w).max(if self.is_working { 0 } else { self.allowance });
        if self.is_working || !w.has_candidate() {
            self.outage_start = w.now;
        }
        let outage = w.now - self.outage_start;
        if outage > ELECTION + self.allowance + ELECTION_FSYNCS * self.fsync {
            let text = || format!("at {} ms, for {} ms", w.now / MS, outage / MS);
            self.violations.entry("no leader").or_insert_with(text);
        }
    }

    /// Call while `leader` is working.
    fn track_activity(&mut self, w: &World, leader: usize) {
        let db = w.servers[leader].process.as_ref().expect("a leader").db.read();
        self.sessions.retain(|id, _| db.tree.sessions().contains_key(id));
        let attached_for = |s: usize| self.attached[s].map_or(0, |since| w.now - since);
        let is_alive =
            |(s, inc): ProcessId| w.servers[s].process.as_ref().is_some_and(|p| p.inc == inc);
        for session in self.sessions.values_mut() {
            session.unreported.retain(|&(process, at)| {
                let is_known = attached_for(process.0).min(w.now - at) >= EXCHANGE;
                if is_known && is_alive(process) {
                    session.known = session.known.max(at);
                }
                !is_known && is_alive(process)
            });
        }
    }

    /// Call while a leader is working.
    fn check_dead_client(&mut self, w: &World) {
        let Some(Session { timeout, .. }) = self.sessions.get(&self.dead.session) else { return };
        self.dead.silence += SAMPLE;
        let tick = w.knobs.tick_ms as Time * MS;
        let mut limit = timeout + tick + GRACE + 2 * self.fsync;
        if w.knobs.observers > 0 && w.coverage.restarts > 0 {
            // A leader that has not heard from an observer must assume a legacy one.
            limit += w.knobs.sync_limit as Time * tick;
        }
        let awaits_former_leader = self.timeouts_continue && !self.is_whole(w.now);
        // Clocks may be slow by 2 %.
        if self.dead.silence > limit * 103 / 100 && !awaits_former_leader {
            let [now, timeout, silence] = [w.now, *timeout, self.dead.silence].map(|t| t / MS);
            let text =
                || format!("at {now} ms, a session of {timeout} ms, silent for {silence} ms");
            self.violations.entry("late expiry").or_insert_with(text);
        }
    }
}

impl World {
    pub fn sample_bounds(&mut self) {
        let Some(mut bounds) = self.bounds.take() else { return };
        let is_working = |&leader: &usize| {
            self.leads(leader)
                && !self.is_paused(leader)
                && self.is_quorum(|s| self.is_healthy(s) && self.is_attached(s, leader))
        };
        let leader = (0..self.knobs.voters).find(is_working);
        if std::mem::replace(&mut bounds.is_working, leader.is_some()) != leader.is_some() {
            trace!(self.now, "working leader: {:?}", leader.map(|s| s + 1));
            self.coverage.outages += u64::from(leader.is_none());
        }
        for (s, since) in bounds.attached.iter_mut().enumerate() {
            *since = leader.filter(|l| self.is_attached(s, *l)).map(|_| since.unwrap_or(self.now));
            bounds.fsync = bounds.fsync.max(self.servers[s].fsync(self.now));
        }
        bounds.check_election(self);
        if let Some(leader) = leader {
            bounds.track_activity(self, leader);
            bounds.check_dead_client(self);
        }
        self.bounds = Some(bounds);
    }

    /// Ends the observation.
    pub fn check_bounds(&mut self) {
        let Bounds { early, mut violations, faults, .. } = self.bounds.take().expect("bounds");
        let committed = early.into_iter().find(|(zxid, _)| self.checks.is_committed(*zxid));
        violations.extend(committed.map(|(_, text)| ("early expiry", text)));
        let voters = self.knobs.voters;
        assert!(violations.is_empty(), "{violations:?} with {voters} voters after {faults:?}");
    }

    fn leads(&self, s: usize) -> bool {
        self.servers[s].process.as_ref().is_some_and(|p| p.leads_since.is_some())
    }

    /// A hung disk has no effect until something is written.
    fn is_healthy(&self, s: usize) -> bool {
        let server = &self.servers[s];
        let works = server.disk_hangs_until <= self.now;
        !self.is_paused(s) && server.process.as_ref().is_some_and(|p| works || p.log_is_idle())
    }

    fn is_quorum(&self, includes: impl Fn(usize) -> bool) -> bool {
        (0..self.knobs.voters).filter(|s| includes(*s)).count() > self.knobs.voters / 2
    }

    fn is_attached(&self, s: usize, leader: usize) -> bool {
        let Some(p) = &self.servers[s].process else { return false };
        let mut wires = p.links.values().filter_map(|(wire, _)| self.wires.get(wire));
        s == leader
            || p.in_step
                && self.is_healthy(s)
                && self.reachable(s, leader)
                && wires.any(|wire| wire.connects(s, leader))
    }

    /// Whether a healthy voter has stable links to a healthy quorum, and the best log among them.
    fn has_candidate(&self) -> bool {
        let is_fit = |s: usize| self.is_healthy(s) && self.servers[s].disk_hangs_until <= self.now;
        let flaps = |link| self.flaps_until.get(&link).is_some_and(|until| *until > self.now);
        let is_stable = |a, b| self.reachable(a, b) && !flaps((a, b)) && !flaps((b, a));
        let rank = |s| self.checks.log_rank(s);
        (0..self.knobs.voters).any(|c| {
            is_fit(c) && self.is_quorum(|s| is_fit(s) && is_stable(s, c) && rank(s) <= rank(c))
        })
    }
}
