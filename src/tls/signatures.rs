//! The supported key types and signature algorithms, and signature verification. Pure.

use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{SignatureVerificationAlgorithm, alg_id};
use rustls::{DigitallySignedStruct, SignatureScheme};

use super::certificate::{Certificate, Signed};
use super::der::{Der, INTEGER, OID, SEQUENCE, tagged};

pub(super) const SUPPORTED_KEYS: &str =
    "RSA with 2048 to 8192 bits, EC on P-256, P-384 or P-521, Ed25519";

/// Object identifiers without their last number.
const PKCS1: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1];
const ECDSA_WITH_SHA2: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3];
const SHA2: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2];
const RSA_PSS: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 10];

/// The handshake schemes for RSASSA-PSS keys, which rustls lacks, each with the scheme that
/// computes the same signature for a plain RSA key (RFC 8446, section 4.2.3).
pub(super) const PSS_SCHEMES: [(SignatureScheme, SignatureScheme); 3] = [
    (SignatureScheme::Unknown(0x0809), SignatureScheme::RSA_PSS_SHA256),
    (SignatureScheme::Unknown(0x080a), SignatureScheme::RSA_PSS_SHA384),
    (SignatureScheme::Unknown(0x080b), SignatureScheme::RSA_PSS_SHA512),
];

/// The algorithms for handshakes, CRLs and OCSP responses. None uses SHA-1.
#[derive(Debug, Clone, Copy)]
pub struct Signatures(pub WebPkiSupportedAlgorithms);

impl Default for Signatures {
    fn default() -> Self {
        Self(aws_lc_rs::default_provider().signature_verification_algorithms)
    }
}

impl Signatures {
    /// Whether `signed` has a valid signature by the key of `signer`.
    pub fn is_by(&self, signer: &Certificate<'_>, signed: &Signed<'_>) -> bool {
        let signer = &as_plain_rsa(signer).unwrap_or(*signer);
        let mut algorithms = self.0.all.iter();
        algorithms.any(|algorithm| {
            *algorithm.signature_alg_id() == *signed.algorithm
                && is_signed(*algorithm, signer, signed.content, signed.signature)
        })
    }

    pub(super) fn handshake_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes().into_iter().chain(PSS_SCHEMES.map(|(pss, _)| pss)).collect()
    }

    /// rustls verifies TLS 1.3 signatures, except by RSASSA-PSS keys. Its function for TLS 1.2
    /// needs a version 3 certificate, so this repeats its checks of the scheme and the key type.
    /// That function also rejects ML-DSA, whose keys are not among [`SUPPORTED_KEYS`].
    pub(super) fn verifies_handshake(
        &self,
        signer: &Certificate<'_>,
        message: &[u8],
        signed: &DigitallySignedStruct,
        is_tls12: bool,
    ) -> bool {
        let pss = PSS_SCHEMES.iter().find(|(pss, _)| *pss == signed.scheme);
        let (signer, scheme) = match (as_plain_rsa(signer), pss) {
            (Some(signer), Some((_, plain))) => (signer, *plain),
            _ if is_tls12 => (*signer, signed.scheme),
            _ => {
                let key = signer.key_info.into();
                return verify_tls13_signature_with_raw_key(message, &key, signed, &self.0).is_ok();
            }
        };
        let mut schemes = self.0.mapping.iter();
        schemes.find(|(known, _)| *known == scheme).is_some_and(|(_, algorithms)| {
            algorithms.iter().any(|one| is_signed(*one, &signer, message, signed.signature()))
        })
    }
}

/// Verifies a signature with one algorithm, which must match the key type of `signer`.
pub fn is_signed(
    algorithm: &dyn SignatureVerificationAlgorithm,
    signer: &Certificate<'_>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    *algorithm.public_key_alg_id() == *signer.key_algorithm
        && algorithm.verify_signature(signer.key, message, signature).is_ok()
}

/// The certificate with its RSASSA-PSS key relabelled as a plain RSA key; `None` for other keys.
pub(super) fn as_plain_rsa<'a>(certificate: &Certificate<'a>) -> Option<Certificate<'a>> {
    let is_pss = Der(certificate.key_algorithm).body(OID) == Some(RSA_PSS);
    let plain: &'static _ = &alg_id::RSA_ENCRYPTION;
    is_pss.then_some(Certificate { key_algorithm: plain.as_ref(), ..*certificate })
}

/// Whether the key is one of [`SUPPORTED_KEYS`].
pub(super) fn is_supported_key(certificate: &Certificate<'_>) -> bool {
    let Certificate { key_algorithm, key, .. } = as_plain_rsa(certificate).unwrap_or(*certificate);
    if *key_algorithm != *alg_id::RSA_ENCRYPTION {
        let others = [alg_id::ECDSA_P256, alg_id::ECDSA_P384, alg_id::ECDSA_P521, alg_id::ED25519];
        return others.iter().any(|other| **other == *key_algorithm);
    }
    let modulus = Der(key).inside(SEQUENCE).and_then(|mut key| key.body(INTEGER));
    let bytes = modulus.unwrap_or_default().iter().skip_while(|byte| **byte == 0).count();
    (2048..=8192).contains(&(8 * bytes))
}

/// Whether the signature is Ed25519, or RSA or ECDSA with SHA-256, SHA-384 or SHA-512.
pub(super) fn is_strong(signed: &Signed<'_>) -> bool {
    let mut algorithm = Der(signed.algorithm);
    let oid = algorithm.body(OID).unwrap_or_default();
    if oid == RSA_PSS {
        // Without this parameter the hash is SHA-1.
        let hash = algorithm.inside(SEQUENCE).and_then(|mut parameters| {
            parameters.inside(tagged(0))?.inside(SEQUENCE)?.body(OID)?.strip_prefix(SHA2)
        });
        return matches!(hash, Some([1..=3]));
    }
    matches!(oid.strip_prefix(PKCS1), Some([11..=13]))
        || matches!(oid.strip_prefix(ECDSA_WITH_SHA2), Some([2..=4]))
        || *signed.algorithm == *alg_id::ED25519
}

#[cfg(test)]
mod tests;
