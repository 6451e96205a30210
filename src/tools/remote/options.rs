//! Parses the values of the options that all operator commands have. Pure.

use std::fmt;
use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

use crate::base::duration::parse_seconds;
use crate::base::whitespace::JavaTrim;
use crate::cli::program::{Arguments, Opt, UsageError};
use crate::config::Address;
use crate::wire::path;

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
    let seconds = parse_seconds(&text).map(|timeout| timeout.as_secs_f64());
    let seconds = seconds.filter(|seconds| (0.1..=MAX_TIMEOUT_SECONDS).contains(seconds));
    let reason = format!("expected seconds, from 0.1 to {MAX_TIMEOUT_SECONDS}");
    seconds.map(Duration::from_secs_f64).ok_or(UsageError::invalid("--timeout", &text, reason))
}

pub(super) fn servers(arguments: &Arguments) -> Result<Vec<Address>, UsageError> {
    let Some(text) = arguments.value("server") else { return Ok(Vec::new()) };
    let origin = arguments.origin("server");
    let (addresses, chroot) = split_chroot(&text);
    if chroot.contains(',') || path::validate(chroot).is_err() {
        let reason = "expected HOST:PORT, and at most one chroot, as in zoo1:2181,zoo2:2181/kafka";
        return Err(UsageError::invalid(&origin, &text, reason));
    }
    list(&origin, addresses, "expected HOST:PORT", server)
}

/// Splits a connect string at the first slash that is not part of an address; see [`server`].
fn split_chroot(text: &str) -> (&str, &str) {
    let is_address =
        |rest: &str| rest.split(['/', ',']).next().is_some_and(|name| name.contains(':'));
    let start = text.match_indices('/').find(|(at, _)| !is_address(&text[at + 1..]));
    start.map_or((text, "/"), |(at, _)| text.trim_ascii_end().split_at(at))
}

/// The only operand, as by [`full_path`].
pub fn path_operand(arguments: &Arguments) -> Result<String, UsageError> {
    let [path] = arguments.exactly(["PATH"])?;
    full_path(arguments, "PATH", path)
}

/// Validates the path in the argument `name`, and prefixes it with the chroot in `--server`.
pub fn full_path(arguments: &Arguments, name: &str, path: &str) -> Result<String, UsageError> {
    path::validate(path).map_err(|reason| UsageError::invalid(name, path, reason))?;
    let servers = arguments.value("server").unwrap_or_default();
    Ok(match (split_chroot(&servers).1, path) {
        ("/", whole) | (whole, "/") => whole.to_owned(),
        (chroot, _) => format!("{chroot}{path}"),
    })
}

/// Logs and four-letter words print an address as Java does: `/IP:PORT` or `HOST/IP:PORT`.
pub fn server(text: &str) -> Option<Address> {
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
    let Some(urls) = arguments.value(option) else { return Ok(Vec::new()) };
    if urls.contains('@') {
        // The value is not repeated, since it probably contains a password.
        return Err(UsageError::Other(format!("--{option} takes no credentials. Use --user")));
    }
    let expected = "expected http://HOST:PORT or https://HOST:PORT";
    list(&arguments.origin(option), &urls, expected, |it| url(it, is_tls))
}

fn list<T>(
    origin: &str,
    text: &str,
    expected: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Vec<T>, UsageError> {
    let invalid = |item: &str| {
        let hosts = [item, item.rsplit_once(':').unwrap_or_default().0];
        let reason = match hosts.iter().any(|host| host.parse::<Ipv6Addr>().is_ok()) {
            true => "the end of an IPv6 address could be a port. Use brackets, as in [::1]:2181",
            false => expected,
        };
        UsageError::invalid(origin, item, reason)
    };
    text.split(',').map(|item| parse(item.java_trim()).ok_or_else(|| invalid(item))).collect()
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
    fn a_chroot_follows_the_last_address() {
        for addresses in ["a", "a:5,b:5", "a/10.0.0.1:5,/[::1]:5"] {
            assert_eq!(split_chroot(addresses), (addresses, "/"));
            assert_eq!(split_chroot(&format!("{addresses}/x/y:z")), (addresses, "/x/y:z"));
        }
    }

    #[test]
    fn malformed_urls_are_rejected() {
        for text in ["", "ftp://a", "a:", "a:0", "a:65536", ":1", "::1", "a b", "a/b\r\n", "a/?b"] {
            assert_eq!(url(text, false), None, "{text}");
        }
    }
}
