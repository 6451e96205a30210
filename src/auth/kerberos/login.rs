//! Kerberos for connections, with the keys that a JAAS file names. What it takes of the system is
//! `gssapi.rs`. Java: `Login`, `ZooKeeperSaslServer`, `SecurityUtils`.

use std::sync::Arc;

use crate::auth::kerberos::Names;
use crate::auth::kerberos::libgssapi::{self, Credentials, default_realm};
use crate::auth::kerberos::mechanism::{Context, Initiator};
use crate::auth::sasl::Method;
use crate::config::{Config, KerberosKeys, SaslUsers};

/// One side of a connection.
#[derive(Debug)]
struct Side {
    context: libgssapi::Context,
    own: Arc<Credentials>,
    /// To which principal this server has connected, if it has.
    to: Option<String>,
}

impl Context for Side {
    fn step(&mut self, token: &[u8]) -> Result<(Vec<u8>, bool), String> {
        match &self.to {
            Some(to) => self.context.connect(&self.own, to, token),
            None => self.context.accept(&self.own, token),
        }
    }

    fn wrap(&self, message: &[u8]) -> Result<Vec<u8>, String> {
        self.context.wrap(message)
    }

    fn unwrap(&self, sealed: &[u8]) -> Result<Vec<u8>, String> {
        self.context.unwrap(sealed)
    }

    fn peer(&self) -> Option<&str> {
        self.context.peer()
    }
}

/// Lets in who has a ticket for these keys. An error says what is wrong with them.
pub fn accept(keys: &KerberosKeys) -> Result<Method, String> {
    let own = Credentials::to_accept(keys.key_tab.as_deref(), keys.principal.as_deref())?;
    let own = Arc::new(own);
    Ok(Method::Kerberos(Box::new(move || {
        Box::new(Side { context: libgssapi::Context::default(), own: Arc::clone(&own), to: None })
    })))
}

/// Logs in to a principal. The ticket is asked for each time, if the last one has ended.
pub fn connect(keys: &KerberosKeys, to: &str) -> Result<Initiator, String> {
    let own = Credentials::to_connect(keys.key_tab.as_deref(), keys.principal.as_deref())?;
    let (context, to) = (libgssapi::Context::default(), Some(to.to_owned()));
    Ok(Initiator::new(Box::new(Side { context, own: Arc::new(own), to })))
}

/// The principal `name`, of the realm of one's own if it has none.
pub fn of_own_realm(name: &str, keys: &KerberosKeys) -> String {
    let own = keys.principal.as_deref().and_then(|own| own.split_once('@'));
    match own {
        Some((_, realm)) if !name.contains('@') => format!("{name}@{realm}"),
        _ => name.to_owned(),
    }
}

/// Has Kerberos configured by the file that flags name. Only while there is no other thread.
pub fn heed_flags(defines: &[(String, String)]) {
    let file = defines.iter().rfind(|(name, _)| name == "java.security.krb5.conf");
    file.into_iter().for_each(|(_, file)| libgssapi::use_config(file));
}

/// How principals become users.
pub fn names(config: &Config, by_kerberos: bool) -> Result<Names, String> {
    let has_realms = matches!(&config.sasl_users, Some(SaslUsers::Passwords(users))
        if users.0.keys().any(|user| user.contains('@')));
    let named = ["zookeeper.kerberos.realm", "java.security.krb5.realm"];
    let realm = match named.into_iter().find_map(|name| config.property(name)) {
        Some(realm) => realm.to_owned(),
        None if by_kerberos || has_realms => default_realm(),
        None => String::new(),
    };
    let removed = [config.kerberos_remove_host, config.kerberos_remove_realm];
    Names::new(&config.security_auth_to_local, realm, removed)
        .map_err(|why| format!("{}: {why}", config.place_of("security.auth_to_local")))
}
