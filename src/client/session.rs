//! One session over changing connections: a thread that connects, reads replies and events, pings,
//! and goes to the next server when it loses the present one. Java: `ClientCnxn`.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::{self, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};

use super::cleartext::{self, Secret};
use super::conn::{Connection, Hello, invalid, is_timeout, put_request};
use super::diagnosis::{Cause, explain};
use super::error::CONNECTION_LOSS;
use super::event::{KeeperState, WatchedEvent};
use super::paths::ConnectString;
use super::security::Security;
use super::watches::{Watches, Wish};
use crate::base::backoff::Backoff;
use crate::transport::stream::Stream;
use crate::wire::op::xid;
use crate::wire::proto::{AuthPacket, ReplyHeader, WatcherEvent};
use crate::wire::{ErrorCode, Reader, Record, code};

/// Pauses after all servers have been tried and none has served for long, from first to last.
const PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(1_000)];

/// Pauses between two looks for a server that takes writes, from first to last.
const LOOKS: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(60)];
/// How long a look may take.
const LOOK_PATIENCE: Duration = Duration::from_secs(1);

/// What a session is doing. Java: `ZooKeeper.States`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    Connecting,
    Connected,
    ConnectedReadOnly,
    Closed,
    AuthFailed,
}

impl State {
    /// Whether the session may still come to something.
    pub fn is_alive(self) -> bool {
        !matches!(self, Self::Closed | Self::AuthFailed)
    }

    pub fn is_connected(self) -> bool {
        matches!(self, Self::Connected | Self::ConnectedReadOnly)
    }
}

/// A reply: its header's error code and zxid, and its body.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reply {
    pub err: i32,
    pub zxid: i64,
    pub body: Vec<u8>,
}

/// A request under way; the reply comes through it.
#[derive(Debug)]
pub struct Ticket(Receiver<Reply>);

impl Ticket {
    /// Waits for the reply; a lost connection is one too, with [`CONNECTION_LOSS`].
    pub fn wait(self) -> Reply {
        self.0.recv().unwrap_or(Reply { err: CONNECTION_LOSS, ..Reply::default() })
    }

    /// [`Ticket::wait`], but not for ever.
    pub fn wait_for(self, patience: Duration) -> Option<Reply> {
        self.0.recv_timeout(patience).ok()
    }
}

#[derive(Debug)]
struct Pending {
    xid: i32,
    watch: Option<Wish>,
    reply: Sender<Reply>,
}

impl Pending {
    fn finish(self, reply: Reply) {
        // Nobody waits any more: that is the caller's choice.
        let _ = self.reply.send(reply);
    }
}

/// The sending half; its lock is held over writes, so that requests go out as `pending` lists them.
#[derive(Debug)]
struct Outgoing {
    stream: Option<Arc<Stream>>,
    /// There will be no stream any more.
    stopped: bool,
    next_xid: i32,
    /// Frames submitted while there was no connection.
    queued: Vec<u8>,
    last_sent: Instant,
    /// Sent first on every new connection.
    auth: Vec<AuthPacket>,
}

impl Outgoing {
    fn send(&mut self, frame: &[u8]) {
        match self.stream.as_deref() {
            None => self.queued.extend_from_slice(frame),
            Some(mut stream) => {
                self.last_sent = Instant::now();
                if stream.write_all(frame).is_err() {
                    // The reading side notices and fails everything under way.
                    stream.shut_down();
                }
            }
        }
    }
}

#[derive(Debug)]
struct Shared {
    state: State,
    closing: bool,
    pending: VecDeque<Pending>,
    watches: Watches,
    hello: Hello,
    /// Why each of the servers has refused, since one has served.
    refusals: BTreeMap<String, Arc<io::Error>>,
    /// The server to try next: it takes writes.
    found: Option<String>,
    /// The first connection, if the caller has made it.
    adopted: Option<Connection>,
}

