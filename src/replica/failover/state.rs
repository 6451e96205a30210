//! The heartbeat state of a follower or observer, which ends with that role. Its fields are private
//! to `failover/`, because the lease is only correct if they change together.

use std::collections::VecDeque;

use crate::quorum::failure_detector::{LearnerMonitor, MasterMonitor};
use crate::session::lease::Horizon;
use crate::session::unconfirmed::UnconfirmedReports;
use crate::wire::heartbeat::OvertakingReply;

#[derive(Default)]
pub(in crate::replica) struct HeartbeatState {
    /// Present once the master has offered heartbeats.
    pub(super) master_monitor: Option<MasterMonitor>,
    /// When UPTODATE arrived, ms.
    pub(super) synced_at: i64,
    /// Since when the sync has been waiting for the next byte, in running time.
    waiting_since: Option<i64>,
    pub(super) reports: UnconfirmedReports,
    /// Goes with the next vote to the master.
    pub(super) overtaking_reply: Option<OvertakingReply>,
    /// Behind an observer master: each echo from it, with its time of arrival, until a later lease
    /// proves that the leader has the activity before that echo; ms.
    pub(super) unrelayed: VecDeque<(i64, i64)>,
    observer_monitor: LearnerMonitor,
    pub(super) observer_horizon: Horizon,
}

impl HeartbeatState {
    /// Present once the master has offered heartbeats.
    pub fn master_monitor(&self) -> Option<&MasterMonitor> {
        self.master_monitor.as_ref()
    }

    /// An observer master sends heartbeats only if it gets them itself.
    pub fn observer_monitor(&self) -> Option<&LearnerMonitor> {
        self.master_monitor.is_some().then_some(&self.observer_monitor)
    }

    pub fn observer_monitor_mut(&mut self) -> Option<&mut LearnerMonitor> {
        self.master_monitor.is_some().then_some(&mut self.observer_monitor)
    }

    pub fn observer_horizon(&mut self) -> &mut Horizon {
        &mut self.observer_horizon
    }

    /// How long the sync has been waiting for the next byte. The first call starts the wait.
    pub fn measure_wait(&mut self, running: i64) -> i64 {
        running - *self.waiting_since.get_or_insert(running)
    }

    pub fn end_wait(&mut self) {
        self.waiting_since = None;
    }

    /// UPTODATE has arrived. No heartbeat is accepted before that.
    pub fn on_synced(&mut self, now: i64) {
        self.synced_at = now;
    }

    /// Keeps a report until the master confirms it, since a reply in a vote can overtake it.
    pub fn on_report(&mut self, activity: &[(i64, i32)], now: i64) {
        if self.master_monitor.is_some() {
            self.reports.add(activity, now);
        }
    }
}
