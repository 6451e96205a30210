//! Decides whether a peer's certificate chain is trusted. AWS-LC validates the path; this module
//! adds the rules that the JDK applies on top of RFC 5280. Pure. Java: `PKIXValidator`.

use std::{fmt, iter};

use rustls::pki_types::CertificateDer;

use super::certificate::Certificate;
use super::extensions::Usage;
use super::libcrypto::{PathError, X509, validate_path};
use super::name_constraints::allow_common_name;
use super::signatures::{self, SUPPORTED_KEYS};

/// Java's `jdk.tls.maxCertificateChainLength`.
const MAX_CHAIN_LENGTH: usize = 10;

/// Why a chain is not trusted. The strings are subjects.
#[derive(Debug)]
pub(super) enum Rejection {
    Malformed,
    TooLong,
    Path(String, PathError),
    Usage(String, Usage),
    CriticalExtension(String),
    WeakSignature(String),
    UnsupportedKey(String),
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed => write!(f, "malformed certificate"),
            Self::TooLong => write!(f, "the chain has more than {MAX_CHAIN_LENGTH} certificates"),
            Self::Path(name, error) => write!(f, "path validation failed for '{name}': {error}"),
            Self::Usage(name, usage) => write!(
                f,
                "key usage, extended key usage or nsCertType of '{name}' does not permit {usage}"
            ),
            Self::CriticalExtension(name) => {
                write!(f, "unsupported critical extension in '{name}'")
            }
            Self::WeakSignature(name) => write!(
                f,
                "weak or unsupported signature algorithm on '{name}'; reissue it with SHA-256"
            ),
            Self::UnsupportedKey(name) => {
                write!(f, "weak or unsupported key in '{name}'; supported: {SUPPORTED_KEYS}")
            }
        }
    }
}

impl std::error::Error for Rejection {}

/// The entries of a truststore.
#[derive(Debug)]
pub(super) struct TrustStore(Vec<(CertificateDer<'static>, Option<X509>)>);

impl TrustStore {
    pub fn new(entries: Vec<CertificateDer<'static>>) -> Self {
        let parse = |der: CertificateDer<'static>| {
            let parsed = X509::parse(&der);
            (der, parsed)
        };
        Self(entries.into_iter().map(parse).collect())
    }

    pub fn entries(&self) -> impl Iterator<Item = Certificate<'_>> {
        self.0.iter().filter_map(|(der, _)| Certificate::read(der))
    }

    /// Returns the path from `leaf` to an entry. `now` is in seconds since 1970.
    pub fn validate<'a>(
        &'a self,
        leaf: &'a CertificateDer<'_>,
        intermediates: &'a [CertificateDer<'_>],
        usage: Usage,
        now: i64,
    ) -> Result<Vec<Certificate<'a>>, Rejection> {
        if intermediates.len() >= MAX_CHAIN_LENGTH {
            return Err(Rejection::TooLong);
        }
        let certificate = Certificate::read(leaf).ok_or(Rejection::Malformed)?;
        let name = certificate.name().filter(|_| certificate.has_valid_subject());
        let name = name.ok_or(Rejection::Malformed)?;
        if !signatures::is_supported_key(&certificate) {
            return Err(Rejection::UnsupportedKey(name));
        }
        // A pinned certificate is trusted as it is, even if it has expired.
        if self.0.iter().any(|(der, _)| der == leaf) {
            return Ok(vec![certificate]);
        }
        if !certificate.permits(usage) {
            return Err(Rejection::Usage(name, usage));
        }
        let chain: Vec<&[u8]> = iter::once(leaf).chain(intermediates).map(AsRef::as_ref).collect();
        let parsed: Option<Vec<X509>> = chain.iter().map(|der| X509::parse(der)).collect();
        let parsed = parsed.ok_or(Rejection::Malformed)?;
        // The library does not backtrack, and CAs often keep their name when they get a new key.
        let mut result = Err(Rejection::Path(name.clone(), PathError::UNKNOWN_ISSUER));
        for (der, anchor) in self.0.iter().filter_map(|(der, x509)| Some((der, x509.as_ref()?))) {
            if result.is_err() && parsed.iter().any(|one| one.names_issuer(anchor)) {
                let on_path = |used: Vec<usize>| used.into_iter().map(|i| chain[i + 1]);
                result = path_to(anchor, &parsed, now)
                    .map_err(|error| {
                        unsupported_key(&chain, der).unwrap_or(Rejection::Path(name.clone(), error))
                    })
                    .and_then(|used| checked(iter::once(chain[0]).chain(on_path(used)), der));
            }
        }
        result
    }
}

/// The indexes of the intermediates between the leaf, `chain[0]`, and the anchor.
fn path_to(anchor: &X509, chain: &[X509], now: i64) -> Result<Vec<usize>, PathError> {
    let leaf = &chain[0];
    match validate_path(leaf, &chain[1..], anchor, now) {
        // The library takes a leaf with the name of its CA for self-signed, and Java does not.
        // Validating it as its own anchor checks its dates and extensions.
        Err(PathError::SELF_SIGNED) if leaf.is_issued_by(anchor) => {
            validate_path(leaf, &[], leaf, now)
        }
        result => result,
    }
}

/// The library reports a key that it cannot use as a bad signature.
fn unsupported_key(chain: &[&[u8]], anchor: &[u8]) -> Option<Rejection> {
    let mut all = chain.iter().copied().chain([anchor]).filter_map(Certificate::read);
    all.find(|one| !signatures::is_supported_key(one))?.name().map(Rejection::UnsupportedKey)
}

/// Checks the algorithms and extensions on a valid path, and returns it with its anchor.
fn checked<'a>(
    path: impl Iterator<Item = &'a [u8]>,
    anchor: &'a [u8],
) -> Result<Vec<Certificate<'a>>, Rejection> {
    let path: Option<Vec<_>> = path.chain([anchor]).map(Certificate::read).collect();
    let path = path.ok_or(Rejection::Malformed)?;
    let name = |certificate: &Certificate<'_>| certificate.name().unwrap_or_default();
    for (depth, (certificate, issuer)) in path.iter().zip(&path[1..]).enumerate() {
        let is_self_issued_ca = depth > 0 && certificate.subject == certificate.issuer;
        let mut intermediates = path[depth + 1..path.len() - 1].iter();
        if !is_self_issued_ca && !intermediates.all(|ca| allow_common_name(ca, certificate)) {
            return Err(Rejection::Path(name(certificate), PathError::NAME_NOT_PERMITTED));
        }
        if !signatures::is_supported_key(issuer) {
            return Err(Rejection::UnsupportedKey(name(issuer)));
        }
        if !signatures::is_strong(&certificate.signed) {
            return Err(Rejection::WeakSignature(name(certificate)));
        }
        if certificate.has_unsupported_critical_extension() {
            return Err(Rejection::CriticalExtension(name(certificate)));
        }
    }
    Ok(path)
}
