//! HTTP for operators and their tools: who is let in, how long they may take, how an answer
//! travels. What is answered is the business of a [`Site`]. Each connection has a thread of its
//! own, so that who waits for a snapshot holds up nobody. Java: Jetty.

mod request;
mod response;

use std::io::{self, Read, Write};
use std::net::{IpAddr, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::base::metrics::ServerMetrics;
use crate::config::Address;
use crate::tls;
use crate::transport::Listener;
use crate::transport::stream::{Stream, TLS_HANDSHAKE};
use request::Input;
pub use request::{Body, Request};
pub use response::{Content, Response};

/// What is found at a port.
pub trait Site: Send + Sync + 'static {
    fn answer(&self, request: &Request, body: &mut Body<'_, '_>) -> Response;
}

/// Where a site is, and how patient it is.
#[derive(Debug, Clone)]
pub struct Place {
    /// Who comes, for the log.
    pub whom: &'static str,
    pub address: Address,
    /// How long a peer may leave the server waiting: for a whole request, or for any progress.
    pub patience: Duration,
    /// TLS, if peers may speak it.
    pub https: Option<Arc<Https>>,
}

/// See [`Place`].
#[derive(Debug)]
pub struct Https {
    pub server: tls::Server,
    /// Nobody may do without it.
    pub only: bool,
    /// Where those are counted who do.
    pub metrics: Mutex<Arc<ServerMetrics>>,
}

/// Connections at a time.
const SEATS: usize = 64;

/// As [`Seat::waits_since`] while the server does not wait for the peer.
const WORKS: u64 = u64::MAX;

/// Opens a site. If its port is taken, that is said, and it is tried again: nobody else waits.
pub fn open(place: &Place, site: impl Site) -> io::Result<Listener> {
    let house = Arc::new(House {
        site: Box::new(site),
        patience: place.patience,
        https: place.https.clone(),
        began: Instant::now(),
        seats: Mutex::default(),
    });
    let listener = Listener::start(place.whom, 0, Vec::new(), move |arrival| match arrival {
        Ok((socket, peer)) => house.welcome(socket, peer.ip()),
        Err(e) => log::debug!("nobody can come by HTTP: {e}"),
    })?;
    listener.move_to(vec![place.address.clone()], |_, _| {})?;
    Ok(listener)
}

struct House {
    site: Box<dyn Site>,
    patience: Duration,
    https: Option<Arc<Https>>,
    began: Instant,
    seats: Mutex<Vec<Arc<Seat>>>,
}

/// A connection.
struct Seat {
    stream: Stream,
    /// The same connection, if the peer speaks TLS.
    by_tls: OnceLock<Stream>,
    /// Since when the server waits for the peer, ms after the house was opened; or [`WORKS`].
    waits_since: AtomicU64,
    began: Instant,
}

impl Seat {
    /// Does something for which the peer is needed.
    fn wait<T>(&self, act: impl FnOnce(&Stream) -> io::Result<T>) -> io::Result<T> {
        self.waits_since.store(self.began.elapsed().as_millis() as u64, Relaxed);
        let done = act(self.by_tls.get().unwrap_or(&self.stream));
        self.waits_since.store(WORKS, Relaxed);
        done
    }
}

impl Read for &Seat {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.wait(|mut stream| stream.read(into))
    }
}

impl Write for &Seat {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.wait(|mut stream| stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl House {
    fn lock(&self) -> MutexGuard<'_, Vec<Arc<Seat>>> {
        self.seats.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn welcome(self: &Arc<Self>, socket: TcpStream, peer: IpAddr) {
        let Some(seat) = self.seat(socket.into()) else {
            return log::warn!("{peer} is turned away: {SEATS} HTTP requests are being answered");
        };
        let (house, own) = (Arc::clone(self), Arc::clone(&seat));
        let serve = move || {
            if let Err(e) = house.serve(&own, peer) {
                log::debug!("the HTTP connection of {peer} has ended: {e}");
            }
            house.leave(&own);
        };
        if let Err(e) = thread::Builder::new().name("http".into()).spawn(serve) {
            log::warn!("{peer} is turned away: no thread for its HTTP request: {e}");
            self.leave(&seat);
        }
    }

    /// When all seats are taken, who has left the server waiting longest makes room: slow peers
    /// cannot keep others out. `None` while it waits for nobody.
    fn seat(&self, stream: Stream) -> Option<Arc<Seat>> {
        let now = self.began.elapsed().as_millis() as u64;
        let seat = Arc::new(Seat {
            stream,
            by_tls: OnceLock::new(),
            waits_since: now.into(),
            began: self.began,
        });
        let mut seats = self.lock();
        if seats.len() >= SEATS {
            let waits_since = |seat: &Seat| seat.waits_since.load(Relaxed);
            let slowest = seats.iter().enumerate().min_by_key(|(_, seat)| waits_since(seat));
            let (i, _) = slowest.filter(|(_, seat)| waits_since(seat) != WORKS)?;
            seats.swap_remove(i).stream.shut_down();
        }
        seats.push(Arc::clone(&seat));
        Some(seat)
    }

    fn leave(&self, seat: &Arc<Seat>) {
        seat.stream.shut_down();
        self.lock().retain(|other| !Arc::ptr_eq(other, seat));
    }

    /// Goes over to TLS, if the peer speaks it. Who has to, and does not, gets no answer.
    fn shake_hands(&self, seat: &Seat) -> io::Result<()> {
        let Some(https) = &self.https else { return Ok(()) };
        let deadline = Instant::now() + self.patience;
        if seat.wait(|stream| stream.peek_until(deadline))? != TLS_HANDSHAKE {
            if https.only {
                return Err(io::Error::other("it does not speak TLS, as admin.forceHttps wants"));
            }
            let metrics = https.metrics.lock().unwrap_or_else(PoisonError::into_inner);
            metrics.insecure_admin_count.add(1);
            return Ok(());
        }
        let stream = seat.stream.also_by_tls(https.server.session()?)?;
        seat.wait(|_| stream.shake_hands_until(deadline))?;
        stream.set_write_timeout(self.patience)?;
        // Nobody else sets it.
        let _ = seat.by_tls.set(stream);
        Ok(())
    }

    /// Answers one request after the other.
    fn serve(&self, seat: &Seat, peer: IpAddr) -> io::Result<()> {
        seat.stream.set_write_timeout(self.patience)?;
        self.shake_hands(seat)?;
        let mut input = Input::new(seat, self.patience);
        loop {
            let request = match Request::read(&mut input, peer)? {
                None => return Ok(()),
                Some(Ok(request)) => request,
                Some(Err(refusal)) => return refusal.write(seat, false, false),
            };
            let mut body = request.body(&mut input);
            let response = self.site.answer(&request, &mut body);
            let stays = request.wants_to_stay() && body.may_skip();
            response.write(seat, request.method == "HEAD", stays)?;
            // Who is still sending would not see an answer before the connection's end.
            body.skip()?;
            if !stays {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests;
