//! The expiry dates of the server's own TLS certificates, for alerts and metrics.

use crate::config::{Config, TlsFamily};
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

/// Reads the client and quorum keystores, skipping one that is unset or unreadable.
pub fn load(config: &Config) -> Vec<Certificate> {
    let settings = [TlsFamily::Clients, TlsFamily::Servers].into_iter();
    let settings = settings.filter_map(|family| config.tls_settings(family).ok());
    let certificate = |settings| {
        let (name, ends) = tls::Server::own_certificate(&settings)?;
        Some(Certificate { setting: format!("{}keyStore.location", settings.prefix), name, ends })
    };
    settings.filter_map(certificate).collect()
}
