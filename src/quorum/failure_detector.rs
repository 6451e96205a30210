//! Fast failure detection on the links between a master (a leader or an observer master) and its
//! learners. Pure; times are in ms.
//!
//! The heartbeats answer two questions:
//! - *Is the peer responsive?* A wrong answer costs an election at most. Silence is measured on a
//!   [`Clock`] that skips this server's own pauses.
//! - *When did a quorum last confirm the leader?* No newer leader can have been established before
//!   that time, the start of the *lease*. It bounds how long a deposed side keeps its clients, so
//!   it is derived from echoed timestamps only and assumes nothing about network delay.

use std::collections::{BTreeMap, VecDeque};

use super::deadlines::Deadlines;
use super::learners::LinkId;
use crate::wire::heartbeat::{Heartbeat, HeartbeatReply};

/// The latency allowance of a link whose round-trip time has not been measured yet.
const INITIAL_ALLOWANCE: i64 = 1_000;
const MAX_INTERVAL: i64 = 100;
/// A longer gap between two replies of a learner means that its link had stalled.
const STALL: i64 = 4 * MAX_INTERVAL;
/// A link *lags* if its heartbeats take this long to return, which threatens the lease.
const LAG: i64 = 750;
/// Each timeout beyond the first [`FREE_TIMEOUTS`] within this window adds a quarter to the next.
const BACKOFF_WINDOW: i64 = 60_000;
const FREE_TIMEOUTS: usize = 2;
const MAX_TIMEOUTS: usize = 32;
/// An election drains the log, writes two epoch files in sequence, and repeats the held writes.
const SYNCS_PER_ELECTION: i64 = 4;
/// The longest write saves the member state, begins a log file, and then updates an epoch file.
const SYNCS_PER_WRITE: i64 = 6;
const ROUND_TRIPS_PER_ELECTION: i64 = 6;

/// The monotonic time, and the *running time*, which leaves out this server's own pauses.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Clock {
    pub now: i64,
    running: i64,
}

/// The timeouts of one server, which outlive its roles.
#[derive(Debug)]
pub(crate) struct Timeouts {
    base: i64,
    /// `syncLimit`.
    max: i64,
    clock: Clock,
    /// The recent times at which this server gave up a role because of a timeout.
    expired: VecDeque<i64>,
    election_cost: i64,
    /// The round-trip time to the most distant voter.
    round_trip: i64,
    deadlines: Deadlines,
}

impl Timeouts {
    pub fn new(base: i64, max: i64) -> Self {
        let clock = Clock::default();
        let expired = VecDeque::new();
        let deadlines = Deadlines::default();
        Self {
            base: base.min(max),
            max,
            clock,
            expired,
            election_cost: 0,
            round_trip: 0,
            deadlines,
        }
    }

    /// The time without this server's own pauses.
    pub fn running(&self) -> i64 {
        self.clock.running
    }

    /// Whether the election timeout has passed since this running time.
    pub fn has_passed(&self, since: i64) -> bool {
        self.clock.running - since >= self.election_timeout()
    }

    /// Whether a peer with this round-trip time, last heard at the running time `since`, should
    /// have answered again by now.
    pub fn is_overdue(&self, since: i64, round_trip: i64) -> bool {
        self.clock.running - since >= self.timeout(0) + 2 * round_trip.min(INITIAL_ALLOWANCE)
    }

    /// How long a candidate or a voter may be unresponsive.
    pub fn election_timeout(&self) -> i64 {
        self.timeout(2 * self.round_trip).max(self.deadlines.election())
    }

    pub fn set_round_trip(&mut self, ms: i64) {
        self.round_trip = ms.min(INITIAL_ALLOWANCE);
    }

    pub fn set_deadlines(&mut self, deadlines: Deadlines) {
        self.deadlines = deadlines;
    }

    /// Sets the time that an election would take, which is a lower bound of the timeout. If a
    /// silent peer gets that long to return, an outage lasts at most twice as long as with the
    /// better choice between waiting and electing at once.
    pub fn set_election_cost(&mut self, cost: i64) {
        self.election_cost = cost;
    }

    /// The limit of an election cost that is assumed rather than measured.
    pub fn max_assumed_cost(&self) -> i64 {
        self.max / 2
    }

