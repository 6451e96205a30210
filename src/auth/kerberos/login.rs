//! Connects the SASL exchange in [`super::mechanism`] to the system library in [`libgssapi`], with
//! the keytab and principal of a JAAS section. Java: `Login`, `ZooKeeperSaslServer`,
//! `SecurityUtils`.

use std::fmt;
use std::sync::Arc;

use crate::auth::kerberos::Names;
use crate::auth::kerberos::libgssapi::{self, Credentials, MemoryCache, default_realm};
use crate::auth::kerberos::mechanism::{Context, Initiator};
use crate::config::{Config, KerberosKeys, SaslUsers};

#[doc(hidden)]
pub use crate::compat::login::*;

/// A security context of the system library, with its credentials.
#[derive(Debug)]
struct GssContext {
    context: libgssapi::Context,
    credentials: Arc<Credentials>,
    /// The service principal for an initiator, `None` for an acceptor.
    to: Option<String>,
}

impl Context for GssContext {
    fn step(&mut self, token: &[u8]) -> Result<(Vec<u8>, bool), String> {
        match &self.to {
            Some(to) => self.context.connect(&self.credentials, to, token),
            None => self.context.accept(&self.credentials, token),
        }
    }

    fn wrap(&self, message: &[u8]) -> Result<Vec<u8>, String> {
        self.context.wrap(message)
    }

    fn unwrap(&self, wrapped: &[u8]) -> Result<Vec<u8>, String> {
        self.context.unwrap(wrapped)
    }

    fn peer(&self) -> Option<&str> {
        self.context.peer()
    }
}

/// Creates the security context for one incoming connection.
type NewContext = Box<dyn Fn() -> Box<dyn Context> + Send + Sync>;

/// Accepts service tickets for this keytab. Fails if the credentials cannot be acquired.
pub(crate) fn acceptor(keys: &KerberosKeys) -> Result<NewContext, String> {
    let credentials = Credentials::to_accept(keys.key_tab.as_deref(), keys.principal.as_deref())?;
    let credentials = Arc::new(credentials);
    Ok(Box::new(move || {
        Box::new(GssContext {
            context: libgssapi::Context::default(),
            credentials: Arc::clone(&credentials),
            to: None,
        })
    }))
}

/// Starts an exchange with the service principal `to`. Credentials are acquired on every call, so a
/// keytab replaces an expired ticket.
pub fn connect(keys: &KerberosKeys, to: &str) -> Result<Initiator, String> {
    let credentials = Credentials::to_connect(keys.key_tab.as_deref(), keys.principal.as_deref())?;
    Ok(initiator(credentials, to))
}

fn initiator(credentials: Credentials, to: &str) -> Initiator {
    let context = libgssapi::Context::default();
    let to = Some(to.to_owned());
    Initiator::new(Box::new(GssContext { context, credentials: Arc::new(credentials), to }))
}

/// Appends the realm of the local principal to `name`, unless it has a realm already.
pub fn of_own_realm(name: &str, keys: &KerberosKeys) -> String {
    match keys.principal.as_deref().and_then(|principal| principal.split_once('@')) {
        Some((_, realm)) if !name.contains('@') => format!("{name}@{realm}"),
        _ => name.to_owned(),
    }
}

/// An initiator and its first token.
pub(crate) type Exchange = (Initiator, Vec<u8>);

/// A service ticket. Its cache is private, so that no stale ticket outlives the process.
#[derive(Debug)]
pub(crate) struct Ticket {
    cache: MemoryCache,
    to: String,
}

impl Ticket {
    /// Needs the KDC only for the first exchange. Fails once the ticket has expired.
    pub fn begin(&self) -> Result<Exchange, TicketError> {
        let credentials = self.cache.credentials().map_err(TicketError::Login)?;
        let mut initiator = initiator(credentials, &self.to);
        let token = initiator.answer(&[]).map_err(TicketError::Service)?;
        Ok((initiator, token))
    }
}

/// The step that has failed, with the library's message.
#[derive(Debug)]
pub(crate) enum TicketError {
    /// Obtaining a ticket-granting ticket.
    Login(String),
    Service(String),
}

impl fmt::Display for TicketError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Login(message) | Self::Service(message)) = self;
        f.write_str(message)
    }
}

impl std::error::Error for TicketError {}

/// Obtains a new ticket for the service principal `to`, and starts an exchange with it.
/// A named ticket cache precedes the keytab, as in Java, and rules out the default cache.
pub(crate) fn begin(
    keys: &KerberosKeys,
    ticket_cache: Option<&str>,
    to: &str,
) -> Result<(Ticket, Exchange), TicketError> {
    let principal = keys.principal.as_deref();
    let begin_with = |cache: Result<MemoryCache, String>| {
        let ticket = Ticket { cache: cache.map_err(TicketError::Login)?, to: to.to_owned() };
        ticket.begin().map(|exchange| (ticket, exchange))
    };
    let from_cache = || begin_with(MemoryCache::copy_of(ticket_cache, principal));
    let from_key_tab = |key_tab| begin_with(MemoryCache::log_in(key_tab, principal));
    match (&keys.key_tab, ticket_cache) {
        (None, _) => from_cache(),
        (Some(key_tab), None) => from_key_tab(key_tab),
        (Some(key_tab), Some(_)) => from_cache().or_else(|_| from_key_tab(key_tab)),
    }
}

/// Applies the system property `java.security.krb5.conf`. Call it only before any other thread
/// starts.
pub fn apply_system_properties(defines: &[(String, String)]) {
    let file = defines.iter().rfind(|(name, _)| name == "java.security.krb5.conf");
    if let Some((_, file)) = file {
        libgssapi::use_config(file);
    }
}

/// Builds the mapping from principals to user names.
pub fn names(config: &Config, uses_kerberos: bool) -> Result<Names, String> {
    let has_realms = matches!(&config.sasl_users, Some(SaslUsers::Passwords(users))
        if users.0.keys().any(|user| user.contains('@')));
    let properties = ["zookeeper.kerberos.realm", "java.security.krb5.realm"];
    let realm = match properties.into_iter().find_map(|name| config.property(name)) {
        Some(realm) => realm.to_owned(),
        None if uses_kerberos || has_realms => default_realm(),
        None => String::new(),
    };
    let removed = [config.kerberos_remove_host, config.kerberos_remove_realm];
    Names::new(&config.security_auth_to_local, realm, removed)
        .map_err(|why| format!("{}: {why}", config.place_of("security.auth_to_local")))
}
