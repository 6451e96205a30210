//! Hostname verification. Pure. Java: `ZKHostnameVerifier`.

use std::net::IpAddr;

use super::certificate::Certificate;
use super::name;

/// Types of `GeneralName`.
const DNS: u8 = 2;
const URI: u8 = 6;
const IP: u8 = 7;

/// Whether the certificate is valid for `host`, a hostname or an IP address. The common name is
/// used only if there is no subject alternative name of type DNS or IP.
pub fn is_for(certificate: &Certificate<'_>, host: &str) -> bool {
    let host = host.trim_end_matches('.');
    let address = host.parse::<IpAddr>().ok();
    let mut names = certificate.alternative_names();
    names.retain(|(kind, _)| [DNS, IP].contains(kind));
    if names.is_empty() {
        return name::common_name(certificate.subject)
            .is_some_and(|name| matches_pattern(&name, host));
    }
    names.iter().any(|(kind, value)| match (*kind, address) {
        (IP, Some(IpAddr::V4(address))) => *value == address.octets(),
        (IP, Some(IpAddr::V6(address))) => *value == address.octets(),
        (DNS, None) => std::str::from_utf8(value).is_ok_and(|name| matches_pattern(name, host)),
        _ => false,
    })
}

/// The hostnames, patterns and IP addresses that [`is_for`] compares.
pub(super) fn hosts(certificate: &Certificate<'_>) -> Vec<String> {
    let text = |(kind, value): (u8, &[u8])| match kind {
        DNS => Some(value.escape_ascii().to_string()),
        IP => {
            let v4 = <[u8; 4]>::try_from(value).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(value).map(IpAddr::from));
            Some(address.ok()?.to_string())
        }
        _ => None,
    };
    let hosts = Vec::from_iter(certificate.alternative_names().into_iter().filter_map(text));
    if hosts.is_empty() { Vec::from_iter(name::common_name(certificate.subject)) } else { hosts }
}

/// A certificate's name for messages: its subject or, if that is empty, an alternative name.
pub(super) fn label(certificate: &Certificate<'_>) -> String {
    let uri = || certificate.alternative_names().into_iter().find(|(kind, _)| *kind == URI);
    let subject = certificate.name().filter(|name| !name.is_empty());
    subject
        .or_else(|| hosts(certificate).into_iter().next())
        .or_else(|| Some(uri()?.1.escape_ascii().to_string()))
        .unwrap_or_default()
}

/// Ignores case. One `*` matches any characters but dots, and never matches an IP address.
fn matches_pattern(pattern: &str, host: &str) -> bool {
    let (pattern, host) = (pattern.to_ascii_lowercase(), host.to_ascii_lowercase());
    match pattern.split_once('*') {
        None => pattern == host,
        Some((before, after)) => host
            .strip_prefix(before)
            .and_then(|rest| rest.strip_suffix(after))
            .is_some_and(|middle| !middle.contains('.') && host.parse::<IpAddr>().is_err()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_match_within_one_label() {
        for (pattern, host, expected) in [
            ("zk1.example", "ZK1.Example", true),
            ("zk1.example", "zk2.example", false),
            ("*.example", "zk1.example", true),
            ("*.example", "a.zk1.example", false),
            ("*.example", "example", false),
            ("zk*.example", "zk17.example", true),
            ("zk*.example", "zookeeper.example", false),
            ("*", "127.0.0.1", false),
            ("*.0.0.1", "127.0.0.1", false),
            ("127.0.0.1", "127.0.0.1", true),
        ] {
            assert_eq!(matches_pattern(pattern, host), expected, "{pattern} {host}");
        }
    }
}
