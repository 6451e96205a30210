//! Pairs a private key with its certificate chain. Pure.

use std::sync::Arc;

use rustls::crypto::aws_lc_rs::sign;
use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, SigningKey};

use super::certificate::Certificate;
use super::der::{Der, SEQUENCE};
use super::key_store::Key;
use super::pss_key::{PssKey, load_as_plain_rsa};
use super::signatures::as_plain_rsa;

const UNSUPPORTED_KEY: &str = "weak or unsupported private key; supported: RSA with 2048 to 8192 \
                               bits, EC on P-256, P-384 or P-521, Ed25519";

/// Loads the key, finds its certificate and orders the chain.
pub fn certify((key, certificates): Key) -> Result<CertifiedKey, &'static str> {
    let Some(key) = sign::any_supported_type(&key).ok().or_else(|| load_as_plain_rsa(&key)) else {
        return Err(UNSUPPORTED_KEY);
    };
    let matching = certificates.iter().filter_map(|der| Some((der, Certificate::read(der)?)));
    let mut matching = matching.filter(|(_, certificate)| has_key(certificate, &*key));
    let (leaf, certificate) =
        matching.next().ok_or("the keystore contains no certificate for its private key")?;
    let key = if as_plain_rsa(&certificate).is_some() { Arc::new(PssKey(key)) } else { key };
    Ok(CertifiedKey::new(chain(leaf, &certificates), key))
}

fn has_key(certificate: &Certificate<'_>, key: &dyn SigningKey) -> bool {
    let matches = || {
        let info = key.public_key()?;
        let mut info = Der(&info).inside(SEQUENCE)?;
        info.body(SEQUENCE)?;
        Some(info.bits()? == certificate.key)
    };
    matches() == Some(true)
}

/// The chain from `leaf` upwards, built by matching issuer and subject names.
fn chain(leaf: &CertificateDer<'_>, all: &[CertificateDer<'_>]) -> Vec<CertificateDer<'static>> {
    let mut chain = vec![leaf.clone().into_owned()];
    while let Some(last) = chain.last().and_then(|last| Certificate::read(last)) {
        let is_issuer = |candidate: &&CertificateDer<'_>| {
            Certificate::read(candidate).is_some_and(|candidate| candidate.subject == last.issuer)
        };
        match all.iter().filter(|next| !chain.contains(next)).find(is_issuer) {
            Some(next) => {
                let next = next.clone().into_owned();
                chain.push(next);
            }
            None => break,
        }
    }
    chain
}
