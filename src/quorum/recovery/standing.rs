//! Who may vote. A member judges itself and its peers by the same table, which `PROTOCOL.md`
//! repeats, so its vote, its log and its alerts agree.

use super::Recovery;
use crate::quorum::verifier::JointVerifier;
use crate::wire::data_report::{Condition, DataReport};
use crate::wire::election::Abstention;

/// Why the votes of recovering members count in an election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Waiver {
    /// An intact voter is in every quorum, so it holds every write itself.
    InEveryQuorum,
    /// The operator has run `ironkeeper recover`.
    LossAccepted,
}

/// A voter's part in an election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    /// The voter's membership is earlier than the one in its data. The voters of the later one may
    /// be serving, and a quorum of the earlier one need not include any of them.
    Outdated,
    /// It holds all that it has acknowledged, or the operator has accepted the loss.
    Eligible,
    /// It is recovering, under a [`Waiver`].
    Waived,
    /// It is joining, and the rules of [`super::joining`] let its vote count.
    Joining,
    /// It is recovering: it may have lost writes that it has acknowledged, or is joining and may
    /// not vote yet.
    Waiting,
}

impl Standing {
    pub fn of(report: &DataReport, waiver: Option<Waiver>) -> Self {
        // Only the operator can waive this. A voter that is in every quorum of this membership need
        // not be in those of the later one.
        if report.outdated_below != 0 && waiver != Some(Waiver::LossAccepted) {
            Self::Outdated
        } else if !report.condition.is_recovering() {
            Self::Eligible
        } else if waiver.is_some() {
            Self::Waived
        } else if report.may_vote_while_joining {
            Self::Joining
        } else {
            Self::Waiting
        }
    }

    fn abstention(self) -> Option<Abstention> {
        match self {
            Self::Eligible => None,
            Self::Waived | Self::Joining => Some(Abstention::AsCandidate),
            Self::Outdated | Self::Waiting => Some(Abstention::Total),
        }
    }

    /// For the log, when a change to this standing ends a role.
    fn describe(self) -> &'static str {
        match self {
            Self::Outdated => "this server's membership is outdated",
            Self::Eligible => "this server may vote again",
            Self::Waived | Self::Joining | Self::Waiting => "this server is recovering",
        }
    }

    /// Whether its vote counts towards a quorum.
    pub fn counts(self) -> bool {
        self.abstention() != Some(Abstention::Total)
    }
}

impl Recovery {
    fn standing(&self, verifier: &JointVerifier) -> Standing {
        Standing::of(&self.own_report(verifier), self.waiver(verifier))
    }

    pub fn describe_standing(&self, verifier: &JointVerifier) -> &'static str {
        self.standing(verifier).describe()
    }

    /// How this member abstains, if it does.
    pub fn abstention(&self, verifier: &JointVerifier) -> Option<Abstention> {
        self.standing(verifier).abstention()
    }

    pub fn abstains(&self, verifier: &JointVerifier) -> bool {
        self.abstention(verifier).is_some()
    }

    /// This member's data report, with only the fields that [`Standing::of`] reads.
    pub(super) fn own_report(&self, verifier: &JointVerifier) -> DataReport {
        DataReport {
            condition: self.state.condition,
            may_vote_while_joining: self.may_vote_while_joining(verifier),
            outdated_below: if self.is_outdated_voter(verifier) { self.outdated_below } else { 0 },
            ..DataReport::default()
        }
    }

    /// Whether this member is a voter of an outdated membership.
    pub fn is_outdated_voter(&self, verifier: &JointVerifier) -> bool {
        self.is_outdated && verifier.is_voter(self.my_id)
    }

    /// The waiver of this member or of a reachable voter.
    pub fn waiver(&self, verifier: &JointVerifier) -> Option<Waiver> {
        if self.is(Condition::LossAccepted)
            || self.reports().any(|(_, report)| report.condition == Condition::LossAccepted)
        {
            return Some(Waiver::LossAccepted);
        }
        // A peer's waiver counts only if it lists this server. Otherwise it is in every quorum of
        // other lines, as a sole voter is.
        let peer_waives =
            self.reports().any(|(sid, report)| report.waives && !self.lacks_our_line(sid));
        (peer_waives || self.waives(verifier)).then_some(Waiver::InEveryQuorum)
    }

    /// Whether this member is the source of a [`Waiver`].
    pub(super) fn waives(&self, verifier: &JointVerifier) -> bool {
        let current = verifier.current();
        // A configuration edited by hand says nothing about the quorums of past writes.
        let has_served = current.voters().eq(self.state.voters.iter().copied());
        let in_every_quorum = verifier.oracle().is_none()
            && verifier.each().all(|v| !v.is_quorum(|sid| sid != self.my_id));
        self.is(Condition::LossAccepted)
            || self.is(Condition::Intact) && has_served && in_every_quorum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_standing_has_its_row_in_the_protocol() {
        let data = |condition| DataReport { condition, ..DataReport::default() };
        let outdated = |condition| DataReport { outdated_below: 7, ..data(condition) };
        let joining = DataReport { may_vote_while_joining: true, ..data(Condition::Replaced) };
        let in_every_quorum = Some(Waiver::InEveryQuorum);
        let loss_accepted = Some(Waiver::LossAccepted);
        for (report, waiver, standing) in [
            (outdated(Condition::Intact), None, Standing::Outdated),
            (outdated(Condition::Intact), in_every_quorum, Standing::Outdated),
            (outdated(Condition::Damaged), in_every_quorum, Standing::Outdated),
            (outdated(Condition::Intact), loss_accepted, Standing::Eligible),
            (data(Condition::Intact), None, Standing::Eligible),
            (data(Condition::New), None, Standing::Eligible),
            (data(Condition::Survivor), None, Standing::Eligible),
            (data(Condition::LossAccepted), loss_accepted, Standing::Eligible),
            (outdated(Condition::Damaged), loss_accepted, Standing::Waived),
            (data(Condition::Damaged), in_every_quorum, Standing::Waived),
            (data(Condition::Replaced), loss_accepted, Standing::Waived),
            (joining, in_every_quorum, Standing::Waived),
            (joining, None, Standing::Joining),
            (data(Condition::Replaced), None, Standing::Waiting),
            (data(Condition::Damaged), None, Standing::Waiting),
        ] {
            assert_eq!(Standing::of(&report, waiver), standing, "{report:?} {waiver:?}");
            let claims_recovery = standing.describe().contains("recovering");
            assert!(!claims_recovery || report.condition.is_recovering(), "{report:?}");
            let [counts, leads] = [standing.counts(), standing.abstention().is_none()]
                .map(|it| if it { "Yes" } else { "No" });
            let row = format!("| {standing:?} | {counts} | {leads} |");
            assert!(include_str!("../../replica/PROTOCOL.md").contains(&row), "{row}");
        }
    }
}
