//! Listening, whoever is to come: clients, learners, other voters. One thread accepts. Another one
//! binds, for as long as that takes: a new container's name is known some seconds after its start,
//! and a port may be another's for a moment, when two servers change theirs.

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

/// After a failure to accept: mostly, the process has no file left for a connection.
const PAUSE: Duration = Duration::from_millis(10);
/// Between two tries to bind: the first and the last.
const RETRY: [Duration; 2] = [Duration::from_millis(10), Duration::from_secs(1)];

/// Connections that may wait to be accepted when the configuration does not say; the system may
/// allow fewer.
const DEFAULT_BACKLOG: i32 = 4096;

const NOT_OURS: &str = "this machine does not have that address: correct it, or listen on all \
                        (clientPortAddress=0.0.0.0, quorumListenOnAllIPs=true; NAT, containers)";

/// The one address of a name at which to listen: Java's servers look for a server at no other. An
/// error of kind `NotFound` may pass: nobody knows the name yet.
fn resolve(address: &Address) -> io::Result<SocketAddr> {
    if address.is_wildcard() {
        return Ok((Ipv6Addr::UNSPECIFIED, address.port).into());
    }
    let unknown = |why| io::Error::new(io::ErrorKind::NotFound, why);
    let found = dns::resolve(address).map_err(|e| unknown(e.to_string()))?;
    found.into_iter().next().ok_or_else(|| unknown("the name has no address".into()))
}

/// All interfaces are those of IPv6 and IPv4, where there is IPv6. `backlog`: see [`Listener`].
fn open(place: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
    let listener = match TcpListener::bind(place) {
        Err(e) if place.ip().is_unspecified() && lacks_ipv6(&e) => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, place.port()))?
        }
        Err(e) if e.kind() == io::ErrorKind::AddrNotAvailable => {
            return Err(io::Error::new(e.kind(), format!("{e}; {NOT_OURS}")));
        }
        opened => opened?,
    };
    sys::set_backlog(listener.as_fd(), if backlog > 0 { backlog } else { DEFAULT_BACKLOG })?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// No other error, like a port in use, is a reason to listen elsewhere.
fn lacks_ipv6(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL))
}

/// Opens a listening socket at once, or not at all.
pub fn bind(address: &Address, backlog: i32) -> io::Result<TcpListener> {
    open(resolve(address)?, backlog)
}

/// Tries so long as nobody knows the name, within `limit`.
pub fn wait_for_name<T>(
    limit: Duration,
    name: &str,
    mut bind: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    let (began, mut pauses) = (Instant::now(), Backoff::new(RETRY[0], RETRY[1]));
    let mut log_limiter = LogLimiter::per_minute();
    loop {
        match bind() {
            Err(e) if e.kind() == io::ErrorKind::NotFound && began.elapsed() < limit => {
                if log_limiter.allows(sys::monotonic_ms()) {
                    log::warn!("{name}: waiting up to {limit:?} for this name to be known: {e}");
                }
                thread::sleep(pauses.pause());
            }
            bound => return bound,
        }
    }
}

/// Who has come; or why nobody can, which is tried again soon.
pub type Arrival = io::Result<(TcpStream, SocketAddr)>;

/// Ports for one kind of peers. Dropping it closes them.
#[derive(Debug)]
pub struct Listener {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

#[derive(Debug)]
struct Shared {
    whom: &'static str,
    backlog: i32,
    ports: Mutex<Ports>,
    /// Other ports are wanted, or none.
    changed: Condvar,
    registry: Registry,
    waker: Waker,
}

#[derive(Debug)]
struct Ports {
    /// Counts how often others were wanted; `None` once nobody is to come any more.
    turn: Option<u64>,
    /// With the turn in which each was wanted.
    sockets: Vec<(u64, TcpListener)>,
}

impl Listener {
    /// Accepts at `sockets`, if there are any yet. `whom`: who comes, for the log. `backlog`:
    /// connections that may wait to be accepted; ours to choose if not above 0.
    pub fn start(
        whom: &'static str,
        backlog: i32,
        sockets: Vec<TcpListener>,
        arrived: impl FnMut(Arrival) + Send + 'static,
    ) -> io::Result<Self> {
        let poll = Poll::new()?;
        let registry = poll.registry().try_clone()?;
        let waker = Waker::new(&registry, WAKE)?;
        sockets.iter().try_for_each(|socket| register(&registry, socket))?;
        let sockets = sockets.into_iter().map(|socket| (0, socket)).collect();
        let ports = Mutex::new(Ports { turn: Some(0), sockets });
        let changed = Condvar::new();
        let shared = Arc::new(Shared { whom, backlog, ports, changed, registry, waker });
        let own = Arc::clone(&shared);
        let accept = move || own.accept(poll, arrived);
        let thread = thread::Builder::new().name(format!("listen-{whom}")).spawn(accept)?;
        Ok(Self { shared, thread: Mutex::new(Some(thread)) })
    }

