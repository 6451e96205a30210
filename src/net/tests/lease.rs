//! What the I/O threads do so that a connection never outlives its session.

use super::*;
use crate::wire::txn::CreateSessionTxn;
use crate::wire::{Txn, TxnHeader};

#[test]
fn the_lease_ends_while_the_commit_thread_hangs() {
    let server = server(Options { io_threads: 1, ..Options::default() });
    let (mut short, mut long) = (server.dial(), server.dial());
    server.open(&mut short, 1, 600_000);
    server.open(&mut long, 2, 6_000_000);
    let mut local = server.dial();
    server.open(&mut local, 3, 500_000);
    for id in [1, 2] {
        let header =
            TxnHeader { client_id: id, cxid: 0, zxid: 0, time: 0, op: code::CREATE_SESSION };
        server.db.write().tree.apply(
            &header,
            &Txn::CreateSession(CreateSessionTxn { timeout: 600_000 }),
            &mut |_| {},
        );
    }
    // The short session reaches its limit later, without any event.
    server.view.lease.publish(Instant::now(), Some((-299_800, -1)));
    long.request(1, code::GET_DATA, &get("/", false));
    assert_eq!(short.frame(), None);
    let read = [server.event(), server.event()].into_iter().find_map(|event| match event {
        IoEvent::Request(request) => Some(request),
        _ => None,
    });
    server.view.lease.publish(Instant::now(), None);
    server.reply(&[&read.expect("the read waits for the commit thread")], 7);
    assert_eq!(long.header().zxid, 7);
    for mut client in [long, local] {
        client.request(2, code::GET_DATA, &get("/", false));
        assert_eq!(client.header(), ReplyHeader { xid: 2, zxid: 0, err: 0 });
    }
}

#[test]
fn a_connect_request_does_not_wait_for_a_commit_thread_that_hangs() {
    let server = server(Options { io_threads: 1, ..Options::default() });
    let mut client = server.dial();
    client.send(&connect_request(0));
    assert!(matches!(server.event(), IoEvent::Connect { .. }));
    server.view.lease.publish(Instant::now(), Some((-300_000, -1)));
    // The thread went to sleep before there was a lease.
    let _wakes_it = server.dial();
    assert_eq!(client.frame(), None);
}

#[test]
fn the_end_of_the_lease_does_not_wait_for_a_long_reply() {
    let server = server(Options::default());
    let mut client = server.dial();
    let conn = server.open(&mut client, 1, 600_000);
    client.request(1, code::SET_DATA, b"body");
    let (slot, end) = (server.request().slot, 16 << 20);
    let entries = vec![ReplyEntry { conn, slot, start: 0, end, zxid: 1, then_close: false }];
    server.send(conn, ToIo::Replies { bytes: vec![0; end as usize], entries });
    server.send(conn, ToIo::Close { conn, reason: CloseReason::NotServing });
    assert!(matches!(server.event(), IoEvent::Disconnected { session: 1, .. }));
}

#[test]
fn the_last_request_of_a_connection_is_reported_and_its_end_is_not() {
    let server = server(Options { io_threads: 1, ..Options::default() });
    for session in 1..=20 {
        let (mut client, _) = server.client(session);
        let pings = session % 2 == 0;
        if pings {
            client.request(-2, code::PING, &[]);
            client.header();
        }
        drop(client);
        let touches = std::iter::repeat_with(|| server.events.recv_timeout(PATIENCE).unwrap())
            .flatten()
            .take_while(|event| !matches!(event, IoEvent::Disconnected { .. }))
            .filter(|event| matches!(event, IoEvent::Touch(ids) if ids.contains(&session)));
        assert_eq!(touches.count(), usize::from(pings), "session {session}");
    }
}
