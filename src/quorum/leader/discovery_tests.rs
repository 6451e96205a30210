//! Which learners a leader rejects in discovery, and when it gives up.

use super::reconfig_tests::{Scene, TICK, config};
use super::*;
use crate::wire::Record;
use crate::wire::quorum::{LearnerInfo, PROTOCOL_VERSION};

fn info(sid: i64, accepted_epoch: i64, protocol_version: i32) -> QuorumPacket {
    let info = LearnerInfo { sid, protocol_version, config_version: 0, last_zxid: None };
    QuorumPacket::new(packet::FOLLOWERINFO, epoch_start(accepted_epoch), info.to_bytes())
}

fn candidate(voters: &str) -> Scene {
    let voters = config(voters, 5);
    Scene::new(&voters, &voters)
}

impl Scene {
    pub(super) fn introduce(&mut self, sid: i64, accepted_epoch: i64) {
        self.core.connected(sid as LinkId, 0);
        self.packet(sid, info(sid, accepted_epoch, PROTOCOL_VERSION));
    }

    fn ack_epoch(&mut self, sid: i64, current_epoch: i32, zxid: i64) {
        self.packet(sid, QuorumPacket::new(packet::ACKEPOCH, zxid, current_epoch.to_be_bytes()));
    }

    fn step_down_reason(&self) -> Option<&str> {
        self.out.iter().find_map(|output| match output {
            LeaderOutput::StepDown { reason } => Some(reason.as_str()),
            _ => None,
        })
    }

    /// Asserts that the only output closes `link`, for a reason that contains `expected`.
    #[track_caller]
    fn assert_closed(&mut self, link: LinkId, expected: &str) {
        let out = std::mem::take(&mut self.out);
        let [LeaderOutput::Close { link: closed, reason }] = &out[..] else { panic!("{out:?}") };
        assert!(*closed == link && reason.contains(expected), "{out:?}");
    }
}

#[test]
fn an_invalid_introduction_closes_the_link_and_does_not_affect_the_epoch() {
    for (packet, reason) in [
        (info(3, 7, PROTOCOL_VERSION), "this server's own ID"),
        (info(1, LAST_EPOCH, PROTOCOL_VERSION), "epoch out of range"),
        (info(1, 7, PROTOCOL_VERSION - 1), "unsupported protocol"),
        (QuorumPacket::new(packet::FOLLOWERINFO, epoch_start(7), [0; 3]), "malformed"),
    ] {
        let mut scene = candidate("1 2 3");
        scene.core.connected(1, 0);
        scene.packet(1, packet);
        scene.assert_closed(1, reason);
        scene.introduce(2, 0);
        assert_eq!(scene.out[0], LeaderOutput::SetAcceptedEpoch(1), "{reason}");
    }
}

#[test]
fn no_leader_chooses_an_epoch_after_the_last_one() {
    let voters = config("1 2 3", 5);
    let mut scene = Scene::after_epoch(LAST_EPOCH - 1, &voters, &voters);
    scene.introduce(1, LAST_EPOCH - 1);
    assert_eq!(scene.out[0], LeaderOutput::SetAcceptedEpoch(LAST_EPOCH));

    let mut scene = Scene::after_epoch(LAST_EPOCH, &voters, &voters);
    scene.introduce(1, 0);
    assert_eq!(scene.out, []);
    scene.core.tick(10 * TICK, &mut scene.out);
    assert_eq!(scene.step_down_reason(), Some("epoch out of range: no epoch follows 0x7ffffffe"));
}

/// Learners that had its history could form a quorum without it, while it still commits alone.
#[test]
fn a_survivor_that_leads_alone_accepts_no_learner() {
    let mut scene = candidate("1 2 3");
    scene.core.lead_alone(0, &mut scene.out);
    scene.follow(&[]);
    assert!(scene.core.is_established());
    scene.out.clear();
    scene.introduce(1, 0);
    scene.assert_closed(1, "accepts no learners");
}

/// A Java server votes although its disk was replaced. The candidate that it has helped to elect
/// cannot be established, so a new election must begin before `initLimit` has passed.
#[test]
fn a_lagging_leader_steps_down_at_once_only_if_a_replaced_disk_has_elected_it() {
    for (what, had_history, (epoch, zxid), steps_down) in [
        ("a replaced disk", true, (0, 0), true),
        ("a new voter", false, (0, 0), false),
        ("an intact voter", true, (1, epoch_start(1) + 2), false),
    ] {
        let mut scene = candidate("1 2 3 4 5");
        scene.core.mine = StateSummary { current_epoch: 1, last_zxid: epoch_start(1) + 5 };
        scene
            .core
            .expect_history_of([2, 4, 5].into_iter().chain(had_history.then_some(1)).collect());
        [1, 2].into_iter().for_each(|sid| scene.introduce(sid, 1));
        scene.core.accepted_epoch_durable(0, &mut scene.out);
        scene.ack_epoch(1, epoch, zxid);
        assert_eq!(scene.step_down_reason(), None, "{what}");
        scene.ack_epoch(2, 1, epoch_start(1) + 6);
        assert!(matches!(scene.out.last(), Some(LeaderOutput::Close { link: 2, .. })), "{what}");
        let blames_disk = scene.step_down_reason().map(|it| it.contains("replaced disk"));
        assert_eq!(blames_disk, steps_down.then_some(true), "{what}");
    }
}

#[test]
fn only_a_voter_that_has_accepted_a_later_epoch_deposes_the_leader() {
    for (sid, steps_down) in [(2, true), (4, false)] {
        let mut scene = Scene::leading(&config("1 2 3 4o", 5), &[1]);
        scene.introduce(sid, 7);
        assert_eq!(scene.step_down_reason().is_some(), steps_down, "server {sid}");
    }
}

#[test]
fn an_invalid_packet_of_a_synced_learner_closes_only_its_link() {
    for (kind, reason) in [
        (packet::COMMIT, "unexpected COMMIT"),
        (packet::FOLLOWERINFO, "unexpected FOLLOWERINFO"),
        (packet::PING, "malformed PING"),
        (packet::REVALIDATE, "malformed REVALIDATE"),
        (packet::REQUEST, "malformed REQUEST"),
    ] {
        let mut scene = Scene::leading(&config("1 2 3", 5), &[1, 2]);
        scene.packet(1, QuorumPacket::new(kind, 0, [0; 3]));
        scene.assert_closed(1, reason);
        assert_eq!(scene.core.all_links(), [2]);
    }
}
