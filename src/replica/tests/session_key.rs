//! Which packets and settings change the session key. `tests/sim/session_key.rs` has whole changes.

use super::*;
use crate::storage::state::session_key::Stored;
use crate::wire::identity::Identity;
use crate::wire::session_key::{Phase, Secret, SessionKey, SessionSet};

fn key(phase: Phase, version: i64) -> SessionKey {
    SessionKey { secret: Secret([9; 32]), version, phase, exempt: SessionSet::default() }
}

fn key_packet(key: &SessionKey) -> QuorumPacket {
    QuorumPacket::new(packet::SESSION_KEY, 0, key.to_bytes())
}

fn with_key(stored: Option<SessionKey>) -> impl FnOnce(Setup, &mut DataTree) -> Setup {
    move |mut setup, _| {
        setup.boot.session_key = Some(BootKey { stored, seed: Secret([8; 32]), declines: false });
        setup
    }
}

/// The sole voter, before it is established.
fn candidate(stored: Option<SessionKey>, change: impl FnOnce(&mut ReplicaSettings)) -> Bench {
    Bench::prepared(1, &config("observer", 0), change, with_key(stored))
}

/// Whether a server without the key is refused now.
fn refuses_java(bench: &mut Bench, link: LinkId, kind: i32) -> bool {
    bench.step(Input::LearnerConnected { link });
    bench.hear(link, learner_info(kind, 2));
    bench.has_closed(link)
}

fn own_key(bench: &Bench) -> &SessionKey {
    bench.replica().connections.passwords.key.as_ref().expect("a key")
}

#[test]
fn a_candidate_takes_only_a_whole_key_from_a_learner_that_has_named_itself() {
    let mut bench = candidate(None, |_| {});
    let offer = || key_packet(&key(Phase::On, 5));
    bench.step(Input::LearnerConnected { link: LEARNER });
    bench.hear(LEARNER, offer());
    assert_eq!(bench.replica().session_key_phase(), Phase::Off);

    let mut info = learner_info(packet::OBSERVERINFO, 2);
    Identity { sid: 2, supports_session_key: true, ..Identity::default() }.append_to(&mut info);
    bench.hear(LEARNER, info);
    bench.hear(LEARNER, QuorumPacket::new(packet::SESSION_KEY, 0, [9; 33]));
    assert_eq!(bench.replica().session_key_phase(), Phase::Off);

    bench.hear(LEARNER, offer());
    assert_ne!(bench.replica().session_key_phase(), Phase::Off);
}

#[test]
fn a_malformed_greeting_does_not_count_as_a_server_without_the_key() {
    let malformed = QuorumPacket::new(packet::OBSERVERINFO, 0, [0; 3]);
    for (info, stays_on) in [(malformed, true), (learner_info(packet::OBSERVERINFO, 2), false)] {
        let mut bench = candidate(Some(key(Phase::On, 3)), |_| {});
        bench.establish_alone();
        bench.step(Input::LearnerConnected { link: LEARNER });
        bench.hear(LEARNER, info);
        assert!(bench.has_closed(LEARNER));
        assert_eq!(bench.replica().session_key_phase() == Phase::On, stays_on);
    }
}

#[test]
fn a_follower_ignores_the_key_of_a_leader_that_has_not_announced_support() {
    let mut bench = Bench::prepared(2, THREE, |_| {}, with_key(None));
    let link = bench.follow();
    bench.hear(link, key_packet(&key(Phase::On, 5)));
    assert_eq!(bench.replica().session_key_phase(), Phase::Off);
}

#[test]
fn turning_the_key_off_upgrades_local_sessions_only_if_upgrades_are_enabled() {
    for is_enabled in [true, false] {
        let mut bench = candidate(Some(key(Phase::On, 3)), |settings| {
            (settings.local_sessions, settings.local_sessions_upgrading) = (true, is_enabled);
        });
        bench.establish_alone();
        bench.open_session();
        bench.step(Input::DeclineSessionKey);
        assert_eq!(bench.has_logged(FIRST), is_enabled);
    }
}

#[test]
fn a_wrong_password_is_refused_and_leaves_the_session_connected() {
    const OTHER: ConnId = ConnId(8);
    let standalone = |settings: &mut ReplicaSettings| settings.quorum = None;
    let mut bench = candidate(Some(key(Phase::On, 3)), standalone);
    let session = bench.open_session();
    bench.resume_on(OTHER, session, generate_password(session));
    assert!(matches!(bench.told()[..], [ToIo::Session { conn: OTHER, session: 0, .. }]));
}

