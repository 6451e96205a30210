//! TLS handshakes of client connections. A handshake costs about a millisecond of CPU time and a
//! thousand clients may connect at once, so handshakes run on dedicated threads, which pass
//! established connections to the I/O threads. Java: the pipeline of `NettyServerCnxnFactory`.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;

use mio::{Events, Interest, Poll, Registry, Token};

use super::mail::Mail;
use super::rejections;
use super::shared::Shared;
use crate::base::background::yield_cpu;
use crate::base::log_limiter::LogLimiter;
use crate::base::mailbox::{Receiver, Sender};
use crate::base::metrics::ServerMetrics;
use crate::tls;
use crate::transport::client_certificate;
use crate::transport::stream::{Stream, TLS_HANDSHAKE};

pub const WAKE: Token = Token(usize::MAX);

/// The time from accepting a connection to the end of its handshake, including lookups.
const HANDSHAKE_TIMEOUT_MS: i64 = 10_000;
/// The limit on concurrent revocation and DNS lookups, per handshake thread.
const MAX_LOOKUPS: usize = 1_000;

/// A message to a handshake thread.
#[derive(Debug)]
pub enum Message {
    /// A new connection. The flag is set if its port also accepts plaintext.
    Accepted(Stream, SocketAddr, bool),
    /// The lookups for the connection with this id have finished.
    LookupDone(usize, io::Result<()>),
    Shutdown,
}

#[derive(Debug)]
struct PendingHandshake {
    stream: Stream,
    peer: SocketAddr,
    /// The port also accepts plaintext.
    may_be_plain: bool,
    /// The TLS session exists. It is created lazily, so an idle connection costs only a socket.
    has_session: bool,
    /// In the `ready` queue, or waiting for [lookups](Handshakes::start_lookups).
    queued: bool,
}

impl PendingHandshake {
    /// The first byte, which selects TLS or plaintext; `None` if it has not arrived.
    fn first_byte(&self, read_closed: bool) -> io::Result<Option<u8>> {
        if self.has_session {
            return Ok(Some(TLS_HANDSHAKE));
        }
        let first = self.stream.peek_now()?;
        if first.is_some() && !self.may_be_plain && first != Some(TLS_HANDSHAKE) {
            // Run the handshake anyway, so that the client receives a TLS alert.
            return Ok(Some(TLS_HANDSHAKE));
        }
        if first == Some(TLS_HANDSHAKE) && read_closed {
            // Do not spend CPU time on a signature that the client will never read.
            return Err(io::Error::other("the client closed the connection"));
        }
        Ok(first)
    }
}

/// The state of one handshake thread.
pub struct Handshakes {
    shared: Arc<Shared>,
    tls: Arc<tls::Server>,
    metrics: Arc<ServerMetrics>,
    registry: Registry,
    mailbox: Receiver<Message>,
    /// Sends to this thread's own mailbox.
    sender: Sender<Message>,
    /// The number of running lookup threads.
    running_lookups: usize,
    pending: HashMap<usize, PendingHandshake>,
    /// Handshakes that can make progress.
    ready: VecDeque<usize>,
    /// Deadlines with their connection ids, earliest first.
    deadlines: VecDeque<(i64, usize)>,
    /// The id of the most recent connection.
    last_id: usize,
    log_limiter: LogLimiter,
}

impl Handshakes {
    pub fn new(
        shared: Arc<Shared>,
        tls: Arc<tls::Server>,
        metrics: Arc<ServerMetrics>,
        (sender, mailbox, registry): (Sender<Message>, Receiver<Message>, Registry),
    ) -> Self {
        Self {
            shared,
            tls,
            metrics,
            registry,
            mailbox,
            sender,
            running_lookups: 0,
            pending: HashMap::new(),
            ready: VecDeque::new(),
            deadlines: VecDeque::new(),
            last_id: 0,
            log_limiter: rejections::RATE,
        }
    }

    /// Runs one handshake step per poll, so that a plaintext client waits for at most one step.
    pub fn run(mut self, mut poll: Poll) {
        let mut events = Events::with_capacity(1024);
        loop {
            let poll_timeout = self.poll_timeout();
            match poll.poll(&mut events, poll_timeout) {
                Err(e) if e.kind() != io::ErrorKind::Interrupted => panic!("epoll failed: {e}"),
                _ => {}
            }
            while let Some(message) = self.mailbox.try_recv() {
                match message {
                    Message::Accepted(stream, peer, may_be_plain) => {
                        self.accept(stream, peer, may_be_plain);
                    }
                    Message::LookupDone(id, found) => self.finish_lookups(id, found),
                    Message::Shutdown => return,
                }
            }
            events.iter().for_each(|event| self.on_ready(event.token().0, event.is_read_closed()));
            if let Some(id) = self.ready.pop_front() {
                self.advance(id);
                yield_cpu();
            }
            self.expire();
        }
    }

    fn poll_timeout(&mut self) -> Option<Duration> {
        if !self.ready.is_empty() || !self.mailbox.may_sleep() {
            return Some(Duration::ZERO);
        }
        let (due, _) = self.deadlines.front()?;
        Some(Duration::from_millis((due - self.shared.now()).max(1) as u64))
    }

