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
}

/// Reads the client, quorum and metrics keystores, skipping one that is unset or unreadable.
pub fn load(config: &Config) -> Vec<Certificate> {
    let settings = [TlsFamily::Clients, TlsFamily::Servers].into_iter();
    let settings = settings.filter_map(|family| config.tls_settings(family).ok());
    let settings = settings.chain(config.metrics_https().ok().flatten().map(|(_, tls)| tls));
    let certificate = |settings| {
        let (name, ends) = tls::Server::own_certificate(&settings)?;
        Some(Certificate { setting: format!("{}keyStore.location", settings.prefix), name, ends })
    };
    settings.filter_map(certificate).collect()
}

/// Whether a certificate with which clients or peers connect has expired at `now`, in seconds since
/// the Unix epoch. The others serve only HTTPS, or nothing.
pub(super) fn blocks_connections(certificates: &[Certificate], config: &Config, now: i64) -> bool {
    let serves_tls = config.secure_client_address.is_some() || config.client_port_unification;
    let has_quorum_tls = config.distributed && config.ssl_quorum;
    let has_expired = |family: TlsFamily| {
        let setting = format!("{}keyStore.location", family.prefix());
        certificates.iter().any(|own| own.setting == setting && own.ends < now)
    };
    serves_tls && has_expired(TlsFamily::Clients)
        || has_quorum_tls && has_expired(TlsFamily::Servers)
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
