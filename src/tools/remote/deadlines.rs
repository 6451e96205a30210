//! Decides how long a command waits for each port. Pure.
//!
//! A port has one `--timeout`, counted from its first unanswered request. Once a quorum of the
//! members has responded, one that has not is given up after [`STALL_TIMEOUT`] without progress.
//! Requests to a port that was given up fail at once, until it responds again.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use crate::client::conn::is_timeout;
use crate::client::diagnosis::NoResponse;
use crate::client::security::Step;
use crate::config::Address;
use crate::quorum::QuorumVerifier;

/// Enough for a round trip to any site, or for one lost packet.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// An error that comes sooner, such as a refused connection, is cheap to get again.
const LATE_ERROR: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
enum Failure {
    NoResponse(NoResponse),
    Other(ErrorKind, String),
}

/// The time since a port's first unanswered request.
#[derive(Debug, Clone, Copy)]
struct Wait {
    started: Instant,
    progressed: Instant,
    is_resolving: bool,
}

#[derive(Debug, Default)]
struct Port {
    pending: usize,
    wait: Option<Wait>,
    has_responded: bool,
    failure: Option<Failure>,
}

#[derive(Debug, Default)]
pub(super) struct Deadlines {
    timeout: Duration,
    ports: BTreeMap<Address, Port>,
    /// The server id of each port for which it is known.
    owners: BTreeMap<Address, i64>,
    members: Vec<i64>,
    verifier: Option<QuorumVerifier>,
    /// Since when a quorum has responded. Members that are equally slow thus get the same time.
    quorum_since: Option<Instant>,
}

impl Deadlines {
    pub fn new(timeout: Duration) -> Self {
        Self { timeout, ..Self::default() }
    }

    pub fn set_members(&mut self, members: Vec<i64>, verifier: QuorumVerifier) {
        self.members = members;
        self.verifier = Some(verifier);
    }

    pub fn set_owner(&mut self, address: &Address, id: i64) {
        self.owners.insert(address.clone(), id);
    }

    pub fn owner(&self, address: &Address) -> Option<i64> {
        self.owners.get(address).copied()
    }

    fn port(&mut self, address: &Address) -> &mut Port {
        self.ports.entry(address.clone()).or_default()
    }

    pub fn begin(&mut self, address: &Address, now: Instant) {
        let port = self.port(address);
        port.pending += 1;
        port.wait.get_or_insert(Wait { started: now, progressed: now, is_resolving: false });
    }

    pub fn step(&mut self, address: &Address, step: Step, now: Instant) {
        if let Some(wait) = &mut self.port(address).wait {
            wait.progressed = now;
            wait.is_resolving = step == Step::Resolving;
        }
    }

    pub fn end(&mut self, address: &Address, error: Option<&io::Error>, now: Instant) {
        let waited = self.waited(address, now);
        let timed_out = NoResponse::Timeout(self.timeout);
        let port = self.port(address);
        let is_resolving = port.wait.is_some_and(|wait| wait.is_resolving);
        port.pending -= 1;
        port.has_responded = error.is_none();
        port.failure = match error {
            Some(_) if is_resolving && waited >= LATE_ERROR => {
                Some(Failure::NoResponse(NoResponse::Dns(address.host.clone(), waited)))
            }
            Some(error) if is_timeout(error) => Some(Failure::NoResponse(timed_out)),
            Some(error) if waited >= LATE_ERROR => {
                Some(Failure::Other(error.kind(), error.to_string()))
            }
            _ => None,
        };
        if port.failure.is_none() {
            port.wait = None;
        }
    }

    pub fn is_idle(&self, address: &Address) -> bool {
        self.ports.get(address).is_none_or(|port| port.pending == 0)
    }

    pub fn is_contacted(&self, address: &Address) -> bool {
        self.ports.contains_key(address)
    }

    pub fn waited(&self, address: &Address, now: Instant) -> Duration {
        let wait = self.ports.get(address).and_then(|port| port.wait);
        wait.map_or(Duration::ZERO, |wait| now.saturating_duration_since(wait.started))
    }

    /// Fails if the port is no longer worth waiting for.
    pub fn check(&mut self, address: &Address, now: Instant) -> io::Result<()> {
        let has_quorum =
            self.verifier.as_ref().is_some_and(|it| it.is_quorum(|id| self.has_responded(id)));
        self.quorum_since = has_quorum.then(|| self.quorum_since.unwrap_or(now));
        if self.port(address).failure.is_none() {
            self.port(address).failure = self.expiry(address, now).map(Failure::NoResponse);
        }
        match self.port(address).failure.clone() {
            None => Ok(()),
            Some(Failure::NoResponse(cause)) => Err(cause.into()),
            Some(Failure::Other(kind, text)) => Err(io::Error::new(kind, text)),
        }
    }