/// What the caller's threads and the session's thread share. Locks: `outgoing` before `shared`.
#[derive(Debug)]
pub struct Session {
    outgoing: Mutex<Outgoing>,
    shared: Mutex<Shared>,
    servers: ConnectString,
    security: Security,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // A panic elsewhere leaves these plain values whole.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Session {
    pub fn new(servers: ConnectString, hello: Hello, security: Security) -> Self {
        let outgoing = Outgoing {
            stream: None,
            stopped: false,
            next_xid: 1,
            queued: Vec::new(),
            last_sent: Instant::now(),
            auth: Vec::new(),
        };
        let shared = Shared {
            state: State::Connecting,
            closing: false,
            pending: VecDeque::new(),
            watches: Watches::default(),
            hello,
            refusals: BTreeMap::new(),
            found: None,
            adopted: None,
        };
        Self { outgoing: Mutex::new(outgoing), shared: Mutex::new(shared), servers, security }
    }

    pub(super) fn adopt(&self, connection: Connection) {
        lock(&self.shared).adopted = Some(connection);
    }

    pub fn servers(&self) -> &ConnectString {
        &self.servers
    }

    pub fn state(&self) -> State {
        lock(&self.shared).state
    }

    pub fn session_id(&self) -> i64 {
        lock(&self.shared).hello.session_id
    }

    /// Milliseconds, as granted, or as asked for before the first connection.
    pub fn timeout_ms(&self) -> i32 {
        lock(&self.shared).hello.timeout_ms
    }

    /// The servers that have failed since the last successful connection, and why.
    pub(super) fn explain_refusals(&self) -> Vec<(String, Cause)> {
        let refusals = lock(&self.shared).refusals.clone();
        refusals
            .iter()
            .map(|(server, e)| (server.clone(), explain(server, e, &self.security)))
            .collect()
    }

    /// Runs with the watches locked.
    pub fn with_watches<T>(&self, f: impl FnOnce(&mut Watches) -> T) -> T {
        f(&mut lock(&self.shared).watches)
    }

    /// Sends a request, or queues it while there is no connection.
    pub fn submit(&self, op: i32, watch: Option<Wish>, body: impl FnOnce(&mut Vec<u8>)) -> Ticket {
        let (reply, receiver) = bounded(1);
        let mut outgoing = lock(&self.outgoing);
        let id = outgoing.next_xid;
        outgoing.next_xid = if id == i32::MAX { 1 } else { id + 1 };
        let pending = Pending { xid: id, watch, reply };
        let mut shared = lock(&self.shared);
        match shared.state {
            State::Closed => {
                pending.finish(failed(ErrorCode::SessionExpired.code()));
                return Ticket(receiver);
            }
            State::AuthFailed => {
                pending.finish(failed(ErrorCode::AuthFailed.code()));
                return Ticket(receiver);
            }
            _ => shared.pending.push_back(pending),
        }
        drop(shared);
        let mut frame = Vec::new();
        put_request(&mut frame, id, op, body);
        outgoing.send(&frame);
        Ticket(receiver)
    }

    /// Adds credentials to this and every later connection.
    pub fn add_auth(&self, packet: AuthPacket) {
        let mut outgoing = lock(&self.outgoing);
        if let Some(stream) = &outgoing.stream {
            cleartext::check(stream, Secret::Password);
            outgoing.send(&auth_frame(&packet));
        }
        outgoing.auth.push(packet);
    }

    /// From now on a lost connection is not replaced.
    pub fn begin_close(&self) {
        lock(&self.shared).closing = true;
    }

    /// Ends the connection and the session's thread.
    pub fn stop(&self) {
        let mut outgoing = lock(&self.outgoing);
        outgoing.stopped = true;
        lock(&self.shared).closing = true;
        if let Some(stream) = outgoing.stream.take() {
            stream.shut_down();
        }
    }

