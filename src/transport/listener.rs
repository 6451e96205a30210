//! Listening sockets for clients, learners and election peers. One thread accepts. Another binds,
//! and retries until it succeeds: a new container's hostname resolves only some seconds after it
//! starts, and a port can be in use briefly while two servers exchange ports.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, AsRawFd};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Registry, Token, Waker};

use super::dns;
use crate::base::backoff::Backoff;
use crate::base::log_limiter::LogLimiter;
use crate::base::sys;
use crate::config::Address;

const WAKE: Token = Token(0);
const SOCKET: Token = Token(1);

/// The delay after a failed accept, which usually means that file descriptors have run out.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(10);
/// The initial and the maximum delay between attempts to bind.
const BIND_RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(10), Duration::from_secs(1)];

/// The listen backlog if none is configured. The kernel may cap it.
const DEFAULT_BACKLOG: i32 = 4096;

const NOT_LOCAL_ADVICE: &str = "is not assigned to this host. If the host's address has changed, \
    update DNS, /etc/hosts or the configuration. If it is another server's address, correct myid. \
    Behind NAT or in a container, listen on all interfaces (clientPortAddress=0.0.0.0, \
    quorumListenOnAllIPs=true)";

/// Picks the host's first address, the only one that Java servers connect to. A `NotFound` error
/// may be temporary: the name does not resolve yet.
fn resolve(address: &Address) -> io::Result<SocketAddr> {
    if address.is_wildcard() {
        return Ok((Ipv6Addr::UNSPECIFIED, address.port).into());
    }
    let unknown = |why| io::Error::new(io::ErrorKind::NotFound, why);
    let found = dns::resolve(address).map_err(|e| unknown(e.to_string()))?;
    found.into_iter().next().ok_or_else(|| unknown("the host has no address".into()))
}

pub(crate) fn open(addr: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
    let bound = match addr.ip() == Ipv6Addr::UNSPECIFIED {
        true => bind_wildcard(addr.port()),
        false => TcpListener::bind(addr),
    };
    let listener = match bound {
        Err(e) if e.kind() == io::ErrorKind::AddrNotAvailable => {
            // The configuration may have a hostname, which does not show an outdated address.
            let ip = addr.ip();
            return Err(io::Error::new(e.kind(), format!("{e}; {ip} {NOT_LOCAL_ADVICE}")));
        }
        opened => opened?,
    };
    sys::set_backlog(listener.as_fd(), if backlog > 0 { backlog } else { DEFAULT_BACKLOG })?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Covers IPv6 and IPv4, or only IPv4 if IPv6 is disabled, denied or unsupported.
fn bind_wildcard(port: u16) -> io::Result<TcpListener> {
    if !dns::prefers_ipv4_stack()
        && let Ok(socket) = sys::dual_stack_socket()
    {
        match sys::bind_wildcard(socket, port) {
            Err(e) if lacks_ipv6(&e) => {}
            bound => return bound,
        }
    }
    TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))
}

/// Other errors, such as a port in use, must not cause the fallback to IPv4.
fn lacks_ipv6(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL))
}

/// Opens a listening socket, without retrying.
pub fn bind(address: &Address, backlog: i32) -> io::Result<TcpListener> {
    open(resolve(address)?, backlog)
}

/// Retries `bind` for up to `limit` while the hostname does not resolve.
pub fn wait_for_name<T>(
    limit: Duration,
    name: &str,
    mut bind: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    let began = Instant::now();
    let mut backoff = Backoff::new(BIND_RETRY_DELAYS[0], BIND_RETRY_DELAYS[1]);
    let mut log_limiter = LogLimiter::per_minute();
    loop {
        match bind() {
            Err(e) if e.kind() == io::ErrorKind::NotFound && began.elapsed() < limit => {
                if log_limiter.allows(sys::monotonic_ms()) {
                    log::warn!(
                        "Failed to resolve address in {name}: {e}. Retrying for up to {limit:?}"
                    );
                }
                thread::sleep(backoff.pause());
            }
            bound => return bound,
        }
    }
}

/// An accepted connection, or an accept error, after which the listener retries shortly.
pub type Arrival = io::Result<(TcpStream, SocketAddr)>;