    fn expiry(&self, address: &Address, now: Instant) -> Option<NoResponse> {
        let wait = self.ports.get(address)?.wait?;
        let waited = self.waited(address, now);
        let stalled_since = self.quorum_since.map(|since| since.max(wait.progressed));
        let has_stalled = stalled_since.is_some_and(|since| now >= since + STALL_TIMEOUT);
        let cause = if waited >= self.timeout {
            NoResponse::Timeout(self.timeout)
        } else if has_stalled && self.may_be_down(address) {
            NoResponse::Stall(STALL_TIMEOUT)
        } else {
            return None;
        };
        if wait.is_resolving {
            return Some(NoResponse::Dns(address.host.clone(), waited));
        }
        Some(cause)
    }

    /// A member that has responded on any port is running, and may need time for a large request.
    fn may_be_down(&self, address: &Address) -> bool {
        match self.owner(address) {
            Some(id) => !self.has_responded(id),
            None if self.ports[address].has_responded => false,
            None => self.members.iter().any(|id| !self.has_responded(*id)),
        }
    }

    fn has_responded(&self, id: i64) -> bool {
        let mut own = self.ports.iter().filter(|(address, _)| self.owner(address) == Some(id));
        own.any(|(_, port)| port.has_responded)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::config::QuorumConfig;

    const TIMEOUT: Duration = Duration::from_secs(10);
    const SECOND: Duration = Duration::from_secs(1);

    fn address(id: i64) -> Address {
        Address::new(&format!("zoo{id}"), 2181)
    }

    /// Three voters and an observer, which are all asked at `start`.
    fn deadlines(start: Instant, responding: &[i64]) -> Deadlines {
        let lines = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nserver.4=d:1:2:observer";
        let verifier = QuorumVerifier::new(Arc::new(QuorumConfig::parse(lines, false).unwrap()));
        let mut deadlines = Deadlines::new(TIMEOUT);
        deadlines.set_members(vec![1, 2, 3, 4], verifier);
        for id in 1..=4 {
            deadlines.set_owner(&address(id), id);
            deadlines.begin(&address(id), start);
        }
        for id in responding {
            deadlines.end(&address(*id), None, start);
        }
        deadlines
    }

    /// The second in which the port is given up, and why.
    fn expiry(deadlines: &mut Deadlines, port: &Address, start: Instant) -> (u32, String) {
        let check = |n| Some((n, deadlines.check(port, start + n * SECOND).err()?.to_string()));
        (0..20).find_map(check).unwrap()
    }

    #[test]
    fn a_silent_member_is_given_up_early_only_if_a_quorum_has_responded() {
        let start = Instant::now();
        let given_up = |responding| expiry(&mut deadlines(start, responding), &address(3), start);
        assert_eq!(given_up(&[1, 2]), (2, "no response for 2 s".to_owned()));
        assert_eq!(given_up(&[1, 4]), (10, "no response within 10 s".to_owned()));
    }

    #[test]
    fn progress_and_a_late_quorum_extend_the_wait() {
        let start = Instant::now();
        let mut distant = deadlines(start, &[1, 2]);
        distant.step(&address(3), Step::Connected, start + SECOND);
        assert_eq!(expiry(&mut distant, &address(3), start).0, 3);

        let mut all_slow = deadlines(start, &[1]);
        all_slow.end(&address(2), None, start + 5 * SECOND);
        assert_eq!(expiry(&mut all_slow, &address(3), start + 5 * SECOND).0, 2);
    }

    #[test]
    fn a_member_that_has_responded_on_another_port_gets_the_whole_timeout() {
        let start = Instant::now();
        let admin = Address::new("zoo3", 8080);
        for (owner, responding, seconds) in
            [(Some(3), &[1, 2, 3][..], 10), (None, &[1, 2, 3, 4], 10), (None, &[1, 2, 3], 2)]
        {
            let mut deadlines = deadlines(start, responding);
            if let Some(id) = owner {
                deadlines.set_owner(&admin, id);
            }
            deadlines.begin(&admin, start);
            assert_eq!(expiry(&mut deadlines, &admin, start).0, seconds, "{responding:?}");
        }
    }

    #[test]
    fn a_lookup_that_hangs_or_fails_late_is_named() {
        let start = Instant::now();
        let mut deadlines = deadlines(start, &[]);
        deadlines.step(&address(2), Step::Resolving, start);
        deadlines.step(&address(3), Step::Resolving, start);
        deadlines.end(&address(2), Some(&ErrorKind::Other.into()), start + 5 * SECOND);
        assert_eq!(expiry(&mut deadlines, &address(2), start).1, "cannot resolve zoo2 within 5 s");
        assert_eq!(expiry(&mut deadlines, &address(3), start).1, "cannot resolve zoo3 within 10 s");
    }

    #[test]
    fn a_failed_port_is_not_waited_for_until_it_responds() {
        let start = Instant::now();
        let port = address(3);
        let later = start + 3 * SECOND;
        let mut deadlines = deadlines(start, &[]);
        deadlines.end(&port, Some(&ErrorKind::HostUnreachable.into()), later);
        deadlines.begin(&port, later);
        assert_eq!(deadlines.check(&port, later).unwrap_err().kind(), ErrorKind::HostUnreachable);
        deadlines.end(&port, None, later);
        assert!(deadlines.check(&port, later + TIMEOUT).is_ok());
    }
}
