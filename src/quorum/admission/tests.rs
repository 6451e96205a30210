//! The rules, applied to pairs of servers.

use super::*;

const X: Ensemble = Ensemble { id: EnsembleId(1), epoch: 1, is_committed: true, previous: None };
const UNRELATED: Ensemble = Ensemble { id: EnsembleId(2), ..X };
const COPY: Ensemble = Ensemble { id: EnsembleId(3), epoch: 5, previous: Some(X.id), ..X };

/// A server at `address`, whose configuration has its peer at `line`.
fn server(address: u32, line: u32, ensemble: Option<Ensemble>) -> Identity {
    Identity {
        instance: address.into(),
        address,
        current_epoch: ensemble.map_or(0, |it| it.epoch),
        ensemble,
        receiver_address: Some(line),
        ..Identity::default()
    }
}

fn moved(identity: Identity) -> Identity {
    Identity { is_copy: true, ..edited(identity) }
}

/// Its lines have changed, but not its own address.
fn edited(identity: Identity) -> Identity {
    Identity { is_moved: true, ..identity }
}

impl Identity {
    fn accepts(&self, peer: &Self) -> bool {
        self.verdict_on(peer) == Verdict::Accept
    }
}

#[test]
fn two_servers_agree_on_whether_they_vote_together() {
    let member = server(1, 2, Some(X));
    let proposed = Ensemble { is_committed: false, ..UNRELATED };
    let twice = Ensemble { previous: Some(EnsembleId(8)), ..COPY };
    for (what, peer, expected) in [
        ("a member", server(2, 1, Some(X)), true),
        ("a member that a reconfiguration has moved", server(9, 1, Some(X)), true),
        ("an empty disk", server(2, 1, None), true),
        ("an ID that no quorum has stored", server(2, 1, Some(proposed)), true),
        ("a new address in both configurations", moved(server(2, 1, Some(X))), true),
        ("a quorum that moved while the member was down", server(2, 1, Some(COPY)), true),
        ("a survivor that fails back", edited(server(2, 1, Some(COPY))), true),
        ("an unrelated survivor of an edit", edited(server(2, 1, Some(twice))), false),
        ("a survivor from Java", edited(Identity { current_epoch: 5, ..server(2, 1, None) }), true),
        ("another ensemble with the same lines", server(2, 1, Some(twice)), false),
        ("another ensemble with a common line", edited(server(2, 1, Some(UNRELATED))), false),
        ("a foreign disk", moved(server(2, 1, Some(UNRELATED))), false),
        (
            "a foreign disk from Java",
            moved(Identity { current_epoch: 1, ..server(2, 1, None) }),
            false,
        ),
        ("the disk of a copy", moved(server(2, 1, Some(COPY))), false),
        ("a new copy with a wrong line", moved(server(9, 1, Some(X))), false),
        ("a running copy with a wrong line", server(9, 1, Some(COPY)), false),
        ("a new ensemble with a wrong line", server(9, 1, None), false),
        ("a new ensemble at a reused address", server(2, 9, None), false),
    ] {
        assert_eq!([member.accepts(&peer), peer.accepts(&member)], [expected; 2], "{what}");
        assert_eq!(member.admits(&peer, true), expected, "{what}");
    }
}

#[test]
fn upgraded_servers_of_one_epoch_tolerate_an_outdated_line() {
    let member = Identity { current_epoch: 4, ..server(1, 2, None) };
    let elsewhere = Identity { current_epoch: 4, ..server(9, 1, None) };
    assert!(member.accepts(&elsewhere) && elsewhere.accepts(&member));
    assert!(!member.accepts(&moved(elsewhere)));
    assert!(!member.accepts(&Identity { current_epoch: 5, ..elsewhere }));
}

#[test]
fn the_original_is_foreign_to_a_copy_once_it_could_win_an_election() {
    let original = Identity { current_epoch: COPY.epoch, ..moved(server(1, 2, Some(X))) };
    assert!(!server(2, 1, Some(COPY)).accepts(&original));
}

