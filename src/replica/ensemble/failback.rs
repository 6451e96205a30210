//! Alerts the operator if a failback leaves out the writes of a server that has served apart. Such
//! a server can look like a clone, or lose the election to older data, so the admission rules
//! cannot prevent that. Nothing here affects a vote.

use super::WARN_AFTER_MS;
use crate::quorum::admission::Reason;
use crate::replica::{Replica, Role};
use crate::tree::DataTree;
use crate::wire::epoch_start;
use crate::wire::identity::{Ensemble, Identity};

/// How long an ignored vote is reported, ms. A server without a leader votes once a minute.
const REPORT_VOTE_MS: i64 = 90_000;

impl Replica {
    /// Records whether a vote of server `sid` shows data that has served under a later ID. Only a
    /// leader keeps track, since only it sees when that server has resynced.
    pub(super) fn review_ignored_data(
        &mut self,
        sid: i64,
        peer: &Identity,
        reason: Option<Reason>,
    ) {
        let (Some(tracker), Role::Leading(_)) = (&mut self.identity, &self.role) else { return };
        match reason {
            None | Some(Reason::ForeignData) if peer.has_later_id_than(tracker.own()) => {
                let [_, last] = tracker.role.later_data.entry(sid).or_insert([self.now; 2]);
                *last = self.now;
            }
            None => _ = tracker.role.later_data.remove(&sid),
            // The sender is not known to be that member.
            Some(_) => {}
        }
    }

    /// The alert for a member whose data continues this ensemble's, and that does not rejoin.
    pub fn ignored_data_alert(&self) -> Option<String> {
        let lasts = |[first, last]: [i64; 2]| {
            last >= first + WARN_AFTER_MS && self.now < last + REPORT_VOTE_MS
        };
        let mut votes = self.identity.as_ref()?.role.later_data.iter();
        let (sid, _) = votes.find(|(_, times)| lasts(**times))?;
        Some(format!(
            "Later data ignored: the data of server {sid} has served apart from this ensemble, and \
             that server has not rejoined. If it has the writes of an outage, this ensemble serves \
             old data: stop server {sid} and then the others, run 'ironkeeper restore' on each \
             with a copy of its data directories, and start them. Otherwise stop server {sid}, \
             move its version-2 directories away, and start it"
        ))
    }

    /// Whether this server may have acknowledged writes that its master's ensemble never had: it
    /// has served alone, or under a later ensemble ID.
    pub(in crate::replica) fn has_served_apart(&self) -> bool {
        self.recovery.has_unshared_writes(&self.membership.last_seen) || self.later_id().is_some()
    }

    /// This server's ID, if it has served under it since it left its master's ensemble.
    fn later_id(&self) -> Option<Ensemble> {
        let tracker = self.identity.as_ref()?;
        let master = tracker.role.master?;
        tracker.own().ensemble.filter(|_| tracker.own().has_later_id_than(&master))
    }

    /// Whether the leader's tree may lack writes that this server has acknowledged while apart, and
    /// the operator has not chosen that tree with `ironkeeper recover`.
    pub(in crate::replica) fn discards_writes(&self, ours: &DataTree, theirs: &DataTree) -> bool {
        self.has_served_apart()
            && !self.is_overruled()
            && !theirs.shows_change_of(ours, self.first_zxid_apart().unwrap_or(i64::MAX))
    }

    /// The first zxid that this server can have written while apart. A leader's tree that has one
    /// of those writes continues this server's history. `None` if that zxid is unknown, or the sync
    /// has already shown that the histories differ.
    fn first_zxid_apart(&self) -> Option<i64> {
        if self.sync.needs_snapshot() || self.sets_history_aside() {
            return None;
        }
        let was_never_member = self.epochs.current() == 0;
        self.later_id().map(|it| epoch_start(it.epoch)).or(was_never_member.then_some(1))
    }

    /// Call before the leader's snapshot replaces the log.
    pub(in crate::replica) fn record_discarded_writes(&mut self) {
        let zxid = self.log.last_zxid();
        self.recovery.set_discarded(zxid);
        log::error!("{}", self.describe_discarded(zxid));
    }

    /// The alert for writes that only the set-aside files have. It waits until this server serves,
    /// since those files are incomplete before.
    pub fn discarded_writes_alert(&self) -> Option<String> {
        let zxid = self.recovery.state().discarded;
        (zxid > 0 && self.role_serves()).then(|| self.describe_discarded(zxid))
    }

    fn describe_discarded(&self, zxid: i64) -> String {
        format!(
            "Writes discarded: this server had served without the other members, up to zxid \
             {zxid:#x}. Their data has replaced its own, and may lack those writes, which are kept \
             in the newest {}/set-aside.*. If the ensemble has them, or to accept the loss, run \
             'ironkeeper set-aside remove CONFIG' here. To return to them and undo all writes \
             since: stop all servers, run 'ironkeeper restore' on each with a copy of that \
             directory, and start them",
            self.settings.data_dir
        )
    }
}
