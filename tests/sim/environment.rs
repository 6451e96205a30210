//! The lasting properties of a history's network and disks. The default adds no delay.

use std::collections::{BTreeMap, BTreeSet};

use super::network::ordered;
use super::rng::Rng;
use super::world::{MS, SECOND, Time};

const MIN_RETRANSMISSION: Time = 200 * MS;

#[derive(Debug, Clone, Default)]
pub struct Environment {
    /// One-way, for each pair of servers.
    pub delays: BTreeMap<(usize, usize), Time>,
    /// Lost segments in 1,000.
    pub loss: u64,
    /// Bytes per second on the quorum links to a server, where that is limited.
    pub bandwidth: BTreeMap<usize, u64>,
    /// The same, from a server.
    pub uplinks: BTreeMap<usize, u64>,
    /// The server whose network loses every full segment, as an MTU black hole does.
    pub loses_large_packets: Option<usize>,
    pub fsync: Time,
    /// What each snapshot takes to arrive, as if the tree were large.
    pub snapshot_transfer: Time,
    /// What name lookups and authentication add to each quorum connection.
    pub lookup: Time,
    /// The round trips of the TCP, TLS and SASL handshakes.
    pub handshakes: u64,
    /// The server that rejects new connections on that port.
    pub closed_quorum_port: Option<usize>,
    /// The closed port is that of whichever server is elected, until a follower has given up on it.
    /// Two compared histories can elect different servers, and one may withdraw before it is tried.
    pub closes_elected_port: bool,
    pub closed_election_ports: BTreeSet<usize>,
    /// What the servers send is changed as in `java_leader.rs`.
    pub imitates_java: bool,
}

impl Environment {
    pub fn draw(servers: usize, rng: &mut Rng) -> Self {
        let longest = rng.pick(&[0, 0, 20, 150, 300]) * MS;
        let shortest = rng.pick(&[0, longest * 2 / 3]);
        let pairs = (0..servers).flat_map(|b| (0..b).map(move |a| (a, b)));
        Self {
            delays: pairs.map(|pair| (pair, rng.range(shortest, longest))).collect(),
            loss: rng.pick(&[0, 0, 0, 10]),
            fsync: rng.pick(&[0, 0, 0, 0, 50, 400, 1_000, 2_000]) * MS,
            lookup: rng.pick(&[0, 0, 0, 500, 3_000]) * MS,
            handshakes: rng.pick(&[1, 3, 5]),
            ..Self::default()
        }
    }

    pub fn delay(&self, a: usize, b: usize) -> Time {
        self.delays.get(&ordered(a, b)).copied().unwrap_or_default()
    }

    /// The delay of one message, which may need a retransmission.
    pub fn transit(&self, a: usize, b: usize, rng: &mut Rng) -> Time {
        let is_lost = self.loss > 0 && rng.chance(self.loss);
        if is_lost { 3 * self.delay(a, b) + MIN_RETRANSMISSION } else { self.delay(a, b) }
    }

    pub fn serialization(&self, from: usize, to: usize, bytes: usize) -> Time {
        let rates = self.bandwidth.get(&to).into_iter().chain(self.uplinks.get(&from));
        rates.min().map_or(0, |rate| bytes as u64 * SECOND / rate)
    }

    pub fn connection_setup(&self, a: usize, b: usize) -> Time {
        self.lookup + 2 * self.handshakes * self.delay(a, b)
    }

    /// What voting, connecting, discovery, synchronization and a first write take.
    pub fn election(&self) -> Time {
        let round_trip = 2 * self.delays.values().max().copied().unwrap_or_default();
        SECOND + self.lookup + (8 + self.handshakes) * round_trip + 8 * self.fsync
    }
}
