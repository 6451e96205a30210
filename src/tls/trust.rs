//! Decides whether a peer's certificate chain is trusted. AWS-LC validates the path; this module
//! adds the rules that the JDK applies on top of RFC 5280. Pure. Java: `PKIXValidator`.

use std::{fmt, iter, ptr};

use rustls::pki_types::CertificateDer;

use super::certificate::Certificate;
use super::extensions::Usage;
use super::host::label;
use super::libcrypto::{PathError, X509, validate_path};
use super::name_constraints::{allow_common_name, has_constraints};
use super::signatures::{self, SUPPORTED_KEYS};

/// Java's `jdk.tls.maxCertificateChainLength`.
const MAX_CHAIN_LENGTH: usize = 10;

/// Why a chain is not trusted. The strings name a certificate.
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
        certificate.name().ok_or(Rejection::Malformed)?;
        if !signatures::is_supported_key(&certificate) {
            return Err(Rejection::UnsupportedKey(label(&certificate)));
        }
        // A pinned certificate is trusted as it is, even if it has expired.
        if self.0.iter().any(|(der, _)| der == leaf) {
            return Ok(vec![certificate]);
        }
        if !certificate.permits(usage) {
            return Err(Rejection::Usage(label(&certificate), usage));
        }
        let chain = iter::once(leaf).chain(intermediates).map(|der| Entry::parse(der));
        let chain: Vec<Entry<'_>> = chain.collect::<Option<_>>().ok_or(Rejection::Malformed)?;
        // CAs often keep their name when they get a new key, so several anchors may fit.
        let mut result = Err(Rejection::Path(label(&certificate), PathError::UNKNOWN_ISSUER));
        for (der, anchor) in self.0.iter().filter_map(|(der, x509)| Some((der, x509.as_ref()?))) {
            if result.is_err() && chain.iter().any(|entry| entry.x509.names_issuer(anchor)) {
                let fields = Certificate::read(der).ok_or(Rejection::Malformed);
                match fields.and_then(|fields| path_to(anchor, fields, &chain, now)) {
                    // It must not hide the reason that the real issuer gave.
                    Err(Rejection::Path(_, PathError::UNKNOWN_ISSUER)) => {}
                    other => result = other,
                }
            }
        }
        result
    }
}

/// A certificate that the peer has presented.
struct Entry<'a> {
    fields: Certificate<'a>,
    x509: X509,
}

impl<'a> Entry<'a> {
    fn parse(der: &'a [u8]) -> Option<Self> {
        Some(Self { fields: Certificate::read(der)?, x509: X509::parse(der)? })
    }
}

/// The path from the leaf, `chain[0]`, to the anchor, both included.
fn path_to<'a>(
    anchor: &X509,
    anchor_fields: Certificate<'a>,
    chain: &[Entry<'a>],
    now: i64,
) -> Result<Vec<Certificate<'a>>, Rejection> {
    let leaf = &chain[0];
    let without = |skipped| {
        let others = (1..chain.len()).filter(|i| *i != skipped).map(|i| &chain[i].x509);
        validate_path(&leaf.x509, &others.collect::<Vec<_>>(), anchor, now)
    };
    let used = match without(0) {
        // Unlike Java, the library treats a leaf with the name of its CA as self-signed. Validating
        // it as its own anchor checks its dates and extensions, but no constraints.
        Err(PathError::SELF_SIGNED)
            if leaf.x509.is_issued_by(anchor) && !has_constraints(&anchor_fields) =>
        {
            validate_path(&leaf.x509, &[], &leaf.x509, now)
        }
        // The library does not backtrack, so a cross-signed certificate can hide a valid path.
        Err(error) => (1..chain.len()).find_map(|skipped| without(skipped).ok()).ok_or(error),
        used => used,
    };
    let used = used.map_err(|error| {
        // A key that the library cannot use shows as a bad signature.
        let mut all = chain.iter().map(|entry| &entry.fields).chain([&anchor_fields]);
        match all.find(|one| !signatures::is_supported_key(one)) {
            Some(unsupported) => Rejection::UnsupportedKey(label(unsupported)),
            None => Rejection::Path(label(&leaf.fields), error),
        }
    })?;
    let entry_of = |x509: &X509| chain.iter().find(|entry| ptr::eq(&entry.x509, x509));
    let entries = iter::once(leaf).chain(used.into_iter().filter_map(entry_of));
    let path: Vec<_> = entries.map(|entry| entry.fields).chain([anchor_fields]).collect();
    check_java_rules(&path).map(|()| path)
}

/// Checks the names, algorithms and extensions on a valid path.
fn check_java_rules(path: &[Certificate<'_>]) -> Result<(), Rejection> {
    for (depth, (certificate, issuer)) in path.iter().zip(&path[1..]).enumerate() {
        if issuer.subject.is_empty() || !certificate.has_valid_names() {
            return Err(Rejection::Malformed);
        }
        let is_self_issued_ca = depth > 0 && certificate.subject == certificate.issuer;
        let mut intermediates = path[depth + 1..path.len() - 1].iter();
        if !is_self_issued_ca && !intermediates.all(|ca| allow_common_name(ca, certificate)) {
            return Err(Rejection::Path(label(certificate), PathError::NAME_NOT_PERMITTED));
        }
        // The library ignores the constraint of a self-issued CA (RFC 5280, section 6.1.4, step m).
        let cas_below = path[..depth].iter().skip(1).filter(|ca| ca.subject != ca.issuer).count();
        if certificate.max_path_length().is_some_and(|max| cas_below > max as usize) {
            return Err(Rejection::Path(label(certificate), PathError::TOO_LONG));
        }
        if !signatures::is_supported_key(issuer) {
            return Err(Rejection::UnsupportedKey(label(issuer)));
        }
        if !signatures::is_strong(&certificate.signed) {
            return Err(Rejection::WeakSignature(label(certificate)));
        }
        if certificate.has_unsupported_critical_extension() {
            return Err(Rejection::CriticalExtension(label(certificate)));
        }
    }
    Ok(())
}
