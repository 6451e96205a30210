//! Applies DNS and IP name constraints to the common name, as Java does when there is no subject
//! alternative name of that type. The library's own rule differs: it would let `CN=admin` pass,
//! which is an identity in ACLs. Pure. Java: `NameConstraintsExtension.verify`.

use std::iter;
use std::net::Ipv6Addr;

use super::certificate::Certificate;
use super::der::{Der, SEQUENCE, tagged};
use super::name;

const NAME_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x1e];
/// Types of `GeneralName`.
const DNS: u8 = 2;
const IP: u8 = 7;

pub(super) fn has_constraints(ca: &Certificate<'_>) -> bool {
    ca.extension(NAME_CONSTRAINTS).is_some()
}

/// Whether the constraints of `ca` allow the common name of a certificate below it.
pub(super) fn allow_common_name(ca: &Certificate<'_>, certificate: &Certificate<'_>) -> bool {
    let constraints = ca.extension(NAME_CONSTRAINTS).and_then(|mut value| value.inside(SEQUENCE));
    let (Some(mut constraints), Some((kind, name))) = (constraints, host_in(certificate)) else {
        return true;
    };
    let [permitted, excluded] = [0, 1].map(|list| bases(constraints.inside(tagged(list)), kind));
    let contains = |base: &&[u8]| match kind {
        DNS => is_in_domain(&name, base),
        _ => is_in_network(&name, base),
    };
    (permitted.is_empty() || permitted.iter().any(contains)) && !excluded.iter().any(contains)
}

/// The common name as a `GeneralName`, unless an alternative name of its type takes precedence.
fn host_in(certificate: &Certificate<'_>) -> Option<(u8, Vec<u8>)> {
    let name = name::common_name(certificate.subject)?;
    let is_label = |label: &str| {
        label.starts_with(|c: char| c.is_ascii_alphanumeric())
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    };
    let ipv6 = || Some(name.parse::<Ipv6Addr>().ok()?.octets().to_vec());
    let (kind, name) = match ipv4(&name).or_else(ipv6) {
        Some(address) => (IP, address),
        None if name.split('.').all(is_label) => (DNS, name.to_ascii_lowercase().into_bytes()),
        None => return None,
    };
    certificate.alternative_names().iter().all(|(other, _)| *other != kind).then_some((kind, name))
}

/// Java allows leading zeros, and fewer than four numbers: the last fills the remaining bytes.
fn ipv4(text: &str) -> Option<Vec<u8>> {
    let mut numbers = text.rsplit('.');
    let last = numbers.next()?.parse::<u32>().ok()?.to_be_bytes();
    let first: Vec<u8> = numbers.rev().map(|number| number.parse().ok()).collect::<Option<_>>()?;
    let (overlap, rest) = last.split_at_checked(first.len())?;
    (!rest.is_empty() && overlap.iter().all(|byte| *byte == 0)).then(|| [&first, rest].concat())
}

fn bases(subtrees: Option<Der<'_>>, kind: u8) -> Vec<&[u8]> {
    let mut subtrees = subtrees.unwrap_or(Der(&[]));
    let bases = iter::from_fn(|| subtrees.inside(SEQUENCE)?.any());
    bases.filter(|base| base.tag & 0x1f == kind).map(|base| base.body).collect()
}

fn is_in_domain(name: &[u8], domain: &[u8]) -> bool {
    let is_below = |rest: &[u8]| rest.is_empty() || rest.ends_with(b".") || domain[0] == b'.';
    domain.is_empty() || name.strip_suffix(&domain.to_ascii_lowercase()[..]).is_some_and(is_below)
}

/// `network` is an address followed by its mask.
fn is_in_network(address: &[u8], network: &[u8]) -> bool {
    let (base, mask) = network.split_at(network.len() / 2);
    let mut bytes = address.iter().zip(base).zip(mask);
    network.len() == 2 * address.len() && bytes.all(|((a, base), mask)| a & mask == base & mask)
}
