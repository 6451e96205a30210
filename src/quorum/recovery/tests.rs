//! Tests which members may vote, given the reports that they exchange.

use std::sync::Arc;

use super::joining::ANSWER_MS;
use super::*;
use crate::quorum::Vote;
use crate::wire::identity::EnsembleId;

const ABSTAINS: Option<Abstention> = Some(Abstention::Total);
const SUPPORTS_OTHERS: Option<Abstention> = Some(Abstention::AsCandidate);

fn voters(count: i64, version: i64) -> JointVerifier {
    let lines: String = (1..=count).map(|n| format!("server.{n}=h{n}:1:2\n")).collect();
    let config = QuorumConfig::parse(&format!("{lines}version={version:x}"), false).unwrap();
    JointVerifier::new(Arc::new(config), None)
}

fn member(id: i64, condition: Condition) -> Recovery {
    Recovery::new(id, MemberState { condition, ..MemberState::default() })
}

fn has_served(id: i64, under: &JointVerifier) -> Recovery {
    let mut member = member(id, Condition::Intact);
    member.serving(under.current().config(), 1);
    member
}

fn send(from: &Recovery, to: &mut Recovery, state: ServerState, verifier: &JointVerifier) {
    send_zxid(9, from, to, state, verifier);
}

fn send_zxid(
    zxid: i64,
    from: &Recovery,
    to: &mut Recovery,
    state: ServerState,
    verifier: &JointVerifier,
) {
    let (leader, report) = (from.my_id, from.report_for(to.my_id, zxid, verifier));
    let vote = Notification {
        state,
        leader,
        zxid,
        election_epoch: 1,
        peer_epoch: 1,
        version: 2,
        config: None,
        extensions: Box::default(),
    };
    to.heard(leader, &vote, Some(report), verifier);
    to.detect_replacement(verifier);
}

/// The vote of a new disk after it has heard `peer`; `None` if it votes normally.
fn new_disk(id: i64, peer: &Recovery, verifier: &JointVerifier) -> Option<Abstention> {
    let mut new = member(id, Condition::New);
    send(peer, &mut new, ServerState::Looking, verifier);
    new.abstention(verifier)
}

#[test]
fn a_new_disk_abstains_only_in_an_ensemble_with_history() {
    let three = voters(3, 0);
    assert_eq!(new_disk(2, &member(1, Condition::New), &three), None, "bootstrap");
    assert_eq!(new_disk(2, &has_served(1, &voters(1, 0)), &three), None, "growth");
    assert_eq!(new_disk(2, &has_served(1, &three), &three), ABSTAINS);
    assert_eq!(new_disk(2, &member(1, Condition::Damaged), &three), ABSTAINS);
}

#[test]
fn a_voter_added_by_a_missed_reconfiguration_may_have_held_data() {
    let lagging = has_served(1, &voters(3, 0));
    assert_eq!(new_disk(5, &lagging, &voters(5, 0x1_0000_0007)), ABSTAINS);
    assert_eq!(new_disk(5, &lagging, &voters(5, 0x2_0000_0000)), None, "a first version");
}

#[test]
fn only_a_member_that_was_in_every_quorum_waives_by_itself() {
    let mut two = voters(2, 0);
    assert_eq!(new_disk(2, &has_served(1, &two), &two), SUPPORTS_OTHERS);
    assert_eq!(new_disk(2, &has_served(1, &voters(3, 0)), &two), ABSTAINS, "shrunk by hand");
    two.set_oracle(Some(false));
    assert_eq!(new_disk(2, &has_served(1, &two), &two), ABSTAINS, "the other may have led alone");
}

fn peer_with_data(may_have_leader: bool, heard_at: i64) -> Option<PeerWithData> {
    Some(PeerWithData {
        id: EnsembleId(0xa1),
        lists_us: false,
        may_have_leader,
        followed_to: 0,
        heard_at,
    })
}

/// An empty server 4 that has reached server 1, which has an ensemble but no line for it.
fn joiner(verifier: &JointVerifier) -> Recovery {
    let mut joiner = member(4, Condition::New);
    joiner.reached(1, peer_with_data(true, 0));
    assert_eq!(joiner.detect_replacement(verifier), Some(1));
    joiner
}

#[test]
fn an_empty_voter_that_has_reached_an_ensemble_forms_no_other() {
    let seven = voters(7, 0);
    let mut joiner = joiner(&seven);
    for id in 5..=7 {
        send_zxid(0, &member(id, Condition::New), &mut joiner, ServerState::Looking, &seven);
    }
    assert_eq!(joiner.abstention(&seven), ABSTAINS);
    let alert = joiner.update_alert(joiner.missing_votes(0, &seven), &seven).unwrap();
    assert!(alert.contains("server 1 has the data of ensemble 00000000000000a1, but no line"));
    joiner.disconnected(1);
    let alert = joiner.update_alert(joiner.missing_votes(0, &seven), &seven);
    assert_eq!(alert, None, "the reason outlasts the connection");
}

