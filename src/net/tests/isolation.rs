//! Work that an I/O thread defers, with real sockets and reader threads.

use super::*;
use crate::wire::proto::SetWatches;
use crate::wire::txn::CreateTxn;

/// The list of these is several times longer than one write to a socket.
const CHILDREN: usize = 3_000;

fn child(i: usize) -> String {
    format!("/zookeeper/quota/{i:0200}")
}

/// Applies a create and sends its events, as the commit thread does. Its zxid is `i + 1`.
fn create_child(server: &Server, i: usize) {
    let mut state = server.db.write();
    let (tree, watches) = state.split();
    let header = TxnHeader { zxid: i as i64 + 1, ..TxnHeader::default() };
    let txn = CreateTxn { path: child(i).into(), parent_cversion: -1, ..CreateTxn::default() };
    tree.apply(&header, &Txn::Create(txn), &mut |trigger| {
        watches.fire(trigger, |watcher, kind, path, acl| {
            let (conn, mut frame) = (ConnId(watcher.0), Vec::new());
            reply::event(&mut frame, kind, path, header.zxid);
            let event = ToIo::Event { frame: frame.into(), acl: acl.clone(), conns: vec![conn] };
            server.net().clients().send(conn.io_thread(), event);
        });
    });
    drop(state);
    server.net().clients().wake();
}

fn wide_server() -> Server {
    let server = server(Options { io_threads: 1, ..Options::default() });
    (0..CHILDREN).for_each(|i| create_child(&server, i));
    server
}

/// Reads the reply to a getChildren, checks it against its zxid, and returns that.
fn read_list(client: &mut Client, xid: i32) -> i64 {
    let frame = client.frame().unwrap();
    let mut r = Reader::new(&frame);
    let header: ReplyHeader = r.record().unwrap();
    assert_eq!((header.xid, header.err), (xid, 0));
    assert_eq!(r.record::<Vec<String>>().unwrap().len() as i64, header.zxid);
    header.zxid
}

#[test]
fn more_connections_than_reader_jobs_are_all_answered_in_order() {
    let server = wide_server();
    let mut clients: Vec<_> = (1..=6).map(|session| server.client(session).0).collect();
    for client in &mut clients {
        (0..3).for_each(|xid| {
            client.request(xid, code::GET_CHILDREN, &get("/zookeeper/quota", false))
        });
        client.request(3, code::GET_DATA, &get("/", false));
    }
    // Jobs of closed connections must not keep their place.
    clients.truncate(3);
    for client in &mut clients {
        (0..3).for_each(|xid| assert_eq!(read_list(client, xid), CHILDREN as i64));
        assert_eq!(client.header().xid, 3);
    }
}

#[test]
fn a_watch_of_a_long_read_reports_the_first_change_after_its_reply() {
    let server = wide_server();
    let (mut client, _) = server.client(1);
    for (xid, next) in (0..20).zip(CHILDREN..) {
        client.request(xid, code::GET_CHILDREN, &get("/zookeeper/quota", true));
        wait_until("the watch is set", || server.db.read().watches().count() == 1);
        create_child(&server, next);
        let zxid = read_list(&mut client, xid);
        let event = client.header();
        assert_eq!((event.xid, event.zxid), (-1, zxid + 1));
    }
}

#[test]
fn many_watches_are_set_and_removed_without_further_input() {
    let server = wide_server();
    let (mut client, _) = server.client(1);
    let data = (0..CHILDREN).map(child).collect();
    let request = SetWatches { relative_zxid: i64::MAX, data, ..SetWatches::default() };
    client.request(1, code::SET_WATCHES, &request.to_bytes());
    assert_eq!(client.header().xid, 1);
    assert_eq!(server.db.read().watches().count(), CHILDREN);
    drop(client);
    wait_until("the watches are removed", || server.db.read().watches().count() == 0);
}

#[test]
fn every_watcher_gets_its_event_without_further_input() {
    let server = wide_server();
    let mut clients: Vec<_> = (1..=50).map(|session| server.client(session).0).collect();
    for client in &mut clients {
        client.request(1, code::EXISTS, &get(&child(CHILDREN), true));
        assert_eq!(client.header().xid, 1);
    }
    create_child(&server, CHILDREN);
    assert!(clients.iter_mut().all(|client| client.header().xid == -1));
}

#[test]
fn a_ping_behind_a_waiting_long_read_keeps_the_session_alive() {
    let server = wide_server();
    let (mut client, conn) = server.client(1);
    client.request(1, code::SET_DATA, &[]);
    client.request(2, code::GET_CHILDREN, &get("/zookeeper/quota", false));
    let write = server.request();
    wait_until("the long read waits", || server.look(conn, |c| c.conn.needs_reader()));
    let is_reported = || {
        let mut worker = server.net().clients().workers[0].lock().unwrap();
        worker.as_mut().unwrap().clients.touched.is_empty()
    };
    wait_until("the earlier activity is reported", is_reported);
    server.events.try_iter().for_each(drop);

    client.request(-2, code::PING, &[]);
    let batch = server.events.recv_timeout(PATIENCE).expect("the session is touched");
    assert!(matches!(&batch[..], [IoEvent::Touch(sessions)] if *sessions == [1]), "{batch:?}");
    server.reply(&[&write], 1);
    assert_eq!([(); 3].map(|()| client.header().xid), [1, 2, -2]);
}
