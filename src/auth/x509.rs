//! Clients that a certificate names. TLS has checked it when they are here, so that there is
//! nothing to authenticate by. Java: `X509AuthenticationProvider`.

use std::net::IpAddr;

use super::{AuthError, Counts, Provider};
use crate::wire::Id;

const SCHEME: &str = "x509";

/// Attributes that may stand in an ACL by a keyword; others do by their numbers.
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

/// The scheme in ACLs.
#[derive(Debug)]
pub struct X509Provider {
    /// `X509AuthenticationProvider.superUser`: the name of who may do everything.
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

    /// The name is kept as it is given, and has to be that of the certificate to the letter.
    fn is_valid(&self, id: &str) -> bool {
        id.is_empty() || are_attributes(id)
    }

    fn matches(&self, id: &str, acl_expr: &str) -> bool {
        id == acl_expr || self.super_user.as_deref() == Some(id)
    }

    fn is_authenticated(&self) -> bool {
        true
    }

    fn ids_of_certificate(&self, name: &str) -> Vec<Id> {
        let own = Id::new(SCHEME, name);
        match self.super_user.as_deref() == Some(name) {
            true => vec![Id::new("super", name), own],
            false => vec![own],
        }
    }
}

/// Whether text is a list of attributes as Java's `X500Principal` reads one.
fn are_attributes(mut text: &str) -> bool {
    while let Some(rest) = after_attribute(text) {
        let mut rest = rest.chars();
        if rest.next().is_none() {
            return true;
        }
        text = rest.as_str();
    }
    false
}

/// What follows the first attribute: nothing, or a separator and the others.
fn after_attribute(text: &str) -> Option<&str> {
    const BLANKS: [char; 2] = [' ', '\n'];
    let (key, value) = text.split_once('=')?;
    is_key(key.trim()).then_some(())?;
    let value = value.trim_start_matches(BLANKS);
    let rest = match value.strip_prefix('"') {
        Some(quoted) => {
            let rest = &quoted[end_of_value(quoted, "\"")?..];
            rest.strip_prefix('"')?.trim_start_matches(BLANKS)
        }
        None => {
            let (value, rest) = value.split_at(end_of_value(value, ",;+<>\"")?);
            value.strip_prefix('#').is_none_or(|hex| is_der(hex.trim_end())).then_some(rest)?
        }
    };
    (rest.is_empty() || rest.starts_with([',', ';', '+'])).then_some(rest)
}

fn is_key(key: &str) -> bool {
    let numbers = key.strip_prefix("OID.").unwrap_or(key).split('.').map(str::parse::<u32>);
    let is_id = match numbers.collect::<Result<Vec<_>, _>>().as_deref() {
        Ok([first, second, ..]) => *first < 2 && *second < 40 || *first == 2,
        _ => false,
    };
    is_id || KEYWORDS.iter().any(|known| known.eq_ignore_ascii_case(key))
}

/// Where the first of some characters is, or the end; `None` if something has a backslash before it
/// that needs none.
fn end_of_value(text: &str, ends: &str) -> Option<usize> {
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        if ends.contains(c) {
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

/// Whether it is a value in DER, in hexadecimal digits.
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
    fn names_in_acls() {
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
    fn who_has_a_certificate_has_its_name_and_one_may_do_everything() {
        let provider = X509Provider::new(Some("CN=root"));
        assert_eq!(provider.ids_of_certificate("CN=bob"), [Id::new("x509", "CN=bob")]);
        let root = [Id::new("super", "CN=root"), Id::new("x509", "CN=root")];
        assert_eq!(provider.ids_of_certificate("CN=root"), root);
        for (id, entry, fits) in
            [("CN=bob", "CN=bob", true), ("CN=bob", "cn=bob", false), ("CN=root", "CN=bob", true)]
        {
            assert_eq!(provider.matches(id, entry), fits, "{id} {entry}");
        }
    }
}