    /// From now on they are to come to these addresses only; those who are in stay. The old ports
    /// are open until a new one can be. `failing` hears why none is open, and for how long.
    pub fn move_to(
        &self,
        addresses: Vec<Address>,
        failing: impl FnMut(&io::Error, Duration) + Send + 'static,
    ) -> io::Result<()> {
        let turn = {
            let mut ports = self.shared.lock();
            let Some(turn) = &mut ports.turn else { return Ok(()) };
            *turn += 1;
            *turn
        };
        self.shared.changed.notify_all();
        let shared = Arc::clone(&self.shared);
        let bind = move || shared.bind(turn, addresses, failing);
        thread::Builder::new().name("bind".into()).spawn(bind).map(drop)
    }

    /// Closes the ports and waits until nobody arrives any more.
    pub fn stop(&self) {
        {
            let mut ports = self.shared.lock();
            ports.turn = None;
            ports.sockets.clear();
        }
        self.shared.changed.notify_all();
        if let Err(e) = self.shared.waker.wake() {
            return log::error!("cannot wake who listens for {}: {e}", self.shared.whom);
        }
        let thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        // A panic of that thread has been printed by its own hook.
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

    fn accept(&self, mut poll: Poll, mut arrived: impl FnMut(Arrival)) {
        let mut events = Events::with_capacity(16);
        loop {
            let (mut port, mut pause) = (0, None);
            while let Some(arrival) = self.next(port) {
                match arrival {
                    Err(e) if e.kind() == io::ErrorKind::WouldBlock => port += 1,
                    // A peer gave up while it waited.
                    Err(e) if e.kind() == io::ErrorKind::ConnectionAborted => {}
                    Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                    Err(e) => {
                        arrived(Err(e));
                        (port, pause) = (port + 1, Some(PAUSE));
                    }
                    Ok(peer) => arrived(Ok(peer)),
                }
            }
            if self.lock().turn.is_none() {
                return;
            }
            match poll.poll(&mut events, pause) {
                Err(e) if e.kind() != io::ErrorKind::Interrupted => {
                    panic!("epoll fails on who listens for {}: {e}", self.whom)
                }
                _ => {}
            }
        }
    }

    /// Who waits at a port; `None` if there are not so many.
    fn next(&self, port: usize) -> Option<Arrival> {
        self.lock().sockets.get(port).map(|(_, socket)| socket.accept())
    }

    /// Binds what can be bound, and goes on with the rest until it has all or others are wanted.
    fn bind(
        &self,
        turn: u64,
        mut missing: Vec<Address>,
        mut failing: impl FnMut(&io::Error, Duration),
    ) {
        let (began, mut pauses) = (Instant::now(), Backoff::new(RETRY[0], RETRY[1]));
        let mut log_limiter = LogLimiter::per_minute();
        loop {
            let (mut failure, is_due) = (None, log_limiter.allows(sys::monotonic_ms()));
            missing.retain(|address| {
                let Err(e) = self.open(turn, address) else { return false };
                if is_due {
                    let whom = self.whom;
                    log::error!("cannot listen for {whom} on {address}, trying again: {e}");
                }
                failure = Some(io::Error::new(e.kind(), format!("{address}: {e}")));
                true
            });
            let Some(failure) = failure else { return };
            if self.lock().sockets.is_empty() {
                failing(&failure, began.elapsed());
            }
            let is_wanted = |ports: &mut Ports| ports.turn == Some(turn);
            let paused = self.changed.wait_timeout_while(self.lock(), pauses.pause(), is_wanted);
            if !is_wanted(&mut paused.unwrap_or_else(PoisonError::into_inner).0) {
                return;
            }
        }
    }

    /// Opens a port, unless others are wanted meanwhile.
    fn open(&self, turn: u64, address: &Address) -> io::Result<()> {
        // Not under the lock: a name server may take its time.
        let place = resolve(address)?;
        let mut ports = self.lock();
        if ports.turn != Some(turn) {
            return Ok(());
        }
        // The old ones first: the new may be the same port at another interface.
        ports.sockets.retain(|(wanted, _)| *wanted == turn);
        let socket = open(place, self.backlog)?;
        register(&self.registry, &socket)?;
        log::info!("listening for {} on {address}", self.whom);
        ports.sockets.push((turn, socket));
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
    fn a_name_is_waited_for_within_a_limit_and_a_port_is_not() {
        let bind = |limit, answers: &[Result<u8, io::ErrorKind>]| {
            let mut answers = answers.iter();
            let bound = wait_for_name(limit, "own.example", || {
                answers.next().expect("no more tries").map_err(io::Error::from)
            });
            bound.map_err(|e| e.kind())
        };
        use io::ErrorKind::{AddrInUse, NotFound};
        assert_eq!(bind(LONG, &[Err(NotFound), Err(NotFound), Ok(1)]), Ok(1));
        assert_eq!(bind(Duration::ZERO, &[Err(NotFound)]), Err(NotFound));
        assert_eq!(bind(LONG, &[Err(NotFound), Err(AddrInUse)]), Err(AddrInUse));
    }

    #[test]
    fn an_address_of_another_machine_earns_advice() {
        // Of a network for documentation.
        let error = bind(&Address::new("192.0.2.1", 0), 0).unwrap_err().to_string();
        assert!(error.contains("quorumListenOnAllIPs=true"), "{error}");
    }

    #[test]
    fn a_port_that_cannot_accept_is_not_asked_without_end() {
        // No such socket can accept.
        let broken = OwnedFd::from(UdpSocket::bind("127.0.0.1:0").unwrap());
        let (arrived, arrivals) = unbounded();
        let began = Instant::now();
        let arrived = move |arrival: Arrival| arrived.send(arrival.is_err()).unwrap();
        let listener = Listener::start("nobody", 0, vec![broken.into()], arrived).unwrap();
        for _ in 0..3 {
            assert_eq!(arrivals.recv_timeout(LONG), Ok(true));
        }
        assert!(began.elapsed() >= 2 * PAUSE, "three tries in {:?}", began.elapsed());
        listener.stop();
        assert!(arrivals.try_iter().all(|failed| failed) && arrivals.recv().is_err());
    }

    #[test]
    fn what_can_be_bound_is_and_the_rest_when_it_can_be() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let at = |listener: &TcpListener| listener.local_addr().unwrap();
        let first = bind(&Address::new("127.0.0.1", 0), 0).unwrap();
        let (old, new) = (at(&first), at(&taken));
        let (arrived, arrivals) = unbounded();
        let arrived = move |arrival: Arrival| arrived.send(arrival.unwrap().1).unwrap();
        let listener = Listener::start("tests", 0, vec![first], arrived).unwrap();
        let arrives = |place: SocketAddr| {
            let peer = TcpStream::connect(place).and_then(|stream| stream.local_addr());
            peer.is_ok_and(|peer| arrivals.recv_timeout(LONG) == Ok(peer))
        };
        assert!(arrives(old));
        let (tell, told) = unbounded();
        let addresses = vec![Address::new("127.0.0.1", new.port())];
        let failing = move |e: &io::Error, _| tell.send(e.to_string()).unwrap();
        listener.move_to(addresses, failing).unwrap();
        assert!(told.recv_timeout(LONG).unwrap().starts_with(&format!("{new}: ")));
        assert!(TcpStream::connect(old).is_err(), "the old port is open");
        drop(taken);
        // It ends when it has all.
        while told.recv_timeout(LONG).is_ok() {}
        assert!(arrives(new));
        listener.stop();
        assert!(TcpStream::connect(new).is_err(), "the port is open");
    }
}
