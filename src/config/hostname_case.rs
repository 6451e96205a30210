//! Hostnames are case-insensitive, but a configuration keeps the operator's spelling, and `==`
//! compares that.

use super::address::Address;
use super::membership::{PeerAddress, QuorumConfig, ServerSpec};

pub(crate) trait Hostnames: Clone + PartialEq {
    fn make_lowercase(&mut self);

    /// Whether the two are equal apart from the case of hostnames.
    fn same_as(&self, other: &Self) -> bool {
        let mut both = [self.clone(), other.clone()];
        both.iter_mut().for_each(Self::make_lowercase);
        both[0] == both[1]
    }

    fn is_among(&self, others: &[Self]) -> bool {
        others.iter().any(|other| self.same_as(other))
    }
}

impl Hostnames for Address {
    fn make_lowercase(&mut self) {
        self.host.make_ascii_lowercase();
    }
}

impl Hostnames for PeerAddress {
    fn make_lowercase(&mut self) {
        self.host.make_ascii_lowercase();
    }
}

impl Hostnames for ServerSpec {
    fn make_lowercase(&mut self) {
        self.addresses.make_lowercase();
        self.client.make_lowercase();
        self.secure_client.make_lowercase();
    }
}

impl Hostnames for QuorumConfig {
    fn make_lowercase(&mut self) {
        self.servers.values_mut().for_each(ServerSpec::make_lowercase);
    }
}

impl<T: Hostnames> Hostnames for Vec<T> {
    fn make_lowercase(&mut self) {
        self.iter_mut().for_each(T::make_lowercase);
    }
}

impl<T: Hostnames> Hostnames for Option<T> {
    fn make_lowercase(&mut self) {
        self.iter_mut().for_each(T::make_lowercase);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_case_of_hostnames_is_ignored() {
        let config = |line| QuorumConfig::parse(&format!("server.1={line}"), false).unwrap();
        for (line, is_same) in
            [("ZK:1:2;Zk:3", true), ("zk:1:4;zk:3", false), ("zk:1:2;other:3", false)]
        {
            assert_eq!(config("zk:1:2;zk:3").same_as(&config(line)), is_same, "{line}");
        }
    }
}