    /// The thread's life: until closed, expired or refused. What waits for a connection fails when
    /// every server has been tried in vain.
    pub fn run(&self, on_event: &dyn Fn(WatchedEvent)) {
        let servers = &self.servers.servers;
        // The clients of an ensemble spread over its servers.
        let first = RandomState::new().build_hasher().finish() as usize % servers.len();
        let mut backoff = Backoff::new(PAUSES[0], PAUSES[1]);
        let (mut tried, mut refused, mut lost_at) = (0, 0, None);
        for server in servers.iter().cycle().skip(first) {
            if lock(&self.shared).closing {
                break;
            }
            tried += 1;
            let found = lock(&self.shared).found.take();
            let server = found.as_ref().unwrap_or(server);
            match self.connect(server) {
                Ok(connection) => {
                    let began = Instant::now();
                    lock(&self.shared).refusals.clear();
                    let is_read_only = connection.hello().read_only == Some(true);
                    let live = || self.welcome(connection, on_event);
                    let goes_on =
                        if is_read_only { self.look_beside(server, live) } else { live() };
                    if !goes_on {
                        break;
                    }
                    refused = 0;
                    lost_at = Some(Instant::now());
                    if backoff.lost_after(began.elapsed()) {
                        tried = 0;
                    }
                }
                Err(e) => {
                    lock(&self.shared).refusals.insert(server.clone(), Arc::new(e));
                    refused += 1;
                    if lost_at.is_some_and(|at| self.must_have_expired(at)) {
                        on_event(WatchedEvent::of(KeeperState::Expired));
                        break;
                    }
                }
            }
            if refused == servers.len() {
                refused = 0;
                self.lost(State::Connecting, CONNECTION_LOSS);
            }
            if tried == servers.len() {
                tried = 0;
                thread::sleep(backoff.pause());
            }
        }
        if self.state() != State::AuthFailed {
            self.lost(State::Closed, ErrorCode::SessionExpired.code());
        }
    }

    /// Whether no server can have the session any more, which was lost then. Apache's client allows
    /// a third more than the time-out, too.
    fn must_have_expired(&self, lost_at: Instant) -> bool {
        let Hello { session_id, timeout_ms, .. } = lock(&self.shared).hello;
        session_id != 0 && lost_at.elapsed() > Duration::from_millis(timeout_ms as u64 * 4 / 3)
    }

    fn connect(&self, server: &str) -> io::Result<Connection> {
        if let Some(connection) = lock(&self.shared).adopted.take() {
            return Ok(connection);
        }
        let hello = lock(&self.shared).hello.clone();
        let share = hello.timeout_ms as u64 / self.servers.servers.len() as u64;
        let patience = Duration::from_millis(share.max(1));
        let stream = self.security.connect(server, patience)?;
        let mut connection = Connection::begun(stream, &hello)?;
        if connection.hello().timeout > 0 {
            self.security.log_in(&mut connection, server)?;
        }
        Ok(connection)
    }

