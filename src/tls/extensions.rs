//! X.509 extensions of certificates and CRLs (RFC 5280, section 4.2). Pure.

use std::{fmt, iter};

use super::certificate::Certificate;
use super::der::{BOOLEAN, Der, OCTET_STRING, OID, SEQUENCE, tagged};

const KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x0f];
const SUBJECT_ALTERNATIVE_NAME: &[u8] = &[0x55, 0x1d, 0x11];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x13];
const DISTRIBUTION_POINTS: &[u8] = &[0x55, 0x1d, 0x1f];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x25];
const CERTIFICATE_POLICIES: &[u8] = &[0x55, 0x1d, 0x20];
const NETSCAPE_CERT_TYPE: &[u8] = &[0x60, 0x86, 0x48, 1, 0x86, 0xf8, 0x42, 1, 1];
const AUTHORITY_INFO_ACCESS: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 1, 1];
/// The access method `id-ad-ocsp` and the key purpose `id-kp-OCSPSigning`.
const OCSP: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 0x30, 1];
const OCSP_SIGNING: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 9];
const ANY_PURPOSE: &[u8] = &[0x55, 0x1d, 0x25, 0];
const CLIENT_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 2];
/// `serverAuth`, and the Server Gated Cryptography of Microsoft and Netscape.
const SERVER_AUTH: [&[u8]; 3] = [
    &[0x2b, 6, 1, 5, 5, 7, 3, 1],
    &[0x2b, 6, 1, 4, 1, 0x82, 0x37, 10, 3, 3],
    &[0x60, 0x86, 0x48, 1, 0x86, 0xf8, 0x42, 4, 1],
];
/// Bits of the key usage and of `nsCertType`.
const DIGITAL_SIGNATURE: u8 = 0x80;
const SSL_CLIENT: u8 = 0x80;
const SSL_SERVER: u8 = 0x40;
/// `cRLSign`, in the first byte of the key usage.
const CRL_SIGN: u8 = 0x02;
/// The tag of a `GeneralName` that is a URI: a primitive `[6]`.
const URI: u8 = 0x86;

/// The side of a connection that presents a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    Client,
    Server,
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Client => "TLS client authentication",
            Self::Server => "TLS server authentication",
        })
    }
}

/// An extension whose value is not parsed yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extension<'a> {
    pub oid: &'a [u8],
    /// An unrecognized critical extension makes the certificate or CRL unusable.
    pub is_critical: bool,
    pub value: Der<'a>,
}

