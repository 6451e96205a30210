//! Elections with a candidate that is shunned or excluded.

use super::tests::{decided, hear, looking, says, sent, start, step, step_at};
use super::*;
use ServerState::{Following, Leading, Looking};

/// Shuns server 3 until time 2,000, and begins the next round.
fn shun(election: &mut Election, epoch: i64) {
    step(election, Event::Shun([(3, Shunned { epoch, until: 2_000 })].into()));
    start(election);
}

/// Server 3 was elected in round 1, failed in epoch 6, and is elected again in round 2. Its vote
/// keeps that epoch, which shows no quorum for its data.
#[test]
fn a_failed_leadership_stays_shunned_through_further_elections() {
    for (epoch, follows) in [(6, false), (7, true)] {
        let mut election = looking(1);
        shun(&mut election, 6);
        shun(&mut election, epoch);
        let claim = |state| Notification { election_epoch: 2, peer_epoch: epoch, ..says(state, 3) };
        hear(&mut election, 2, claim(Following));
        assert_eq!(decided(&hear(&mut election, 3, claim(Leading))).is_some(), follows, "{epoch}");
    }
}

#[test]
fn the_end_of_shunning_begins_a_round_in_which_that_server_can_win() {
    let vote = |round| Notification { election_epoch: round, ..says(Looking, 3) };
    let mut election = looking(1);
    shun(&mut election, 6);
    step_at(&mut election, Event::Tick, 1_999);
    hear(&mut election, 3, vote(2));
    assert_eq!((election.vote().leader, election.next_deadline()), (1, Some(2_000)));
    let out = step_at(&mut election, Event::Tick, 2_000);
    assert_eq!(sent(&out), [(2, Looking, 1, 3), (3, Looking, 1, 3)]);
    hear(&mut election, 3, vote(3));
    assert_eq!(election.vote().leader, 3);
}

#[test]
fn the_end_of_shunning_does_not_disturb_another_leader() {
    let mut election = looking(1);
    shun(&mut election, 6);
    hear(&mut election, 3, says(Following, 2));
    assert_eq!(decided(&hear(&mut election, 2, says(Leading, 2))), Some((Following, 2)));
    assert_eq!(step_at(&mut election, Event::Tick, 2_000), []);
    assert_eq!(election.state(), Following);
}

#[test]
fn an_excluded_server_follows_without_a_quorum_only_if_it_has_data_and_the_sender_leads() {
    for (last_logged_zxid, named, follows) in [(7, 3, true), (-1, 3, false), (7, 2, false)] {
        let (mut election, mut out) = (looking(1), Vec::new());
        step(&mut election, Event::Start { current_epoch: 5, last_logged_zxid });
        election.exclude([1].into(), 0, &mut out);
        let config = Some(election.config_text.clone());
        election.follow_unconfirmed(
            3,
            &Notification { config, ..says(Leading, named) },
            true,
            &mut out,
        );
        assert_eq!(decided(&out), follows.then_some((Following, 3)), "{last_logged_zxid} {named}");
    }
}
