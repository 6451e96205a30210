//! A blocking ZooKeeper client, and the library interface of this crate. It works with IronKeeper
//! and Java servers. Java: `ZooKeeper`, `admin.ZooKeeperAdmin`.
//!
//! A [`Client`] is one session, and can be shared between threads. A background thread sends pings,
//! fails over to another server, and restores watches and credentials there. All watch events and
//! session state changes go to the callback passed to [`Client::connect`].
//!
//! - Requests are not retried. After [`error::CONNECTION_LOSS`], a write may or may not have been
//!   applied.
//! - After [`KeeperState::Expired`], every request fails. Connect a new client.
//! - [`Client::close`] ends the session. Dropping the client only disconnects it, so its ephemeral
//!   znodes remain until the session expires.
//! - For TLS or SASL, pass a [`Security`] to [`Client::connect_by`]. TLS needs the `tls` feature.
//! - For transactions, see [`Client::multi`]. For a single connection without a thread, see
//!   [`conn`].
//!
//! # Example
//!
// The integration tests run `example.rs` against a server.
#![doc = concat!("```no_run\n", include_str!("example.rs"), "```")]

pub(crate) mod cleartext;
pub mod conn;
pub(crate) mod diagnosis;
pub mod error;
mod event;
pub mod multi;
mod ops;
pub mod paths;
pub(crate) mod route;
pub mod security;
mod session;
#[cfg(test)]
mod tests;
pub mod watches;

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

pub use error::{Error, Result};
pub use event::{KeeperState, WatchedEvent};
pub use ops::{AddWatchMode, Create};
pub use session::{Reply, State, Ticket};

use crate::wire::code;
use conn::{Connection, Hello};
use paths::ConnectString;
use security::Security;
use session::Session;

/// How long `close` waits for the server's answer.
const CLOSE_PATIENCE: Duration = Duration::from_secs(2);

/// A session with an ensemble. Operations block; [`Client::submit`] does not.
pub struct Client {
    session: Arc<Session>,
    on_event: Arc<dyn Fn(WatchedEvent) + Send + Sync>,
    thread: Option<JoinHandle<()>>,
}

impl Client {
    /// Starts connecting to `host:port,host:port/chroot` and returns immediately. Requests wait for
    /// the connection, and fail once every server has been tried. `read_only` allows servers in
    /// read-only mode. `on_event` receives each watch and session event before any reply that the
    /// server sent after it. It runs on the session's thread, so it must not block or call an
    /// operation of this client.
    pub fn connect(
        servers: &str,
        timeout_ms: i32,
        read_only: bool,
        on_event: impl Fn(WatchedEvent) + Send + Sync + 'static,
    ) -> Result<Self> {
        Self::connect_by(Security::default(), servers, timeout_ms, read_only, on_event)
    }

    /// Like [`Client::connect`], with TLS and SASL as configured in `security`.
    pub fn connect_by(
        security: Security,
        servers: &str,
        timeout_ms: i32,
        read_only: bool,
        on_event: impl Fn(WatchedEvent) + Send + Sync + 'static,
    ) -> Result<Self> {
        let servers = ConnectString::parse(servers)?;
        let hello = Hello { read_only, ..Hello::new(timeout_ms) };
        Self::start(Session::new(servers, hello, security), Arc::new(on_event))
    }

    /// Continues the new session of `connection`, and fails over to `servers`.
    pub(crate) fn adopt(
        connection: Connection,
        security: Security,
        servers: &str,
        timeout_ms: i32,
        on_event: impl Fn(WatchedEvent) + Send + Sync + 'static,
    ) -> Result<Self> {
        let session =
            Session::new(ConnectString::parse(servers)?, Hello::new(timeout_ms), security);
        session.adopt(connection);
        Self::start(session, Arc::new(on_event))
    }

    fn start(session: Session, on_event: Arc<dyn Fn(WatchedEvent) + Send + Sync>) -> Result<Self> {
        let session = Arc::new(session);
        let (runner, callback) = (session.clone(), on_event.clone());
        let thread = thread::Builder::new()
            .name("zk-client".into())
            .spawn(move || runner.run(&*callback))
            .map_err(|e| Error::Argument(format!("cannot start a thread: {e}")))?;
        Ok(Self { session, on_event, thread: Some(thread) })
    }

    pub fn state(&self) -> State {
        self.session.state()
    }

    /// Diagnoses a failure to connect, with one message for each server that failed. It probes
    /// these servers, which may take several seconds.
    pub fn why_unconnected(&self) -> Vec<String> {
        self.diagnose().iter().map(|(server, cause)| format!("{server}: {cause}")).collect()
    }

    pub(crate) fn diagnose(&self) -> Vec<(String, diagnosis::Cause)> {
        self.session.explain_refusals()
    }

    /// The session ID, or 0 before the first connection that is not read-only.
    pub fn session_id(&self) -> i64 {
        self.session.session_id()
    }

    /// The negotiated session timeout, or the requested one before the first connection.
    pub fn timeout_ms(&self) -> i32 {
        self.session.timeout_ms()
    }

    /// Sends any request without waiting for its reply, so that many can be under way.
    /// Paths in it are the server's: no chroot is added.
    pub fn submit(&self, op: i32, body: impl FnOnce(&mut Vec<u8>)) -> Ticket {
        self.session.submit(op, None, body)
    }

    /// Closes the session on the server and ends the connection.
    pub fn close(mut self) {
        self.session.begin_close();
        if self.state().is_connected() {
            self.submit(code::CLOSE_SESSION, |_| {}).wait_for(CLOSE_PATIENCE);
        }
        self.end();
        (self.on_event)(WatchedEvent::of(KeeperState::Closed));
    }

    fn end(&mut self) {
        self.session.stop();
        // Connecting may take long; the thread then ends by itself, without another event.
        let connecting = self.state() == State::Connecting;
        if let Some(thread) = self.thread.take().filter(|_| !connecting) {
            // A panic of the session's thread has been printed where it happened.
            let _ = thread.join();
        }
    }
}

/// Ends the connection; the session lives on at the server until it expires.
impl Drop for Client {
    fn drop(&mut self) {
        self.end();
    }
}
