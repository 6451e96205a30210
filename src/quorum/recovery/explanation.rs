//! Tells the operator why the reachable voters cannot elect a leader.

use super::Recovery;
use super::standing::{Standing, Waiver};
use crate::quorum::verifier::JointVerifier;
use crate::wire::data_report::{Condition, DataReport};

const RECOVER: &str = "If the missing data is permanently lost, stop the server with the most \
    recent data, run 'ironkeeper recover CONFIG' there and start it again: writes that it lacks \
    are lost. If no server has usable data, stop all servers and restore a backup on each, or \
    restart them with empty version-2 directories";

const CORRECT_LINES: &str = "Empty servers form no second ensemble beside one that has data. To \
    add this server to that ensemble, put its line into the members' configuration, and restart \
    them. Replace members only one at a time. Otherwise correct the server lines here, and \
    start all voters";

impl Recovery {
    /// The state of each voter, if too few of them vote because of their data.
    pub fn missing_votes(&self, last_logged: i64, verifier: &JointVerifier) -> Option<String> {
        let report = |sid| match sid == self.my_id {
            true => Some(Some(self.report_for(sid, last_logged, verifier))),
            false => self.peers.get(&sid).map(|peer| peer.report),
        };
        let waiver = self.waiver(verifier);
        let counts = |it: DataReport| Standing::of(&it, waiver).counts();
        let votes =
            |sid| report(sid).is_some_and(|it| it.is_none_or(counts)) && !self.lacks_our_line(sid);
        if !self.involves_recovery()
            || waiver == Some(Waiver::LossAccepted)
            || verifier.is_quorum(votes)
        {
            return None;
        }
        let describe = |sid| match (self.peers_with_data.get(&sid), report(sid)) {
            (Some(peer), _) if !peer.lists_us => format!(
                "server {sid} has the data of ensemble {}, but no line for this server",
                peer.id
            ),
            (_, Some(Some(report))) => format!("server {sid} {report}"),
            (_, Some(None)) => format!("server {sid} does not report its data"),
            (_, None) => format!("server {sid} is unreachable"),
        };
        Some(verifier.voters().into_iter().map(describe).collect::<Vec<_>>().join("; "))
    }

    pub(super) fn explain_wait(&self, voters: &str, verifier: &JointVerifier) -> String {
        let remedy = if self.reports().any(|(_, it)| it.condition == Condition::Survivor) {
            "Do not recover a second server"
        } else if self.voters_with_data(verifier).any(|(_, it)| !it.lists_us) {
            CORRECT_LINES
        } else {
            RECOVER
        };
        format!("No intact quorum: {voters}. Start any member that is down. {remedy}")
    }
}