#[test]
fn a_drain_chooses_a_new_secret_although_a_member_is_absent() {
    let mut bench = candidate(Some(key(Phase::On, 3)), |_| {});
    bench.establish_alone();
    bench.step(Input::DeclineSessionKey);
    bench.log_done();
    assert_eq!(own_key(&bench).phase, Phase::Off);
    assert_ne!(own_key(&bench).secret, Secret([9; 32]));
}

#[test]
fn a_key_that_was_off_starts_with_a_new_secret() {
    let mut bench = candidate(Some(key(Phase::Off, 6)), |settings| settings.quorum = None);
    bench.open_session();
    assert_eq!(own_key(&bench).phase, Phase::On);
    assert_ne!(own_key(&bench).secret, Secret([9; 32]));
}

#[test]
fn a_key_that_goes_off_without_a_drain_disconnects_its_clients() {
    let prepare = |setup, tree: &mut DataTree| with_key(None)(with_identity(setup, tree), tree);
    let mut bench = Bench::prepared(2, THREE, |_| {}, prepare);
    let link = bench.follow();
    let identity = Identity { supports_session_key: true, ..bench.identity_of(1) };
    bench.hear(link, identity.to_packet());
    bench.hear(link, key_packet(&key(Phase::On, 3)));
    bench.sync(link);
    bench.open_session_through(link, FIRST);
    assert_eq!(own_key(&bench).phase, Phase::On);
    bench.hear(link, key_packet(&key(Phase::Off, 4)));
    assert!(matches!(bench.told()[..], [ToIo::Close { reason: CloseReason::NewPassword, .. }]));
}

#[test]
fn a_client_that_does_not_reconnect_keeps_java_out_for_five_seconds() {
    let mut bench = candidate(Some(key(Phase::On, 3)), |_| {});
    bench.establish_alone();
    bench.open_session();
    assert!(refuses_java(&mut bench, 1, packet::OBSERVERINFO));
    bench.log_done();
    let began = bench.host.now.mono;
    bench.advance_to(began + 4_999);
    assert!(refuses_java(&mut bench, 2, packet::OBSERVERINFO));
    bench.advance_to(began + 5_000);
    assert!(!refuses_java(&mut bench, 3, packet::OBSERVERINFO));
    assert_eq!(bench.replica().session_key_phase(), Phase::Draining);
}

#[test]
fn no_client_gets_javas_password_while_a_restart_would_reject_it() {
    let mut bench = candidate(Some(key(Phase::On, 3)), |settings| settings.quorum = None);
    bench.step(Input::DeclineSessionKey);
    for _ in 0..2 {
        bench.step(Input::SessionKeyStored(Stored::Outdated));
        bench.log_done();
        assert_eq!(own_key(&bench).phase, Phase::Stopping);
        bench.advance_to(bench.host.now.mono + 10_000);
        assert_eq!(own_key(&bench).phase, Phase::Stopping);
    }
    bench.step(Input::SessionKeyStored(Stored::Current));
    bench.log_done();
    assert_eq!(own_key(&bench).phase, Phase::Off);
}

#[test]
fn a_failed_save_is_an_alert_until_a_retry_succeeds() {
    for stored in [Stored::Nothing, Stored::Outdated] {
        let mut bench = candidate(None, |settings| settings.quorum = None);
        assert_eq!(bench.replica().session_key_alert(), None);
        bench.step(Input::SessionKeyStored(stored));
        bench.log_done();
        bench.advance_to(bench.host.now.mono + 10_000);
        assert!(bench.replica().log.is_pending(LogMark::SessionKey), "{stored:?}");
        assert!(bench.replica().session_key_alert().is_some(), "during the retry");
        bench.step(Input::SessionKeyStored(Stored::Current));
        assert_eq!(bench.replica().session_key_alert(), None);
    }
}

#[test]
fn a_leader_whose_quorum_is_its_oracle_turns_the_key_off_for_java() {
    let stored = with_key(Some(key(Phase::On, 3)));
    let mut bench = Bench::prepared(1, &config("participant", 5), |_| {}, stored);
    bench.step(Input::Oracle { answer: true });
    bench.advance_to(NOW.mono + 3_000);
    bench.establish_alone();
    assert!(refuses_java(&mut bench, 1, packet::FOLLOWERINFO));
    bench.log_done();
    assert!(!refuses_java(&mut bench, 2, packet::FOLLOWERINFO));
}
