//! The limits that an observer master sets its observers. The Zab scripts have the packet flow.

use super::*;
use crate::wire::epoch_start;
use crate::wire::quorum::{LearnerInfo, PROTOCOL_VERSION};

const INIT_LIMIT: i64 = 1_000;
const SYNC_LIMIT: i64 = 500;

fn master() -> ObserverMasterCore {
    let sync_limits = SyncLimits { snapshots: 1, diffs: 1 };
    let settings =
        ObserverMasterSettings { tick_ms: 100, init_limit: 10, sync_limit: 5, sync_limits };
    let config = QuorumConfig::parse("server.1=h:1:2", false).unwrap();
    ObserverMasterCore::new(settings, 2, Arc::new(config), epoch_start(2) + 5, 0)
}

/// A Java observer connects at time 0, and its sync is queued.
fn queue_sync(core: &mut ObserverMasterCore, link: LinkId) {
    let (sid, out) = (link as i64, &mut Vec::new());
    let protocol_version = PROTOCOL_VERSION;
    let info = LearnerInfo { sid, protocol_version, config_version: 0, last_zxid: None };
    core.connected(link, 0);
    core.packet(link, QuorumPacket::new(packet::OBSERVERINFO, 0, info.to_bytes()), 0, out);
    core.packet(link, QuorumPacket::new(packet::ACKEPOCH, 0, [0; 4]), 0, out);
    core.history_found(link, None, 0, out);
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
