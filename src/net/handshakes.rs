//! Clients that come by TLS, until they are known. A handshake takes about a millisecond of
//! computing, and a thousand clients may come at once: so threads of their own shake hands, and I/O
//! threads get who has done with it. Java: the pipeline of `NettyServerCnxnFactory`.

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
use crate::base::log_limiter::LogLimiter;
use crate::base::mailbox::{Receiver, Sender};
use crate::base::metrics::ServerMetrics;
use crate::tls;
use crate::transport::dns;
use crate::transport::stream::{Stream, TLS_HANDSHAKE};

pub const WAKE: Token = Token(usize::MAX);

/// From accepting a client to the end of its handshake, ms.
const LIMIT: i64 = 10_000;
/// Those of whom others are asked at a time.
const MAX_EXAMINED: usize = 1_000;

/// The name of a guest's address, if that was asked for and it has one; or why it is refused.
type Findings = Result<Option<String>, String>;

/// What such a thread may find in its mailbox.
#[derive(Debug)]
pub enum Letter {
    /// `true`: at a port where clients may speak plain text, too.
    Accepted(Stream, SocketAddr, bool),
    /// What was found out about the guest with this number.
    Examined(usize, Findings),
    Shutdown,
}

#[derive(Debug)]
struct Guest {
    stream: Stream,
    peer: SocketAddr,
    /// Came to a port where clients may speak plain text, too.
    may_be_plain: bool,
    /// Has a session. Who has said nothing costs no more than its socket.
    has_begun: bool,
    /// On the list `ready`, or [examined](Handshakes::examine).
    queued: bool,
}

impl Guest {
    /// What its connection began with, if it may go on.
    fn first_byte(&self, has_left: bool) -> io::Result<Option<u8>> {
        if self.has_begun {
            return Ok(Some(TLS_HANDSHAKE));
        }
        let first = self.stream.peek_now()?;
        if first.is_some() && !self.may_be_plain && first != Some(TLS_HANDSHAKE) {
            // An alert tells it which language is spoken here.
            return Ok(Some(TLS_HANDSHAKE));
        }
        if first == Some(TLS_HANDSHAKE) && has_left {
            // To sign for it would take the time of others.
            return Err(io::Error::other("the client has left"));
        }
        Ok(first)
    }
}

/// See the module.
pub struct Handshakes {
    shared: Arc<Shared>,
    tls: Arc<tls::Server>,
    metrics: Arc<ServerMetrics>,
    registry: Registry,
    letters: Receiver<Letter>,
    /// To this thread.
    own: Sender<Letter>,
    /// Threads that examine somebody.
    examining: usize,
    guests: HashMap<usize, Guest>,
    /// Can go on.
    ready: VecDeque<usize>,
    /// When each is to be done, the first to come first.
    due: VecDeque<(i64, usize)>,
    /// How many have come: a number for each.
    count: usize,
    log_limiter: LogLimiter,
}

impl Handshakes {
    pub fn new(
        shared: Arc<Shared>,
        tls: Arc<tls::Server>,
        metrics: Arc<ServerMetrics>,
        (own, letters, registry): (Sender<Letter>, Receiver<Letter>, Registry),
    ) -> Self {
        Self {
            shared,
            tls,
            metrics,
            registry,
            letters,
            own,
            examining: 0,
            guests: HashMap::new(),
            ready: VecDeque::new(),
            due: VecDeque::new(),
            count: 0,
            log_limiter: rejections::RATE,
        }
    }

    /// Between two looks at who has come it takes one step of one handshake, so that who speaks
    /// plain text waits for no more than that.
    pub fn run(mut self, mut poll: Poll) {
        let mut events = Events::with_capacity(1024);
        loop {
            let patience = self.patience();
            match poll.poll(&mut events, patience) {
                Err(e) if e.kind() != io::ErrorKind::Interrupted => panic!("epoll fails: {e}"),
                _ => {}
            }
            while let Some(letter) = self.letters.try_recv() {
                match letter {
                    Letter::Accepted(stream, peer, may_be_plain) => {
                        self.welcome(stream, peer, may_be_plain);
                    }
                    Letter::Examined(number, found) => self.conclude(number, found),
                    Letter::Shutdown => return,
                }
            }
            events.iter().for_each(|event| self.note(event.token().0, event.is_read_closed()));
            if let Some(guest) = self.ready.pop_front() {
                self.go_on(guest);
            }
            self.expire();
        }
    }

    fn patience(&mut self) -> Option<Duration> {
        if !self.ready.is_empty() || !self.letters.may_sleep() {
            return Some(Duration::ZERO);
        }
        let (due, _) = self.due.front()?;
        Some(Duration::from_millis((due - self.shared.now()).max(1) as u64))
    }

    fn welcome(&mut self, stream: Stream, peer: SocketAddr, may_be_plain: bool) {
        self.count += 1;
        let others = self.shared.handshakes.fetch_add(1, Relaxed) as usize;
        let guest = Guest { stream, peer, may_be_plain, has_begun: false, queued: false };
        if others >= self.shared.options.max_handshakes {
            self.metrics.tls_handshake_exceeded.add(1);
            return self.refuse(guest, "too many handshakes at a time");
        }
        let interest = Interest::READABLE | Interest::WRITABLE;
        if let Err(e) = guest.stream.register(&self.registry, Token(self.count), interest) {
            return self.refuse(guest, &e.to_string());
        }
        self.guests.insert(self.count, guest);
        self.due.push_back((self.shared.now() + LIMIT, self.count));
    }

