//! Finds the voters that could not lead because a firewall blocks their quorum port. Only a leader
//! listens there, so nothing else would notice before an election. The result is only reported.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use super::facts::AdminContext;
use crate::config::{Address, Config, PeerAddress};
use crate::peer::mesh;
use crate::quorum::JointVerifier;
use crate::replica::{Replica, ReplicaReport};
use crate::transport::dns;

const INTERVAL: Duration = Duration::from_secs(15);
/// Also the interval while a port fails.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Quorum addresses, by server ID.
type Ports = BTreeMap<i64, Vec<Address>>;

/// The text of the alert. `source` names the servers that have tried.
pub(crate) fn alert(source: &str, id: i64, address: &str) -> String {
    format!(
        "Quorum port blocked: {source} cannot connect to {address}, so server {id} could not \
         replace the leader. Open that port to all members in the firewall"
    )
}

/// Starts the thread that tests the ports. It runs until the process exits.
pub(super) fn start(context: Arc<AdminContext>) -> io::Result<()> {
    let run = move || {
        // A voter whose election connection outlasts this has not simply vanished.
        let proof = mesh::loss_detection_time(&context.config);
        let mut failures = Failures::default();
        let mut next = Instant::now() + INTERVAL;
        loop {
            thread::sleep(next.saturating_duration_since(Instant::now()));
            let now = Instant::now();
            let report = context.status.inspect(Replica::report).unwrap_or_default();
            let ports = ports_to_test(&context.config, &report);
            context.history().blocked_ports = failures.lasting(&ports, proof, now);
            let had_failures = !failures.since.is_empty();
            failures.record(failing(&ports), now);
            let is_urgent = had_failures || !failures.since.is_empty();
            next = now + if is_urgent { CONNECT_TIMEOUT } else { INTERVAL };
        }
    };
    thread::Builder::new().name("quorum-ports".into()).spawn(run).map(drop)
}

/// Of the possible successors with an election connection. A server that listens on its port is
/// left out, because it would log each connection.
fn ports_to_test(config: &Config, report: &ReplicaReport) -> Ports {
    let (Some(membership), Some(leader)) = (&report.membership, report.leader) else {
        return Ports::new();
    };
    let (own, others): (Vec<_>, Vec<_>) =
        membership.participants().partition(|voter| Some(voter.id) == config.server_id);
    if own.is_empty() {
        return Ports::new();
    }
    let verifier = JointVerifier::new(Arc::clone(membership), None);
    let serves_observers =
        |it: &PeerAddress| i32::from(it.quorum_port) == config.observer_master_port;
    others
        .into_iter()
        .filter(|it| it.id != leader && verifier.may_lead(it.id) && !report.is_silent(it.id))
        .filter(|it| !it.addresses.iter().any(serves_observers))
        .map(|it| (it.id, it.addresses.iter().map(PeerAddress::quorum).collect()))
        .collect()
}

/// The voters that are blocked at all their addresses. An unknown name is no sign of a firewall.
fn failing(ports: &Ports) -> Vec<i64> {
    let fails = |addresses: &[Address]| {
        let resolved = Vec::from_iter(addresses.iter().flat_map(dns::resolve).flatten());
        !resolved.is_empty() && resolved.iter().all(is_blocked)
    };
    thread::scope(|scope| {
        let mut tests = Vec::new();
        for (id, addresses) in ports {
            let thread = thread::Builder::new().name("connect".into());
            tests.extend(thread.spawn_scoped(scope, move || fails(addresses).then_some(*id)));
        }
        tests.into_iter().filter_map(|test| test.join().ok()?).collect()
    })
}

/// A follower refuses the connection, and a proxy in front of it accepts.
fn is_blocked(address: &SocketAddr) -> bool {
    use ErrorKind::{HostUnreachable, NetworkUnreachable, PermissionDenied, TimedOut};
    TcpStream::connect_timeout(address, CONNECT_TIMEOUT).is_err_and(|error| {
        matches!(error.kind(), TimedOut | HostUnreachable | NetworkUnreachable | PermissionDenied)
    })
}

#[derive(Default)]
struct Failures {
    /// For each voter, the start of its unbroken series of failed tests.
    since: BTreeMap<i64, Instant>,
}

impl Failures {
    fn record(&mut self, failing: Vec<i64>, now: Instant) {
        let since = |id| (id, self.since.get(&id).copied().unwrap_or(now));
        self.since = failing.into_iter().map(since).collect();
    }

    /// The first address of each of `ports` that has failed for `time`.
    fn lasting(&self, ports: &Ports, time: Duration, now: Instant) -> BTreeMap<i64, Address> {
        let lasting = self.since.iter().filter(|(_, since)| now - **since >= time);
        lasting.filter_map(|(id, _)| Some((*id, ports.get(id)?.first()?.clone()))).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::config::QuorumConfig;
    use crate::config::launch::CommandLine;
    use crate::config::load::config_read_by;

    #[test]
    fn only_a_voter_tests_and_only_reachable_successors() {
        let words =
            CommandLine { rest: vec!["2181".into(), "/d".into()], ..CommandLine::default() };
        let mut config = config_read_by(&words, &|_| Err(ErrorKind::NotFound.into())).unwrap();
        config.observer_master_port = 6;
        let voters: String = (1..=6).map(|id| format!("server.{id}=h:{id}:1{id}\n")).collect();
        let lines = voters + "server.7=h:7:17:observer\ngroup.1=1:2:3:4:5:6\nweight.5=0";
        let report = ReplicaReport {
            membership: Some(QuorumConfig::parse(&lines, false).unwrap().into()),
            leader: Some(2),
            unreachable: vec![(3, None)],
            ..ReplicaReport::default()
        };
        for (id, expected) in [(1, &[4][..]), (2, &[1, 4]), (7, &[])] {
            config.server_id = Some(id);
            assert_eq!(Vec::from_iter(ports_to_test(&config, &report).into_keys()), expected);
        }
    }

    #[test]
    fn only_an_unbroken_series_of_a_reachable_voter_is_reported() {
        let start = Instant::now();
        let time = Duration::from_secs(70);
        let mut failures = Failures::default();
        failures.record(vec![1, 2, 3], start);
        failures.record(vec![1, 3], start + time / 3);
        failures.record(vec![1, 2, 3], start + time / 2);
        let ports = Ports::from([1, 2].map(|id| (id, vec![Address::new("h", 1)])));
        assert!(failures.lasting(&ports, time, start + time / 2).is_empty());
        assert_eq!(Vec::from_iter(failures.lasting(&ports, time, start + time).into_keys()), [1]);
    }

    #[test]
    fn a_connection_a_refusal_and_an_unknown_name_are_no_failure() {
        let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = proxy.local_addr().unwrap().port();
        // The resolver rejects an overlong label without sending a query.
        for host in ["127.0.0.1", "127.0.0.2", &"x".repeat(64)] {
            assert!(failing(&[(1, vec![Address::new(host, port)])].into()).is_empty(), "{host}");
        }
    }
}
