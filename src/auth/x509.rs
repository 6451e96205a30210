//! Scheme `x509`: a client's identity is the subject of its certificate. The TLS handshake
//! authenticates it, so an auth packet adds nothing. Java: `X509AuthenticationProvider`.

use std::net::IpAddr;

use super::{AuthError, Counts, Provider};
use crate::base::whitespace::JavaTrim;
use crate::wire::Id;

pub(crate) const SCHEME: &str = "x509";

/// The attribute types that an ACL may name by keyword. Others need a numeric OID.
const KEYWORDS: [&str; 21] = [
    "CN",
    "C",
    "L",
    "S",
    "ST",
    "O",
    "OU",
    "T",
    "IP",
    "STREET",
    "DC",
    "DNQUALIFIER",
    "DNQ",
    "SURNAME",
    "GIVENNAME",
    "INITIALS",
    "GENERATION",
    "EMAIL",
    "EMAILADDRESS",
    "UID",
    "SERIALNUMBER",
];

/// Validates and matches `x509` ACL entries.
#[derive(Debug)]
pub struct X509Provider {
    /// `X509AuthenticationProvider.superUser`: the subject that bypasses all ACL checks.
    super_user: Option<String>,
}

impl X509Provider {
    pub fn new(super_user: Option<&str>) -> Self {
        // An empty setting must not match certificates without a subject.
        Self { super_user: super_user.filter(|name| !name.is_empty()).map(str::to_owned) }
    }
}

impl Provider for X509Provider {
    fn scheme(&self) -> &'static str {
        SCHEME
    }

    fn authenticate(&self, _: IpAddr, _: &[u8], _: &mut Counts) -> Result<Vec<Id>, AuthError> {
        Err(AuthError::Failed)
    }

    /// Checks only the syntax. The name is not normalized, and must equal the subject exactly.
    fn is_valid(&self, id: &str) -> bool {
        id.is_empty() || is_distinguished_name(id)
    }

    fn matches(&self, id: &str, acl_expr: &str) -> bool {
        id == acl_expr || self.super_user.as_deref() == Some(id)
    }

    fn is_authenticated(&self) -> bool {
        true
    }

    fn ids_of_certificate(&self, name: &str) -> Vec<Id> {
        let identity = Id::new(SCHEME, name);
        match self.super_user.as_deref() == Some(name) {
            true => vec![Id::new("super", name), identity],
            false => vec![identity],
        }
    }
}

/// Whether Java's `X500Principal` would parse the text as a distinguished name.
fn is_distinguished_name(mut text: &str) -> bool {
    while let Some(rest) = after_attribute(text) {
        let mut rest = rest.chars();
        if rest.next().is_none() {
            return true;
        }
        text = rest.as_str();
    }
    false
}

/// Parses one attribute. Returns the remaining text, which is empty or starts with a separator.
fn after_attribute(text: &str) -> Option<&str> {
    const BLANKS: [char; 2] = [' ', '\n'];
    let (key, value) = text.split_once('=')?;
    is_attribute_type(key.java_trim()).then_some(())?;
    let value = value.trim_start_matches(BLANKS);
    let rest = match value.strip_prefix('"') {
        Some(quoted) => {
            let rest = &quoted[end_of_value(quoted, "\"")?..];
            rest.strip_prefix('"')?.trim_start_matches(BLANKS)
        }
        None => {
            let (value, rest) = value.split_at(end_of_value(value, ",;+<>\"")?);
            value
                .strip_prefix('#')
                .is_none_or(|hex| is_der(hex.trim_ascii_end()))
                .then_some(rest)?
        }
    };
    (rest.is_empty() || rest.starts_with([',', ';', '+'])).then_some(rest)
}

fn is_attribute_type(key: &str) -> bool {
    let numbers = key.strip_prefix("OID.").unwrap_or(key).split('.').map(str::parse::<u32>);
    let is_oid = match numbers.collect::<Result<Vec<_>, _>>().as_deref() {
        Ok([first, second, ..]) => *first < 2 && *second < 40 || *first == 2,
        _ => false,
    };
    is_oid || KEYWORDS.iter().any(|known| known.eq_ignore_ascii_case(key))
}

/// The offset of the first unescaped character of `terminators`, or the length of the text. Returns
/// `None` for an invalid escape.
fn end_of_value(text: &str, terminators: &str) -> Option<usize> {
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        if terminators.contains(c) {
            return Some(at);
        }
        if c == '\\' {
            let (_, escaped) = chars.next()?;
            let is_hex = |c: char| c.is_ascii_hexdigit();
            let is_byte = is_hex(escaped) && chars.next().is_some_and(|(_, c)| is_hex(c));
            (is_byte || ",=\n+<>#;\\\" ".contains(escaped)).then_some(())?;
        }
    }
    Some(text.len())
}

/// Whether the text is one DER value in hexadecimal.
fn is_der(hex: &str) -> bool {
    let digits = hex.as_bytes().as_chunks::<2>();
    let byte = |pair: &[u8; 2]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
    let bytes = digits.0.iter().map(byte).collect::<Option<Vec<u8>>>();
    digits.1.is_empty()
        && match bytes.as_deref() {
            Some([_, length @ ..=0x7f, body @ ..]) => body.len() == usize::from(*length),
            Some([_, 0x81, length, body @ ..]) => body.len() == usize::from(*length),
            Some([_, 0x82, high, low, body @ ..]) => {
                body.len() == usize::from(u16::from_be_bytes([*high, *low]))
            }
            _ => false,
        }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acl_ids_must_be_distinguished_names() {
        let provider = X509Provider::new(None);
        for (name, expected) in [
            ("CN=bob", true),
            ("cn = a, ou=b;C=CH+L=x", true),
            ("1.2.840.113549.1.9.1=#160161", true),
            ("CN=#1601", false),
            ("3.1=a", false),
            (r"CN=a\41", true),
            (r"CN=a\x", false),
            ("CN=\"a, b\" , O=x", true),
            (r"CN=a\,b\+c", true),
            ("bob", false),
            ("SN=x", false),
            ("CN=a,", false),
            ("CN=a,b", false),
            ("CN=a<b", false),
            ("CN=#16f", false),
            ("CN=\"a", false),
        ] {
            assert_eq!(provider.is_valid(name), expected, "{name}");
        }
    }

    #[test]
    fn the_subject_is_the_identity_and_may_be_the_superuser() {
        let provider = X509Provider::new(Some("CN=root"));
        assert_eq!(provider.ids_of_certificate("CN=bob"), [Id::new("x509", "CN=bob")]);
        let root = [Id::new("super", "CN=root"), Id::new("x509", "CN=root")];
        assert_eq!(provider.ids_of_certificate("CN=root"), root);
        for (id, entry, expected) in
            [("CN=bob", "CN=bob", true), ("CN=bob", "cn=bob", false), ("CN=root", "CN=bob", true)]
        {
            assert_eq!(provider.matches(id, entry), expected, "{id} {entry}");
        }
    }
}