    pub fn clock(&self) -> Clock {
        self.clock
    }

    /// Advances both clocks. A server that exchanges heartbeats is called at least once in two
    /// intervals, so any more time than that is a pause, and is not added to the running time.
    pub fn advance(&mut self, now: i64) {
        self.clock.running += (now - self.clock.now).clamp(0, 2 * self.interval());
        self.clock.now = now;
    }

    /// The time between two heartbeats.
    pub fn interval(&self) -> i64 {
        (self.base / 5).clamp(1, MAX_INTERVAL)
    }

    /// How long a peer may be silent on a link with this latency allowance.
    pub fn timeout(&self, allowance: i64) -> i64 {
        let recent = self.expired.iter().filter(|at| self.clock.now - **at < BACKOFF_WINDOW);
        let base = recent.skip(FREE_TIMEOUTS).fold(self.base, |timeout, _| timeout + timeout / 4);
        // `self.round_trip` and the link's allowance both measure latency, and a stall can inflate
        // either, so the lower one counts.
        let round_trip = self.round_trip.min(allowance / 2);
        let cost = self.election_cost + ROUND_TRIPS_PER_ELECTION * round_trip;
        (base.max(cost) + allowance).min(self.max)
    }

    pub fn record_expiry(&mut self) {
        if self.expired.len() == MAX_TIMEOUTS {
            self.expired.pop_front();
        }
        self.expired.push_back(self.clock.now);
    }
}

/// A pending command of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DiskWrite {
    pub token: u64,
    /// How many sequential fsyncs it takes; 0 if that is unknown.
    pub syncs: i64,
}

/// Measures the latency of this server's disk, in running time.
#[derive(Debug, Default)]
pub(crate) struct DiskMonitor {
    write: Option<DiskWrite>,
    started_at: i64,
    /// When `write` was last seen pending. A follower may notice its completion much later.
    pending_at: i64,
    /// What an election would cost at the latency of the last write, and of the one before.
    costs: [i64; 2],
    measured_at: i64,
}

impl DiskMonitor {
    /// Records which write is the oldest pending one. If it has changed, the previous one is
    /// complete, and its duration gives the latency.
    pub fn observe(&mut self, write: Option<DiskWrite>, now: i64) {
        let took = std::mem::replace(&mut self.pending_at, now) - self.started_at;
        if write != self.write {
            let latency = self.write.and_then(|completed| took.checked_div(completed.syncs));
            if let Some(latency) = latency {
                self.costs = [latency * SYNCS_PER_ELECTION, self.costs[0]];
                self.measured_at = now;
            }
            self.write = write;
            self.started_at = now;
        }
    }

    /// The time that the fsyncs of an election would take, by the faster of the last two writes. A
    /// single slow write counts too, but only for the length of one such election: an idle server
    /// has no later write to correct the estimate.
    pub fn election_cost(&self, timeouts: &Timeouts) -> i64 {
        let [last, previous] = self.costs;
        let is_recent = self.pending_at - self.measured_at < last;
        last.min(if is_recent { previous.max(timeouts.max_assumed_cost()) } else { previous })
    }

    /// How long a write may take before the disk counts as hung.
    pub fn timeout(&self, timeouts: &Timeouts) -> i64 {
        let [last, previous] = self.costs;
        let longest_write = last.min(previous) / SYNCS_PER_ELECTION * SYNCS_PER_WRITE;
        timeouts.election_timeout().max(longest_write.min(timeouts.max))
    }

    /// How long `write` has been the oldest pending one.
    pub fn wait(&self, write: Option<DiskWrite>, now: i64) -> i64 {
        if write.is_some() && write == self.write { now - self.started_at } else { 0 }
    }
}

/// The smoothed round-trip time and its variation, as in RFC 6298, in µs.
#[derive(Debug, Clone, Copy)]
struct RoundTrip {
    mean: i64,
    variation: i64,
}

impl RoundTrip {
    fn with_sample(previous: Option<Self>, ms: i64) -> Self {
        let sample = ms * 1_000;
        let Some(Self { mean, variation }) = previous else {
            return Self { mean: sample, variation: sample / 2 };
        };
        Self {
            mean: mean + (sample - mean) / 8,
            variation: variation + ((sample - mean).abs() - variation) / 4,
        }
    }

