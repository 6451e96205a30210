//! Decides how long a command waits for each port. Pure.
//!
//! A port has one `--timeout`, counted from its first unanswered request. It has [`SHORT_WAIT`] if
//! the other members report its member as down, or if the command does not need that member. After
//! that, requests fail at once, until the port responds again.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use super::testimony::Testimony;
use crate::client::conn::is_timeout;
use crate::config::Address;

/// Enough for a member that is running, but has no connection to the others.
const SHORT_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Service {
    #[default]
    Clients,
    Admin,
}

/// What the membership says about a member.
#[derive(Debug, Clone)]
pub(super) struct Listed {
    pub id: i64,
    pub host: String,
    pub is_voter: bool,
    pub client: Option<Address>,
}

#[derive(Debug, Default)]
struct Port {
    service: Service,
    /// The id that its server has reported.
    id: Option<i64>,
    pending: usize,
    silent_since: Option<Instant>,
    has_responded: bool,
    failure: Option<(ErrorKind, String)>,
    testimony: Testimony,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    timeout: Duration,
    ports: BTreeMap<Address, Port>,
    pub members: Vec<Listed>,
    /// If set, the command needs only the leader and the members with this low byte in their id.
    pub needed: Option<i64>,
}

impl Ledger {
    pub fn new(timeout: Duration) -> Self {
        Self { timeout, ..Self::default() }
    }

    fn port(&mut self, address: &Address) -> &mut Port {
        self.ports.entry(address.clone()).or_default()
    }

    pub fn begin(&mut self, address: &Address, service: Service, now: Instant) {
        let port = self.port(address);
        port.service = service;
        port.pending += 1;
        port.silent_since.get_or_insert(now);
    }

    /// An error that has cost no time, such as a refused connection, is not remembered.
    pub fn end(&mut self, address: &Address, error: Option<&io::Error>, now: Instant) {
        let is_late = self.silence(address, now) >= SHORT_WAIT;
        let no_response = self.no_response();
        let port = self.port(address);
        port.pending -= 1;
        port.has_responded |= error.is_none();
        port.failure = match error {
            Some(error) if is_timeout(error) => Some(no_response),
            Some(error) if is_late => Some((error.kind(), error.to_string())),
            _ => None,
        };
        port.silent_since = port.silent_since.filter(|_| port.failure.is_some());
        if error.is_some() {
            port.testimony = Testimony::default();
        }
    }

    pub fn identify(&mut self, address: &Address, id: i64) {
        self.port(address).id = Some(id);
    }

    pub fn testify(&mut self, address: &Address, testimony: Testimony) {
        self.port(address).testimony = testimony;
    }

    pub fn is_idle(&self, address: &Address) -> bool {
        self.ports.get(address).is_none_or(|port| port.pending == 0)
    }

    pub fn silence(&self, address: &Address, now: Instant) -> Duration {
        let since = self.ports.get(address).and_then(|port| port.silent_since);
        since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }

    /// Fails if the port is no longer worth waiting for.
    pub fn review(&mut self, address: &Address, now: Instant) -> io::Result<()> {
        if self.port(address).failure.is_none() {
            self.port(address).failure = self.reason_to_give_up(address, now);
        }
        let failure = self.port(address).failure.clone();
        failure.map_or(Ok(()), |(kind, text)| Err(io::Error::new(kind, text)))
    }

    fn no_response(&self) -> (ErrorKind, String) {
        (ErrorKind::TimedOut, format!("no response within {} s", self.timeout.as_secs_f64()))
    }

    fn reason_to_give_up(&self, address: &Address, now: Instant) -> Option<(ErrorKind, String)> {
        let silence = self.silence(address, now);
        if silence >= self.timeout {
            return Some(self.no_response());
        }
        let owners = self.possible_owners(address);
        if silence < SHORT_WAIT || owners.is_empty() {
            return None;
        }
        let is_spare = |it: &Listed| !self.ports[address].has_responded && self.is_spare(it, now);
        let reason = if owners.iter().all(|it| self.is_down(it, now)) {
            "no response, and the other members report it as down"
        } else if owners.iter().all(|it| is_spare(it) || self.is_down(it, now)) {
            "no response yet, and this command does not need it"
        } else {
            return None;
        };
        Some((ErrorKind::TimedOut, reason.to_owned()))
    }

    /// The member that the port is known to belong to.
    pub fn owner(&self, address: &Address) -> Option<&Listed> {
        if let Some(id) = self.ports.get(address).and_then(|port| port.id) {
            return self.members.iter().find(|it| it.id == id);
        }
        let mut on_host =
            self.members.iter().filter(|it| it.host.eq_ignore_ascii_case(&address.host));
        let alone = on_host.next().filter(|_| on_host.next().is_none());
        self.members.iter().find(|it| it.client.as_ref() == Some(address)).or(alone)
    }