    /// Lives through one connection. `false`: the session is over.
    pub(super) fn welcome(&self, connection: Connection, on_event: &dyn Fn(WatchedEvent)) -> bool {
        let granted = connection.hello().clone();
        let state = match (granted.timeout > 0, granted.read_only) {
            (false, _) => State::Closed,
            (true, Some(true)) => State::ConnectedReadOnly,
            (true, _) => State::Connected,
        };
        let mut shared = lock(&self.shared);
        if shared.closing {
            return false;
        }
        shared.state = state;
        if state == State::Closed {
            drop(shared);
            self.lost(State::Closed, ErrorCode::SessionExpired.code());
            on_event(WatchedEvent::of(KeeperState::Expired));
            return false;
        }
        // Others do not know the session that a read-only server makes, and would call it expired.
        if state == State::Connected || granted.session_id == shared.hello.session_id {
            shared.hello.session_id = granted.session_id;
            shared.hello.passwd = granted.passwd;
        }
        shared.hello.timeout_ms = granted.timeout;
        drop(shared);
        on_event(WatchedEvent::of(match state {
            State::ConnectedReadOnly => KeeperState::ConnectedReadOnly,
            _ => KeeperState::SyncConnected,
        }));
        let served = self
            .attach(connection.into_stream(), granted.timeout)
            .and_then(|stream| self.serve(&stream, granted.timeout, on_event));
        if let Err(e) = served {
            log::debug!("Connection lost: {e}");
        }
        lock(&self.outgoing).stream = None;
        if self.state() == State::AuthFailed {
            self.lost(State::AuthFailed, ErrorCode::AuthFailed.code());
            on_event(WatchedEvent::of(KeeperState::AuthFailed));
            return false;
        }
        // Before the state changes: nobody waits for a thread that is connecting to say something.
        if !lock(&self.shared).closing {
            on_event(WatchedEvent::of(KeeperState::Disconnected));
        }
        self.lost(State::Connecting, CONNECTION_LOSS);
        true
    }

    /// Looks for a server that takes writes while this one is served by one that does not; ends
    /// that connection to go there.
    fn look_beside<T>(&self, server: &str, live: impl FnOnce() -> T) -> T {
        let (living, is_over) = bounded::<()>(0);
        let mut backoff = Backoff::new(LOOKS[0], LOOKS[1]);
        let look = move || {
            let others = self.servers.servers.iter().filter(|other| *other != server);
            for other in others.cycle() {
                if is_over.recv_timeout(backoff.pause()) != Err(RecvTimeoutError::Timeout) {
                    break;
                }
                if self
                    .security
                    .ask(other, b"isro", LOOK_PATIENCE)
                    .is_ok_and(|answer| answer == b"rw")
                {
                    lock(&self.shared).found = Some(other.clone());
                    if let Some(stream) = &lock(&self.outgoing).stream {
                        stream.shut_down();
                    }
                    break;
                }
            }
        };
        thread::scope(|scope| {
            // Without the thread the session stays where it is.
            let _ = thread::Builder::new().name("zk-look".into()).spawn_scoped(scope, look);
            let result = live();
            drop(living);
            result
        })
    }

    /// Sends credentials, watches and what has been waiting; gives the stream to read from.
    fn attach(&self, stream: Stream, timeout: i32) -> io::Result<Arc<Stream>> {
        // Often enough to ping after a third of the time-out.
        let sixth = Duration::from_millis(timeout.max(6) as u64 / 6);
        stream.set_read_timeout(sixth)?;
        // Who takes nothing is given up like who says nothing; the lock is held meanwhile.
        stream.set_write_timeout(sixth * 4)?;
        let mut outgoing = lock(&self.outgoing);
        // Closing is no reason: what waits may be the request to close the session.
        if outgoing.stopped {
            return Err(io::ErrorKind::NotConnected.into());
        }
        if !outgoing.auth.is_empty() {
            cleartext::check(&stream, Secret::Password);
        }
        let mut first: Vec<u8> = outgoing.auth.iter().flat_map(auth_frame).collect();
        let shared = lock(&self.shared);
        for request in shared.watches.to_requests(shared.hello.last_zxid_seen) {
            put_request(&mut first, xid::SET_WATCHES, code::SET_WATCHES2, |b| request.write(b));
        }
        drop(shared);
        first.append(&mut outgoing.queued);
        let stream = Arc::new(stream);
        outgoing.stream = Some(Arc::clone(&stream));
        outgoing.send(&first);
        Ok(stream)
    }