/// The listening sockets for one kind of peer. Dropping the listener closes them.
#[derive(Debug)]
pub struct Listener {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

#[derive(Debug)]
struct Shared {
    role: &'static str,
    backlog: i32,
    ports: Mutex<Ports>,
    /// Signalled when the addresses change, an attempt to bind ends, or the listener stops.
    changed: Condvar,
    registry: Registry,
    waker: Waker,
}

#[derive(Debug)]
struct Ports {
    /// Incremented whenever the addresses change; `None` once the listener has stopped.
    generation: Option<u64>,
    /// Each socket with the generation that requested it.
    sockets: Vec<(u64, TcpListener)>,
    /// The newest generation for which the result of an attempt to bind has been reported.
    reported: u64,
}

impl Listener {
    /// Starts accepting on `sockets`, which may be empty. `role` names the peers in the log and in
    /// the thread's name. A `backlog` of 0 or less selects the default.
    pub fn start(
        role: &'static str,
        backlog: i32,
        sockets: Vec<TcpListener>,
        on_accept: impl FnMut(Arrival) + Send + 'static,
    ) -> io::Result<Self> {
        let poll = Poll::new()?;
        let registry = poll.registry().try_clone()?;
        let waker = Waker::new(&registry, WAKE)?;
        sockets.iter().try_for_each(|socket| register(&registry, socket))?;
        let sockets = sockets.into_iter().map(|socket| (0, socket)).collect();
        let ports = Mutex::new(Ports { generation: Some(0), sockets, reported: 0 });
        let changed = Condvar::new();
        let shared = Arc::new(Shared { role, backlog, ports, changed, registry, waker });
        let own = Arc::clone(&shared);
        let accept = move || own.accept(poll, on_accept);
        let thread = thread::Builder::new().name(format!("listen-{role}")).spawn(accept)?;
        Ok(Self { shared, thread: Mutex::new(Some(thread)) })
    }

    /// Rebinds to `addresses` in the background; established connections stay open. The old sockets
    /// close as soon as a new address resolves. While no socket is open, `on_failure` receives each
    /// error and the time since the first attempt.
    pub fn move_to(
        &self,
        addresses: Vec<Address>,
        on_failure: impl FnMut(&io::Error, Duration) + Send + 'static,
    ) -> io::Result<()> {
        self.move_and_notify(addresses, on_failure, |_| {})
    }

    /// Like [`Self::move_to`], and passes a port to `on_listening` once every address is bound.
    pub(crate) fn move_and_notify(
        &self,
        addresses: Vec<Address>,
        on_failure: impl FnMut(&io::Error, Duration) + Send + 'static,
        on_listening: impl FnOnce(u16) + Send + 'static,
    ) -> io::Result<()> {
        let generation = {
            let mut ports = self.shared.lock();
            let Some(generation) = &mut ports.generation else { return Ok(()) };
            *generation += 1;
            *generation
        };
        self.shared.changed.notify_all();
        let shared = Arc::clone(&self.shared);
        let bind = move || {
            shared.bind(generation, addresses, on_failure);
            let ports = shared.lock();
            if ports.generation == Some(generation)
                && let Some((_, socket)) = ports.sockets.last()
                && let Ok(bound) = socket.local_addr()
            {
                on_listening(bound.port());
            }
            drop(ports);
            shared.mark_reported(generation);
        };
        thread::Builder::new().name("bind".into()).spawn(bind).map(drop)
    }

    /// Waits until the first attempt to bind the current addresses has succeeded or failed, and has
    /// been reported. Only a slow DNS lookup makes that take until the deadline.
    pub(crate) fn wait_for_attempt(&self, deadline: Instant) {
        let timeout = deadline.saturating_duration_since(Instant::now());
        let is_pending = |ports: &mut Ports| ports.generation.is_some_and(|it| it > ports.reported);
        drop(self.shared.changed.wait_timeout_while(self.shared.lock(), timeout, is_pending));
    }

    /// Where it accepts connections now, if anywhere.
    pub(crate) fn local_address(&self) -> Option<SocketAddr> {
        self.shared.lock().sockets.first()?.1.local_addr().ok()
    }

    /// Closes the sockets until the next [`Self::move_to`]. Established connections stay open.
    pub(crate) fn close(&self) {
        let mut ports = self.shared.lock();
        ports.generation = ports.generation.map(|generation| generation + 1);
        ports.sockets.clear();
        self.shared.changed.notify_all();
        log::info!("No longer listening for {}", self.shared.role);
    }