    /// A port that has never responded may belong to any member that was not found elsewhere.
    fn possible_owners(&self, address: &Address) -> Vec<&Listed> {
        let own = &self.ports[address];
        let owner = self.owner(address);
        if owner.is_some() || own.has_responded {
            return Vec::from_iter(owner);
        }
        let others = self.ports.iter().filter(|(_, it)| it.service == own.service);
        let responded = others.filter(|(_, port)| port.has_responded);
        let found: BTreeSet<_> = responded.filter_map(|(it, _)| Some(self.owner(it)?.id)).collect();
        self.members.iter().filter(|it| !found.contains(&it.id)).collect()
    }

    /// The reports of the members that still respond, with their ids.
    fn testimonies(&self, now: Instant) -> impl Iterator<Item = (i64, &Testimony)> {
        let ports = self.ports.iter().filter(move |(it, _)| self.silence(it, now) < SHORT_WAIT);
        ports.filter_map(|(address, port)| Some((self.owner(address)?.id, &port.testimony)))
    }

    fn is_spare(&self, member: &Listed, now: Instant) -> bool {
        self.needed.is_some_and(|needed| needed != member.id & 0xff)
            && self.testimonies(now).any(|(id, it)| it.is_leader && id != member.id)
    }

    fn is_down(&self, member: &Listed, now: Instant) -> bool {
        let others = || self.testimonies(now).filter(|(id, _)| *id != member.id);
        let leaders = || others().map(|(_, it)| it).filter(|it| it.is_leader);
        let followers = || others().filter(|(_, it)| it.is_follower);
        let is_member = |(id, host): &(i64, String)| {
            *id == member.id && host.eq_ignore_ascii_case(&member.host)
        };
        let names = |it: &Testimony| it.down.as_ref().map(|down| down.iter().any(is_member));
        if let Some(is_named) = leaders().filter_map(names).min() {
            return is_named;
        }
        // Java only counts its followers. If that many have responded, it has lost the rest.
        let responding = BTreeSet::from_iter(followers().map(|(id, _)| id)).len();
        match leaders().filter_map(|it| it.synced_followers).max() {
            Some(count) if member.is_voter => count <= responding,
            _ => followers().filter_map(|(_, it)| names(it)).min() == Some(true),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn address(id: i64) -> Address {
        Address::new(&format!("zoo{id}"), 2181)
    }

    /// Three members, of which 3 has not responded since `start`.
    fn ledger(start: Instant, reports: &[Testimony]) -> Ledger {
        let member = |id| Listed { id, host: address(id).host, is_voter: true, client: None };
        let mut ledger = Ledger { members: [1, 2, 3].map(member).into(), ..Ledger::new(TIMEOUT) };
        ledger.begin(&address(3), Service::Clients, start);
        for (id, report) in (1..).zip(reports) {
            ledger.testify(&address(id), report.clone());
        }
        ledger
    }

    fn report(is_leader: bool, down: Option<&[i64]>, synced_followers: Option<usize>) -> Testimony {
        let down = down.map(|ids| ids.iter().map(|id| (*id, address(*id).host)).collect());
        Testimony { is_leader, is_follower: !is_leader, down, synced_followers }
    }

    #[test]
    fn only_a_member_that_the_others_have_lost_gets_the_short_wait() {
        let start = Instant::now();
        for (reports, is_down) in [
            (vec![], false),
            (vec![report(true, Some(&[3]), None)], true),
            (vec![report(true, Some(&[]), None), report(false, Some(&[3]), None)], false),
            (vec![report(false, Some(&[3]), None)], true),
            (vec![report(true, None, Some(1)), report(false, None, None)], true),
            (vec![report(true, None, Some(2)), report(false, None, None)], false),
            (vec![report(true, None, Some(1))], false),
        ] {
            let mut ledger = ledger(start, &reports);
            let waits = [SHORT_WAIT / 2, SHORT_WAIT, TIMEOUT];
            let ends = waits.map(|it| ledger.review(&address(3), start + it).is_err());
            assert_eq!(ends, [false, is_down, true], "{reports:?}");
        }
    }

    #[test]
    fn a_member_that_is_not_needed_gets_the_short_wait() {
        let start = Instant::now();
        for needed in [2, 3] {
            let mut ledger = ledger(start, &[report(true, Some(&[]), None)]);
            ledger.needed = Some(needed);
            assert_eq!(ledger.review(&address(3), start + SHORT_WAIT).is_ok(), needed == 3);
        }
    }

    #[test]
    fn a_failed_port_is_not_waited_for_until_it_responds() {
        let (start, port) = (Instant::now(), address(3));
        let (mut ledger, later) = (ledger(start, &[]), start + 3 * SHORT_WAIT);
        ledger.end(&port, Some(&ErrorKind::HostUnreachable.into()), later);
        ledger.begin(&port, Service::Clients, later);
        assert_eq!(ledger.review(&port, later).unwrap_err().kind(), ErrorKind::HostUnreachable);
        ledger.end(&port, None, later);
        assert!(ledger.review(&port, later + TIMEOUT).is_ok());
    }
}
