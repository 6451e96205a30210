//! The sessions of data that has been restored.

use super::*;
use crate::wire::data_report::Condition;
use crate::wire::txn::CreateSessionTxn;

const SESSION: i64 = 0x1_0000_0000_0005;
const LAST: i64 = 2;

/// The restored data has a session that holds `/lock`.
fn restored(mut setup: Setup, tree: &mut DataTree) -> Setup {
    let Txn::Create(lock) = create_txn("/lock") else { unreachable!() };
    let txns = [
        Txn::CreateSession(CreateSessionTxn { timeout: 10_000 }),
        Txn::Create(CreateTxn { ephemeral: true, ..lock }),
    ];
    for (zxid, txn) in (1..).zip(txns) {
        tree.apply_record(&record(zxid, SESSION, 0, txn), &mut |_| {});
    }
    tree.end_sessions();
    setup.boot.last_logged = LAST;
    setup
}

#[test]
fn no_client_resumes_a_session_or_sees_its_locks() {
    for is_member in [false, true] {
        let change = |settings: &mut ReplicaSettings| {
            settings.quorum = settings.quorum.take().filter(|_| is_member);
        };
        let mut bench = Bench::prepared(1, &config("observer", 0), change, restored);
        while !bench.replica().role_serves() {
            bench.log_done();
        }
        bench.told();
        let mut told = bench.greet(SESSION);
        bench.log_done();
        told.extend(bench.told());
        assert!(matches!(told[..], [ToIo::Session { session: 0, .. }]), "{told:?}");
        assert!(!bench.has_znode("/lock"));
    }
}

/// Closing all in one batch would keep a leader from its heartbeats.
#[test]
fn a_session_that_waits_for_its_close_cannot_be_resumed() {
    let last = SESSION + 1_000;
    let mut bench = Bench::prepared(1, THREE, standalone, |setup, tree| {
        for session in SESSION + 1..=last {
            let txn = Txn::CreateSession(CreateSessionTxn { timeout: 10_000 });
            tree.apply_record(&record(0, session, 0, txn), &mut |_| {});
        }
        restored(setup, tree)
    });
    let told = bench.greet(last);
    assert!(matches!(told[..], [ToIo::Session { session: 0, .. }]), "{told:?}");
    assert!(bench.replica().log.last_zxid() < 500);
    (0..20).for_each(|_| bench.log_done());
    assert!(bench.db.read().tree.sessions().is_empty());
}

/// The session is alive under that leader, and a DIFF would leave it marked as ended.
#[test]
fn a_restored_observer_takes_a_snapshot_from_a_leader_that_was_not_restored() {
    let prepare = |setup: Setup, tree: &mut DataTree| {
        restored(setup.with_member_state(in_condition(Condition::New)), tree)
    };
    let mut bench = Bench::prepared(2, &config("observer", 0), |_| {}, prepare);
    bench.vote(1, ServerState::Leading, None);
    let link = bench.connect();
    let sent = bench.sent(link);
    assert!(matches!(sent[..], [_, (packet::ACKEPOCH, ..=0)]), "{sent:?}");
}
