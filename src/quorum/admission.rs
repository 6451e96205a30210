//! Which peers belong to this ensemble, and which ID it has: the rules in "Ensembles" of
//! `replica/PROTOCOL.md`. [`judge`] compares the identities that two servers send each other, so
//! each can also compute the other's verdict.

use std::collections::BTreeMap;

use crate::wire::identity::{Ensemble, EnsembleId, Identity};

/// All that a server needs to build its [`Identity`] for any peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identities {
    /// Without the fields about a receiver.
    pub(crate) own: Identity,
    /// A checksum of each member's configured election addresses, by server ID.
    pub(crate) addresses: BTreeMap<i64, u32>,
    /// The process that has last answered at each of those addresses.
    pub(crate) instances: BTreeMap<u32, u64>,
}

impl Identities {
    pub fn for_peer(&self, sid: i64) -> Identity {
        let receiver_address = self.addresses.get(&sid).copied();
        let receiver_instance = receiver_address.and_then(|it| self.instances.get(&it).copied());
        Identity { receiver_address, receiver_instance, ..self.own }
    }
}

/// What a peer may do, and why it may not do more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Its votes and its membership count.
    Accept,
    /// Its vote does not count, but nothing shows that it is another server than it claims.
    Ignore(Reason),
    /// Its vote does not count, and it may not replace an open election connection with its ID.
    Distrust(Reason),
    /// It belongs to another ensemble, by its data and by its address.
    Disconnect(Reason),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// This server has no line for the peer.
    Unlisted,
    /// The line that was dialled has another server ID than the peer's `myid`.
    OtherServerId,
    /// This server's line for the peer does not reach it.
    OwnLine,
    /// The peer's line for this server is missing, or does not reach it.
    PeersLine,
    ForeignData,
    /// See [`Evidence::NoCommonServer`].
    NoCommonServer,
}

/// What the membership in a vote shows about its sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Evidence {
    None,
    /// The membership has no server in common with this server's initial lines.
    NoCommonServer,
    /// The sender belongs to this server's ensemble, and may have been added to it later.
    SameEnsemble,
}

/// Applies all admission rules to the peer that is connected as server `sid`. Java sends no
/// identity.
pub(crate) fn judge(own: &Identity, sid: i64, peer: Option<&Identity>, vote: Evidence) -> Verdict {
    let Some(peer) = peer else {
        return match vote {
            Evidence::NoCommonServer => Verdict::Ignore(Reason::NoCommonServer),
            _ => Verdict::Accept,
        };
    };
    let epoch = own.epoch_without_id();
    let has_served = epoch > Some(0);
    let is_same_epoch = epoch.is_some() && epoch == peer.epoch_without_id();
    // Normally each server's line for the other must reach it. Here one of the two is enough.
    let needs_one_line = match (own.lists_peer(), peer.lists_peer()) {
        // Both have served together under Java, which stores no ID, despite a wrong line.
        (true, true) => has_served && is_same_epoch,
        // This server may be new, so that the peer has no line for it yet.
        (true, false) => !own.is_bound(),
        // This server may have missed the reconfiguration that added the peer.
        (false, _) => has_served || is_same_epoch || vote == Evidence::SameEnsemble,
    };
    let reason = match (own.reaches(peer), peer.reaches(own)) {
        _ if own.lists_peer() && peer.sid != sid => Reason::OtherServerId,
        _ if own.has_same_id(peer) => return Verdict::Accept,
        (false, is_reached) if !(is_reached && needs_one_line) => match own.lists_peer() {
            true => Reason::OwnLine,
            false => Reason::Unlisted,
        },
        (true, false) if !needs_one_line => Reason::PeersLine,
        _ if own.is_foreign_to(peer) => Reason::ForeignData,
        _ => return Verdict::Accept,
    };
    let is_elsewhere = own.lists_peer() && !own.reaches(peer);
    match (own.has_other_id(peer), is_elsewhere) {
        (false, false) => Verdict::Ignore(reason),
        // During a failback, the peer may be a survivor that only seems to be elsewhere, until it
        // has answered at its configured address. Such a peer keeps its connection: while it
        // reconnected, the others could elect a leader without its writes.
        (true, true) if own.has_unexplained_id(peer) => Verdict::Disconnect(reason),
        _ => Verdict::Distrust(reason),
    }
}

impl Verdict {
    pub fn reason(self) -> Option<Reason> {
        match self {
            Self::Accept => None,
            Self::Ignore(reason) | Self::Distrust(reason) | Self::Disconnect(reason) => {
                Some(reason)
            }
        }
    }
}

impl Identity {
    pub fn committed_id(&self) -> Option<EnsembleId> {
        self.ensemble.filter(|it| it.is_committed).map(|it| it.id)
    }

    /// This server's ensemble ID, unless the server has moved since it stored that.
    pub fn unmoved(&self) -> Option<Ensemble> {
        self.ensemble.filter(|_| !self.is_moved)
    }

