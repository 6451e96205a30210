//! Chooses the ensemble ID. A leader proposes it, the learners store and acknowledge it, and the
//! leader commits it once a quorum has.

use super::{Recorded, address_changes, is_same_host, voters_checksum};
use crate::config::Address;
use crate::quorum::admission::choose_id;
use crate::quorum::leader::LinkId;
use crate::replica::{LogMark, LogOrder, Outputs, Replica};
use crate::storage::LogCommand;
use crate::tree::DataTree;
use crate::wire::Record;
use crate::wire::data_report::Condition;
use crate::wire::identity::{Ensemble, EnsembleId, Identity};

impl Replica {
    /// The committed ID of the ensemble in which this server serves.
    pub(crate) fn ensemble_id(&self) -> Option<EnsembleId> {
        let own = self.identity.as_ref()?.own();
        own.committed_id().filter(|_| own.is_bound() && self.role_serves())
    }

    /// Identifies the hosts of the ensemble, which outlast its data and its ID.
    pub(crate) fn voters_checksum(&self) -> u32 {
        voters_checksum(&self.membership.committed)
    }

    /// If the data has served at other addresses, asks `has_alias` whether any pair of an old
    /// and a new address is the same socket. Call before [`Replica::start`].
    pub fn detect_renaming(
        &mut self,
        tree: &DataTree,
        has_alias: impl FnOnce(Vec<[Address; 2]>) -> bool,
    ) {
        let recorded = Recorded::of(self.recovery.state(), tree);
        let (lines, my_id) = (&self.membership.committed, self.settings.my_id);
        if let Some(tracker) = &mut self.identity
            && let Some(served) =
                tracker.served(&recorded).into_iter().chain(recorded.latest()).next()
            && !is_same_host(served, lines, my_id)
        {
            tracker.is_renamed = has_alias(address_changes(served, lines, my_id));
        }
    }

    /// Call once the membership to start with is known.
    pub(in crate::replica) fn start_identity(&mut self, tree: &DataTree, out: &mut Outputs) {
        let state = self.recovery.state();
        let recorded = Recorded::of(state, tree);
        let is_in_doubt = self.recovery.is(Condition::New) || state.foreign_epoch > 0;
        // Intact data that has an ID but no membership has had a standalone run.
        let was_standalone = self.recovery.is(Condition::Intact) && state.committed.is_empty();
        if let Some(tracker) = &mut self.identity {
            tracker.start(&self.membership, &recorded, is_in_doubt, was_standalone, out);
        }
    }

    /// Call once a quorum has acknowledged this leader's epoch. That quorum accepts no ID from an
    /// earlier leader any more, as after phase 1 of Paxos.
    pub(in crate::replica) fn begin_choosing_id(&mut self, epoch: i64, out: &mut Outputs) {
        if let Some(tracker) = &mut self.identity {
            tracker.role.epoch = Some(epoch);
        }
        self.advance_id(out);
    }

    /// Lets a leader propose or commit the ID, if it has a quorum for that.
    pub(in crate::replica) fn advance_id(&mut self, out: &mut Outputs) {
        let Some(tracker) = self.identity.as_ref().filter(|it| !it.own().is_bound()) else {
            return;
        };
        let Some(epoch) = tracker.role.epoch else { return };
        let verifier = self.membership.verifier();
        let proposal = self.id_to_announce();
        let learners = tracker.role.learners.values().map(|learner| learner.identity);
        let mut voters: Vec<Identity> = learners.chain([*tracker.own()]).collect();
        voters.retain(|it| verifier.is_voter(it.sid));
        voters.retain(|it| proposal.is_none() || it.unmoved() == proposal);
        if !verifier.is_quorum(|sid| voters.iter().any(|it| it.sid == sid)) {
            return;
        }
        match proposal {
            None => self.adopt_id(choose_id(&voters, epoch, EnsembleId(out.random)), out),
            Some(proposal) if self.role_serves() && !self.log.is_pending(LogMark::EnsembleId) => {
                self.adopt_id(Ensemble { is_committed: true, ..proposal }, out);
            }
            Some(_) => {}
        }
    }

    /// The committed ID, or this leader's proposal.
    fn id_to_announce(&self) -> Option<Ensemble> {
        let tracker = self.identity.as_ref()?;
        tracker.own().unmoved().filter(|it| it.is_committed || Some(it.epoch) == tracker.role.epoch)
    }

    fn adopt_id(&mut self, ensemble: Ensemble, out: &mut Outputs) {
        let Some(tracker) = &mut self.identity else { return };
        if ensemble.is_committed && tracker.own().committed_id() != Some(ensemble.id) {
            log::info!("Ensemble ID is {}", ensemble.id);
        }
        if tracker.adopt(ensemble, out) {
            self.log.submit(LogMark::EnsembleId, LogCommand::Flush, out);
        }
        for link in self.role.learner_links() {
            self.announce_id(link, out);
        }
    }

    /// Call before NEWLEADER, so that the learner stores the ID before it joins the epoch.
    pub(in crate::replica) fn on_history_sent(&mut self, link: LinkId, out: &mut Outputs) {
        self.advance_id(out);
        let Some(tracker) = &mut self.identity else { return };
        if let Some(learner) = tracker.role.learners.get_mut(&link) {
            learner.has_history = true;
            tracker.role.later_data.remove(&learner.identity.sid);
        }
        self.announce_id(link, out);
    }

    fn announce_id(&self, link: LinkId, out: &mut Outputs) {
        if let Some(tracker) = &self.identity
            && tracker.role.learners.get(&link).is_some_and(|learner| learner.has_history)
            && self.id_to_announce().is_some()
        {
            out.send(link, &tracker.own().to_packet());
        }
    }

    /// A learner stores its master's ID, and acknowledges a proposal once that is durable.
    pub(super) fn on_id_announced(&mut self, master: &Identity, out: &mut Outputs) {
        let Some(ensemble) = master.ensemble else { return };
        self.adopt_id(ensemble, out);
        if let Some(tracker) = self.identity.as_ref().filter(|_| !ensemble.is_committed) {
            let link = self.role.following().link;
            out.log.push(LogOrder::Send { link, bytes: tracker.own().to_packet().to_bytes() });
        }
    }

    pub(super) fn on_id_stored(&mut self, link: LinkId, identity: Identity, out: &mut Outputs) {
        let Some(tracker) = &mut self.identity else { return };
        tracker.role.learners.entry(link).and_modify(|learner| learner.identity = identity);
        self.advance_id(out);
    }
}
