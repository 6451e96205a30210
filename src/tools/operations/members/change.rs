//! Computes a new membership, and checks that it is safe. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::refusal::Refusal;
use crate::config::{Address, Hostnames, PeerRole, QuorumConfig, ServerSpec};
use crate::quorum::QuorumVerifier;

/// Sessions carry the id in one byte, and 255 is reserved for TTL znodes.
pub const MAX_ID: i64 = 254;

/// The id for a new server: above all that were ever used, or else the lowest that never was.
pub fn next_id(used: &BTreeSet<i64>) -> Result<i64, Refusal> {
    let highest = used.range(1..=MAX_ID).next_back().copied().unwrap_or(0);
    (highest + 1..=MAX_ID).chain(1..highest).find(|id| !used.contains(id)).ok_or(Refusal::NoFreeId)
}

/// The membership with `server`, which as a voter joins `group`.
pub fn with(
    current: &QuorumConfig,
    server: &ServerSpec,
    group: Option<i64>,
) -> Result<QuorumConfig, Refusal> {
    if current.servers.contains_key(&server.id) {
        return Err(Refusal::IdInUse(server.id));
    }
    for member in current.servers.values() {
        let theirs = peer_addresses(member);
        if let Some(address) = peer_addresses(server).into_iter().find(|it| it.is_among(&theirs)) {
            return Err(Refusal::AddressInUse { id: member.id, address });
        }
    }
    let mut next = current.clone();
    next.servers.insert(server.id, server.clone());
    match (next.hierarchy.as_mut().filter(|_| server.role == PeerRole::Participant), group) {
        (Some(hierarchy), Some(group)) => {
            hierarchy.group_of.insert(server.id, group);
            hierarchy.weight_of.insert(server.id, 1);
        }
        (Some(_), None) => return Err(Refusal::GroupRequired),
        (None, Some(_)) => return Err(Refusal::NoGroups),
        (None, None) => {}
    }
    Ok(next)
}

/// The membership without the `leaving` servers, given the members that are `up`.
pub fn without(
    current: &QuorumConfig,
    leaving: &BTreeSet<i64>,
    up: &BTreeSet<i64>,
) -> Result<QuorumConfig, Refusal> {
    let mut next = current.clone();
    next.servers.retain(|id, _| !leaving.contains(id));
    if let Some(hierarchy) = &mut next.hierarchy {
        hierarchy.group_of.retain(|id, _| !leaving.contains(id));
        hierarchy.weight_of.retain(|id, _| !leaving.contains(id));
    }
    let verifier = QuorumVerifier::new(Arc::new(next.clone()));
    if !verifier.is_quorum(|_| true) {
        return Err(Refusal::TooFewVoters);
    }
    check_quorum(&next, up)?;
    Ok(next)
}

/// Refuses unless the members that are `up` are a quorum.
pub fn check_quorum(config: &QuorumConfig, up: &BTreeSet<i64>) -> Result<(), Refusal> {
    let verifier = QuorumVerifier::new(Arc::new(config.clone()));
    if verifier.is_quorum(|voter| up.contains(&voter)) {
        return Ok(());
    }
    Err(Refusal::WouldLoseQuorum {
        down: verifier.voters().filter(|id| !up.contains(id)).collect(),
    })
}

fn peer_addresses(server: &ServerSpec) -> Vec<Address> {
    server.addresses.iter().flat_map(|it| [it.quorum(), it.election()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(more: &str) -> QuorumConfig {
        let text = format!("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n{more}");
        QuorumConfig::parse(&text, false).unwrap()
    }

    fn server(id: i64, line: &str) -> ServerSpec {
        ServerSpec::parse(id, line, false).unwrap()
    }

    #[test]
    fn an_id_is_never_used_twice() {
        assert_eq!(next_id(&[1, 3].into()), Ok(4));
        assert_eq!(next_id(&[-1, 1, 254, 1000].into()), Ok(2));
        assert_eq!(next_id(&(1..=254).collect()), Err(Refusal::NoFreeId));
    }

    #[test]
    fn a_new_server_needs_its_own_id_and_address() {
        let current = config("");
        assert_eq!(with(&current, &server(3, "d:1:2"), None), Err(Refusal::IdInUse(3)));
        let taken = Refusal::AddressInUse { id: 2, address: Address::new("b", 2) };
        assert_eq!(with(&current, &server(4, "b:2:3"), None), Err(taken));
        assert_eq!(with(&current, &server(4, "d:1:2"), None), Ok(config("server.4=d:1:2")));
    }

    #[test]
    fn groups_follow_the_membership() {
        let (three, four) = (config("group.1=1:2:3"), config("server.4=d:1:2\ngroup.1=1:2:3:4"));
        let voter = server(4, "d:1:2");
        assert_eq!(with(&three, &voter, None), Err(Refusal::GroupRequired));
        assert_eq!(with(&config(""), &voter, Some(1)), Err(Refusal::NoGroups));
        assert!(with(&three, &server(4, "d:1:2:observer"), None).is_ok());
        assert_eq!(with(&three, &voter, Some(1)).as_ref(), Ok(&four));
        assert_eq!(without(&four, &[4].into(), &[1, 2, 4].into()), Ok(three));
    }

    #[test]
    fn a_removal_counts_the_members_that_are_down() {
        let current = config("server.4=d:1:2:observer");
        let remove = |leaving: &[i64], up: &[i64]| {
            let [leaving, up] = [leaving, up].map(|ids| ids.iter().copied().collect());
            without(&current, &leaving, &up).map(|next| next.servers.len())
        };
        assert_eq!(remove(&[2], &[1, 2, 4]), Err(Refusal::WouldLoseQuorum { down: vec![3] }));
        assert_eq!(remove(&[2], &[1, 2, 3]), Ok(3));
        assert_eq!(remove(&[3], &[1, 2]), Ok(3));
        assert_eq!(remove(&[2, 3], &[1]), Ok(2));
        assert_eq!(remove(&[1, 2, 3], &[1, 2, 3, 4]), Err(Refusal::TooFewVoters));
    }
}
