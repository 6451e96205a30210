//! When this server was last in contact with each other member. The replica forgets that when a
//! link closes, so the health thread and the web page sample it.

use std::collections::BTreeMap;

use crate::replica::ReplicaReport;

/// By server ID, in ms of the replica's clock.
#[derive(Debug, Default, Clone)]
pub(super) struct LastSeen(BTreeMap<i64, i64>);

impl LastSeen {
    pub fn record(&mut self, node: &ReplicaReport, now: i64) {
        let Some(membership) = &node.membership else { return };
        // A leader goes by its links, since the election connection of a frozen voter stays open.
        if node.learners.is_none() {
            let connected = membership.participants().filter(|it| !node.is_silent(it.id));
            self.0.extend(connected.map(|server| (server.id, now)));
        }
        self.0.extend(node.contacts.iter().map(|contact| (contact.sid, contact.heard)));
        self.0.retain(|id, _| membership.servers.contains_key(id));
    }

    pub fn get(&self, id: i64) -> Option<i64> {
        self.0.get(&id).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::QuorumConfig;
    use crate::quorum::leader::Contact;

    #[test]
    fn the_time_stands_still_once_contact_is_lost() {
        let servers = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2";
        let membership = Some(QuorumConfig::parse(servers, false).unwrap().into());
        let follower = ReplicaReport { membership, ..ReplicaReport::default() };
        let leader = ReplicaReport { learners: Some(Default::default()), ..follower.clone() };
        let contacts = vec![Contact { sid: 2, is_synced: true, log: None, heard: 25 }];
        let mut seen = LastSeen::default();
        seen.record(&follower, 10);
        seen.record(&ReplicaReport { unreachable: vec![(1, None)], ..follower }, 20);
        seen.record(&ReplicaReport { contacts, ..leader.clone() }, 30);
        seen.record(&leader, 40);
        assert_eq!([1, 2, 4].map(|id| seen.get(id)), [Some(10), Some(25), None]);
    }
}
