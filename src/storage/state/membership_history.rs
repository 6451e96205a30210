//! The memberships that a server has had, as checksums. They tell configuration files that were
//! reset to an earlier state from files that the operator has edited.

use std::collections::BTreeSet;
use std::fmt::{self, Write};

use crate::config::QuorumConfig;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct MembershipHistory {
    /// The server whose initial server lines are among the checksums. Another server may use a copy
    /// of this directory, and the history then lacks that server's first membership.
    started_as: Option<i64>,
    checksums: BTreeSet<u32>,
}

impl MembershipHistory {
    pub fn add(&mut self, config: &QuorumConfig) {
        self.checksums.insert(checksum(&describe(config).to_ascii_lowercase()));
    }

    /// Records the server lines that this server starts with before any reconfiguration.
    pub fn add_start(&mut self, my_id: i64, config: &QuorumConfig) {
        self.started_as = Some(my_id);
        self.add(config);
    }

    /// Hostnames are case-insensitive, but 0.3.0 stored the checksum of their exact spelling.
    pub fn contains(&self, config: &QuorumConfig) -> bool {
        let text = describe(config);
        [text.to_ascii_lowercase(), text].iter().any(|it| self.checksums.contains(&checksum(it)))
    }

    /// Whether it has every membership to which this server's files can be reset.
    pub fn is_complete_for(&self, my_id: i64) -> bool {
        self.started_as == Some(my_id)
    }

    pub(in crate::storage) fn parse(text: &str) -> Option<Self> {
        let (id, checksums) = text.split_once(':')?;
        let started_as = if id.is_empty() { None } else { Some(id.parse().ok()?) };
        let checksums = checksums.split_terminator(',').map(|it| u32::from_str_radix(it, 16).ok());
        Some(Self { started_as, checksums: checksums.collect::<Option<_>>()? })
    }
}

impl fmt::Display for MembershipHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(id) = self.started_as {
            write!(f, "{id}")?;
        }
        let checksums: Vec<String> = self.checksums.iter().map(|it| format!("{it:x}")).collect();
        write!(f, ":{}", checksums.join(","))
    }
}

fn checksum(text: &str) -> u32 {
    crc32fast::hash(text.as_bytes())
}

/// What quorums and peer connections depend on. Its checksum is stored, so it must never change.
fn describe(config: &QuorumConfig) -> String {
    let mut text = String::new();
    for server in config.servers.values() {
        let _ = write!(text, "{} {}", server.id, server.role);
        for peer in &server.addresses {
            let _ = write!(text, " {} {} {}", peer.host, peer.quorum_port, peer.election_port);
        }
        if let Some(hierarchy) = &config.hierarchy {
            for values in [&hierarchy.group_of, &hierarchy.weight_of] {
                let _ = write!(text, " {}", values.get(&server.id).unwrap_or(&0));
            }
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Hostnames;

    #[test]
    fn the_case_of_a_hostname_is_no_edit() {
        let config = |host| QuorumConfig::parse(&format!("server.1={host}:1:2"), false).unwrap();
        let mut history = MembershipHistory::default();
        history.add(&config("Zoo"));
        assert_eq!(
            ["ZOO", "zoo", "zoo1"].map(|it| history.contains(&config(it))),
            [true, true, false]
        );
        assert!(config("Zoo").same_as(&config("zoo")));
    }

    #[test]
    fn the_checksum_of_an_exact_spelling_is_read_but_not_written() {
        let config = QuorumConfig::parse("server.1=Zoo:1:2", false).unwrap();
        let stored = |host| format!(":{:x}", checksum(&format!("1 participant {host} 1 2\n")));
        assert!(MembershipHistory::parse(&stored("Zoo")).unwrap().contains(&config));
        let mut history = MembershipHistory::default();
        history.add(&config);
        assert_eq!(history.to_string(), stored("zoo"));
    }

    #[test]
    fn the_stored_form_is_stable() {
        let config = QuorumConfig::parse("server.1=a:1:2;3\nserver.2=b:1:2:observer", false);
        let mut history = MembershipHistory::default();
        assert_eq!(MembershipHistory::parse(&history.to_string()).as_ref(), Some(&history));
        history.add_start(1, &config.unwrap());
        let expected = crc32fast::hash(b"1 participant a 1 2\n2 observer b 1 2\n");
        assert_eq!(history.to_string(), format!("1:{expected:x}"));
        assert_eq!(MembershipHistory::parse(&history.to_string()), Some(history));
        assert_eq!(MembershipHistory::parse("1:no"), None);
    }
}