    /// TCP needs about two round trips to replace a lost segment.
    fn allowance(self) -> i64 {
        (2 * self.mean + 4 * self.variation) / 1_000
    }
}

#[derive(Debug)]
struct MonitoredLink {
    /// When the last packet arrived, in running time.
    heard: i64,
    offered_at: i64,
    /// When a reply last showed that the link lags.
    lagged_at: Option<i64>,
    /// `None` until the learner has accepted the offer.
    latest: Option<(HeartbeatReply, RoundTrip)>,
    /// The health alert in the last reply on the link.
    alert: Option<String>,
}

impl MonitoredLink {
    fn allowance(&self) -> i64 {
        self.latest.map_or(INITIAL_ALLOWANCE, |(_, rtt)| rtt.allowance())
    }

    fn heartbeat(&self, now: i64, lease: Option<i64>) -> Heartbeat {
        Heartbeat {
            sent_at: now,
            echo: self.latest.map(|(reply, _)| reply.sent_at),
            allowance: self.allowance(),
            lease_age: lease.map(|confirmed_at| now - confirmed_at),
        }
    }
}

/// A master's view of its synced learners. `lease` is when a quorum last confirmed the leader.
#[derive(Debug, Default)]
pub(crate) struct LearnerMonitor {
    links: BTreeMap<LinkId, MonitoredLink>,
    next_round: i64,
}

impl LearnerMonitor {
    /// Starts monitoring a link, and returns the offer to send on it.
    pub fn offer(&mut self, link: LinkId, lease: Option<i64>, clock: Clock) -> Heartbeat {
        let monitored = MonitoredLink {
            heard: clock.running,
            offered_at: clock.now,
            lagged_at: None,
            latest: None,
            alert: None,
        };
        self.links.entry(link).or_insert(monitored).heartbeat(clock.now, lease)
    }

    pub fn has_offered(&self, link: LinkId) -> bool {
        self.links.contains_key(&link)
    }

    pub fn retain(&mut self, is_open: impl Fn(LinkId) -> bool) {
        self.links.retain(|link, _| is_open(*link));
    }

    pub fn heard(&mut self, link: LinkId, clock: Clock) {
        self.links.entry(link).and_modify(|monitored| monitored.heard = clock.running);
    }

    pub fn set_alert(&mut self, link: LinkId, alert: Option<String>) {
        self.links.entry(link).and_modify(|monitored| monitored.alert = alert);
    }

    pub fn alert(&self, link: LinkId) -> Option<&str> {
        self.links.get(&link)?.alert.as_deref()
    }

    /// Records a reply. Returns a heartbeat to send at once if it is the first reply, so that the
    /// learner gets a measured allowance, or the first after a stall, so that the learner's lease
    /// is renewed even if the link fails again soon.
    pub fn on_reply(
        &mut self,
        link: LinkId,
        reply: HeartbeatReply,
        lease: Option<i64>,
        clock: Clock,
    ) -> Option<Heartbeat> {
        let monitored = self.links.get_mut(&link).filter(|_| reply.echo <= clock.now)?;
        let previous = monitored.latest.map(|(_, rtt)| rtt);
        let is_first =
            monitored.latest.is_none_or(|(last, _)| reply.sent_at - last.sent_at > STALL);
        let round_trip = clock.now - reply.echo;
        if round_trip >= LAG {
            monitored.lagged_at = Some(clock.now);
        }
        // A reply in a vote overtakes earlier ones on the link, so the times must not move back.
        let latest = monitored.latest.map_or(reply, |(last, _)| HeartbeatReply {
            sent_at: last.sent_at.max(reply.sent_at),
            echo: last.echo.max(reply.echo),
        });
        monitored.latest = Some((latest, RoundTrip::with_sample(previous, round_trip)));
        is_first.then(|| monitored.heartbeat(clock.now, lease))
    }

    /// Returns whether heartbeats are due, and schedules the next ones.
    pub fn begin_round(&mut self, timeouts: &Timeouts) -> bool {
        let is_due = timeouts.clock.now >= self.next_round;
        if is_due {
            self.next_round = timeouts.clock.now + timeouts.interval();
        }
        is_due
    }