    /// There is something to read, or room to write, or the client will say no more.
    fn note(&mut self, number: usize, has_left: bool) {
        let Some(mut guest) = self.guests.remove(&number) else { return };
        match guest.first_byte(has_left) {
            Ok(None) => drop(self.guests.insert(number, guest)),
            Ok(Some(TLS_HANDSHAKE)) => {
                if !std::mem::replace(&mut guest.queued, true) {
                    self.ready.push_back(number);
                }
                self.guests.insert(number, guest);
            }
            Ok(Some(_)) => self.hand_over(guest, number),
            Err(e) => self.refuse(guest, &e.to_string()),
        }
    }

    /// One step of a handshake.
    fn go_on(&mut self, number: usize) {
        let Some(mut guest) = self.guests.remove(&number) else { return };
        guest.queued = false;
        if !guest.has_begun {
            guest = match self.tls.session() {
                Ok(session) => {
                    Guest { stream: guest.stream.by_tls(session), has_begun: true, ..guest }
                }
                Err(e) => return self.refuse(guest, &e.to_string()),
            };
        }
        match guest.stream.shake_hands_now() {
            Ok(false) => drop(self.guests.insert(number, guest)),
            Ok(true) => match self.objection(&guest) {
                Some(why) => self.refuse(guest, why),
                None => self.examine(guest, number),
            },
            Err(e) => self.refuse(guest, &e.to_string()),
        }
    }

    /// What is wrong with a certificate that TLS has nothing against.
    fn objection(&self, guest: &Guest) -> Option<&'static str> {
        log::debug!("{}: TLS client {:?}", guest.peer, guest.stream.peer_name());
        (self.lacks_its_address(guest) && !self.tls.looks_up_names())
            .then_some("its certificate is not for this address")
    }

    /// Whether it has a certificate that should be for the address that it comes from, and is not.
    fn lacks_its_address(&self, guest: &Guest) -> bool {
        self.tls.checks_hosts()
            && !guest.stream.certificates().is_empty()
            && !guest.stream.is_with(&guest.peer.ip().to_string())
    }

    /// Others may have to be asked whether its certificate is revoked, and what its address is
    /// called. A thread waits for them.
    fn examine(&mut self, guest: Guest, number: usize) {
        let revocation = self.tls.examination(guest.stream.certificates());
        let unnamed = self.lacks_its_address(&guest).then_some(guest.peer.ip());
        if revocation.is_none() && unnamed.is_none() {
            return self.hand_over(guest, number);
        }
        if self.examining >= MAX_EXAMINED {
            return self.refuse(guest, "too many certificates are looked up at a time");
        }
        let find_out = move || {
            revocation.map_or(Ok(()), |examine| examine())?;
            let name = unnamed.map_or(Ok(None), dns::confirmed_name);
            name.map_err(|e| format!("the name of its address cannot be looked up: {e}"))
        };
        let own = self.own.clone();
        let run = move || drop(own.send(Letter::Examined(number, find_out())));
        match thread::Builder::new().name("tls-examine".into()).spawn(run) {
            Ok(_) => {
                self.examining += 1;
                self.guests.insert(number, Guest { queued: true, ..guest });
            }
            Err(e) => self.refuse(guest, &format!("no thread to look up its certificate: {e}")),
        }
    }

    fn conclude(&mut self, number: usize, found: Findings) {
        self.examining -= 1;
        // Who has waited too long is gone.
        let Some(guest) = self.guests.remove(&number) else { return };
        match found {
            Ok(_) if !self.lacks_its_address(&guest) => self.hand_over(guest, number),
            Ok(Some(name)) if guest.stream.is_with(&name) => self.hand_over(guest, number),
            Ok(_) => self.refuse(guest, "its certificate is not for this address, nor its name"),
            Err(why) => self.refuse(guest, &why),
        }
    }

    /// To an I/O thread, as the acceptor does with others.
    fn hand_over(&self, guest: Guest, number: usize) {
        guest.stream.deregister(&self.registry);
        self.shared.handshakes.fetch_sub(1, Relaxed);
        let mailboxes = &self.shared.mailboxes;
        // A thread that has ended closes the connection.
        let _ = mailboxes[number % mailboxes.len()].send(Mail::Accepted(guest.stream, guest.peer));
    }

    fn refuse(&mut self, guest: Guest, why: &str) {
        self.shared.handshakes.fetch_sub(1, Relaxed);
        self.shared.counts.leave(guest.peer.ip());
        self.metrics.unsuccessful_handshake.add(1);
        let what = format!("{}: no connection by TLS: {why}", guest.peer);
        rejections::warn(&mut self.log_limiter, self.shared.now(), &what);
        guest.stream.close();
    }

    fn expire(&mut self) {
        let now = self.shared.now();
        while let Some((due, number)) = self.due.front().copied()
            && due <= now
        {
            self.due.pop_front();
            if let Some(guest) = self.guests.remove(&number) {
                let why = if guest.queued { "it takes too long" } else { "the client is silent" };
                self.refuse(guest, why);
            }
        }
    }
}
