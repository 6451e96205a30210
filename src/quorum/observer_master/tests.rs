//! An observer master's limits, reports and rare events. The Zab scripts have the packet flow.

use super::*;
use crate::wire::epoch_start;
use crate::wire::quorum::{LearnerInfo, PROTOCOL_VERSION};

const INIT_LIMIT: i64 = 1_000;
const SYNC_LIMIT: i64 = 500;

/// A master in epoch 2, in which nothing is committed yet.
fn master() -> ObserverMasterCore {
    let sync_limits = SyncLimits { snapshots: 1, diffs: 1 };
    let settings =
        ObserverMasterSettings { tick_ms: 100, init_limit: 10, sync_limit: 5, sync_limits };
    let config = QuorumConfig::parse("server.1=h:1:2", false).unwrap();
    ObserverMasterCore::new(settings, 2, Arc::new(config), epoch_start(1) + 5, 0)
}

/// A Java observer connects at time 0. Returns the answer to its ACKEPOCH.
fn connect(core: &mut ObserverMasterCore, link: LinkId, zxid: i64) -> Vec<ObserverMasterOutput> {
    let (sid, mut out) = (link as i64, Vec::new());
    let protocol_version = PROTOCOL_VERSION;
    let info = LearnerInfo { sid, protocol_version, config_version: 0, last_zxid: None };
    core.connected(link, 0);
    core.packet(link, QuorumPacket::new(packet::OBSERVERINFO, 0, info.to_bytes()), 0, &mut out);
    out.clear();
    core.packet(link, QuorumPacket::new(packet::ACKEPOCH, zxid, [0; 4]), 0, &mut out);
    out
}

fn queue_sync(core: &mut ObserverMasterCore, link: LinkId) {
    connect(core, link, 0);
    core.history_found(link, None, 0, &mut Vec::new());
}

fn finish_sync(core: &mut ObserverMasterCore, link: LinkId) {
    core.packet(link, QuorumPacket::bare(packet::ACK, epoch_start(2)), 0, &mut Vec::new());
}

#[test]
fn sending_postpones_the_timeout_only_during_a_sync() {
    for (is_synced, expected) in [(false, 50 + INIT_LIMIT + 1), (true, SYNC_LIMIT + 1)] {
        let mut core = master();
        queue_sync(&mut core, 4);
        if is_synced {
            finish_sync(&mut core, 4);
        }
        core.progress(4, 50);
        let closed_at = (50..2 * INIT_LIMIT).find(|&now| {
            let mut out = Vec::new();
            core.tick(now, &mut out);
            matches!(out[..], [ObserverMasterOutput::Close { link: 4, .. }, ..])
        });
        assert_eq!(closed_at, Some(expected));
    }
}

#[test]
fn an_observer_beyond_the_limit_of_concurrent_syncs_is_dropped() {
    let mut core = master();
    let begins = |core: &mut ObserverMasterCore, link| {
        queue_sync(core, link);
        core.begin_sync(link, SyncKind::Snapshot).is_ok()
    };
    assert!(begins(&mut core, 4) && !begins(&mut core, 5));
    assert_eq!(core.all_links(), [4]);
    finish_sync(&mut core, 4);
    assert!(begins(&mut core, 6));
}

/// The start of an epoch is no transaction, so no commit would ever end a wait for it.
#[test]
fn an_observer_waits_only_for_transactions_that_this_master_lacks() {
    let (mut core, peer) = (master(), epoch_start(2));
    assert_eq!(connect(&mut core, 4, peer + 1), []);
    assert_eq!(connect(&mut core, 5, peer), [ObserverMasterOutput::FindHistory { link: 5, peer }]);
}

#[test]
fn a_late_result_of_a_log_search_starts_no_sync() {
    let (mut core, mut out) = (master(), Vec::new());
    connect(&mut core, 4, 0);
    core.disconnected(4);
    queue_sync(&mut core, 5);
    [4, 5].into_iter().for_each(|link| core.history_found(link, None, 0, &mut out));
    assert_eq!(out, []);
}

#[test]
fn an_activation_is_passed_on_only_with_its_transaction() {
    let mut core = master();
    queue_sync(&mut core, 4);
    core.committed(epoch_start(2) + 1, [].into(), true, &mut Vec::new());
    let packets = [(); 2].map(|()| {
        let mut out = Vec::new();
        core.activated(Arc::clone(&core.config), 1, &mut out);
        out.len()
    });
    assert_eq!(packets, [1, 0]);
}

#[test]
fn reports_count_only_observers_that_have_finished_their_sync() {
    let mut core = master();
    [4, 5, 6].into_iter().for_each(|link| queue_sync(&mut core, link));
    finish_sync(&mut core, 5);
    assert_eq!((core.synced_count(), core.synced_observers()), (1, vec![5]));
}