    fn accept(&mut self, stream: Stream, peer: SocketAddr, may_be_plain: bool) {
        self.last_id += 1;
        let others = self.shared.handshakes.fetch_add(1, Relaxed) as usize;
        let conn =
            PendingHandshake { stream, peer, may_be_plain, has_session: false, queued: false };
        if others >= self.shared.options.max_handshakes {
            self.metrics.tls_handshake_exceeded.add(1);
            let why = "too many concurrent handshakes (see \
                       netty.server.outstandingHandshake.limit)";
            return self.reject(conn, why);
        }
        let interest = Interest::READABLE | Interest::WRITABLE;
        if let Err(e) = conn.stream.register(&self.registry, Token(self.last_id), interest) {
            return self.reject(conn, &e.to_string());
        }
        self.pending.insert(self.last_id, conn);
        self.deadlines.push_back((self.shared.now() + HANDSHAKE_TIMEOUT_MS, self.last_id));
    }

    /// Handles a readiness event: the socket is readable, writable or closed by the client.
    fn on_ready(&mut self, id: usize, read_closed: bool) {
        let Some(mut conn) = self.pending.remove(&id) else { return };
        match conn.first_byte(read_closed) {
            Ok(None) => drop(self.pending.insert(id, conn)),
            Ok(Some(TLS_HANDSHAKE)) => {
                if !std::mem::replace(&mut conn.queued, true) {
                    self.ready.push_back(id);
                }
                self.pending.insert(id, conn);
            }
            Ok(Some(_)) => self.hand_over(conn, id),
            Err(e) => self.reject(conn, &e.to_string()),
        }
    }

    /// Runs one step of a handshake.
    fn advance(&mut self, id: usize) {
        let Some(mut conn) = self.pending.remove(&id) else { return };
        conn.queued = false;
        if !conn.has_session {
            conn = match self.tls.session() {
                Ok(session) => PendingHandshake {
                    stream: conn.stream.by_tls(session),
                    has_session: true,
                    ..conn
                },
                Err(e) => return self.reject(conn, &e.to_string()),
            };
        }
        match conn.stream.shake_hands_now() {
            Ok(false) => drop(self.pending.insert(id, conn)),
            Ok(true) => self.start_lookups(conn, id),
            Err(e) => self.reject(conn, &e.to_string()),
        }
    }

    /// Starts a thread for the revocation check and the reverse DNS lookup, if either is needed.
    fn start_lookups(&mut self, conn: PendingHandshake, id: usize) {
        let PendingHandshake { stream, peer, .. } = &conn;
        log::debug!("TLS handshake completed with {peer}, subject {:?}", stream.peer_name());
        let look_up = match client_certificate::check(&self.tls, stream.certificates(), peer.ip()) {
            Ok(Some(look_up)) => look_up,
            Ok(None) => return self.hand_over(conn, id),
            Err(e) => return self.reject(conn, &e.to_string()),
        };
        if self.running_lookups >= MAX_LOOKUPS {
            return self.reject(conn, "too many concurrent revocation and DNS lookups");
        }
        let sender = self.sender.clone();
        let run = move || drop(sender.send(Message::LookupDone(id, look_up())));
        match thread::Builder::new().name("tls-lookup".into()).spawn(run) {
            Ok(_) => {
                self.running_lookups += 1;
                self.pending.insert(id, PendingHandshake { queued: true, ..conn });
            }
            Err(e) => self.reject(conn, &format!("cannot start a lookup thread: {e}")),
        }
    }

    fn finish_lookups(&mut self, id: usize, found: io::Result<()>) {
        self.running_lookups -= 1;
        // The connection may have timed out meanwhile.
        let Some(conn) = self.pending.remove(&id) else { return };
        match found {
            Ok(()) => self.hand_over(conn, id),
            Err(e) => self.reject(conn, &e.to_string()),
        }
    }

    /// Passes the connection to an I/O thread.
    fn hand_over(&self, conn: PendingHandshake, id: usize) {
        conn.stream.deregister(&self.registry);
        self.shared.handshakes.fetch_sub(1, Relaxed);
        let mailboxes = &self.shared.mailboxes;
        // If that thread has exited, dropping the message closes the connection.
        let _ = mailboxes[id % mailboxes.len()].send(Mail::Accepted(conn.stream, conn.peer));
    }

    fn reject(&mut self, conn: PendingHandshake, why: &str) {
        self.shared.handshakes.fetch_sub(1, Relaxed);
        self.shared.counts.leave(conn.peer.ip());
        self.metrics.unsuccessful_handshake.add(1);
        let what = format!("Unsuccessful handshake with TLS client {}: {why}", conn.peer);
        rejections::warn(&mut self.log_limiter, self.shared.now(), &what);
        conn.stream.close();
    }

    fn expire(&mut self) {
        let now = self.shared.now();
        while let Some((due, id)) = self.deadlines.front().copied()
            && due <= now
        {
            self.deadlines.pop_front();
            if let Some(conn) = self.pending.remove(&id) {
                let why = match conn.queued {
                    true => "timed out waiting for the server or a certificate lookup",
                    false => "timed out waiting for the client",
                };
                self.reject(conn, why);
            }
        }
    }
}
