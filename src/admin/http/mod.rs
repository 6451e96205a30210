//! A small HTTP/1.1 server: connection limit, timeouts, TLS and keep-alive. A [`Handler`] produces
//! the responses. Each connection has its own thread, so a slow snapshot request blocks no other
//! request. Java: Jetty.

mod connection;
mod request;
mod response;
mod tunnel;

use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::base::metrics::ServerMetrics;
use crate::config::Address;
use crate::tls;
use crate::transport::Listener;
use crate::transport::splice::splice;
use crate::transport::stream::{Stream, TLS_HANDSHAKE};
use connection::HttpConnection;
use request::Input;
pub use request::{Body, Request};
pub use response::{Content, Response};
pub(super) use tunnel::TunnelSlot;

/// Produces the responses of one port.
pub trait Handler: Send + Sync + 'static {
    fn handle(&self, request: &Request, body: &mut Body<'_, '_>) -> Response;
}

/// The addresses, timeout and TLS settings of one server.
#[derive(Debug, Clone)]
pub struct HttpConfig {
    /// Names the listener in the log.
    pub label: &'static str,
    pub addresses: Vec<Address>,
    /// How long to wait for a complete request head, or for progress on a body or response.
    pub timeout: Duration,
    /// `None` if the port is plaintext only.
    pub https: Option<Arc<Https>>,
}

/// The TLS settings of a port.
#[derive(Debug)]
pub struct Https {
    pub server: tls::Server,
    pub plaintext: Plaintext,
    /// Decides which certificates are `x509` identities.
    pub client_trust: Option<Arc<tls::Server>>,
}

/// Whether a server with TLS accepts plaintext connections too.
#[derive(Debug)]
pub enum Plaintext {
    Rejected,
    /// They are counted in `insecure_admin_count`.
    Accepted(Mutex<Arc<ServerMetrics>>),
    AcceptedOnPort(u16),
}

/// The limit on concurrent connections to one port.
const MAX_CONNECTIONS: usize = 64;

/// Starts listening. If the port is in use, logs that and retries in the background.
pub fn open(
    config: &HttpConfig,
    handler: impl Handler,
    on_listening: impl FnOnce(u16) + Send + 'static,
) -> io::Result<Listener> {
    let server = Arc::new(HttpServer {
        handler: Box::new(handler),
        timeout: config.timeout,
        https: config.https.clone(),
        started: Instant::now(),
        connections: Mutex::default(),
    });
    let listener = Listener::start(config.label, 0, Vec::new(), move |arrival| match arrival {
        Ok((socket, peer)) => server.accept(socket, peer.ip().to_canonical()),
        Err(e) => log::debug!("Failed to accept HTTP connection: {e}"),
    })?;
    listener.move_and_notify(config.addresses.clone(), |_, _| {}, on_listening)?;
    Ok(listener)
}

struct HttpServer {
    handler: Box<dyn Handler>,
    timeout: Duration,
    https: Option<Arc<Https>>,
    started: Instant,
    connections: Mutex<Vec<Arc<HttpConnection>>>,
}

