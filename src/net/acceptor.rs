//! Admits new client connections and distributes them round-robin to the I/O threads, or to the
//! handshake threads if the port accepts TLS.
//! Java: `NIOServerCnxnFactory.AcceptThread`.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::fd::{AsFd, AsRawFd};
use std::sync::{Arc, LazyLock};

use super::client_counts::Rejection;
use super::handshakes::Message;
use super::mail::Mail;
use super::rejections;
use super::shared::Shared;
use crate::base::log_limiter::LogLimiter;
use crate::base::mailbox::Sender;
use crate::base::metrics::ServerMetrics;
use crate::base::sys;
use crate::transport::listener::Arrival;
use crate::transport::stream::Stream;

/// Files that the process may open besides its clients, for logs, snapshots and links; a quarter of
/// all if there are few.
const RESERVED_FILES: u64 = 256;

/// A client's socket must have a lower number. The kernel assigns the lowest one that is free.
static MAX_FILES: LazyLock<u64> = LazyLock::new(|| {
    let limit = sys::raise_file_limit().unwrap_or_else(|e| {
        log::warn!("Failed to raise the file descriptor limit: {e}");
        u64::MAX
    });
    limit - RESERVED_FILES.min(limit / 4)
});

/// Whether a limit rejects every new connection, whatever its address.
pub fn is_full(shared: &Shared) -> bool {
    let next_file = io::stderr().as_fd().try_clone_to_owned();
    next_file.is_ok_and(|file| file.as_raw_fd() as u64 >= *MAX_FILES)
        || (1..=shared.counts.total()).contains(&shared.options.max_cnxns)
}

/// How clients speak that come to a port, and who receives them if they may speak TLS.
#[derive(Clone)]
pub enum Port {
    Plain,
    Tls(Vec<Sender<Message>>),
    /// Plain text or TLS.
    Both(Vec<Sender<Message>>),
}

/// See the module.
pub struct Acceptor {
    shared: Arc<Shared>,
    metrics: Arc<ServerMetrics>,
    port: Port,
    next_thread: usize,
    log_limiter: LogLimiter,
}

impl Acceptor {
    pub fn new(shared: Arc<Shared>, metrics: Arc<ServerMetrics>, port: Port) -> Self {
        LazyLock::force(&MAX_FILES);
        Self { shared, metrics, port, next_thread: 0, log_limiter: rejections::RATE }
    }

    pub fn take(&mut self, arrival: Arrival) {
        let taken = arrival.and_then(|(socket, peer)| {
            socket.set_nonblocking(true)?;
            Ok((socket, peer))
        });
        match taken {
            Ok((socket, peer)) => self.deal_out(socket, peer),
            Err(e) => self.record_rejection(&e.to_string()),
        }
    }

    fn deal_out(&mut self, socket: TcpStream, peer: SocketAddr) {
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        if let Err((limit, why)) = self.admit(&socket, peer.ip()) {
            self.metrics.count_refusal(limit, peer.ip());
            // Nobody is to wait for what this one may still send.
            if let Err(e) = sys::reset_on_close(socket.as_fd()) {
                log::warn!("Unable to set socket linger to 0 for {peer}: {e}");
            }
            return self.record_rejection(&why);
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
                let message = Message::Accepted(stream, peer, is_undecided);
                let _ = threads[next % threads.len()].send(message);
            }
        }
    }

    /// Counts the connection, or returns the limit that rejects it.
    fn admit(&self, socket: &TcpStream, ip: IpAddr) -> Result<(), Rejection> {
        if socket.as_raw_fd() as u64 >= *MAX_FILES {
            let why = "Too many open files. Raise the file descriptor limit (ulimit -n)";
            return Err(("ulimit", why.into()));
        }
        let options = &self.shared.options;
        self.shared.counts.enter(ip, options.max_client_cnxns, options.max_cnxns)
    }

    fn record_rejection(&mut self, why: &str) {
        self.metrics.connection_rejected.add(1);
        let what = format!("Error accepting new connection: {why}");
        rejections::warn(&mut self.log_limiter, self.shared.now(), &what);
    }
}
