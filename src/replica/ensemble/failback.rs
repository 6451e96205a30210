//! Reports a failback that leaves a survivor's writes out. A survivor can look like a clone, or
//! lose the election to older data, so the rules cannot prevent that. Nothing here affects a vote.

use crate::quorum::admission::Reason;
use crate::replica::{Replica, Role};
use crate::tree::DataTree;
use crate::wire::identity::Identity;

/// How long an ignored vote is reported, ms. A server without a leader votes once a minute.
const REPORT_VOTE_MS: i64 = 90_000;

impl Replica {
    /// Records the verdict on a vote of server `sid`.
    pub(super) fn review_ignored_data(
        &mut self,
        sid: i64,
        peer: &Identity,
        reason: Option<Reason>,
    ) {
        let Some(tracker) = &mut self.identity else { return };
        // Related data is foreign only if one side is a copy, which has served since they parted.
        if reason == Some(Reason::ForeignData) && peer.is_copy && tracker.own().is_related_to(peer)
        {
            tracker.role.later_data.insert(sid, self.now);
        } else if reason.is_none() {
            tracker.role.later_data.remove(&sid);
        }
    }

    /// The alert for a member whose data continues this ensemble's, but counts as a clone's.
    pub(crate) fn ignored_data_alert(&self) -> Option<String> {
        // A follower would not notice that the member has resynced.
        let tracker =
            self.identity.as_ref().filter(|_| !matches!(self.role, Role::Following(_)))?;
        let mut votes = tracker.role.later_data.iter();
        let (sid, _) = votes.find(|(_, at)| self.now < *at + REPORT_VOTE_MS)?;
        Some(format!(
            "Later data ignored: the data of server {sid} has served in another ensemble since it \
             left this one, so it counts as a clone's. If it has the writes of an outage, this \
             ensemble serves old data: stop server {sid} and then the others, run 'ironkeeper \
             restore' on each with a copy of its dataDir, and start them. Otherwise stop server \
             {sid}, move its version-2 directories away, and start it"
        ))
    }

    /// Whether this server's data has served without the ensemble that it is joining.
    pub(in crate::replica) fn has_served_apart(&self) -> bool {
        let has_later_id = |master: Identity| {
            self.identity_for(master.sid).is_some_and(|own| own.has_later_id_than(&master))
        };
        self.recovery.state().served_alone
            || self.identity.as_ref().and_then(|it| it.role.master).is_some_and(has_later_id)
    }

    /// Whether the leader's tree may lack writes that this server has acknowledged while apart, and
    /// the operator has not chosen that tree with `ironkeeper recover`.
    pub(in crate::replica) fn discards_writes(&self, ours: &DataTree, theirs: &DataTree) -> bool {
        self.has_served_apart() && !self.is_overruled() && !theirs.has_last_change_of(ours)
    }

    /// Call before the leader's snapshot replaces the log.
    pub(in crate::replica) fn record_discarded_writes(&mut self) {
        let zxid = self.log.last_zxid();
        self.recovery.set_discarded(zxid);
        log::error!("{}", self.describe_discarded(zxid));
    }

    /// The alert for writes that only the set-aside files have. Those are complete once it serves.
    pub(crate) fn discarded_writes_alert(&self) -> Option<String> {
        let zxid = self.recovery.state().discarded;
        (zxid > 0 && self.role_serves()).then(|| self.describe_discarded(zxid))
    }

    fn describe_discarded(&self, zxid: i64) -> String {
        format!(
            "Writes discarded: this server had served without the other members, up to zxid \
             {zxid:#x}, and their data has replaced its own, which is kept in {}/set-aside.*. To \
             return to it: stop all servers, run 'ironkeeper restore' on each with a copy of that \
             directory, and start them. To accept the loss, run 'ironkeeper set-aside remove \
             CONFIG' here",
            self.settings.data_dir
        )
    }
}