    /// Closes the sockets and waits for the accept thread to exit.
    pub fn stop(&self) {
        {
            let mut ports = self.shared.lock();
            ports.generation = None;
            ports.sockets.clear();
        }
        self.shared.changed.notify_all();
        if let Err(e) = sys::retry(|| self.shared.waker.wake()) {
            return log::error!("Failed to stop the listener for {}: {e}", self.shared.role);
        }
        let thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        // The panic hook has already reported any panic.
        thread.map(JoinHandle::join);
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.stop();
    }
}

fn register(registry: &Registry, socket: &TcpListener) -> io::Result<()> {
    registry.register(&mut SourceFd(&socket.as_raw_fd()), SOCKET, Interest::READABLE)
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Ports> {
        self.ports.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn accept(&self, mut poll: Poll, mut on_accept: impl FnMut(Arrival)) {
        let mut events = Events::with_capacity(16);
        loop {
            let mut port = 0;
            let mut pause = None;
            while let Some(arrival) = self.next(port) {
                match arrival {
                    Err(e) if e.kind() == io::ErrorKind::WouldBlock => port += 1,
                    // The peer disconnected while in the backlog.
                    Err(e) if e.kind() == io::ErrorKind::ConnectionAborted => {}
                    Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                    Err(e) => {
                        on_accept(Err(e));
                        port += 1;
                        pause = Some(ACCEPT_RETRY_DELAY);
                    }
                    Ok(peer) => on_accept(Ok(peer)),
                }
            }
            if self.lock().generation.is_none() {
                return;
            }
            match poll.poll(&mut events, pause) {
                Err(e) if e.kind() != io::ErrorKind::Interrupted => {
                    panic!("epoll failed in the listener for {}: {e}", self.role)
                }
                _ => {}
            }
        }
    }

    /// Accepts on the socket with this index; `None` if there is no such socket.
    fn next(&self, port: usize) -> Option<Arrival> {
        self.lock().sockets.get(port).map(|(_, socket)| socket.accept())
    }

    /// Retries until every address is bound or a newer generation supersedes this one.
    fn bind(
        &self,
        generation: u64,
        mut missing: Vec<Address>,
        mut on_failure: impl FnMut(&io::Error, Duration),
    ) {
        let began = Instant::now();
        let mut backoff = Backoff::new(BIND_RETRY_DELAYS[0], BIND_RETRY_DELAYS[1]);
        let mut log_limiter = LogLimiter::per_minute();
        loop {
            let mut failure = None;
            let is_due = log_limiter.allows(sys::monotonic_ms());
            missing.retain(|address| {
                let Err(e) = self.open(generation, address) else { return false };
                if is_due {
                    let role = self.role;
                    log::error!("Couldn't bind to {address} for {role}: {e}. Retrying");
                }
                failure = Some(io::Error::new(e.kind(), format!("{address}: {e}")));
                true
            });
            let Some(failure) = failure else { return };
            if self.lock().sockets.is_empty() {
                on_failure(&failure, began.elapsed());
            }
            self.mark_reported(generation);
            let is_wanted = |ports: &mut Ports| ports.generation == Some(generation);
            let paused = self.changed.wait_timeout_while(self.lock(), backoff.pause(), is_wanted);
            if !is_wanted(&mut paused.unwrap_or_else(PoisonError::into_inner).0) {
                return;
            }
        }
    }

    fn mark_reported(&self, generation: u64) {
        let mut ports = self.lock();
        ports.reported = ports.reported.max(generation);
        self.changed.notify_all();
    }

    /// Binds one address, unless this generation has been superseded.
    fn open(&self, generation: u64, address: &Address) -> io::Result<()> {
        // Resolve before locking: DNS can be slow.
        let addr = resolve(address)?;
        let mut ports = self.lock();
        if ports.generation != Some(generation) {
            return Ok(());
        }
        // Close the old sockets first: the new one may use the same port on another interface.
        ports.sockets.retain(|(wanted, _)| *wanted == generation);
        let socket = open(addr, self.backlog)?;
        register(&self.registry, &socket)?;
        log::info!("Listening for {} on {address}", self.role);
        ports.sockets.push((generation, socket));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;
    use std::os::fd::OwnedFd;

    use crossbeam_channel::unbounded;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    #[test]
    fn only_an_unresolved_hostname_is_retried_until_the_limit() {
        let bind = |limit, answers: &[Result<u8, io::ErrorKind>]| {
            let mut answers = answers.iter();
            let bound = wait_for_name(limit, "own.example", || {
                answers.next().expect("too many attempts").map_err(io::Error::from)
            });
            bound.map_err(|e| e.kind())
        };
        use io::ErrorKind::{AddrInUse, NotFound};
        assert_eq!(bind(LONG, &[Err(NotFound), Err(NotFound), Ok(1)]), Ok(1));
        assert_eq!(bind(Duration::ZERO, &[Err(NotFound)]), Err(NotFound));
        assert_eq!(bind(LONG, &[Err(NotFound), Err(AddrInUse)]), Err(AddrInUse));
    }

    #[test]
    fn binding_a_non_local_address_suggests_a_remedy() {
        // An address reserved for documentation (RFC 5737).
        let error = bind(&Address::new("192.0.2.1", 0), 0).unwrap_err().to_string();
        assert!(error.contains("quorumListenOnAllIPs=true"), "{error}");
    }

    #[test]
    fn accept_errors_are_retried_with_a_delay() {
        // Accepting on a UDP socket always fails.
        let broken = OwnedFd::from(UdpSocket::bind("127.0.0.1:0").unwrap());
        let (on_accept, arrivals) = unbounded();
        let began = Instant::now();
        let on_accept = move |arrival: Arrival| on_accept.send(arrival.is_err()).unwrap();
        let listener = Listener::start("tests", 0, vec![broken.into()], on_accept).unwrap();
        for _ in 0..3 {
            assert_eq!(arrivals.recv_timeout(LONG), Ok(true));
        }
        assert!(
            began.elapsed() >= 2 * ACCEPT_RETRY_DELAY,
            "three attempts in {:?}",
            began.elapsed()
        );
        listener.stop();
        assert!(arrivals.try_iter().all(|failed| failed) && arrivals.recv().is_err());
    }

    #[test]
    fn the_wait_for_an_attempt_ends_with_its_report() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        for (port, is_free) in [(0, true), (taken.local_addr().unwrap().port(), false)] {
            let listener = Listener::start("tests", 0, Vec::new(), |_| {}).unwrap();
            let (sender, reports) = unbounded();
            let report = move |is_bound| {
                thread::sleep(Duration::from_millis(20));
                let _ = sender.send(is_bound);
            };
            let (addresses, failed) = (vec![Address::new("127.0.0.1", port)], report.clone());
            let on_failure = move |_: &io::Error, _| failed(false);
            listener.move_and_notify(addresses, on_failure, move |_| report(true)).unwrap();
            let deadline = Instant::now() + LONG;
            listener.wait_for_attempt(deadline);
            assert_eq!((reports.try_recv(), Instant::now() < deadline), (Ok(is_free), true));
        }
    }

    #[test]
    fn rebinding_retries_until_the_port_is_free() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let at = |listener: &TcpListener| listener.local_addr().unwrap();
        let first = bind(&Address::new("127.0.0.1", 0), 0).unwrap();
        let (old, new) = (at(&first), at(&taken));
        let (on_accept, arrivals) = unbounded();
        let on_accept = move |arrival: Arrival| on_accept.send(arrival.unwrap().1).unwrap();
        let listener = Listener::start("tests", 0, vec![first], on_accept).unwrap();
        let arrives = |addr: SocketAddr| {
            let peer = TcpStream::connect(addr).and_then(|stream| stream.local_addr());
            peer.is_ok_and(|peer| arrivals.recv_timeout(LONG) == Ok(peer))
        };
        assert!(arrives(old));
        let (error_sender, errors) = unbounded();
        let addresses = vec![Address::new("127.0.0.1", new.port())];
        let on_failure = move |e: &io::Error, _| error_sender.send(e.to_string()).unwrap();
        listener.move_to(addresses, on_failure).unwrap();
        assert!(errors.recv_timeout(LONG).unwrap().starts_with(&format!("{new}: ")));
        assert!(TcpStream::connect(old).is_err(), "the old port is still open");
        drop(taken);
        // The bind thread drops the sender once it has succeeded.
        while errors.recv_timeout(LONG).is_ok() {}
        assert!(arrives(new));
        listener.stop();
        assert!(TcpStream::connect(new).is_err(), "the port is still open");
    }
}