    pub fn next_round(&self) -> i64 {
        self.next_round
    }

    pub fn heartbeats(
        &self,
        lease: Option<i64>,
        clock: Clock,
    ) -> impl Iterator<Item = (LinkId, Heartbeat)> {
        self.accepted().map(move |link| (link, self.links[&link].heartbeat(clock.now, lease)))
    }

    /// If the link is alive but lags: a heartbeat to send in a vote, and the time of the offer.
    pub fn overtaking_heartbeat(
        &self,
        link: LinkId,
        lease: i64,
        timeouts: &Timeouts,
    ) -> Option<(Heartbeat, i64)> {
        let monitored = self.links.get(&link)?;
        let now = timeouts.clock.now;
        let lags = now - self.confirmed_at(link)? >= LAG
            || monitored.lagged_at.is_some_and(|at| now - at < LAG);
        (lags && !self.has_timed_out(link, timeouts))
            .then(|| (monitored.heartbeat(now, Some(lease)), monitored.offered_at))
    }

    /// Whether `link` is the one whose offer was sent at `offered_at`, and has not timed out. Only
    /// then does a reply in a vote count, since it must not keep a dead link alive.
    pub fn is_live_link(&self, link: LinkId, offered_at: i64, timeouts: &Timeouts) -> bool {
        self.links.get(&link).is_some_and(|it| it.offered_at == offered_at)
            && !self.has_timed_out(link, timeouts)
    }

    /// Whether a later reply has arrived before this one.
    pub fn is_overtaken(&self, link: LinkId, reply: HeartbeatReply) -> bool {
        let latest = self.links.get(&link).and_then(|it| it.latest);
        latest.is_some_and(|(last, _)| last.sent_at > reply.sent_at)
    }

    /// What the timeout of this link adds for its latency.
    pub fn allowance(&self, link: LinkId) -> i64 {
        self.links.get(&link).map_or(INITIAL_ALLOWANCE, MonitoredLink::allowance)
    }

    /// The links whose learners have accepted the offer.
    pub fn accepted(&self) -> impl Iterator<Item = LinkId> {
        self.links.iter().filter(|(_, m)| m.latest.is_some()).map(|(link, _)| *link)
    }

    /// The links whose learners have ignored an offer that was made by `time`.
    pub fn unanswered_since(&self, time: i64) -> impl Iterator<Item = LinkId> {
        let unanswered = self.links.iter().filter(|(_, m)| m.latest.is_none());
        unanswered.filter(move |(_, m)| m.offered_at <= time).map(|(link, _)| *link)
    }

    /// A time at which the learner on this link still followed this server.
    pub fn confirmed_at(&self, link: LinkId) -> Option<i64> {
        Some(self.links.get(&link)?.latest?.0.echo)
    }

    /// Whether heartbeats show if the learner on this link is alive: it has accepted the offer, or
    /// still has time to.
    pub fn covers(&self, link: LinkId, timeouts: &Timeouts) -> bool {
        self.links.get(&link).is_some_and(|monitored| {
            monitored.latest.is_some()
                || timeouts.clock.running - monitored.heard < timeouts.timeout(INITIAL_ALLOWANCE)
        })
    }

    pub fn has_timed_out(&self, link: LinkId, timeouts: &Timeouts) -> bool {
        let Some(MonitoredLink { heard, latest: Some((_, rtt)), .. }) = self.links.get(&link)
        else {
            return false;
        };
        timeouts.clock.running - heard >= timeouts.timeout(rtt.allowance())
    }
}

/// A learner's view of a master that has offered heartbeats.
#[derive(Debug)]
pub(crate) struct MasterMonitor {
    /// When the last packet arrived, in running time.
    heard: i64,
    /// When this server last showed that it is alive.
    sent: i64,
    allowance: i64,
    confirmed_at: i64,
    /// The age of `confirmed_at` when the last heartbeat arrived; `None` if that had no lease.
    lease_age: Option<i64>,
    /// The master's timestamp in its offer.
    offered_at: Option<i64>,
    /// Whether the master has heard the answer to its offer. Until then it sends only PINGs.
    has_echo: bool,
    /// When a reply was last repeated in a vote.
    repeated_at: i64,
}

