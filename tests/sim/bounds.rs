//! Time bounds on elections and session expiry, which README.md states. Their inputs are the
//! injected faults and the replies that clients get. A *probe* is a client that stays with one
//! server and repeats `sync`, which needs a working leader but changes no log.

use std::collections::{BTreeMap, VecDeque};

use super::clients::CLIENT_DELAY;
use super::knobs::Fault;
use super::world::{MS, SECOND, Time, World};

/// The time between two checks.
pub const SAMPLE: Time = 20 * MS;
/// The least time between two requests of a probe.
pub const PROBE_INTERVAL: Time = 100 * MS;
/// A server that answers this many later probes has been in contact with a leader.
const CONTACT_PROBES: usize = 3;
/// A longer time without a reply to any probe is an outage, unless disks are slow.
const OUTAGE: Time = 260 * MS;
const ELECTION: Time = 3 * SECOND;
/// Waiting for a leader, draining the log and electing take up to four sequential fsyncs each.
const ELECTION_FSYNCS: u64 = 12;
/// What an election adds to a timeout that continues.
const HANDOVER: Time = 260 * MS;
const GRACE: Time = 2_500 * MS;

struct Request {
    server: usize,
    sent_at: Time,
}

#[derive(Default)]
struct Session {
    timeout: Time,
    /// Its timeout counts from this time at the earliest.
    active_at: Time,
    /// Later requests, whose servers may have had no contact with a leader since.
    recent: Vec<Request>,
}

/// The client that dies before the faults begin.
#[derive(Default)]
struct DeadClient {
    session: i64,
    /// The time without an outage since then, or since a restart of its timeout.
    silence: Time,
    /// The zxids of the transactions that would close its session.
    expiries: Vec<i64>,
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
    /// When a probe was last answered.
    served_at: Time,
    /// When the last [`CONTACT_PROBES`] answered probes of each server were sent.
    probes: Vec<VecDeque<Time>>,
    outages: u64,
    /// The last time with a new fault, or with faults that allow no leader.
    excused_until: Time,
    link_stalls: BTreeMap<u64, Stalls>,
    disk_stalls: BTreeMap<usize, Stalls>,
    /// What those add to the limit of this outage.
    allowance: Time,
    /// The longest fsync so far.
    fsync: Time,
    dead: DeadClient,
    /// The only faults are brief ones of the leader, one at a time, and no process exits.
    pub timeouts_continue: bool,
    sessions: BTreeMap<i64, Session>,
    /// Proposals of an early expiry, by zxid. Clients see only those that are committed.
    early: BTreeMap<i64, String>,
    /// The first violation of each bound, so that one does not hide the others.
    violations: BTreeMap<&'static str, String>,
    faults: Vec<(Time, Fault, usize)>,
}

impl Bounds {
    pub fn new(servers: usize) -> Self {
        Self { probes: vec![VecDeque::new(); servers], ..Self::default() }
    }

    pub fn fault(&mut self, fault: Fault, s: usize, now: Time) {
        self.excused_until = now;
        self.faults.push((now / MS, fault, s + 1));
    }

    /// A process forgets what it has not reported.
    pub fn server_restarted(&mut self, s: usize) {
        self.sessions.values_mut().for_each(|it| it.recent.retain(|request| request.server != s));
    }

    pub fn client_died(&mut self, session: i64) {
        self.dead = DeadClient { session, ..DeadClient::default() };
    }

    /// `srvr` shows a new leader.
    pub fn leader_changed(&mut self) {
        self.probes.iter_mut().for_each(VecDeque::clear);
        let continued = self.dead.silence.saturating_sub(HANDOVER);
        self.dead.silence = if self.timeouts_continue { continued } else { 0 };
    }

    pub fn connected(&mut self, session: i64, timeout_ms: i32) {
        self.sessions.entry(session).or_default().timeout = timeout_ms as Time * MS;
    }

    pub fn sent(&mut self, session: i64, server: usize, sent_at: Time) {
        self.sessions.entry(session).or_default().recent.push(Request { server, sent_at });
    }

    /// A connection has ended. Its requests from this time on have no reply, and may be lost.
    pub fn disconnected(&mut self, session: i64, unanswered_since: Time) {
        let recent = &mut self.sessions.entry(session).or_default().recent;
        recent.retain(|request| request.sent_at < unanswered_since);
    }

