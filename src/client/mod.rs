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
mod outgoing;
pub mod paths;
pub(crate) mod route;
pub mod security;
mod session;
#[cfg(test)]
mod tests;
pub mod watches;

use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle, ThreadId};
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
    thread_id: ThreadId,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Client {
    /// Starts connecting to `host:port,host:port/chroot` and returns immediately. Requests wait for
    /// the connection, and fail once every server has been tried. `read_only` allows servers in
    /// read-only mode. `on_event` receives each watch and session event before any reply that the
    /// server sent after it. It runs on the session's thread, so it must not block: an operation
    /// that would wait for a reply there fails with [`Error::Argument`]. If it panics, the session
    /// continues.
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
        let hello = Hello { read_only, ..Hello::new(timeout_ms) };
        Self::connect_preferring(None, security, servers, hello, on_event)
    }

    /// Like [`Client::connect_by`], but begins with `preferred` if that is one of `servers`.
    pub(crate) fn connect_preferring(
        preferred: Option<String>,
        security: Security,
        servers: &str,
        hello: Hello,
        on_event: impl Fn(WatchedEvent) + Send + Sync + 'static,
    ) -> Result<Self> {
        let servers = ConnectString::parse(servers)?;
        let session = Session::new(servers, hello, security, Box::new(on_event));
        session.prefer(preferred);
        Self::start(session)
    }

    /// Continues the new session of `connection`, and fails over to `servers`.
    pub(crate) fn adopt(
        connection: Connection,
        security: Security,
        servers: &str,
        timeout_ms: i32,
        on_event: impl Fn(WatchedEvent) + Send + Sync + 'static,
    ) -> Result<Self> {
        let servers = ConnectString::parse(servers)?;
        let session = Session::new(servers, Hello::new(timeout_ms), security, Box::new(on_event));
        session.adopt(connection);
        Self::start(session)
    }

    fn start(session: Session) -> Result<Self> {
        let session = Arc::new(session);
        let runner = Arc::clone(&session);
        let thread = thread::Builder::new()
            .name("zk-client".into())
            .spawn(move || runner.run())
            .map_err(|e| Error::Argument(format!("cannot start a thread: {e}")))?;
        Ok(Self { session, thread_id: thread.thread().id(), thread: Mutex::new(Some(thread)) })
    }

    /// The current state of the session. While a callback blocks for longer than the read timeout,
    /// that is [`State::Connecting`], since the session may expire.
    pub fn state(&self) -> State {
        self.session.observed_state()
    }

    /// Diagnoses a failure to connect, with one message for each server that failed. It probes
    /// these servers, which may take several seconds.
    pub fn why_unconnected(&self) -> Vec<String> {
        self.diagnose().iter().map(|(server, cause)| format!("{server}: {cause}")).collect()
    }

    /// Waits until the client has connected or tried every server. It sends no request, for which
    /// a server that requires authentication would close the session.
    pub(crate) fn await_first_attempt(&self, timeout: Duration) {
        self.session.await_first_attempt(timeout);
    }

    pub(crate) fn has_chroot(&self) -> bool {
        !self.session.servers().chroot.is_empty()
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
        self.session.submit(op, None, body).read_by(self.thread_id)
    }

    /// Closes the session, which deletes its ephemeral znodes. The last event is
    /// [`KeeperState::Closed`]. Without a connection, the znodes remain until the session expires.
    /// Later requests fail with `SessionExpired`. It does nothing if the session is over or being
    /// closed, and does not wait if the event callback calls it.
    pub fn close(&self) {
        if !self.session.begin_close() {
            return;
        }
        let is_connected = self.session.state().is_connected();
        let closing = is_connected.then(|| self.submit(code::CLOSE_SESSION, |_| {}));
        if self.is_in_callback() {
            return self.session.close_after_callback();
        }
        if let Some(ticket) = closing {
            ticket.wait_for(CLOSE_PATIENCE);
        }
        self.end();
        self.session.notify(WatchedEvent::of(KeeperState::Closed));
    }

    fn is_in_callback(&self) -> bool {
        thread::current().id() == self.thread_id
    }

    fn end(&self) {
        // Connecting may take long; the thread then ends by itself, without another event.
        let may_wait = self.session.stop() != State::Connecting && !self.is_in_callback();
        let thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(thread) = thread.filter(|_| may_wait) {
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
