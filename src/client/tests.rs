//! The client against a server of the test's own: a thread that reads requests and says what the
//! test wants said.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, unbounded};

use super::conn::{Connection, read_frame};
use super::error::CONNECTION_LOSS;
use super::*;
use crate::transport::stream::{Stream, fake_tls};
use crate::wire::op::xid;
use crate::wire::proto::{
    ConnectRequest, ConnectResponse, GetDataResponse, ReplyHeader, RequestHeader, WatcherEvent,
};
use crate::wire::{ErrorCode, Put, Reader, Record, Stat};

mod failures;

const PATIENCE: Duration = Duration::from_secs(10);

/// One accepted connection, seen from the server.
struct Peer<S = TcpStream>(S);

impl Peer {
    /// Accepts a client and grants what it asks for; gives the connection and the request.
    fn accept(listener: &TcpListener) -> (Self, ConnectRequest) {
        let (mut stream, _) = listener.accept().unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut buf = vec![];
        read_frame(&mut stream, &mut buf).unwrap();
        (Self(stream), ConnectRequest::read(&mut Reader::new(&buf)).unwrap())
    }
}

impl<S: Read + Write> Peer<S> {
    fn grant(&mut self, session_id: i64, timeout: i32) {
        self.welcome(session_id, timeout, false);
    }

    fn welcome(&mut self, session_id: i64, timeout: i32, read_only: bool) {
        let response = ConnectResponse {
            protocol_version: 0,
            timeout,
            session_id,
            passwd: [7; 16],
            read_only: Some(read_only),
        };
        self.send(&response.to_bytes());
    }

    fn send(&mut self, packet: &[u8]) {
        let mut frame = vec![];
        frame.put_buffer(Some(packet));
        self.0.write_all(&frame).unwrap();
    }

    fn receive(&mut self) -> (RequestHeader, Vec<u8>) {
        let mut buf = vec![];
        read_frame(&mut self.0, &mut buf).unwrap();
        let mut reader = Reader::new(&buf);
        (reader.record().unwrap(), reader.rest().to_vec())
    }

    fn reply(&mut self, xid: i32, zxid: i64, err: i32, body: &impl Record) {
        let mut packet = ReplyHeader { xid, zxid, err }.to_bytes();
        body.write(&mut packet);
        self.send(&packet);
    }
}

fn connected() -> (TcpListener, Client, Receiver<WatchedEvent>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (sender, events) = unbounded();
    let servers = format!("{}/app", listener.local_addr().unwrap());
    let client = Client::connect(&servers, 30_000, false, move |event| {
        sender.send(event).unwrap();
    });
    (listener, client.unwrap(), events)
}

fn next_state(events: &Receiver<WatchedEvent>) -> KeeperState {
    events.recv_timeout(PATIENCE).unwrap().state
}

#[test]
fn a_lost_connection_is_replaced_with_its_watches() {
    let (listener, client, events) = connected();
    let server = thread::spawn(move || {
        let (mut peer, hello) = Peer::accept(&listener);
        assert_eq!((hello.session_id, hello.timeout), (0, 30_000));
        peer.grant(5, 20_000);
        let (header, body) = peer.receive();
        assert_eq!((header.op, body), (code::GET_DATA, b"\0\0\0\x06/app/a\x01".to_vec()));
        let answer = GetDataResponse { data: Some(Box::from(*b"v")), stat: Stat::default() };
        peer.reply(header.xid, 9, 0, &answer);
        // A request that will never be answered.
        assert_eq!(peer.receive().0.op, code::DELETE);
        drop(peer);

        let (mut peer, hello) = Peer::accept(&listener);
        assert_eq!((hello.session_id, hello.last_zxid_seen), (5, 9));
        assert_eq!(hello.passwd.as_deref(), Some(&[7; 16][..]));
        peer.grant(5, 20_000);
        let (header, body) = peer.receive();
        // ZooKeeper 3.5 has no setWatches2.
        assert_eq!((header.xid, header.op), (xid::SET_WATCHES, code::SET_WATCHES));
        let lists = [vec!["/app/a".to_owned()], vec![], vec![]].map(|list| list.to_bytes());
        assert_eq!(body, [9i64.to_bytes(), lists.concat()].concat());
        peer.reply(xid::SET_WATCHES, 9, 0, &Vec::<i32>::new());
        let event = WatcherEvent { kind: 3, state: 3, path: "/app/a".into() };
        peer.reply(xid::NOTIFICATION, 10, 0, &event);
        peer
    });
    let got = client.get_data("/a", true).unwrap();
    assert_eq!(got.data.as_deref(), Some(&b"v"[..]));
    assert_eq!((client.session_id(), client.timeout_ms()), (5, 20_000));
    assert_eq!(client.delete("/a", -1), Err(Error::new(CONNECTION_LOSS, "/a")));
    assert_eq!(next_state(&events), KeeperState::SyncConnected);
    assert_eq!(next_state(&events), KeeperState::Disconnected);
    assert_eq!(next_state(&events), KeeperState::SyncConnected);
    let event = events.recv_timeout(PATIENCE).unwrap();
    assert_eq!((event.kind, event.path.as_deref(), event.zxid), (3, Some("/a"), 10));
    drop(server.join().unwrap());
}

