//! The server's own TLS certificates, for alerts and metrics, and its trust in those of clients.

use std::sync::Arc;

use crate::config::{ClientAuth, Config, TlsFamily, TlsSettings};
use crate::tls;

/// A certificate that this server presents to clients or peers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// The setting that names its keystore.
    pub setting: String,
    /// The subject name.
    pub name: String,
    /// When it expires, in seconds since the Unix epoch.
    pub ends: i64,
    /// Clients or peers connect with it. Otherwise it serves only HTTPS, or nothing.
    pub is_essential: bool,
}

impl Certificate {
    /// Whether it keeps clients or peers from connecting at `now`, in seconds since the Unix epoch.
    pub fn blocks_connections(&self, now: i64) -> bool {
        self.is_essential && self.ends < now
    }
}

/// Reads the client, quorum and metrics keystores, skipping one that is unset or unreadable.
pub fn load(config: &Config) -> Vec<Certificate> {
    let serves_tls = config.secure_client_address.is_some() || config.client_port_unification;
    let settings = [
        (config.tls_settings(TlsFamily::Clients).ok(), serves_tls),
        (config.tls_settings(TlsFamily::Servers).ok(), config.distributed && config.ssl_quorum),
        (config.metrics_https().ok().flatten().map(|(_, tls)| tls), false),
    ];
    let certificate = |(settings, is_essential): (Option<TlsSettings>, bool)| {
        let settings = settings?;
        let (name, ends) = tls::Server::own_certificate(&settings)?;
        let setting = format!("{}keyStore.location", settings.prefix);
        Some(Certificate { setting, name, ends, is_essential })
    };
    settings.into_iter().filter_map(certificate).collect()
}

/// What verifies the AdminServer's `x509` identities: the client port's TLS server or, if that asks
/// for no certificates, one with the same trust settings.
pub(super) fn client_trust(
    config: &Config,
    client_port: Option<Arc<tls::Server>>,
) -> Option<Arc<tls::Server>> {
    let https = config.https().ok()?.filter(|https| https.client_auth == ClientAuth::Need)?;
    client_port.filter(|server| server.verifies_clients()).or_else(|| {
        let clients = config.tls_settings(TlsFamily::Clients).ok();
        let clients = clients.filter(|clients| clients.trust_store.is_some())?;
        let TlsSettings { key_store, client_auth, .. } = https;
        tls::Server::new(&TlsSettings { key_store, client_auth, ..clients })
            .inspect_err(|e| log::warn!("The AdminServer cannot verify x509 identities: {e}"))
            .ok()
            .map(Arc::new)
    })
}