    pub fn probe_answered(&mut self, server: usize, sent_at: Time, now: Time) {
        let gap = now - std::mem::replace(&mut self.served_at, now);
        if gap <= OUTAGE + 2 * self.fsync {
            self.dead.silence += gap;
        } else if !self.faults.is_empty() {
            self.outages += 1;
        }
        self.allowance = 0;
        let probes = &mut self.probes[server];
        probes.push_back(sent_at);
        probes.drain(..probes.len().saturating_sub(CONTACT_PROBES));
        if probes.len() < CONTACT_PROBES {
            return;
        }
        let precedes_contact =
            |it: &mut Request| it.server == server && it.sent_at + CLIENT_DELAY < probes[0];
        for session in self.sessions.values_mut() {
            for request in session.recent.extract_if(.., precedes_contact) {
                session.active_at = session.active_at.max(request.sent_at);
            }
        }
    }

    /// A leader proposes the expiry of a session.
    pub fn expiring(&mut self, id: i64, zxid: i64, now: Time) {
        if id == self.dead.session {
            self.dead.expiries.push(zxid);
        }
        let Some(Session { active_at, timeout, .. }) = self.sessions.get(&id) else { return };
        // Clocks may be fast by 2 %.
        if now - *active_at < *timeout * 97 / 100 {
            let [now, active, timeout] = [now, *active_at, *timeout].map(|time| time / MS);
            let text = format!("at {now} ms, session {id:#x} of {timeout} ms, used at {active} ms");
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
        self.allowance = self.sample_stalls(w).max(self.allowance);
        if !w.has_candidate() {
            self.excused_until = w.now;
        }
        let outage = w.now - self.served_at.max(self.excused_until);
        if outage > ELECTION + self.allowance + ELECTION_FSYNCS * self.fsync {
            let text = || format!("at {} ms, for {} ms", w.now / MS, outage / MS);
            self.violations.entry("no leader").or_insert_with(text);
        }
    }

    fn has_expired_dead_client(&self, w: &World) -> bool {
        self.dead.expiries.iter().any(|zxid| w.checks.is_committed(*zxid))
    }

    fn check_dead_client(&mut self, w: &World) {
        let Some(Session { timeout, .. }) = self.sessions.get(&self.dead.session) else { return };
        let tick = w.knobs.tick_ms as Time * MS;
        let mut limit = timeout + tick + GRACE + 2 * self.fsync;
        if w.knobs.observers > 0 && w.coverage.restarts > 0 {
            // The manual's trade-off for an observer that is down.
            limit += w.knobs.sync_limit as Time * tick;
        }
        let awaits_former_leader =
            self.timeouts_continue && self.probes.iter().any(|it| it.len() < CONTACT_PROBES);
        // Clocks may be slow by 2 %.
        let is_late = self.dead.silence > limit * 103 / 100 && !awaits_former_leader;
        if is_late && !self.has_expired_dead_client(w) {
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
        let fsyncs = self.servers.iter().map(|server| server.fsync(self.now));
        bounds.fsync = fsyncs.fold(bounds.fsync, Time::max);
        bounds.check_election(self);
        bounds.check_dead_client(self);
        self.bounds = Some(bounds);
    }

    /// Whether an election or the expiry of the dead client's session is still to be checked.
    pub fn has_pending_bound(&self) -> bool {
        let bounds = self.bounds.as_ref().expect("bounds");
        let is_served = self.now - bounds.served_at <= OUTAGE;
        bounds.violations.is_empty() && !(is_served && bounds.has_expired_dead_client(self))
    }

    /// Ends the observation.
    pub fn check_bounds(&mut self) {
        let Bounds { early, mut violations, faults, outages, .. } =
            self.bounds.take().expect("bounds");
        self.coverage.outages += outages;
        let committed = early.into_iter().find(|(zxid, _)| self.checks.is_committed(*zxid));
        violations.extend(committed.map(|(_, text)| ("early expiry", text)));
        let voters = self.knobs.voters;
        assert!(violations.is_empty(), "{violations:?} with {voters} voters after {faults:?}");
    }

    /// Whether a healthy voter has stable links to a healthy quorum, and the best log among them.
    fn has_candidate(&self) -> bool {
        let is_healthy = |s: usize| {
            let server = &self.servers[s];
            server.process.is_some() && !self.is_paused(s) && server.disk_hangs_until <= self.now
        };
        let flaps = |link| self.flaps_until.get(&link).is_some_and(|until| *until > self.now);
        let is_stable = |a, b| self.reachable(a, b) && !flaps((a, b)) && !flaps((b, a));
        let rank = |s| self.checks.log_rank(s);
        let voters = || (0..self.knobs.voters).filter(|s| is_healthy(*s));
        voters().any(|candidate| {
            let supports = |s: &usize| is_stable(*s, candidate) && rank(*s) <= rank(candidate);
            voters().filter(supports).count() > self.knobs.voters / 2
        })
    }
}
