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

/// The usable keys, in the order of the file.
#[derive(Debug)]
pub(super) struct KeyManager(pub Vec<Arc<CertifiedKey>>);

impl KeyManager {
    /// The key that a server presents to a client that supports every key type.
    pub fn preferred(&self) -> Option<&Arc<CertifiedKey>> {
        self.0.iter().min_by_key(|key| rank(key, Usage::Server, &[]))
    }

    fn choose(
        &self,
        usage: Usage,
        issuers: &[&[u8]],
        schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        let usable = self.0.iter().filter(|key| key.key.choose_scheme(schemes).is_some());
        usable.min_by_key(|key| rank(key, usage, issuers)).cloned()
    }
}

/// Lower is better: from a CA that the peer names, then meant for this usage, then not expired.
fn rank(key: &CertifiedKey, usage: Usage, issuers: &[&[u8]]) -> [bool; 3] {
    let chain: Vec<_> = key.cert.iter().filter_map(|der| Certificate::read(der)).collect();
    let mut issuers = issuers.iter().filter_map(|name| Der(name).body(SEQUENCE));
    let now = UnixTime::now().as_secs() as i64;
    [
        !issuers.any(|name| chain.iter().any(|certificate| certificate.issuer == name)),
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
