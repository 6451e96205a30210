//! Time bounds on elections and session expiry, which README.md states. They are checked against
//! the true state of links, disks and clients, not against what a server believes.

use std::collections::BTreeMap;

use super::knobs::{Fault, Knobs};
use super::trace::trace;
use super::world::{MS, SECOND, Time, World};

/// The time between two samples of the world.
pub const SAMPLE: Time = 20 * MS;
const ELECTION: Time = 3 * SECOND;
/// Waiting for a leader, draining the log and electing take up to four sequential fsyncs each.
const ELECTION_FSYNCS: u64 = 12;
/// Three heartbeats: by then a leader and its learner have the same knowledge.
const EXCHANGE: Time = 260 * MS;
const LEASE: Time = 2 * SECOND;
const GRACE: Time = 2_500 * MS;
/// How long a leader needs all members to conclude that none has a session's client.
const CLAIM: Time = SECOND + EXCHANGE;

/// A server and its incarnation.
type ProcessId = (usize, u64);

#[derive(Default)]
struct Session {
    timeout: Time,
    /// When the client sent its last request that was answered.
    answered: Time,
    /// The last activity that a leader can know of.
    known: Time,
    /// Later activity, with the process that has heard it.
    unreported: Vec<(ProcessId, Time)>,
    /// The processes that can know since when the client is silent, and the last leadership that
    /// each has been part of.
    witnesses: BTreeMap<ProcessId, u64>,
    /// For how long the client has been silent under working leaders, as a witness can confirm.
    silence: Time,
    /// The same since this leader last had a witness.
    unwitnessed: Time,
    /// The part of that before the last outage. A witness that returns does not count it.
    before_outage: Time,
    /// This leader has inherited the session, and has had no witness.
    is_unclaimed: bool,
    /// A leader has had to restart the timeout, which is then at least the grace.
    is_restarted: bool,
    /// What a leader has added to the grace, for a member that it had not heard from.
    extra_grace: Time,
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
    worked_at: Time,
    link_stalls: BTreeMap<u64, Stalls>,
    disk_stalls: BTreeMap<usize, Stalls>,
    /// What those add to the limit of this outage.
    allowance: Time,
    /// The longest fsync so far.
    fsync: Time,
    /// Counts established leaders.
    leadership: u64,
    /// The latest established epoch.
    epoch: i64,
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

    /// A leader that has not heard from every member must assume a legacy one.
    pub fn established(&mut self, [before, epoch]: [i64; 2], knobs: &Knobs, knows_all: bool) {
        // No server can tell that the leader's previous epoch was never established.
        self.leadership += u64::from(before > self.epoch);
        self.epoch = self.epoch.max(epoch);
        self.attached.fill(None);
        for session in self.sessions.values_mut() {
            session.known = session.known.max(session.answered);
            session.witnesses.retain(|_, last| *last == self.leadership);
            session.silence = session.silence.saturating_sub(EXCHANGE);
            (session.unwitnessed, session.is_unclaimed) = (0, true);
            if !knows_all {
                session.extra_grace = (knobs.sync_limit * knobs.tick_ms) as Time * MS;
            }
        }
        self.leadership += 1;
    }

    /// A witness stays one through a leadership, however short.
    pub fn joined(&mut self, process: ProcessId, epoch: i64) {
        for session in self.sessions.values_mut().filter(|_| epoch == self.epoch) {
            session.witnesses.entry(process).and_modify(|last| *last = self.leadership);
        }
    }

    /// The client asks to move its session, which may succeed without an answer.
    pub fn connecting(&mut self, session: i64, process: ProcessId) {
        if let Some(session) = self.sessions.get_mut(&session) {
            session.witnesses.clear();
            session.is_unclaimed = false;
            // A logged move removes the clock, even if it is truncated later.
            session.unreported = vec![(process, 0)];
        }
    }

    pub fn connected(&mut self, session: i64, timeout_ms: i32, process: ProcessId) {
        let session = self.sessions.entry(session).or_default();
        (session.timeout, session.silence, session.unwitnessed) = (timeout_ms as Time * MS, 0, 0);
        session.is_restarted = false;
        session.witnesses = BTreeMap::from([(process, self.leadership)]);
    }

