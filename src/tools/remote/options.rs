//! Parses the values of the options that all operator commands have. Pure.

use std::fmt;
use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

use crate::cli::program::{Arguments, Opt, UsageError};
use crate::config::Address;

/// An option of every command that changes something.
pub const DRY_RUN: Opt = Opt::flag("", "dry-run", "run the checks, but change nothing");

pub(super) const CLIENT_PORT: u16 = 2181;
pub(super) const ADMIN_PORT: u16 = 8080;
pub(super) const COMMAND_PATH: &str = "/commands";
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_TIMEOUT_SECONDS: f64 = 3_600.0;

/// The location of an AdminServer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Url {
    pub is_tls: bool,
    pub address: Address,
    /// The server's `admin.commandURL`.
    pub command_path: String,
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.is_tls { "https" } else { "http" }, self.address)
    }
}

pub(super) fn timeout(arguments: &Arguments) -> Result<Duration, UsageError> {
    let Some(text) = arguments.value("timeout") else { return Ok(DEFAULT_TIMEOUT) };
    let seconds = text.strip_suffix('s').unwrap_or(&text).parse().ok();
    let seconds = seconds.filter(|seconds| (0.1..=MAX_TIMEOUT_SECONDS).contains(seconds));
    let reason = format!("expected seconds, from 0.1 to {MAX_TIMEOUT_SECONDS}");
    seconds.map(Duration::from_secs_f64).ok_or(UsageError::invalid("--timeout", &text, reason))
}

pub(super) fn servers(arguments: &Arguments) -> Result<Vec<Address>, UsageError> {
    list(arguments, "server", "expected HOST:PORT, without a chroot", server)
}

/// Logs and four-letter words print an address as Java does: `/IP:PORT` or `HOST/IP:PORT`.
pub(super) fn server(text: &str) -> Option<Address> {
    let Some((host, resolved)) = text.split_once('/') else { return address(text, CLIENT_PORT) };
    let port = resolved.parse::<SocketAddr>().ok()?.port();
    match host {
        "" => address(resolved, port),
        _ => address(&format!("{host}:{port}"), port),
    }
}

/// A URL without a scheme has HTTPS if `is_tls`.
pub(super) fn admin_urls(
    arguments: &Arguments,
    option: &str,
    is_tls: bool,
) -> Result<Vec<Url>, UsageError> {
    if arguments.value(option).is_some_and(|urls| urls.contains('@')) {
        // The value is not repeated, since it probably contains a password.
        return Err(UsageError::Other(format!("--{option} takes no credentials. Use --user")));
    }
    list(arguments, option, "expected http://HOST:PORT or https://HOST:PORT", |it| url(it, is_tls))
}

fn list<T>(
    arguments: &Arguments,
    option: &str,
    expected: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Vec<T>, UsageError> {
    let Some(text) = arguments.value(option) else { return Ok(Vec::new()) };
    let invalid = |item: &str| {
        let hosts = [item, item.rsplit_once(':').unwrap_or_default().0];
        let reason = match hosts.iter().any(|host| host.parse::<Ipv6Addr>().is_ok()) {
            true => "the end of an IPv6 address could be a port. Use brackets, as in [::1]:2181",
            false => expected,
        };
        UsageError::invalid(&arguments.origin(option), item, reason)
    };
    text.split(',').map(|item| parse(item.trim()).ok_or_else(|| invalid(item))).collect()
}

fn address(text: &str, default_port: u16) -> Option<Address> {
    let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
        Some((host, port)) => (host, port.parse().ok().filter(|port| *port > 0)?),
        None => (text, default_port),
    };
    let ipv6 = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let is_valid = |c: char| {
        c.is_ascii_alphanumeric() || "-._".contains(c) || (ipv6.is_some() && ":%".contains(c))
    };
    let host = ipv6.unwrap_or(host);
    (!host.is_empty() && host.chars().all(is_valid)).then(|| Address::new(host, port))
}

fn url(text: &str, is_tls: bool) -> Option<Url> {
    let (is_tls, rest) = match text.split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (true, rest),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (false, rest),
        Some(_) => return None,
        None => (is_tls, text),
    };
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let path = Some(path.trim_end_matches('/')).filter(|it| !it.is_empty()).unwrap_or(COMMAND_PATH);
    let is_valid = path.bytes().all(|byte| byte.is_ascii_graphic() && !b"?#".contains(&byte));
    // A URL escapes the `%` before a zone. `%25]` is the unescaped zone 25.
    let authority =
        if authority.contains("%25]") { authority.into() } else { authority.replace("%25", "%") };
    let address = address(&authority, ADMIN_PORT).filter(|_| is_valid)?;
    Some(Url { is_tls, address, command_path: path.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_have_defaults_for_scheme_port_and_path() {
        for (text, expected) in [
            ("zoo1", "https://zoo1:8080/commands"),
            ("HTTP://zoo1:81/", "http://zoo1:81/commands"),
            ("https://[::1]/zk/", "https://[0:0:0:0:0:0:0:1]:8080/zk"),
        ] {
            let url = url(text, true).unwrap();
            assert_eq!(format!("{url}{}", url.command_path), expected);
        }
    }

    #[test]
    fn a_server_is_accepted_as_java_prints_it() {
        for (text, host) in
            [("/10.0.0.1:5", "10.0.0.1"), ("a/10.0.0.1:5", "a"), ("/[::1]:5", "::1")]
        {
            assert_eq!(server(text), Some(Address::new(host, 5)));
        }
        for text in ["a:5/chroot", "a/chroot", "a:5/10.0.0.1:5", "/10.0.0.1:0"] {
            assert_eq!(server(text), None, "{text}");
        }
    }

    #[test]
    fn malformed_urls_are_rejected() {
        for text in ["", "ftp://a", "a:", "a:0", "a:65536", ":1", "::1", "a b", "a/b\r\n", "a/?b"] {
            assert_eq!(url(text, false), None, "{text}");
        }
    }
}
