//! ClientCounts the clients that come, and deals them out to the I/O threads in turn.
//! Java: `NIOServerCnxnFactory.AcceptThread`.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::fd::{AsFd, AsRawFd};
use std::sync::{Arc, Mutex, MutexGuard};

use super::Shared;
use super::handshakes::Letter;
use super::mail::Mail;
use crate::base::mailbox::Sender;
use crate::base::metrics::ServerMetrics;
use crate::base::sys;
use crate::transport::listener::Arrival;
use crate::transport::stream::Stream;

/// Files that the process may open besides its clients, for logs, snapshots and links; a quarter of
/// all if there are few.
const RESERVED_FILES: u64 = 256;
/// At most one line about refused connections in so many ms.
const LOG_INTERVAL: i64 = 1000;

/// How many connections there are, in all and by address.
#[derive(Debug, Default)]
pub struct ClientCounts(Mutex<HashMap<IpAddr, usize>>);

/// Which limit turns a client away, and how that is said.
type Refusal = (&'static str, String);

impl ClientCounts {
    /// ClientCounts a connection unless there are too many (0: no limit); then says so.
    fn enter(&self, ip: IpAddr, max_per_ip: usize, max: usize) -> Result<(), Refusal> {
        let mut by_ip = self.lock();
        if max > 0 && by_ip.values().sum::<usize>() >= max {
            return Err(("maxCnxns", format!("Too many connections max allowed is {max}")));
        }
        let here = by_ip.entry(ip).or_default();
        if max_per_ip > 0 && *here >= max_per_ip {
            let why = format!("Too many connections from /{ip} - max is {max_per_ip}");
            return Err(("maxClientCnxns", why));
        }
        *here += 1;
        Ok(())
    }

    pub fn leave(&self, ip: IpAddr) {
        let mut by_ip = self.lock();
        if let Some(here) = by_ip.get_mut(&ip) {
            *here -= 1;
            if *here == 0 {
                by_ip.remove(&ip);
            }
        }
    }

    pub fn total(&self) -> usize {
        self.lock().values().sum()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<IpAddr, usize>> {
        self.0.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

/// How clients speak that come to a port, and who receives them if they may speak TLS.
#[derive(Clone)]
pub enum Port {
    Plain,
    Tls(Vec<Sender<Letter>>),
    /// Plain text or TLS.
    Both(Vec<Sender<Letter>>),
}

/// What is wrong with many clients earns one line a second.
#[derive(Debug, Default)]
pub struct Complaints {
    /// When the next line may come, ms.
    next: i64,
    unlogged: u64,
}

impl Complaints {
    pub fn add(&mut self, what: &str, now: i64) {
        self.unlogged += 1;
        if now >= self.next {
            let more = match self.unlogged {
                1 => String::new(),
                n => format!(" ({n} since the last such line)"),
            };
            log::warn!("{what}{more}");
            *self = Self { next: now + LOG_INTERVAL, unlogged: 0 };
        }
    }
}

/// See the module.
pub struct Acceptor {
    shared: Arc<Shared>,
    metrics: Arc<ServerMetrics>,
    port: Port,
    /// The number of a client's socket is lower: the system gives the lowest that is free, and so
    /// says with it how many are taken.
    max_files: u64,
    next_thread: usize,
    complaints: Complaints,
}

impl Acceptor {
    pub fn new(shared: Arc<Shared>, metrics: Arc<ServerMetrics>, port: Port) -> Self {
        let max_files = sys::raise_file_limit().unwrap_or_else(|e| {
            log::warn!("cannot raise the limit of open files: {e}");
            u64::MAX
        });
        Self {
            shared,
            metrics,
            port,
            max_files: max_files - RESERVED_FILES.min(max_files / 4),
            next_thread: 0,
            complaints: Complaints::default(),
        }
    }

    pub fn take(&mut self, arrival: Arrival) {
        let taken = arrival.and_then(|(socket, peer)| {
            socket.set_nonblocking(true)?;
            Ok((socket, peer))
        });
        match taken {
            Ok((socket, peer)) => self.deal_out(socket, peer),
            Err(e) => self.complain(&e.to_string()),
        }
    }

    fn deal_out(&mut self, socket: TcpStream, peer: SocketAddr) {
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        if let Err((limit, why)) = self.admit(&socket, peer.ip()) {
            self.metrics.refused_clients.add(&format!("{limit} {}", peer.ip()), 1);
            // Nobody is to wait for what this one may still send.
            if let Err(e) = sys::reset_on_close(socket.as_fd()) {
                log::warn!("{peer}: cannot set linger to 0: {e}");
            }
            return self.complain(&why);
        }
        log::debug!("Accepted socket connection from {peer}");
        self.next_thread = self.next_thread.wrapping_add(1);
        let (stream, next) = (Stream::from(socket), self.next_thread);
        // A thread that has ended closes the connection, as it would have done itself.
        match &self.port {
            Port::Plain => {
                let mailboxes = &self.shared.mailboxes;
                let _ = mailboxes[next % mailboxes.len()].send(Mail::Accepted(stream, peer));
            }
            Port::Tls(threads) | Port::Both(threads) => {
                let is_undecided = matches!(self.port, Port::Both(_));
                let letter = Letter::Accepted(stream, peer, is_undecided);
                let _ = threads[next % threads.len()].send(letter);
            }
        }
    }

    /// ClientCounts a client unless there are too many; then says so.
    fn admit(&self, socket: &TcpStream, ip: IpAddr) -> Result<(), Refusal> {
        if socket.as_raw_fd() as u64 >= self.max_files {
            let why = "the process has no file left for it: raise its limit (ulimit -n)";
            return Err(("ulimit", why.into()));
        }
        let options = &self.shared.options;
        self.shared.counts.enter(ip, options.max_client_cnxns, options.max_cnxns)
    }

    fn complain(&mut self, why: &str) {
        self.metrics.connection_rejected.add(1);
        let what = format!("Error accepting new connection: {why}");
        self.complaints.add(&what, self.shared.now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_counted_by_address_and_in_all() {
        let counts = ClientCounts::default();
        let (a, b) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        assert_eq!(counts.enter(a, 2, 3), Ok(()));
        assert_eq!(counts.enter(a, 2, 3), Ok(()));
        let refused = counts.enter(a, 2, 3).unwrap_err().1;
        assert_eq!(refused, "Too many connections from /10.0.0.1 - max is 2");
        assert_eq!(counts.enter(b, 2, 3), Ok(()));
        let refused = counts.enter(b, 2, 3).unwrap_err().1;
        assert_eq!(refused, "Too many connections max allowed is 3");
        counts.leave(a);
        assert_eq!(counts.enter(b, 2, 3), Ok(()));
        assert_eq!(counts.total(), 3);
        assert_eq!(counts.enter(b, 0, 0), Ok(()));
    }
}