/// Uses [`fake_tls`].
#[test]
fn a_session_may_have_more_than_a_socket() {
    let [near, far] = fake_tls::connected_pair(Stream::fake_tls);
    let mut peer = Peer(&far);
    peer.grant(5, 20_000);
    let connection = Connection::welcomed(near).unwrap();
    let servers = ConnectString::parse("localhost").unwrap();
    let session = Session::new(servers, Hello::new(30_000), Security::default(), Box::new(|_| {}));
    let sent = vec![7; 24 << 20];
    thread::scope(|scope| {
        scope.spawn(|| session.welcome(connection));
        let answer = scope.spawn(|| {
            let put = |body: &mut Vec<u8>| body.extend_from_slice(&sent);
            session.submit(code::SET_DATA, None, put).wait()
        });
        let (header, body) = peer.receive();
        assert!((header.op, &body) == (code::SET_DATA, &sent));
        let reply = ReplyHeader { xid: header.xid, zxid: 3, err: 0 };
        peer.send(&[reply.to_bytes(), body].concat());
        assert!(answer.join().unwrap() == Reply { err: 0, zxid: 3, body: sent.clone() });
        session.stop();
    });
}

#[test]
fn an_expired_session_is_over() {
    let (listener, client, events) = connected();
    let (mut peer, _) = Peer::accept(&listener);
    peer.grant(0, 0);
    assert_eq!(next_state(&events), KeeperState::Expired);
    assert!(client.exists("/", false).unwrap_err().is(ErrorCode::SessionExpired));
    assert_eq!(client.state(), State::Closed);
}

/// When no server answers, it has to find out by itself.
#[test]
fn a_session_that_no_server_has_heard_of_for_long_has_expired() {
    let (listener, client, events) = connected();
    let (mut peer, _) = Peer::accept(&listener);
    peer.grant(77, 30);
    assert_eq!(next_state(&events), KeeperState::SyncConnected);
    drop((peer, listener));
    assert_eq!(next_state(&events), KeeperState::Disconnected);
    assert_eq!(next_state(&events), KeeperState::Expired);
    assert!(client.exists("/", false).unwrap_err().is(ErrorCode::SessionExpired));
}

#[test]
fn a_read_only_servers_session_is_not_taken_to_others() {
    let (listener, _client, _events) = connected();
    for (known, granted, read_only) in [(0, 9, true), (0, 5, false), (5, 5, true), (5, 5, false)] {
        let (mut peer, hello) = Peer::accept(&listener);
        assert_eq!(hello.session_id, known);
        peer.welcome(granted, 20_000, read_only);
    }
}

#[test]
fn a_read_only_session_moves_to_a_server_that_takes_writes() {
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let servers = listeners.each_ref().map(|l| l.local_addr().unwrap().to_string()).join(",");
    let [reads, writes] = listeners;
    let (sender, events) = unbounded();
    let client = Client::connect(&servers, 30_000, true, move |event| sender.send(event).unwrap());
    let reads = thread::spawn(move || {
        let (mut peer, _) = Peer::accept(&reads);
        peer.welcome(5, 20_000, true);
        peer
    });
    // It may be tried first: then it refuses, so that the client goes to the other.
    let mut question = [0; 4];
    while &question != b"isro" {
        let (mut stream, _) = writes.accept().unwrap();
        stream.read_exact(&mut question).unwrap();
        stream.write_all(b"rw").unwrap();
    }
    let (mut peer, _) = Peer::accept(&writes);
    peer.grant(6, 20_000);
    assert_eq!(next_state(&events), KeeperState::ConnectedReadOnly);
    assert_eq!(next_state(&events), KeeperState::Disconnected);
    assert_eq!(next_state(&events), KeeperState::SyncConnected);
    assert_eq!(client.unwrap().session_id(), 6);
    drop(reads.join().unwrap());
}

#[test]
fn a_server_that_hangs_up_at_once_is_given_longer_and_longer_pauses() {
    let (listener, _client, _events) = connected();
    let began = Instant::now();
    for _ in 0..4 {
        let (mut peer, _) = Peer::accept(&listener);
        peer.grant(5, 20_000);
    }
    let paused = began.elapsed();
    assert!(paused >= Duration::from_millis(50 + 100 + 200), "four connections in {paused:?}");
}

