//! Signs handshakes with an RSASSA-PSS key, which rustls cannot load. The signatures are those of
//! a plain RSA key; only the identifiers of the key and the scheme differ. Pure.

use std::sync::Arc;

use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

use super::der::{Der, INTEGER, OCTET_STRING, SEQUENCE};
use super::signatures::PSS_SCHEMES;

/// Loads the RSA key inside a PKCS#8 structure, whatever its algorithm identifier is.
pub(super) fn load_as_plain_rsa(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    let mut info = Der(key.secret_der()).inside(SEQUENCE)?;
    info.body(INTEGER)?;
    info.body(SEQUENCE)?;
    any_supported_type(&PrivateKeyDer::Pkcs1(info.body(OCTET_STRING)?.into())).ok()
}

/// Wraps the plain RSA key.
#[derive(Debug)]
pub(super) struct PssKey(pub Arc<dyn SigningKey>);

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let (scheme, plain) = PSS_SCHEMES.into_iter().find(|(pss, _)| offered.contains(pss))?;
        Some(Box::new(PssSigner { scheme, plain: self.0.choose_scheme(&[plain])? }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

#[derive(Debug)]
struct PssSigner {
    scheme: SignatureScheme,
    plain: Box<dyn Signer>,
}

impl Signer for PssSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.plain.sign(message)
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}
