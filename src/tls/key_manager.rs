//! Chooses among the keys of a keystore for each handshake. Java: `X509KeyManagerImpl`.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::UnixTime;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::certificate::Certificate;
use super::der::{Der, SEQUENCE};
use super::extensions::Usage;
use super::trust::TrustStore;

/// The usable keys, in the order of the file.
#[derive(Debug)]
pub(super) struct KeyManager(pub Vec<Arc<CertifiedKey>>);

impl KeyManager {
    /// The key that is presented to a peer that supports every key type, and has this truststore.
    pub fn preferred(&self, usage: Usage, trust: &TrustStore) -> Option<&Arc<CertifiedKey>> {
        // Only servers name their CAs.
        let named = trust.entries().filter(|_| usage == Usage::Client);
        let issuers: Vec<_> = named.map(|entry| entry.subject).collect();
        self.0.iter().min_by_key(|key| rank(key, usage, &issuers))
    }

    fn choose(
        &self,
        usage: Usage,
        issuers: &[&[u8]],
        schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        let usable = self.0.iter().filter(|key| key.key.choose_scheme(schemes).is_some());
        let issuers: Vec<_> = issuers.iter().filter_map(|name| Der(name).body(SEQUENCE)).collect();
        usable.min_by_key(|key| rank(key, usage, &issuers)).cloned()
    }
}

/// Lower is better: from a CA that the peer names, then meant for this usage, then not expired.
fn rank(key: &CertifiedKey, usage: Usage, issuers: &[&[u8]]) -> [bool; 3] {
    let chain: Vec<_> = key.cert.iter().filter_map(|der| Certificate::read(der)).collect();
    let now = UnixTime::now().as_secs() as i64;
    [
        !chain.iter().any(|certificate| issuers.contains(&certificate.issuer)),
        !chain.first().is_some_and(|leaf| leaf.permits(usage)),
        !chain.first().is_some_and(|leaf| leaf.is_valid_at(now)),
    ]
}

impl ResolvesServerCert for KeyManager {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.choose(Usage::Server, &[], hello.signature_schemes())
    }
}

impl ResolvesClientCert for KeyManager {
    fn resolve(&self, issuers: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.choose(Usage::Client, issuers, schemes)
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}