    pub fn heard(&mut self, session: i64, process: ProcessId, now: Time) {
        if let Some(session) = self.sessions.get_mut(&session) {
            session.unreported.push((process, now));
            session.witnesses.retain(|witness, _| *witness == process);
        }
    }

    /// What a deposed side answers is known to a leader only once it is reported: see `heard`.
    pub fn answered(&mut self, session: i64, epoch: i64, asked_at: Time, is_write: bool) {
        if let Some(session) = self.sessions.get_mut(&session) {
            session.answered = if epoch < self.epoch { session.answered } else { asked_at };
            session.known = session.known.max(if is_write { asked_at } else { 0 });
        }
    }

    /// A leader proposes the expiry of a session.
    pub fn expiring(&mut self, id: i64, zxid: i64, now: Time) {
        let Some(Session { known, timeout, witnesses, .. }) = self.sessions.get_mut(&id) else {
            return;
        };
        // A server that applies this proposal drops the clock, even if it is truncated later.
        witnesses.clear();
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
    fn check_sessions(&mut self, w: &World, leader: usize) {
        let db = w.servers[leader].process.as_ref().expect("a leader").db.read();
        self.sessions.retain(|id, _| db.tree.sessions().contains_key(id));
        if w.now - std::mem::replace(&mut self.worked_at, w.now) + EXCHANGE > LEASE {
            // As after an election, a witness that was away cannot know how long the leader worked.
            let witnessed = self.sessions.values_mut().filter(|s| !s.witnesses.is_empty());
            witnessed.for_each(|session| session.before_outage = session.unwitnessed);
        }
        let attached_for = |s: usize| self.attached[s].map_or(0, |since| w.now - since);
        let is_alive =
            |(s, inc): ProcessId| w.servers[s].process.as_ref().is_some_and(|p| p.inc == inc);
        let servers = 0..w.servers.len();
        for (id, session) in &mut self.sessions {
            if !session.unreported.is_empty() {
                (session.silence, session.unwitnessed) = (0, 0);
            }
            session.unreported.retain(|&(process, at)| {
                let is_known = attached_for(process.0).min(w.now - at) >= EXCHANGE;
                if is_known && is_alive(process) {
                    session.known = session.known.max(at);
                }
                !is_known && is_alive(process)
            });
            session.witnesses.retain(|process, _| is_alive(*process));
            session.before_outage = session.before_outage.min(session.unwitnessed);
            if session.witnesses.keys().any(|(s, _)| self.attached[*s].is_some()) {
                session.unwitnessed -= std::mem::take(&mut session.before_outage);
                session.is_unclaimed = false;
            }
            if session.witnesses.is_empty() {
                (session.silence, session.is_restarted) =
                    (0, session.is_restarted || session.is_unclaimed);
                if session.is_unclaimed && servers.clone().all(|s| attached_for(s) >= CLAIM) {
                    session.witnesses.extend(servers.clone().map(|s| ((s, w.servers[s].inc), 0)));
                }
            }
            session.unwitnessed += SAMPLE;
            for (_, last) in
                session.witnesses.iter_mut().filter(|w| attached_for(w.0.0) >= EXCHANGE)
            {
                *last = self.leadership;
                session.silence += std::mem::take(&mut session.unwitnessed);
            }
            let grace = GRACE + session.extra_grace;
            let timeout = session.timeout.max(if session.is_restarted { GRACE } else { 0 });
            let limit = timeout + w.knobs.tick_ms as Time * MS + grace + 2 * self.fsync;
            let silence = session.silence.max(session.unwitnessed);
            // Clocks may be slow by 2 %.
            if silence > limit * 103 / 100 {
                let [now, timeout, silence] = [w.now, session.timeout, silence].map(|t| t / MS);
                self.violations.entry("late expiry").or_insert_with(|| {
                    format!("at {now} ms, session {id:#x} of {timeout} ms, silent for {silence} ms")
                });
            }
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
            bounds.check_sessions(self, leader);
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