#[test]
fn an_alert_whose_zxids_keep_changing_is_repeated_seldom_and_ends_up_current() {
    let seven = voters(7, 0);
    let (mut joiner, follower) = (joiner(&seven), has_served(2, &voters(3, 0)));
    let alerts = Vec::from_iter((0..300).filter_map(|review| {
        joiner.begin_review(review * REVIEW_MS);
        send_zxid(review.min(0xff), &follower, &mut joiner, ServerState::Following, &seven);
        joiner.update_alert(joiner.missing_votes(0, &seven), &seven).map(str::to_owned)
    }));
    assert!(alerts.len() < 20, "{} alerts", alerts.len());
    assert!(alerts.last().unwrap().contains("server 2 is intact up to zxid 0xff"));
}

#[test]
fn a_joining_voter_elects_one_with_data_once_the_others_have_no_leader() {
    let seven = voters(7, 0);
    let mut joiner = joiner(&seven);
    send(&has_served(2, &voters(3, 0)), &mut joiner, ServerState::Looking, &seven);
    joiner.reached(1, peer_with_data(false, 0));
    assert_eq!(joiner.abstention(&seven), ABSTAINS, "server 3 may be far away");
    joiner.begin_review(ANSWER_MS);
    assert_eq!(joiner.abstention(&seven), SUPPORTS_OTHERS);
    joiner.reached(3, peer_with_data(true, ANSWER_MS));
    assert_eq!((joiner.abstention(&seven), joiner.peers_to_ask()), (ABSTAINS, vec![1, 3]));
    joiner.begin_review(2 * ANSWER_MS);
    assert_eq!(joiner.abstention(&seven), SUPPORTS_OTHERS, "server 3 is paused");
    send(&has_served(3, &seven), &mut joiner, ServerState::Looking, &seven);
    assert_eq!(joiner.abstention(&seven), ABSTAINS, "it has had data");
}

#[test]
fn a_joining_voter_elects_no_member_that_lacks_what_a_follower_has_logged() {
    let seven = voters(7, 0);
    let (mut joiner, member) = (joiner(&seven), |id| has_served(id, &voters(3, 0)));
    joiner.reached(1, peer_with_data(true, 0).map(|it| PeerWithData { followed_to: 12, ..it }));
    joiner.disconnected(1);
    joiner.begin_review(ANSWER_MS);
    send_zxid(9, &member(2), &mut joiner, ServerState::Looking, &seven);
    assert_eq!(joiner.abstention(&seven), ABSTAINS);
    send_zxid(12, &member(3), &mut joiner, ServerState::Looking, &seven);
    assert_eq!(joiner.abstention(&seven), SUPPORTS_OTHERS);
    let accepts = |(leader, zxid)| {
        joiner.accepts_winner(&Vote { leader, zxid, round: 1, peer_epoch: zxid.min(1) }, &seven)
    };
    assert_eq!([(2, 9), (3, 12), (5, 0)].map(accepts), [false, true, false]);
}

#[test]
fn a_joining_voter_supports_the_candidate_of_a_java_server() {
    let four = voters(4, 0);
    let mut joiner = joiner(&four);
    joiner.reached(1, peer_with_data(false, 0).map(|it| PeerWithData { followed_to: 12, ..it }));
    joiner.begin_review(ANSWER_MS);
    for (peer_epoch, zxid, expected) in
        [(0, 12, ABSTAINS), (1, 9, ABSTAINS), (1, 12, SUPPORTS_OTHERS)]
    {
        let vote = Notification {
            state: ServerState::Looking,
            leader: 1,
            zxid,
            election_epoch: 1,
            peer_epoch,
            version: 2,
            config: None,
            extensions: Box::default(),
        };
        joiner.heard(2, &vote, None, &four);
        assert_eq!(joiner.abstention(&four), expected, "{vote:?}");
    }
}

#[test]
fn a_sole_voter_waives_nothing_for_servers_that_it_does_not_list() {
    let (one, five) = (voters(1, 0), voters(5, 0));
    let mut joiner = joiner(&five);
    send(&has_served(1, &one), &mut joiner, ServerState::Leading, &one);
    assert_eq!(joiner.abstention(&five), ABSTAINS);
}

