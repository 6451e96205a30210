//! Files with keys and certificates, of whatever format: their content tells which. Java goes by
//! their names, but keytool writes PKCS12 into files called `.jks`. Pure.

use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

pub use super::store_entry::{Entry, WRONG_PASSWORD};
use super::{jks, pem, pkcs12};

/// A private key, and certificates among which its own is.
pub type Key = (PrivateKeyDer<'static>, Vec<CertificateDer<'static>>);

/// What a file holds.
#[derive(Debug, Default)]
pub struct KeyStore {
    pub keys: Vec<Key>,
    /// Whom it says to trust.
    pub trusted: Vec<CertificateDer<'static>>,
}

const JCEKS: [u8; 4] = [0xce; 4];

impl KeyStore {
    pub fn read(bytes: &[u8], password: &str) -> Result<Self, String> {
        let entries = if bytes.starts_with(&jks::MAGIC) {
            jks::read(bytes, password)?
        } else if bytes.starts_with(&JCEKS) {
            return Err("JCEKS key stores are not supported; convert it: keytool -importkeystore \
                        -srcstoretype JCEKS -deststoretype PKCS12"
                .into());
        } else if pem::is_pem(bytes) {
            return pem::read(bytes, password).map(Self::of_blocks);
        } else if bytes.first() == Some(&pkcs12::FIRST) {
            pkcs12::read(bytes, password)?
        } else {
            return Err("the file is neither PEM nor PKCS12 nor JKS".into());
        };
        let mut store = Self::default();
        for entry in entries {
            match entry {
                Entry::Key(key, chain) => {
                    let chain = chain.into_iter().map(CertificateDer::from).collect();
                    store.keys.push((PrivatePkcs8KeyDer::from(key).into(), chain));
                }
                Entry::Trusted(certificate) => store.trusted.push(certificate.into()),
            }
        }
        Ok(store)
    }

    /// In a file of blocks nothing says which certificates are for what: all are for everything.
    fn of_blocks(blocks: Vec<pem::Block>) -> Self {
        let (mut keys, mut trusted) = (Vec::new(), Vec::new());
        for block in blocks {
            match block {
                pem::Block::Certificate(certificate) => trusted.push(certificate.into()),
                pem::Block::PrivateKey(key) => keys.push(PrivateKeyDer::Pkcs8(key.into())),
                pem::Block::RsaKey(key) => keys.push(PrivateKeyDer::Pkcs1(key.into())),
                pem::Block::EcKey(key) => keys.push(PrivateKeyDer::Sec1(key.into())),
                pem::Block::List(_) => {}
            }
        }
        let keys = keys.into_iter().map(|key| (key, trusted.clone())).collect();
        Self { keys, trusted }
    }
}