#[test]
fn another_name_counts_once_the_process_has_answered_at_the_configured_one() {
    let (member, renamed) = (server(1, 2, Some(X)), moved(server(9, 1, Some(X))));
    let elsewhere = Verdict::Distrust(Reason::OwnLine);
    for (answer, expected) in [(None, elsewhere), (Some(2), elsewhere), (Some(9), Verdict::Accept)]
    {
        let member = Identity { receiver_instance: answer, ..member };
        assert_eq!(member.verdict_on(&renamed), expected);
    }
}

#[test]
fn no_number_of_edits_makes_members_foreign() {
    let mut ids = vec![X];
    for epoch in 2..6 {
        let quorum = [edited(server(1, 2, ids.last().copied()))];
        let chosen = choose_id(&quorum, epoch, EnsembleId(epoch as u64));
        ids.push(Ensemble { is_committed: true, ..chosen });
    }
    for own in &ids {
        for theirs in &ids {
            // Both may have served since.
            let own = Identity { current_epoch: 9, ..server(1, 2, Some(*own)) };
            let peer = Identity { current_epoch: 9, ..server(2, 1, Some(*theirs)) };
            assert!(own.accepts(&peer) && own.accepts(&edited(peer)), "{own} and {peer}");
        }
    }
}

#[test]
fn a_verdict_names_its_reason() {
    let member = server(1, 2, Some(X));
    for (peer, expected) in [
        (server(2, 9, None), Verdict::Ignore(Reason::PeersLine)),
        (Identity { sid: 7, ..server(2, 1, Some(X)) }, Verdict::Ignore(Reason::OtherServerId)),
        (server(2, 1, Some(UNRELATED)), Verdict::Distrust(Reason::ForeignData)),
        (edited(server(9, 1, Some(COPY))), Verdict::Distrust(Reason::OwnLine)),
        (server(9, 1, Some(COPY)), Verdict::Disconnect(Reason::OwnLine)),
    ] {
        assert_eq!(judge(&member, 0, Some(&peer), Evidence::None), expected);
    }
    assert_eq!(judge(&member, 0, None, Evidence::None), Verdict::Accept);
    let unrelated = judge(&member, 0, None, Evidence::NoCommonServer);
    assert_eq!(unrelated.reason(), Some(Reason::NoCommonServer));
}

#[test]
fn a_server_without_a_vote_joins_only_a_leader_that_has_a_quorum() {
    let leader = server(1, 2, Some(X));
    for (learner, expected) in [
        (moved(server(9, 1, Some(X))), true),
        (moved(server(2, 1, Some(UNRELATED))), true),
        (server(9, 1, Some(COPY)), false),
    ] {
        let learner = Identity { has_found_quorum: true, ..learner };
        assert_eq!(leader.admits(&learner, true), expected);
        assert!(!leader.admits(&learner, false));
    }
}

#[test]
fn an_empty_server_adopts_nothing_from_an_ensemble_that_it_does_not_list() {
    let member = server(1, 2, Some(X));
    let empty = Identity { receiver_address: None, ..server(2, 1, None) };
    assert!(!empty.accepts(&member) && !member.accepts(&empty));
    assert!(Identity { current_epoch: 1, ..empty }.accepts(&member), "an upgraded member");
    assert!(empty.accepts(&server(1, 2, None)), "neither has data");
    assert_eq!(judge(&empty, 0, Some(&member), Evidence::SameEnsemble), Verdict::Accept);
}

#[test]
fn a_quorum_takes_a_new_id_only_if_it_has_none_or_has_moved() {
    let new = Ensemble { id: EnsembleId(9), epoch: 7, is_committed: false, previous: None };
    let proposed = Ensemble { is_committed: false, ..COPY };
    let with = |ensemble| server(1, 2, ensemble);
    for (quorum, expected) in [
        ([with(None), with(None)], new),
        ([with(None), with(Some(X))], X),
        ([moved(with(Some(X))), with(Some(X))], X),
        ([moved(with(Some(X))), with(None)], Ensemble { previous: Some(X.id), ..new }),
        ([moved(with(Some(COPY))), with(None)], Ensemble { previous: Some(X.id), ..new }),
        ([with(Some(X)), with(Some(proposed))], Ensemble { epoch: 7, ..proposed }),
    ] {
        assert_eq!(choose_id(&quorum, 7, new.id), expected);
    }
}
