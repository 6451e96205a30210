//! Which peers belong to this ensemble, and which ID it has: the rules in "Ensembles" of
//! `replica/PROTOCOL.md`. Each rule compares the identities that two servers send each other, so
//! both reach the same result.

use std::collections::BTreeMap;

use crate::wire::identity::{Ensemble, EnsembleId, Identity};

/// What a server says about itself to each peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identities {
    /// Without the fields about a receiver.
    pub(crate) own: Identity,
    /// The configured address of each member.
    pub(crate) addresses: BTreeMap<i64, u32>,
    /// The process that has last answered at each of those addresses.
    pub(crate) instances: BTreeMap<u32, u64>,
}

impl Identities {
    pub(crate) fn for_peer(&self, sid: i64) -> Identity {
        let receiver_address = self.addresses.get(&sid).copied();
        let receiver_instance = receiver_address.and_then(|it| self.instances.get(&it).copied());
        Identity { receiver_address, receiver_instance, ..self.own }
    }
}

impl Identity {
    pub fn committed_id(&self) -> Option<EnsembleId> {
        self.ensemble.filter(|it| it.is_committed).map(|it| it.id)
    }

    /// Its ensemble, unless it may be a copy.
    pub fn unmoved(&self) -> Option<Ensemble> {
        self.ensemble.filter(|_| !self.is_moved)
    }

    /// Whether it knows that it is a member of its ensemble.
    pub fn is_bound(&self) -> bool {
        self.unmoved().is_some_and(|it| it.is_committed)
    }

    /// Whether its configuration has a line for the peer's server ID.
    pub fn lists_peer(&self) -> bool {
        self.receiver_address.is_some()
    }

    /// Whether the peer is the server that this line names.
    pub fn reaches(&self, peer: &Self) -> bool {
        self.receiver_address == Some(peer.address) || self.receiver_instance == Some(peer.instance)
    }

    /// Whether the peer uses the ID of a member, but is not at that member's address.
    pub fn has_other_address_for(&self, peer: &Self) -> bool {
        self.lists_peer() && !self.reaches(peer)
    }

    pub fn has_same_id(&self, peer: &Self) -> bool {
        self.unmoved().zip(peer.unmoved()).is_some_and(|(own, theirs)| own.id == theirs.id)
    }

    pub fn has_other_id(&self, peer: &Self) -> bool {
        self.committed_id().zip(peer.committed_id()).is_some_and(|(own, theirs)| own != theirs)
    }

    /// Whether it was down while the peer's ensemble replaced its ID.
    fn precedes(&self, peer: &Self) -> bool {
        peer.unmoved()
            .is_some_and(|it| it.previous == self.committed_id() && self.current_epoch < it.epoch)
    }

    /// Whether the two hold the data of different ensembles.
    pub fn is_foreign_to(&self, peer: &Self) -> bool {
        self.has_other_id(peer) && !self.precedes(peer) && !peer.precedes(self)
    }

    /// Whether the peer has no ID, and data from elsewhere that could win an election.
    fn distrusts(&self, peer: &Self) -> bool {
        let could_win = |it: Ensemble| it.is_committed && peer.current_epoch >= it.epoch;
        peer.is_moved && peer.ensemble.is_none() && self.unmoved().is_some_and(could_win)
    }

    /// The epoch that it has joined here before its ensemble had an ID, as during an upgrade.
    fn epoch_without_id(&self) -> Option<i64> {
        Some(self.current_epoch).filter(|it| *it > 0 && self.ensemble.is_none() && !self.is_moved)
    }

    /// Whether it counts the peer's votes, and adopts the peer's membership.
    pub fn accepts(&self, peer: &Self) -> bool {
        let epoch = self.epoch_without_id();
        let is_configured = match (self.lists_peer(), peer.lists_peer()) {
            // An outdated line has worked before the upgrade.
            (true, true) if epoch.is_some() && epoch == peer.epoch_without_id() => {
                self.reaches(peer) || peer.reaches(self)
            }
            (true, true) => self.reaches(peer) && peer.reaches(self),
            // It is joining.
            (true, false) => self.reaches(peer) && !self.is_bound(),
            // It has missed the peer's addition.
            (false, _) => peer.reaches(self) && epoch.is_some(),
        };
        let has_other_data =
            self.is_foreign_to(peer) || self.distrusts(peer) || peer.distrusts(self);
        self.has_same_id(peer) || is_configured && !has_other_data
    }

    /// Whether it may join a quorum that the peer belongs to, although it has no vote there.
    pub fn may_join(&self, peer: &Self) -> bool {
        self.reaches(peer) && !peer.disconnects(self)
    }

    /// Whether the peer belongs to another ensemble, by its data and by its address.
    pub fn disconnects(&self, peer: &Self) -> bool {
        self.has_other_id(peer) && self.has_other_address_for(peer)
    }

    /// Whether the peer may replace an open election connection with the same server ID.
    pub fn allows_replacement_by(&self, peer: &Self) -> bool {
        self.has_same_id(peer) || !self.has_other_id(peer) && !self.has_other_address_for(peer)
    }

    /// Whether a leader or observer master lets a learner sync.
    pub fn admits(&self, learner: &Self, has_quorum: bool) -> bool {
        self.accepts(learner)
            || learner.accepts(self)
            || has_quorum && learner.has_found_quorum && learner.may_join(self)
    }
}

/// The ID that the leader of `epoch` announces, given a quorum of voters. As in Paxos, the latest
/// proposal prevails, since it may be committed. Servers that have all moved take `new_id`.
pub(crate) fn choose_id(quorum: &[Identity], epoch: i64, new_id: EnsembleId) -> Ensemble {
    let rank = |it: &Ensemble| (it.epoch, it.is_committed);
    match quorum.iter().filter_map(Identity::unmoved).max_by_key(rank) {
        Some(latest) if latest.is_committed => latest,
        Some(latest) => Ensemble { epoch, ..latest },
        None => {
            let previous = quorum.iter().filter_map(|it| it.ensemble).max_by_key(rank);
            Ensemble { id: new_id, epoch, is_committed: false, previous: previous.map(|it| it.id) }
        }
    }
}

#[cfg(test)]
mod tests;