    /// Whether this server is *bound* to its ensemble: it has a committed ID, and has not moved.
    pub fn is_bound(&self) -> bool {
        self.unmoved().is_some_and(|it| it.is_committed)
    }

    /// Whether this server's configuration has a line for the peer's server ID.
    pub fn lists_peer(&self) -> bool {
        self.receiver_address.is_some()
    }

    /// Whether this server's line for the peer leads to that very process.
    pub fn reaches(&self, peer: &Self) -> bool {
        self.receiver_address == Some(peer.address) || self.receiver_instance == Some(peer.instance)
    }

    /// Whether this server sends a notice to a peer that asks to be dialled. An empty peer needs
    /// one: it may be at an address that this server does not know, and would otherwise not learn
    /// that an ensemble exists.
    pub fn informs(&self, peer: &Self) -> bool {
        self.committed_id().is_some() && peer.ensemble.is_none() && peer.current_epoch == 0
    }

    fn has_same_id(&self, peer: &Self) -> bool {
        self.unmoved().zip(peer.unmoved()).is_some_and(|(own, theirs)| own.id == theirs.id)
    }

    fn has_other_id(&self, peer: &Self) -> bool {
        self.committed_id().zip(peer.committed_id()).is_some_and(|(own, theirs)| own != theirs)
    }

    /// Whether their IDs differ, and no failback in progress can be the cause.
    pub fn has_unexplained_id(&self, peer: &Self) -> bool {
        let may_fail_back = (self.is_moved || peer.is_moved) && !self.is_foreign_to(peer);
        self.has_other_id(peer) && !may_fail_back
    }

    /// Whether the two hold the data of different ensembles.
    pub fn is_foreign_to(&self, peer: &Self) -> bool {
        let committed = |it: &Self| it.ensemble.filter(|it| it.is_committed);
        match committed(self).zip(committed(peer)) {
            Some((own, theirs)) if own.id == theirs.id => false,
            Some((own, theirs)) => !self.continues(own, peer) && !peer.continues(theirs, self),
            None => {
                self.is_copy_that_could_win_over(peer) || peer.is_copy_that_could_win_over(self)
            }
        }
    }

    /// Whether their IDs descend from the same first ID.
    pub fn is_related_to(&self, peer: &Self) -> bool {
        let ids = self.ensemble.zip(peer.ensemble);
        ids.is_some_and(|(own, theirs)| [theirs.id, theirs.first_id()].contains(&own.first_id()))
    }

    /// Whether this server has left the peer's ensemble, and has served under another ID since.
    pub fn has_later_id_than(&self, peer: &Self) -> bool {
        let epoch = |it: &Self| it.ensemble.map(|it| it.epoch);
        self.has_other_id(peer) && self.is_related_to(peer) && epoch(self) > epoch(peer)
    }

    /// Whether edits of the server lines explain that this server's ID is `own`, and the peer's
    /// another.
    fn continues(&self, own: Ensemble, peer: &Self) -> bool {
        let is_related = self.is_related_to(peer);
        let peer_was_down = own.previous.is_some() && peer.current_epoch < own.epoch;
        match (self.is_copy, peer.is_copy) {
            (false, false) => is_related,
            // The peer looks like a copy because the whole ensemble moved while it was down. With
            // its earlier epoch it cannot win an election.
            (_, true) => is_related && peer_was_down,
            (true, false) => false,
        }
    }

    /// Whether this server is a copy without an ID, whose epoch could win an election in the peer's
    /// ensemble.
    fn is_copy_that_could_win_over(&self, peer: &Self) -> bool {
        let could_win = |it: Ensemble| it.is_committed && self.current_epoch >= it.epoch;
        self.is_copy && self.ensemble.is_none() && peer.unmoved().is_some_and(could_win)
    }

    /// This server's epoch, if it has no ID and has not moved: it is new, or has just been
    /// migrated from Java.
    fn epoch_without_id(&self) -> Option<i64> {
        (self.ensemble.is_none() && !self.is_moved).then_some(self.current_epoch)
    }

    /// The verdict by the identities alone.
    pub fn verdict_on(&self, peer: &Self) -> Verdict {
        judge(self, peer.sid, Some(peer), Evidence::None)
    }

    /// Whether this server may join a quorum that the peer belongs to, although its vote does not
    /// count there.
    pub fn may_join(&self, peer: &Self) -> bool {
        self.reaches(peer) && !matches!(peer.verdict_on(self), Verdict::Disconnect(_))
    }

    /// Whether a leader or observer master lets a learner sync.
    pub fn admits(&self, learner: &Self, has_quorum: bool) -> bool {
        [self.verdict_on(learner), learner.verdict_on(self)].contains(&Verdict::Accept)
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
            let latest = quorum.iter().filter_map(|it| it.ensemble).max_by_key(rank);
            let previous = latest.map(Ensemble::first_id);
            Ensemble { id: new_id, epoch, is_committed: false, previous }
        }
    }
}

#[cfg(test)]
mod tests;
