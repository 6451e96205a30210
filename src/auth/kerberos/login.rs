//! Connects the SASL exchange in [`super::mechanism`] to the system library in [`libgssapi`], with
//! the keytab and principal of a JAAS section. Java: `Login`, `ZooKeeperSaslServer`,
//! `SecurityUtils`.

use std::sync::Arc;

use crate::auth::kerberos::Names;
use crate::auth::kerberos::libgssapi::{self, Credentials, default_realm};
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

/// Like [`connect`], but uses valid tickets without renewing them. Also returns the first token.
/// A named ticket cache precedes the keytab, as in Java, and rules out the default cache.
pub(crate) fn begin(
    keys: &KerberosKeys,
    ticket_cache: Option<&str>,
    to: &str,
) -> Result<(Initiator, Vec<u8>), String> {
    let first_step = |mut initiator: Initiator| {
        let token = initiator.answer(&[])?;
        Ok((initiator, token))
    };
    if let Some(cache) = ticket_cache {
        let begun = Credentials::in_cache(cache, keys.principal.as_deref())
            .and_then(|credentials| first_step(initiator(credentials, to)));
        if begun.is_ok() || keys.key_tab.is_none() {
            return begun;
        }
    }
    let Some(key_tab) = &keys.key_tab else { return first_step(connect(keys, to)?) };
    let with_key_tab = |key_tab| {
        Credentials::of_key_tab(key_tab, keys.principal.as_deref(), &own_cache(keys, to))
            .and_then(|credentials| first_step(initiator(credentials, to)))
    };
    // Given the keytab, the library waits for the KDC once half of a ticket's lifetime has passed.
    with_key_tab("MEMORY:empty").or_else(|_| with_key_tab(key_tab))
}

/// Discards the tickets that [`begin`] has obtained from the keytab for this service principal.
pub(crate) fn discard_tickets(keys: &KerberosKeys, to: &str) {
    libgssapi::destroy_cache(&own_cache(keys, to));
}

/// Each service has its own ticket cache, since a new ticket-granting ticket empties a cache.
fn own_cache(keys: &KerberosKeys, to: &str) -> String {
    format!("MEMORY:{} to {to}", keys.principal.as_deref().unwrap_or_default())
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