impl MasterMonitor {
    /// The lease starts at `synced_at`, without a heartbeat. That is safe because a client is
    /// served on this link only after a quorum has confirmed a request that was sent later.
    pub fn new(synced_at: i64, clock: Clock) -> Self {
        Self {
            heard: clock.running,
            sent: clock.now,
            allowance: INITIAL_ALLOWANCE,
            confirmed_at: synced_at,
            lease_age: None,
            offered_at: None,
            has_echo: false,
            repeated_at: clock.now,
        }
    }

    pub fn heard(&mut self, clock: Clock) {
        self.heard = clock.running;
        if !self.has_echo
            && let Some(age) = &mut self.lease_age
        {
            *age = clock.now - self.confirmed_at;
        }
    }

    pub fn on_heartbeat(&mut self, heartbeat: Heartbeat, clock: Clock) -> HeartbeatReply {
        self.sent = clock.now;
        self.allowance = heartbeat.allowance;
        self.offered_at.get_or_insert(heartbeat.sent_at);
        self.has_echo |= heartbeat.echo.is_some();
        // The master sent this heartbeat after the reply that it echoes. So `echo - age`, on this
        // server's clock, is no later than the quorum's confirmation, whatever the network delay.
        if let (Some(echo), Some(age)) = (heartbeat.echo, heartbeat.lease_age) {
            self.confirmed_at = self.confirmed_at.max(echo.min(clock.now) - age);
        }
        self.lease_age = heartbeat.lease_age.map(|_| clock.now - self.confirmed_at);
        HeartbeatReply { sent_at: clock.now, echo: heartbeat.sent_at }
    }

    /// Whether this link is the one whose offer was sent at `offered_at`, and has not timed out.
    /// Only then does a heartbeat in a vote count, since it must not keep a dead link alive.
    pub fn is_live_link(&self, offered_at: i64, timeouts: &Timeouts) -> bool {
        self.offered_at == Some(offered_at) && self.timed_out(timeouts).is_none()
    }

    /// Decides whether to repeat a reply in a vote now, because the last `echo` shows that the link
    /// lags. If so, returns the time of the offer, which identifies the link.
    pub fn take_overtaking(&mut self, echo: i64, now: i64) -> Option<i64> {
        // The longer the lag, the rarer the repeats: votes share the bandwidth with the link.
        let lag = now - echo;
        if self.lease().is_none() || lag < LAG || now - self.repeated_at < lag / 3 {
            return None;
        }
        self.repeated_at = now;
        self.offered_at
    }

    /// When a quorum last confirmed the leader; `None` while fast failure detection is off.
    pub fn lease(&self) -> Option<i64> {
        self.lease_age.map(|_| self.confirmed_at)
    }

    /// Whether the last heartbeat shows that the leader has not heard a quorum, or this server,
    /// for a timeout. The echo and the leader's lease are each normally one interval old.
    pub fn reports_old_lease(&self, timeouts: &Timeouts) -> bool {
        let limit = timeouts.timeout(self.allowance) + 2 * timeouts.interval();
        self.lease_age.is_some_and(|age| age >= limit)
    }

    /// How long the master has been silent, if that exceeds the timeout.
    pub fn timed_out(&self, timeouts: &Timeouts) -> Option<i64> {
        (self.lease_age.is_some() && self.time_left(timeouts) <= 0)
            .then_some(timeouts.clock.running - self.heard)
    }

    /// Whether to send a keepalive now, because no heartbeat has arrived that this server could
    /// answer. Heartbeats may be queued behind large proposals, or this server may not be reading
    /// the link. No keepalive is sent after a timeout: the master would count towards its quorum a
    /// learner that cannot hear it.
    pub fn take_keepalive(&mut self, timeouts: &Timeouts) -> bool {
        let is_due = timeouts.clock.now >= self.keepalive_at(timeouts);
        if is_due {
            self.sent = timeouts.clock.now;
        }
        is_due && self.timed_out(timeouts).is_none()
    }

    /// When to check again. While heartbeats arrive, each one postpones this.
    pub fn next_deadline(&self, timeouts: &Timeouts) -> i64 {
        let expiry = self.lease_age.map(|_| timeouts.clock.now + self.time_left(timeouts));
        self.keepalive_at(timeouts).min(expiry.unwrap_or(i64::MAX))
    }