#[test]
fn a_member_abstains_under_an_earlier_membership_than_its_data_has() {
    let (removal, earlier) = (voters(1, 0x1_0000_0007), voters(2, 0x1_0000_0000));
    let (lines, adopted) = (voters(2, 0), earlier.current().config());
    let mut removed = has_served(2, &removal);
    let tree = DataTree::new(crate::tree::TreeOptions::default());
    removed.starts_without_stored_membership(lines.current().config(), &tree);
    removed.copy_configs(adopted, adopted);
    assert_eq!(removed.state().committed, removal.current().config().to_string());
    for state in [ServerState::Looking, ServerState::Following] {
        send(&has_served(1, &earlier), &mut removed, state, &earlier);
        assert_eq!(removed.abstention(&earlier), ABSTAINS);
    }
    assert!(removed.missing_votes(9, &earlier).unwrap().contains("has version 0x100000007"));
    send(&member(1, Condition::LossAccepted), &mut removed, ServerState::Looking, &earlier);
    assert_eq!(removed.abstention(&earlier), None, "the operator has run recover");
}

#[test]
fn a_survivor_shares_its_data_only_after_it_stops_leading_alone() {
    let five = voters(5, 0);
    let (mut survivor, mut damaged) =
        (member(1, Condition::Survivor), member(2, Condition::Damaged));
    send(&damaged, &mut survivor, ServerState::Looking, &five);
    assert!(!survivor.rejoin_if_reachable(&five) && survivor.may_lead_alone());
    assert_eq!(new_disk(3, &survivor, &five), ABSTAINS);
    send(&member(3, Condition::New), &mut survivor, ServerState::Looking, &five);
    assert!(survivor.rejoin_if_reachable(&five) && !survivor.may_lead_alone());
    send(&survivor, &mut damaged, ServerState::Looking, &five);
    assert_eq!(damaged.abstention(&five), SUPPORTS_OTHERS);
    damaged.disconnected(1);
    assert_eq!(damaged.abstention(&five), ABSTAINS, "the waiver needs the survivor");
}

#[test]
fn a_survivor_does_not_compete_with_a_live_leader() {
    let (five, mut survivor) = (voters(5, 0), member(1, Condition::Survivor));
    send(&has_served(2, &five), &mut survivor, ServerState::Following, &five);
    assert!(!survivor.may_lead_alone());
}

#[test]
fn a_peer_cannot_exhaust_the_epochs() {
    let (three, mut peer) = (voters(3, 0x5_0000_0001), member(2, Condition::LossAccepted));
    for (sent, expected) in [(70_000, 70_000), (i64::MAX, 5), (-1, 5)] {
        let mut leader = has_served(1, &three);
        peer.state.epoch_floor = sent;
        send(&peer, &mut leader, ServerState::Looking, &three);
        assert_eq!(leader.epoch_floor(&three), expected);
    }
}

#[test]
fn an_ensemble_starts_over_only_if_every_voter_is_known_to_be_empty() {
    use Condition::{Damaged, Intact, New, Replaced};
    use ServerState::{Following, Looking};
    let three = voters(3, 0);
    let starts_over = |own_zxid, third: Option<_>| {
        let mut first = member(1, Replaced);
        send_zxid(0, &member(2, Replaced), &mut first, Looking, &three);
        if let Some((condition, zxid, state)) = third {
            send_zxid(zxid, &member(3, condition), &mut first, state, &three);
        }
        first.start_over_if_all_empty(own_zxid, &three) && first.abstention(&three).is_none()
    };
    assert!(starts_over(0, Some((New, 0, Looking))));
    assert!(!starts_over(9, Some((New, 0, Looking))) && !starts_over(0, None));
    for third in
        [(New, 9, Looking), (New, 0, Following), (Damaged, 0, Looking), (Intact, 0, Looking)]
    {
        assert!(!starts_over(0, Some(third)), "{third:?}");
    }
}

#[test]
fn an_election_saves_the_state_only_if_it_supersedes_a_reconfiguration() {
    let config = QuorumConfig::parse("server.1=a:1:2\nversion=100000005", false).unwrap();
    for (logged, saved_epoch) in [(config.version, None), (config.version + 1, Some(2))] {
        let mut recovery = Recovery::new(1, MemberState::default());
        recovery.may_have_logged_reconfig(logged);
        recovery.serving(&config, 1);
        assert!(recovery.take_change(1).is_some());
        recovery.serving(&config, 2);
        assert_eq!(recovery.take_change(2).map(|state| state.config_epoch), saved_epoch);
    }
}

