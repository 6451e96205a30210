//! How long a leader waits for a learner that hangs in a sync.

use super::reconfig_tests::{Scene, TICK, config};
use super::*;
use crate::wire::quorum::{PROTOCOL_UNDOES, PROTOCOL_VERSION};

const INIT_LIMIT: i64 = 10 * TICK;

/// When the link of server 1 is closed. Server 2 keeps answering, if it follows.
fn closed_at(mut scene: Scene, protocol_version: i32) -> Option<i64> {
    scene.begin_sync(&[1], packet::FOLLOWERINFO, protocol_version);
    (0..10 * INIT_LIMIT).find(|&now| {
        scene.core.packet(2, QuorumPacket::new(packet::PING, 0, []), now, &mut scene.out);
        scene.core.tick(now, &mut scene.out);
        scene.out.drain(..).any(|output| matches!(output, LeaderOutput::Close { link: 1, .. }))
    })
}

#[test]
fn only_an_ironkeeper_learner_of_an_established_leader_may_exceed_init_limit() {
    let voters = config("1 2 3", 5);
    assert_eq!(closed_at(Scene::leading(&voters, &[2]), PROTOCOL_UNDOES), Some(4 * INIT_LIMIT + 1));
    assert_eq!(closed_at(Scene::leading(&voters, &[2]), PROTOCOL_VERSION), Some(INIT_LIMIT + 1));
    assert_eq!(closed_at(Scene::new(&voters, &voters), PROTOCOL_UNDOES), Some(INIT_LIMIT + 1));
}