impl HttpServer {
    fn lock(&self) -> MutexGuard<'_, Vec<Arc<HttpConnection>>> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn accept(self: &Arc<Self>, socket: TcpStream, peer: IpAddr) {
        let local = socket.local_addr().ok();
        let Some(connection) = self.register(socket.into()) else {
            return log::warn!(
                "Too many HTTP connections: rejected {peer}, all {MAX_CONNECTIONS} are busy"
            );
        };
        let server = Arc::clone(self);
        let served = Arc::clone(&connection);
        let serve = move || {
            if let Err(e) = server.serve(&served, peer, local) {
                log::debug!("Closed HTTP connection from {peer}: {e}");
            }
            server.close(&served);
        };
        if let Err(e) = thread::Builder::new().name("http".into()).spawn(serve) {
            log::warn!("Failed to start a thread for the HTTP connection from {peer}: {e}");
            self.close(&connection);
        }
    }

    /// Registers a connection. At the limit, evicts the one that has been idle longest, so that
    /// slow clients cannot lock others out. Returns `None` if all are busy.
    fn register(&self, stream: Stream) -> Option<Arc<HttpConnection>> {
        let connection = Arc::new(HttpConnection::new(stream, self.started));
        let mut connections = self.lock();
        if connections.len() >= MAX_CONNECTIONS {
            let idle =
                connections.iter().enumerate().filter_map(|(i, it)| Some((it.idle_since()?, i)));
            let (_, i) = idle.min()?;
            connections.swap_remove(i).stream.shut_down();
        }
        connections.push(Arc::clone(&connection));
        Some(connection)
    }

    fn close(&self, connection: &Arc<HttpConnection>) {
        connection.stream.shut_down();
        self.unregister(connection);
    }

    fn unregister(&self, connection: &HttpConnection) {
        self.lock().retain(|other| !std::ptr::eq(&**other, connection));
    }

    /// Performs the TLS handshake if the client starts one. Fails if TLS is required and it does
    /// not.
    fn negotiate_tls(&self, connection: &HttpConnection, port: Option<u16>) -> io::Result<()> {
        let Some(https) = &self.https else { return Ok(()) };
        let deadline = Instant::now() + self.timeout;
        if connection.wait_for_client(|stream| stream.peek_until(deadline))? != TLS_HANDSHAKE {
            match &https.plaintext {
                Plaintext::Accepted(metrics) => {
                    let metrics = metrics.lock().unwrap_or_else(PoisonError::into_inner);
                    metrics.insecure_admin_count.add(1);
                }
                Plaintext::AcceptedOnPort(open) if port == Some(*open) => {}
                _ => return Err(io::Error::other("this port requires HTTPS")),
            }
            return Ok(());
        }
        let stream = connection.stream.also_by_tls(https.server.session()?)?;
        connection.wait_for_client(|_| stream.shake_hands_until(deadline))?;
        stream.set_write_timeout(self.timeout)?;
        // Only this thread sets it, and only once.
        let _ = connection.tls_stream.set(stream);
        Ok(())
    }

    /// Handles requests in order until the connection closes.
    fn serve(
        &self,
        connection: &HttpConnection,
        peer: IpAddr,
        local: Option<SocketAddr>,
    ) -> io::Result<()> {
        connection.stream.set_write_timeout(self.timeout)?;
        self.negotiate_tls(connection, local.map(|address| address.port()))?;
        let mut input = Input::new(connection, self.timeout);
        loop {
            let mut request = match Request::read(&mut input, peer)? {
                None => return Ok(()),
                Some(Ok(request)) => request,
                Some(Err(error)) => return error.write(connection, false, false),
            };
            request.client_trust = self.https.as_ref().and_then(|it| it.client_trust.clone());
            request.local = local.map(|address| address.ip().to_canonical());
            let mut body = request.body(&mut input);
            let response = self.handler.handle(&request, &mut body);
            // A proxy must not send another request into a tunnel.
            let keep_alive = request.wants_keep_alive() && body.may_skip() && body.tunnel.is_none();
            response.write(connection, request.method == "HEAD", keep_alive)?;
            // Closing with unread input resets the connection, which may lose the response.
            body.skip()?;
            if let Some((target, _slot)) = &body.tunnel {
                target.set_write_timeout(self.timeout)?;
                // It has a slot of its own, so it neither blocks requests nor is evicted by them.
                self.unregister(connection);
                splice(connection.active_stream(), target)?;
            }
            if !keep_alive {
                return Ok(());
            }
        }
    }
}

#[cfg(feature = "internals")]
impl crate::base::fuzzing::Parsers {
    pub fn http_requests(bytes: &[u8]) -> bool {
        let (socket, _peer) = crate::base::fuzzing::socket_with(bytes);
        let connection = HttpConnection::new(socket.into(), Instant::now());
        let mut input = Input::new(&connection, Duration::from_secs(60));
        let mut is_valid = false;
        while let Ok(Some(Ok(request))) = Request::read(&mut input, [127, 0, 0, 1].into()) {
            is_valid = io::copy(&mut request.body(&mut input), &mut io::sink()).is_ok();
            if !is_valid || !request.wants_keep_alive() {
                break;
            }
        }
        is_valid
    }
}

#[cfg(test)]
mod tests;
