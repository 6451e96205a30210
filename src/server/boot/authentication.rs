//! How clients authenticate: the schemes of ACLs, SASL, and TLS for the client and HTTP ports.

use std::sync::Arc;

use crate::auth::kerberos::login;
use crate::auth::sasl::Method;
use crate::auth::{AuthConfig, AuthSchemes, SaslServer, X509Provider};
use crate::base::sys;
use crate::base::whitespace::JavaTrim;
use crate::config::{Config, ConfigError, SaslUsers, TlsFamily};
use crate::tls;

fn has_client_tls(config: &Config) -> bool {
    config.secure_client_address.is_some() || config.client_port_unification
}

/// How clients come by TLS, if the configuration has them do so.
pub fn client_tls(config: &Config) -> Result<Option<Arc<tls::Server>>, ConfigError> {
    if !has_client_tls(config) {
        return Ok(None);
    }
    load_client_tls(config).map(Some)
}

/// For a TLS port that a reconfiguration may add. An error must not prevent the start.
pub(in crate::server) fn client_tls_for_reconfig(config: &Config) -> Option<Arc<tls::Server>> {
    let loaded = config.may_add_tls_port().then(|| load_client_tls(config))?;
    loaded.inspect_err(|e| log::info!("A reconfiguration cannot add a TLS client port: {e}")).ok()
}

fn load_client_tls(config: &Config) -> Result<Arc<tls::Server>, ConfigError> {
    let settings = config.tls(TlsFamily::Clients)?;
    tls::Server::for_many(&settings).map(Arc::new).map_err(ConfigError::other)
}

/// How commands come by HTTPS, if they may.
pub fn https(config: &Config) -> Result<Option<tls::Server>, ConfigError> {
    let server = config.https()?.map(|settings| tls::Server::new(&settings));
    server.transpose().map_err(ConfigError::other)
}

/// The schemes of authentication. As with Java, a class that cannot be had is no reason not to
/// start: what its ACLs guard stays closed.
pub fn auth_registry(config: &Config) -> Result<AuthSchemes, String> {
    let settings = AuthConfig {
        skip_acl: config.skip_acl,
        digest_disabled: !config.digest_auth_enabled,
        digest_alg: Some(config.digest_auth_algorithm.as_str()),
        super_digest: config.super_digest.as_deref(),
        ensemble_names: config.ensemble_auth_name.as_deref(),
        any_sasl_user: config.let_any_sasl_user_do_x.as_deref(),
        x509_super_user: config.x509_super_user.as_deref(),
    };
    let mut registry = AuthSchemes::new(&settings)?;
    if has_client_tls(config) || config.may_add_tls_port() {
        // ACLs without the scheme would lock out who is known by a certificate.
        registry.register(Box::new(X509Provider::new(settings.x509_super_user)));
    }
    if let Some(users) = &config.sasl_users {
        let named = |(name, _): &(&String, &String)| name.starts_with("zookeeper.superUser");
        let super_users = config.properties.iter().filter(named).map(|(_, user)| user.clone());
        let method = match users {
            SaslUsers::Passwords(users) => Method::Passwords(users.clone(), sys::random),
            SaslUsers::Kerberos(keys) => Method::Kerberos(login::acceptor(keys)?),
        };
        let names = login::names(config, matches!(method, Method::Kerberos(_)))?;
        let mut server = SaslServer::new(method, names, super_users.collect());
        server.keeps_failed_clients = config.allow_sasl_failed_clients;
        registry.serve_sasl(server, &settings);
    }
    for (name, class) in &config.properties {
        if name.starts_with("zookeeper.authProvider.")
            && let Err(why) = registry.register_class(class.java_trim(), &settings)
        {
            log::warn!("{why} ({name})");
        }
    }
    Ok(registry)
}