#[test]
fn refused_credentials_end_the_session() {
    let (listener, client, events) = connected();
    let (mut peer, _) = Peer::accept(&listener);
    client.add_auth("digest", Some(b"u:p"));
    peer.grant(5, 20_000);
    assert_eq!(peer.receive().0.op, code::AUTH);
    peer.reply(xid::AUTH, 0, ErrorCode::AuthFailed.code(), &Vec::<i32>::new());
    assert_eq!(next_state(&events), KeeperState::SyncConnected);
    assert_eq!(next_state(&events), KeeperState::AuthFailed);
    assert!(client.exists("/", false).unwrap_err().is(ErrorCode::AuthFailed));
}

#[test]
fn a_silent_connection_is_pinged_and_given_up() {
    let (listener, _client, events) = connected();
    let (mut peer, _) = Peer::accept(&listener);
    peer.grant(5, 1_500);
    assert_eq!(peer.receive().0, RequestHeader { xid: xid::PING, op: code::PING });
    assert_eq!(next_state(&events), KeeperState::SyncConnected);
    assert_eq!(next_state(&events), KeeperState::Disconnected);
}

#[test]
fn a_server_that_reads_no_more_is_given_up() {
    let (listener, client, events) = connected();
    let (mut peer, _) = Peer::accept(&listener);
    // The session must not expire while a busy host encodes the request.
    peer.grant(5, 3_000);
    assert_eq!(next_state(&events), KeeperState::SyncConnected);
    let (sender, result) = unbounded();
    thread::spawn(move || sender.send(client.set_data("/a", &vec![0; 32 << 20], -1)));
    let lost = Error::new(CONNECTION_LOSS, "/a");
    assert_eq!(result.recv_timeout(6 * PATIENCE).unwrap(), Err(lost));
}

#[test]
fn closing_closes_the_session() {
    let (listener, client, events) = connected();
    let (mut peer, _) = Peer::accept(&listener);
    peer.grant(5, 20_000);
    assert_eq!(next_state(&events), KeeperState::SyncConnected);
    let closing = thread::spawn(move || client.close());
    let (header, _) = peer.receive();
    assert_eq!(header.op, code::CLOSE_SESSION);
    peer.reply(header.xid, 1, 0, &Vec::<i32>::new());
    drop(peer);
    closing.join().unwrap();
    assert_eq!(next_state(&events), KeeperState::Closed);
    assert!(events.try_recv().is_err(), "closed means closed");
}

#[test]
fn a_refused_connection_fails_what_waits() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let servers = listener.local_addr().unwrap().to_string();
    drop(listener);
    let client = Client::connect(&servers, 30_000, false, |_| {}).unwrap();
    assert_eq!(client.exists("/", false), Err(Error::new(CONNECTION_LOSS, "/")));
    assert!(client.state().is_alive());
}

/// Clients begin anywhere, so some of these meet the wrong server first.
#[test]
fn one_server_that_serves_is_enough() {
    const CLIENTS: usize = 10;
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [refusing, serving] = listeners.each_ref().map(|l| l.local_addr().unwrap());
    let [refuses, serves] = listeners;
    let refuses =
        thread::spawn(
            move || {
                while read_frame(&mut refuses.accept().unwrap().0, &mut vec![]).is_ok() {}
            },
        );
    let serves = thread::spawn(move || {
        for _ in 0..CLIENTS {
            let (mut peer, _) = Peer::accept(&serves);
            peer.grant(5, 20_000);
            let (request, _) = peer.receive();
            peer.reply(request.xid, 1, 0, &Stat::default());
            assert!(read_frame(&mut peer.0, &mut vec![]).is_err(), "the client goes first");
        }
    });
    for _ in 0..CLIENTS {
        let servers = format!("{refusing},{serving}");
        let client = Client::connect(&servers, 30_000, false, |_| {}).unwrap();
        assert_eq!(client.exists("/", false), Ok(Some(Stat::default())));
    }
    drop(TcpStream::connect(refusing).unwrap());
    refuses.join().unwrap();
    serves.join().unwrap();
}

#[test]
fn who_ends_while_connecting_does_not_wait() {
    let (listener, client, events) = connected();
    let (mut silent, _) = Peer::accept(&listener);
    client.close();
    // Had `close` waited for the connection attempt, its socket would be closed by now.
    silent.0.set_nonblocking(true).unwrap();
    assert_eq!(silent.0.read(&mut [0]).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
    assert_eq!(next_state(&events), KeeperState::Closed);
}

#[test]
fn events_print_as_javas() {
    let mut event = WatchedEvent::of(KeeperState::SyncConnected);
    assert_eq!(event.to_string(), "WatchedEvent state:SyncConnected type:None path:null zxid: -1");
    (event.kind, event.path, event.zxid) = (3, Some("/a".into()), 7);
    assert_eq!(
        event.to_string(),
        "WatchedEvent state:SyncConnected type:NodeDataChanged path:/a zxid: 7"
    );
}
