//! Which acknowledgements let an established leader commit, and what it reports of its learners.

use super::reconfig_tests::{Scene, TICK, config};
use super::*;
use crate::wire::quorum::PROTOCOL_VERSION;

const FIRST: i64 = 1 << 32 | 1;

impl Scene {
    /// Proposes a transaction, and logs it on the leader.
    fn write(&mut self, zxid: i64) {
        self.propose(zxid);
        self.core.logged(zxid, &mut self.out);
    }

    fn has_committed(&self, zxid: i64) -> bool {
        self.out.contains(&LeaderOutput::Commit { zxid })
    }

    fn count_step_downs(&self) -> usize {
        self.out.iter().filter(|output| matches!(output, LeaderOutput::StepDown { .. })).count()
    }
}

/// Server 3 leads, and the oracle has let it go on without server 2.
fn left_by_the_other_voter() -> Scene {
    let mut scene = Scene::leading(&config("2 3", 5), &[2]);
    scene.core.set_oracle(Some(true), 0, &mut scene.out);
    scene.core.disconnected(2, &mut scene.out);
    scene
}

#[test]
fn an_acknowledgement_from_another_epoch_commits_nothing() {
    for (zxid, commits) in [(epoch_start(2) + 1, false), (1, false), (FIRST, true)] {
        let mut scene = Scene::leading(&config("1 2 3", 5), &[1]);
        scene.write(FIRST);
        scene.ack(1, zxid);
        assert_eq!(scene.has_committed(FIRST), commits, "{zxid:#x}");
    }
}

#[test]
fn the_oracle_stands_in_until_the_other_voter_gets_proposals_again() {
    let commits_after = |event: fn(&mut Scene)| {
        let mut scene = left_by_the_other_voter();
        event(&mut scene);
        scene.write(FIRST);
        scene.has_committed(FIRST)
    };
    assert!(commits_after(|scene| scene.introduce(2, 1)));
    assert!(commits_after(|scene| scene.observe(2)));
    assert!(!commits_after(|scene| scene.follow(&[2])));
}

#[test]
fn the_oracle_does_not_stand_in_for_a_membership_without_this_leader() {
    let mut scene = left_by_the_other_voter();
    scene.propose(FIRST);
    scene.core.reconfigure(config("4 5", FIRST));
    scene.core.logged(FIRST, &mut scene.out);
    assert!(!scene.has_committed(FIRST));
}

#[test]
fn a_survivor_that_leads_alone_depends_on_its_own_disk() {
    let voters = config("1 2 3", 5);
    let mut scene = Scene::new(&voters, &voters);
    scene.core.lead_alone(0, &mut scene.out);
    scene.follow(&[]);
    scene.propose(FIRST);
    assert!(!scene.has_committed(FIRST));
    scene.core.logged(FIRST, &mut scene.out);
    assert!(scene.has_committed(FIRST));
    let has_quorum = |counts_self| scene.core.has_quorum_without(0, |_| false, counts_self);
    assert_eq!([true, false].map(has_quorum), [true, false]);
}

#[test]
fn a_leader_that_has_stepped_down_gives_no_second_reason() {
    let mut removed = Scene::new(&config("1 2 3", 5), &config("1 2", 7));
    removed.follow(&[1, 2]);
    [1, 2].into_iter().for_each(|link| removed.core.disconnected(link, &mut removed.out));
    assert_eq!(removed.count_step_downs(), 1);

    let mut slow = Scene::leading(&config("1 2 3", 5), &[1, 2]);
    slow.core.set_behind(true);
    slow.propose(FIRST);
    [1, 2].into_iter().for_each(|sid| slow.ack(sid, FIRST));
    (1..=4).for_each(|n| slow.core.tick(n * TICK, &mut slow.out));
    assert_eq!(slow.count_step_downs(), 1);
}

#[test]
fn the_successor_is_the_voter_that_has_most_by_its_acknowledgements_or_its_sync() {
    let mut scene = Scene::leading(&config("1 2 3 4 5 6o", 5), &[2, 4]);
    scene.observe(6);
    (0..3).for_each(|n| scene.write(FIRST + n));
    scene.ack(2, FIRST + 1);
    scene.ack(4, FIRST);
    assert_eq!(scene.core.synced_voters(), [(2, 2), (4, 4)]);
    scene.follow(&[1]);
    assert_eq!(scene.core.synced_voters(), [(1, 1), (2, 2), (4, 4)]);
}

#[test]
fn reports_show_each_learner_once_it_has_introduced_itself() {
    let mut scene = Scene::leading(&config("1 2 3 4o 5o", 5), &[1]);
    scene.observe(4);
    scene.begin_sync(&[5], packet::OBSERVERINFO, PROTOCOL_VERSION);
    scene.core.connected(6, 0);
    (0..3).for_each(|n| scene.write(FIRST + n));
    scene.ack(1, FIRST);
    let contacts = scene.core.contacts().into_iter().map(|it| (it.sid, it.is_synced, it.log));
    let expected = [(1, true, Some((FIRST, 2))), (4, true, None), (5, false, None)];
    assert_eq!(Vec::from_iter(contacts), expected);
    assert_eq!((scene.core.synced_observers(), scene.core.learner_count()), (vec![4], 4));
}