/// Returns `None` if any extension is malformed.
pub fn read(mut all: Der<'_>) -> Option<Vec<Extension<'_>>> {
    let mut extensions = Vec::new();
    while !all.is_empty() {
        let mut extension = all.inside(SEQUENCE)?;
        let oid = extension.body(OID)?;
        let is_critical = extension.body(BOOLEAN).is_some_and(|value| value != [0]);
        extensions.push(Extension { oid, is_critical, value: extension.inside(OCTET_STRING)? });
    }
    Some(extensions)
}

/// The URIs in `GeneralNames` that consist of printable ASCII without spaces.
pub fn uris(mut names: Der<'_>) -> Vec<&str> {
    let names = iter::from_fn(|| names.any()).filter(|name| name.tag == URI);
    let uris = names.filter_map(|name| std::str::from_utf8(name.body).ok());
    uris.filter(|uri| uri.bytes().all(|c| c.is_ascii_graphic())).collect()
}

impl<'a> Certificate<'a> {
    pub(super) fn extension(&self, oid: &[u8]) -> Option<Der<'a>> {
        let all = read(self.extensions)?;
        all.into_iter().find(|extension| extension.oid == oid).map(|extension| extension.value)
    }

    /// The subject alternative names, each with its `GeneralName` type.
    pub fn alternative_names(&self) -> Vec<(u8, &'a [u8])> {
        let names = self.extension(SUBJECT_ALTERNATIVE_NAME).and_then(|mut v| v.inside(SEQUENCE));
        let mut names = names.unwrap_or(Der(&[]));
        iter::from_fn(|| names.any()).map(|v| (v.tag & 0x1f, v.body)).collect()
    }

    /// Whether the basic constraints mark this certificate as a CA.
    pub fn is_authority(&self) -> bool {
        let constraints = self.extension(BASIC_CONSTRAINTS).and_then(|mut v| v.inside(SEQUENCE));
        constraints.and_then(|mut v| v.body(BOOLEAN)).is_some_and(|value| value != [0])
    }

    /// The `pathLenConstraint` of a CA.
    pub(super) fn max_path_length(&self) -> Option<u32> {
        let mut constraints = self.extension(BASIC_CONSTRAINTS)?.inside(SEQUENCE)?;
        constraints.body(BOOLEAN)?;
        constraints.number()
    }

    /// Whether the key usage permits signing CRLs.
    pub fn may_sign_lists(&self) -> bool {
        self.allows_bit(KEY_USAGE, CRL_SIGN)
    }

    /// Whether a bit string extension is absent, or has this bit in its first byte.
    fn allows_bit(&self, oid: &[u8], bit: u8) -> bool {
        // The number of unused bits comes first.
        let first_byte = |mut value: Der<'a>| value.any()?.body.get(1);
        self.extension(oid).is_none_or(|value| first_byte(value).is_some_and(|b| b & bit != 0))
    }

    /// Whether this leaf may authenticate that side. Java: `EndEntityChecker`, which does not look
    /// at the extended key usage of issuers.
    pub(super) fn permits(&self, usage: Usage) -> bool {
        let (purposes, cert_type): (&[&[u8]], _) = match usage {
            Usage::Client => (&[CLIENT_AUTH], SSL_CLIENT),
            Usage::Server => (&SERVER_AUTH, SSL_SERVER),
        };
        let has_purpose = |mut value: Der<'_>| {
            let mut all = value.inside(SEQUENCE).unwrap_or(Der(&[]));
            iter::from_fn(|| all.body(OID)).any(|p| p == ANY_PURPOSE || purposes.contains(&p))
        };
        self.allows_bit(KEY_USAGE, DIGITAL_SIGNATURE)
            && self.allows_bit(NETSCAPE_CERT_TYPE, cert_type)
            && self.extension(EXTENDED_KEY_USAGE).is_none_or(has_purpose)
    }

    /// An empty subject needs critical alternative names. Those must not be empty, and their URIs
    /// must be absolute (RFC 5280, section 4.2.1.6).
    pub(super) fn has_valid_names(&self) -> bool {
        let is_names = |e: &Extension<'_>| e.is_critical && e.oid == SUBJECT_ALTERNATIVE_NAME;
        if !read(self.extensions).is_some_and(|all| all.iter().any(is_names)) {
            return !self.subject.is_empty();
        }
        let names = self.alternative_names();
        let is_relative = |(kind, name): &(u8, &[u8])| *kind == URI & 0x1f && !name.contains(&b':');
        !names.is_empty() && !names.iter().any(is_relative)
    }

    /// Whether it has a critical extension that the library accepts and Java rejects.
    pub(super) fn has_unsupported_critical_extension(&self) -> bool {
        let has_qualifiers = |mut value: Der<'_>| {
            let mut policies = value.inside(SEQUENCE).unwrap_or(Der(&[]));
            let mut policies = iter::from_fn(|| policies.inside(SEQUENCE));
            policies.any(|mut policy| policy.body(OID).is_none() || !policy.is_empty())
        };
        let is_unsupported = |extension: &Extension<'_>| match extension.oid {
            CERTIFICATE_POLICIES => has_qualifiers(extension.value),
            oid => oid == NETSCAPE_CERT_TYPE,
        };
        read(self.extensions)
            .is_none_or(|all| all.iter().any(|e| e.is_critical && is_unsupported(e)))
    }

    /// Whether the extended key usage permits signing OCSP responses for the issuer.
    pub fn may_sign_answers(&self) -> bool {
        let purposes = self.extension(EXTENDED_KEY_USAGE).and_then(|mut v| v.inside(SEQUENCE));
        purposes.is_some_and(|mut all| iter::from_fn(|| all.body(OID)).any(|p| p == OCSP_SIGNING))
    }

    /// The URLs of the CRL distribution points.
    pub fn lists(&self) -> Vec<&'a str> {
        let points = self.extension(DISTRIBUTION_POINTS).and_then(|mut v| v.inside(SEQUENCE));
        let mut points = points.unwrap_or(Der(&[]));
        let names = iter::from_fn(|| points.inside(SEQUENCE)).filter_map(|mut point| {
            let names = point.inside(tagged(0))?.inside(tagged(0))?;
            // Skips distribution points that have `reasons` or a `cRLIssuer`.
            point.is_empty().then_some(names)
        });
        names.flat_map(uris).collect()
    }

    /// The URL of the first OCSP responder in the authority information access extension.
    pub fn responder(&self) -> Option<&'a str> {
        let mut descriptions = self.extension(AUTHORITY_INFO_ACCESS)?.inside(SEQUENCE)?;
        let mut descriptions = iter::from_fn(|| descriptions.inside(SEQUENCE));
        let description = descriptions
            .find_map(|mut description| (description.body(OID)? == OCSP).then_some(description))?;
        uris(description).first().copied()
    }
}
