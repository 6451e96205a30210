//! How long a leader waits for a learner that hangs in a sync, or does not acknowledge a proposal.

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

/// Server 1 is one proposal behind when the next configuration, which needs it, is proposed.
#[test]
fn a_pending_reconfiguration_postpones_the_ack_timeout() {
    const SYNC_LIMIT: i64 = 5 * TICK;
    for (is_reconfiguring, expected) in [(false, SYNC_LIMIT + 1), (true, 4 * SYNC_LIMIT + 1)] {
        let mut scene = Scene::leading(&config("1 2 3", 5), &[1, 2]);
        scene.core.learners.values_mut().for_each(|learner| learner.undoes = true);
        let first = epoch_start(1) + 1;
        scene.propose(first);
        scene.core.tick(0, &mut scene.out);
        scene.core.logged(first, &mut scene.out);
        scene.ack(2, first);
        scene.propose(first + 1);
        if is_reconfiguring {
            scene.core.reconfigure(config("1 2", first + 1));
        }
        scene.ack(2, first + 1);
        let closed_at = (0..10 * SYNC_LIMIT).find(|&now| {
            scene.core.learners.values_mut().for_each(|learner| learner.heard = now);
            scene.core.tick(now, &mut scene.out);
            scene.out.drain(..).any(|output| matches!(output, LeaderOutput::Close { link: 1, .. }))
        });
        assert_eq!(closed_at, Some(expected));
    }
}

#[test]
fn sending_to_a_synced_learner_does_not_postpone_its_timeout() {
    let mut scene = Scene::leading(&config("1 2 3", 5), &[1]);
    scene.core.progress(1, 4 * TICK);
    scene.core.tick(5 * TICK + 1, &mut scene.out);
    assert_eq!(scene.core.all_links(), []);
}

/// The only follower loses its link after a transfer that has outlasted `initLimit`.
#[test]
fn a_candidate_counts_its_deadline_from_the_last_progress_of_a_sync() {
    let voters = config("1 2 3", 5);
    let mut scene = Scene::new(&voters, &voters);
    scene.begin_sync(&[1], packet::FOLLOWERINFO, PROTOCOL_VERSION);
    scene.core.progress(1, 2 * INIT_LIMIT);
    scene.core.disconnected(1, &mut scene.out);
    let gives_up_at = (2 * INIT_LIMIT..4 * INIT_LIMIT).find(|&now| {
        scene.core.tick(now, &mut scene.out);
        matches!(scene.out.last(), Some(LeaderOutput::StepDown { .. }))
    });
    assert_eq!(gives_up_at, Some(3 * INIT_LIMIT));
}