    /// Reads until the connection ends, pinging meanwhile.
    fn serve(
        &self,
        stream: &Stream,
        timeout: i32,
        on_event: &dyn Fn(WatchedEvent),
    ) -> io::Result<()> {
        let third = Duration::from_millis(timeout as u64 / 3);
        let (mut bytes, mut buf) = (Vec::new(), vec![0; 64 << 10]);
        let mut heard = Instant::now();
        loop {
            match stream.read_interruptibly(&mut buf) {
                Ok(0) => return Ok(()),
                Ok(n) => {
                    heard = Instant::now();
                    bytes.extend_from_slice(&buf[..n]);
                    self.packets(&mut bytes, on_event)?;
                }
                Err(e) if is_timeout(&e) => {}
                Err(e) => return Err(e),
            }
            self.ping_after(third);
            // After the ping, also when this thread has slept through both: so the session lives on
            // while it looks for another server.
            if heard.elapsed() >= third * 2 {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
    }

    /// Unless something else was sent meanwhile.
    fn ping_after(&self, silence: Duration) {
        let mut outgoing = lock(&self.outgoing);
        if outgoing.last_sent.elapsed() >= silence {
            let mut ping = Vec::new();
            put_request(&mut ping, xid::PING, code::PING, |_| {});
            outgoing.send(&ping);
        }
    }

    /// Handles every complete packet and leaves the beginning of the next.
    fn packets(&self, bytes: &mut Vec<u8>, on_event: &dyn Fn(WatchedEvent)) -> io::Result<()> {
        let mut at = 0;
        while let Some(len) = bytes[at..].first_chunk::<4>() {
            let len = u32::from_be_bytes(*len) as usize;
            let Some(packet) = bytes.get(at + 4..at + 4 + len) else { break };
            self.packet(packet, on_event)?;
            at += 4 + len;
        }
        bytes.drain(..at);
        Ok(())
    }

    fn packet(&self, packet: &[u8], on_event: &dyn Fn(WatchedEvent)) -> io::Result<()> {
        let mut reader = Reader::new(packet);
        let header: ReplyHeader = reader.record().map_err(invalid)?;
        let mut shared = lock(&self.shared);
        match header.xid {
            xid::PING | xid::SET_WATCHES => {}
            xid::AUTH if header.err != 0 => {
                shared.state = State::AuthFailed;
                return Err(invalid("authentication failed"));
            }
            xid::AUTH => {}
            xid::NOTIFICATION => {
                let event: WatcherEvent = reader.record().map_err(invalid)?;
                shared.watches.fired(event.kind, &event.path);
                drop(shared);
                on_event(WatchedEvent {
                    kind: event.kind,
                    state: KeeperState::SyncConnected,
                    path: Some(self.servers.to_client(&event.path).to_owned()),
                    zxid: header.zxid,
                });
            }
            _ => {
                let Some(pending) = shared.pending.pop_front() else {
                    return Err(invalid(format!("unexpected reply: xid {}", header.xid)));
                };
                if pending.xid != header.xid {
                    shared.pending.push_front(pending);
                    return Err(invalid(format!("Xid out of order: got {}", header.xid)));
                }
                if header.zxid > 0 {
                    shared.hello.last_zxid_seen = header.zxid;
                }
                if let Some(wish) = pending.watch.clone() {
                    shared.watches.answered(wish, header.err);
                }
                drop(shared);
                let (err, zxid, body) = (header.err, header.zxid, reader.rest().to_vec());
                pending.finish(Reply { err, zxid, body });
            }
        }
        Ok(())
    }

    /// Fails everything under way.
    fn lost(&self, state: State, err: i32) {
        let mut outgoing = lock(&self.outgoing);
        outgoing.queued.clear();
        let mut shared = lock(&self.shared);
        shared.state = state;
        for pending in shared.pending.drain(..) {
            pending.finish(failed(err));
        }
    }
}

fn failed(err: i32) -> Reply {
    Reply { err, ..Reply::default() }
}

fn auth_frame(packet: &AuthPacket) -> Vec<u8> {
    let mut frame = Vec::new();
    put_request(&mut frame, xid::AUTH, code::AUTH, |b| packet.write(b));
    frame
}
