//! Who this side is: a private key with the certificate that belongs to it, and those that vouch
//! for that one. Pure.

use std::sync::Arc;

use rustls::crypto::aws_lc_rs::sign;
use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, SigningKey};

use super::certificate::Certificate;
use super::der::{Der, SEQUENCE};
use super::key_store::Key;
use super::pss_key::{PssKey, load_as_plain_rsa};
use super::signatures::as_plain_rsa;

const UNUSABLE: &str = "weak or unsupported private key; supported: RSA with 2048 to 8192 bits, EC \
                        on P-256, P-384 or P-521, Ed25519";

pub fn certify((key, certificates): Key) -> Result<CertifiedKey, &'static str> {
    let Some(key) = sign::any_supported_type(&key).ok().or_else(|| load_as_plain_rsa(&key)) else {
        return Err(UNUSABLE);
    };
    let matching = certificates.iter().filter_map(|der| Some((der, Certificate::read(der)?)));
    let mut matching = matching.filter(|(_, certificate)| has_key(certificate, &*key));
    let (own, certificate) =
        matching.next().ok_or("there is no certificate for its private key")?;
    let key = if as_plain_rsa(&certificate).is_some() { Arc::new(PssKey(key)) } else { key };
    Ok(CertifiedKey::new(chain(own, &certificates), key))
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

/// The certificate, that of who signed it, and so on.
fn chain(own: &CertificateDer<'_>, all: &[CertificateDer<'_>]) -> Vec<CertificateDer<'static>> {
    let mut chain = vec![own.clone().into_owned()];
    while let Some(last) = chain.last().and_then(|last| Certificate::read(last)) {
        let signed = |by: &&CertificateDer<'_>| {
            Certificate::read(by).is_some_and(|by| by.subject == last.issuer)
        };
        match all.iter().filter(|next| !chain.contains(next)).find(signed) {
            Some(next) => {
                let next = next.clone().into_owned();
                chain.push(next);
            }
            None => break,
        }
    }
    chain
}