#[test]
fn writes_served_alone_are_shared_only_through_the_own_reconfiguration() {
    let unshared_under = |member: &Recovery| {
        [0, 4, 5, 6]
            .map(|version| member.has_unshared_writes(voters(2, version).current().config()))
    };
    let mut sole = has_served(1, &voters(1, 4));
    assert_eq!(unshared_under(&sole), [true; 4]);
    sole.proposing(voters(2, 5).current().config());
    assert_eq!(unshared_under(&sole), [true, true, false, false]);
    sole.alert_leading_alone();
    assert_eq!(unshared_under(&sole), [true; 4], "it has served again, without a quorum");
    sole.proposing(voters(2, 5).current().config());
    sole.membership_edited();
    assert_eq!(unshared_under(&sole), [true; 4], "an edit has replaced its reconfiguration");
}

/// The vote of a server for itself. A Java server sends no report with it.
fn own_vote(sid: i64, peer_epoch: i64, zxid: i64) -> Notification {
    let state = ServerState::Looking;
    Notification {
        state,
        leader: sid,
        zxid,
        election_epoch: 1,
        peer_epoch,
        version: 2,
        config: None,
        extensions: Box::default(),
    }
}

#[test]
fn an_empty_java_voter_counts_only_if_no_data_is_expected_of_it() {
    let three = voters(3, 0);
    for (served_with, (epoch, zxid), counts) in
        [(1, (0, 0), true), (3, (0, 0), false), (3, (1, -1), false), (3, (1, 9), true)]
    {
        let mut first = has_served(1, &voters(served_with, 0));
        send(&member(2, Condition::Damaged), &mut first, ServerState::Looking, &three);
        first.heard(3, &own_vote(3, epoch, zxid), None, &three);
        let missing = first.missing_votes(9, &three);
        assert_eq!(missing.is_none(), counts, "{served_with} {epoch} {zxid}: {missing:?}");
    }
}

#[test]
fn empty_java_voters_let_an_ensemble_start_over() {
    let (three, mut first) = (voters(3, 0), member(1, Condition::Replaced));
    [2, 3].into_iter().for_each(|sid| first.heard(sid, &own_vote(sid, 0, 0), None, &three));
    assert!(first.start_over_if_all_empty(0, &three));
}

/// The operator chooses by that zxid where to run `recover`, and the log may be set aside by then.
#[test]
fn a_damaged_member_keeps_reporting_the_zxid_of_its_first_damage() {
    let mut damaged = member(1, Condition::Intact);
    [9, 0].into_iter().for_each(|last_logged| damaged.mark_damaged(last_logged));
    assert_eq!(damaged.report_for(2, 0, &voters(3, 0)).zxid, 9);
}

#[test]
fn the_alert_recommends_recover_only_while_no_reachable_voter_is_a_survivor() {
    let five = voters(5, 0);
    for (condition, remedy) in [
        (Condition::Intact, "run 'ironkeeper recover CONFIG'"),
        (Condition::Survivor, "Do not recover a second server"),
    ] {
        let mut damaged = member(1, Condition::Damaged);
        send(&member(2, condition), &mut damaged, ServerState::Looking, &five);
        let alert = damaged.update_alert(damaged.missing_votes(0, &five), &five).unwrap();
        assert!(alert.contains(remedy), "{alert}");
    }
}

/// A restored disk, like a standalone server's, has transactions but has joined no epoch.
#[test]
fn a_joining_voter_elects_a_server_that_has_data_without_an_epoch() {
    let seven = voters(7, 0);
    for (zxid, abstention) in [(9, SUPPORTS_OTHERS), (0, ABSTAINS)] {
        let mut joiner = joiner(&seven);
        joiner.begin_review(ANSWER_MS);
        send_zxid(zxid, &member(2, Condition::New), &mut joiner, ServerState::Looking, &seven);
        assert_eq!(joiner.abstention(&seven), abstention);
        let winner = Vote { leader: 2, zxid, round: 1, peer_epoch: 0 };
        assert_eq!(joiner.accepts_winner(&winner, &seven), zxid > 0);
    }
}

#[test]
fn a_joining_voter_follows_even_an_empty_winner_once_the_loss_is_accepted() {
    let seven = voters(7, 0);
    let (mut joiner, winner) =
        (joiner(&seven), Vote { leader: 2, zxid: 0, round: 1, peer_epoch: 0 });
    assert!(!joiner.accepts_winner(&winner, &seven));
    // The survivor's membership lacks the joiner, so it expects no data of it.
    let survivor = member(2, Condition::LossAccepted).report_for(4, 0, &voters(3, 0));
    joiner.heard(2, &own_vote(2, 0, 0), Some(survivor), &seven);
    assert!(joiner.accepts_winner(&winner, &seven));
}
