//! The hostname verification of `tls.rs`, as peers would apply it to this server's certificate.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::source_ip;
use crate::config::{Address, Config, ServerSpec};
use crate::tls::member::OwnNames;
use crate::transport::dns;

/// The names that follow from the server lines.
#[derive(Debug)]
pub(super) struct ListedNames {
    own_id: Option<i64>,
    reverse_lookup: Option<bool>,
    /// Each address of each member, with its ID.
    members: Mutex<Vec<(i64, Address)>>,
}

impl ListedNames {
    pub fn new(config: &Config, reverse_lookup: Option<bool>) -> Self {
        let names = Self { own_id: config.server_id, reverse_lookup, members: Mutex::default() };
        names.set_members(config.quorum.servers.values());
        names
    }

    pub fn set_members<'a>(&self, members: impl Iterator<Item = &'a ServerSpec>) {
        let addresses = |it: &'a ServerSpec| it.addresses.iter().map(|own| (it.id, own.election()));
        *self.lock() = members.flat_map(addresses).collect();
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(i64, Address)>> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `always_looks_up`: reverse DNS counts even if the server's line has a hostname.
    fn has_own(&self, matches: &dyn Fn(&str) -> bool, always_looks_up: bool) -> bool {
        let mut own = self.lock().clone();
        own.retain(|(id, _)| Some(*id) == self.own_id);
        // Without a host in its own line, a server cannot know what the others call it.
        if own.is_empty() || own.iter().any(|(_, it)| it.is_wildcard() || matches(&it.host)) {
            return true;
        }
        own.into_iter().any(|(_, address)| {
            let is_ip = address.host.parse::<IpAddr>().is_ok();
            let looks_up = always_looks_up || is_ip && self.reverse_lookup != Some(false);
            resolve(address).any(|found| has_address(matches, found.ip(), looks_up))
        })
    }

    /// The addresses from which this server connects to its peers, which need not be those in its
    /// line. Empty if that line has none of this host's, because peers then see another, as with
    /// NAT. A wildcard counts as this host's only `with_wildcard`.
    fn sources(&self, with_wildcard: bool) -> Vec<IpAddr> {
        let (own, peers): (Vec<_>, Vec<_>) =
            self.lock().iter().cloned().partition(|(id, _)| Some(*id) == self.own_id);
        let is_local = |ip: IpAddr| {
            (with_wildcard || !ip.is_unspecified()) && UdpSocket::bind((ip, 0)).is_ok()
        };
        if !own.into_iter().flat_map(|(_, own)| resolve(own)).any(|found| is_local(found.ip())) {
            return Vec::new();
        }
        let source = |(_, peer)| resolve(peer).find_map(|found| source_ip(found).ok());
        peers.into_iter().filter_map(source).collect()
    }

    fn is_listed(&self, ip: IpAddr) -> bool {
        self.lock().iter().any(|(_, address)| address.host.parse() == Ok(ip))
    }
}

fn resolve(address: Address) -> impl Iterator<Item = SocketAddr> {
    dns::promptly(move || dns::resolve(&address)).into_iter().flatten()
}

/// Whether `ip` matches or, with `looks_up`, its reverse DNS name does.
fn has_address(matches: &dyn Fn(&str) -> bool, ip: IpAddr, looks_up: bool) -> bool {
    let name = || dns::promptly(move || dns::name_of_server(ip)).flatten();
    matches(&ip.to_string()) || looks_up && name().is_some_and(|name| matches(&name))
}

impl OwnNames for ListedNames {
    fn as_server(&self, matches: &dyn Fn(&str) -> bool) -> bool {
        self.has_own(matches, false)
    }

    fn as_client(&self, matches: &dyn Fn(&str) -> bool, is_separate: bool) -> bool {
        if self.lock().iter().any(|(_, address)| matches(&address.host)) {
            return true;
        }
        // With a wildcard, the peers' checks verify the certificate of the election port.
        let sources = self.sources(is_separate);
        if sources.is_empty() {
            return self.has_own(matches, self.reverse_lookup == Some(true));
        }
        let looks_up = |ip| self.reverse_lookup.unwrap_or_else(|| self.is_listed(ip));
        sources.into_iter().all(|ip| has_address(matches, ip, looks_up(ip)))
    }

    fn may_include(&self, host: &str, is_shared: bool) -> bool {
        let members = self.lock();
        let mut peers = members.iter().filter(|(id, _)| Some(*id) != self.own_id);
        if is_loopback(host) {
            return peers.any(|(_, at)| is_loopback(&at.host));
        }
        // A shared name is one for clients, unless members have it with different ports.
        !is_shared || peers.any(|(_, at)| at.host.eq_ignore_ascii_case(host))
    }

    fn has_wildcard(&self) -> bool {
        self.lock().iter().any(|(id, address)| Some(*id) == self.own_id && address.is_wildcard())
    }

    fn has_peers(&self) -> bool {
        self.lock().iter().any(|(id, _)| Some(*id) != self.own_id)
    }
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_peers_on_the_same_host_can_know_a_member_by_a_loopback_name() {
        for (peer, expected) in [("zoo2", false), ("127.0.0.2", true)] {
            let members = vec![(1, Address::new("localhost", 1)), (2, Address::new(peer, 1))];
            let names =
                ListedNames { own_id: Some(1), reverse_lookup: None, members: members.into() };
            let included = ["localhost", "::1"].map(|host| names.may_include(host, false));
            assert_eq!(included, [expected; 2]);
        }
    }

    #[test]
    fn a_certificate_without_a_members_host_needs_the_source_address() {
        // Linux connects from 127.0.0.1 to every loopback address.
        let members = vec![(1, Address::new("127.0.0.2", 1)), (2, Address::new("127.0.0.3", 1))];
        let names = ListedNames { own_id: Some(1), reverse_lookup: None, members: members.into() };
        let accepted = ["127.0.0.1", "127.0.0.2", "127.0.0.4"];
        let accepted = accepted.map(|name| names.as_client(&|host| host == name, false));
        assert_eq!(accepted, [true, true, false]);
    }

    #[test]
    fn with_a_wildcard_only_a_separate_client_certificate_needs_the_source_address() {
        let members = vec![(1, Address::new("0.0.0.0", 1)), (2, Address::new("127.0.0.3", 1))];
        let names = ListedNames { own_id: Some(1), reverse_lookup: None, members: members.into() };
        let accepted = [("service", false), ("service", true), ("127.0.0.1", true)]
            .map(|(name, is_separate)| names.as_client(&|host| host == name, is_separate));
        assert_eq!(accepted, [true, false, true]);
    }

    #[test]
    fn a_name_that_a_peer_has_too_counts_only_if_it_is_a_peers_host() {
        let members = vec![(1, Address::new("10.0.0.1", 1)), (2, Address::new("nat.example", 2))];
        let names = ListedNames { own_id: Some(1), reverse_lookup: None, members: members.into() };
        assert!(names.may_include("public.example", false));
        assert!(!names.may_include("clients.example", true));
        assert!(names.may_include("nat.example", true));
    }
}