    fn keepalive_at(&self, timeouts: &Timeouts) -> i64 {
        self.sent + timeouts.interval() * 3 / 2
    }

    fn time_left(&self, timeouts: &Timeouts) -> i64 {
        self.heard + timeouts.timeout(self.allowance) - timeouts.clock.running
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEAT: Heartbeat =
        Heartbeat { sent_at: 0, echo: Some(0), allowance: 0, lease_age: Some(0) };

    fn run_until(timeouts: &mut Timeouts, end: i64) {
        (timeouts.clock.now..=end).for_each(|now| timeouts.advance(now));
    }

    fn monitoring(heartbeat: Heartbeat) -> (Timeouts, MasterMonitor) {
        let timeouts = Timeouts::new(400, 10_000);
        let mut monitor = MasterMonitor::new(0, timeouts.clock());
        monitor.on_heartbeat(heartbeat, timeouts.clock());
        (timeouts, monitor)
    }

    #[test]
    fn a_silent_master_times_out_unless_detection_is_off() {
        for (lease_age, expected) in [(Some(0), Some(400)), (None, None)] {
            let (mut timeouts, monitor) = monitoring(Heartbeat { lease_age, ..BEAT });
            run_until(&mut timeouts, 399);
            assert_eq!(monitor.timed_out(&timeouts), None);
            timeouts.advance(400);
            assert_eq!(monitor.timed_out(&timeouts), expected);
        }
    }

    #[test]
    fn a_local_pause_does_not_count_as_silence_but_ages_the_lease() {
        let (mut timeouts, monitor) = monitoring(BEAT);
        timeouts.advance(5_000);
        assert_eq!((monitor.timed_out(&timeouts), monitor.lease()), (None, Some(0)));
        run_until(&mut timeouts, 5_240);
        assert_eq!(monitor.timed_out(&timeouts), Some(400));
    }

    #[test]
    fn a_delayed_heartbeat_does_not_extend_the_lease_by_its_delay() {
        let (mut timeouts, mut monitor) = monitoring(BEAT);
        timeouts.advance(9_000);
        let late = Heartbeat { echo: Some(100), lease_age: Some(30), ..BEAT };
        monitor.on_heartbeat(late, timeouts.clock());
        assert_eq!(monitor.lease(), Some(70));
    }

    #[test]
    fn the_timeout_follows_latency_and_jitter_up_to_sync_limit() {
        let timeout_with = |samples: [i64; 2]| {
            let mut rtt = None;
            (0..200).for_each(|n| rtt = Some(RoundTrip::with_sample(rtt, samples[n % 2])));
            Timeouts::new(400, 10_000).timeout(rtt.unwrap().allowance())
        };
        assert_eq!(timeout_with([0, 0]), 400);
        assert_eq!(timeout_with([200, 200]), 800);
        assert!((1_200..1_250).contains(&timeout_with([100, 300])));
        assert_eq!(timeout_with([9_000, 9_000]), 10_000);
    }

    #[test]
    fn repeated_timeouts_lengthen_the_timeout_for_a_minute() {
        let mut timeouts = Timeouts::new(400, 700);
        let lengths = [(); 5].map(|()| {
            timeouts.record_expiry();
            timeouts.timeout(0)
        });
        assert_eq!(lengths, [400, 400, 500, 625, 700]);
        timeouts.advance(BACKOFF_WINDOW);
        assert_eq!(timeouts.timeout(0), 400);
    }

    #[test]
    fn a_storm_of_timeouts_neither_overflows_nor_hides_later_ones() {
        let mut timeouts = Timeouts::new(400, 10_000);
        (0..1_000).for_each(|_| timeouts.record_expiry());
        assert_eq!(timeouts.timeout(0), 10_000);
        timeouts.advance(BACKOFF_WINDOW);
        (0..3).for_each(|_| timeouts.record_expiry());
        assert_eq!(timeouts.timeout(0), 500);
    }

    #[test]
    fn the_timeout_covers_the_fsyncs_of_an_election() {
        for (syncs, took, expected) in
            [(1, 5, 400), (1, 400, 1_600), (2, 400, 800), (0, 400, 400), (1, 60_000, 5_000)]
        {
            let (mut timeouts, mut disk) = (Timeouts::new(400, 10_000), DiskMonitor::default());
            let write = Some(DiskWrite { token: 1, syncs });
            disk.observe(write, 10);
            disk.observe(write, 10 + took);
            assert_eq!([write, None].map(|write| disk.wait(write, 10 + took)), [took, 0]);
            disk.observe(None, 130 + took);
            timeouts.set_election_cost(disk.election_cost(&timeouts));
            assert_eq!(timeouts.timeout(0), expected);
        }
    }

    #[test]
    fn one_slow_write_is_forgotten_but_two_are_not() {
        let mut disk = DiskMonitor::default();
        for (token, start, expected) in [(1, 0, 0), (2, 10_000, 1_600)] {
            let write = Some(DiskWrite { token, syncs: 1 });
            for (write, after) in [(write, 0), (write, 400), (None, 400), (None, 2_000)] {
                disk.observe(write, start + after);
            }
            assert_eq!(disk.election_cost(&Timeouts::new(400, 10_000)), expected);
        }
    }

    #[test]
    fn a_learner_is_monitored_only_after_it_has_accepted() {
        let (mut timeouts, mut monitor) = (Timeouts::new(400, 10_000), LearnerMonitor::default());
        for link in [1, 2] {
            assert_eq!(monitor.offer(link, Some(0), timeouts.clock()).echo, None);
        }
        let from_the_future = HeartbeatReply { sent_at: 7, echo: 1 };
        assert_eq!(monitor.on_reply(2, from_the_future, Some(0), timeouts.clock()), None);
        let reply = HeartbeatReply { sent_at: 7, echo: 0 };
        assert_eq!(monitor.on_reply(1, reply, Some(0), timeouts.clock()).unwrap().echo, Some(7));
        run_until(&mut timeouts, 5_000);
        assert_eq!([1, 2].map(|link| monitor.has_timed_out(link, &timeouts)), [true, false]);
        assert_eq!([1, 2].map(|link| monitor.confirmed_at(link)), [Some(0), None]);
    }

    #[test]
    fn a_reply_in_a_vote_counts_only_for_the_live_link_that_it_names() {
        let (mut timeouts, mut monitor) = (Timeouts::new(400, 10_000), LearnerMonitor::default());
        timeouts.advance(50);
        monitor.offer(1, Some(0), timeouts.clock());
        monitor.on_reply(1, HeartbeatReply { sent_at: 7, echo: 50 }, Some(0), timeouts.clock());
        let is_live = |(link, offered_at)| monitor.is_live_link(link, offered_at, &timeouts);
        assert_eq!([(1, 50), (1, 0), (2, 50)].map(is_live), [true, false, false]);
        run_until(&mut timeouts, 450);
        assert!(!monitor.is_live_link(1, 50, &timeouts));
    }

    #[test]
    fn the_lease_of_a_master_that_never_hears_the_answer_to_its_offer_gets_old() {
        let timeouts = Timeouts::new(400, 10_000);
        let at = |now| Clock { now, running: now };
        for (echo, is_old) in [(None, true), (Some(0), false)] {
            let mut monitor = MasterMonitor::new(0, at(0));
            let offer = LearnerMonitor::default().offer(1, Some(0), at(0));
            monitor.on_heartbeat(Heartbeat { echo, ..offer }, at(0));
            monitor.heard(at(1_000));
            assert!(!monitor.reports_old_lease(&timeouts));
            monitor.heard(at(2_000));
            assert_eq!(monitor.reports_old_lease(&timeouts), is_old);
        }
    }

    #[test]
    fn only_a_disk_that_stays_slow_gets_time_for_its_longest_write() {
        for (latencies, expected) in
            [([1, 1], 400), ([1, 1_500], 400), ([1_500, 1_500], 9_000), ([3_000, 3_000], 10_000)]
        {
            let mut disk = DiskMonitor::default();
            let mut now = 0;
            for (token, latency) in (1..).zip(latencies) {
                let write = Some(DiskWrite { token, syncs: 1 });
                disk.observe(write, now);
                now += latency;
                disk.observe(write, now);
                disk.observe(None, now);
            }
            assert_eq!(disk.timeout(&Timeouts::new(400, 10_000)), expected, "{latencies:?}");
        }
    }
}
