//! Explains a failed connection attempt, from its error and from probing the server.

use std::fmt;
use std::io::{self, ErrorKind};
use std::time::Duration;

use super::conn::{HTTP_PORT, is_timeout, is_unavailable, resolve};
use super::route;
use super::security::Security;

/// The timeout for connecting, and for each read of a probe.
const TIMEOUT: Duration = Duration::from_secs(5);

const NOT_SERVING: &[u8] = b"This ZooKeeper instance is not currently serving";
const NO_QUORUM: &str = "Server has no quorum. Start more members of the ensemble, or check its \
                         log for unreachable peers";
const SILENT_SERVER: &str = "The server may be paused, overloaded or cut off";
/// The first byte of a TLS alert record and of a TLS handshake record.
const TLS_RECORD_TYPES: [u8; 2] = [0x15, 0x16];

pub(crate) const CHECK_DNS: &str = "Check DNS and /etc/hosts on this host";

/// Why a command has stopped waiting for a port.
#[derive(Debug, Clone)]
pub(crate) enum NoResponse {
    /// The lookup of this host has not succeeded, so the server was never contacted.
    Dns(String, Duration),
    /// It has made no progress, although other members have responded.
    Stall(Duration),
    Timeout(Duration),
}

impl NoResponse {
    pub(crate) fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

impl fmt::Display for NoResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dns(host, time) => {
                write!(f, "cannot resolve {host} within {:.0} s", time.as_secs_f64())
            }
            Self::Stall(time) => write!(f, "no response for {} s", time.as_secs_f64()),
            Self::Timeout(time) => write!(f, "no response within {} s", time.as_secs_f64()),
        }
    }
}

impl std::error::Error for NoResponse {}

impl From<NoResponse> for io::Error {
    fn from(cause: NoResponse) -> Self {
        Self::new(ErrorKind::TimedOut, cause)
    }
}

/// Why a connection failed. It displays the remedy for a client that system properties configure.
pub(crate) enum Cause {
    HttpPort,
    TlsPort,
    PlaintextPort,
    Tls(String),
    Sasl(String),
    Tunnel(String),
    NoResponse(NoResponse),
    Other(&'static str),
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HttpPort => f.write_str(HTTP_PORT),
            Self::TlsPort => f.write_str(
                "Port requires TLS. Set zookeeper.client.secure=true, or connect to the plaintext \
                 port",
            ),
            Self::PlaintextPort => f.write_str(
                "Port does not use TLS. Connect to the server's secureClientPort, or remove \
                 zookeeper.client.secure=true",
            ),
            Self::Tls(error) => write!(
                f,
                "TLS connection failed: {error}. Check zookeeper.ssl.keyStore.location and \
                 zookeeper.ssl.trustStore.location"
            ),
            Self::Sasl(text) | Self::Tunnel(text) => f.write_str(text),
            Self::NoResponse(cause @ NoResponse::Dns(..)) => write!(f, "{cause}. {CHECK_DNS}"),
            Self::NoResponse(cause) => write!(f, "{cause}. {SILENT_SERVER}"),
            Self::Other(text) => f.write_str(text),
        }
    }
}

/// The probable cause of `error`.
pub(crate) fn explain(server: &str, error: &io::Error, security: &Security) -> Cause {
    evident_cause(server, error).unwrap_or_else(|| {
        if security.is_by_tls() { examine_tls(server, error, security) } else { examine(server) }
    })
}

/// Why a single request has failed, and what to do. It sends no probe.
pub(crate) fn explain_request(server: &str, error: &io::Error) -> String {
    if is_timeout(error) && NoResponse::of(error).is_none() {
        return format!("{}. {SILENT_SERVER}", in_words(error));
    }
    evident_cause(server, error).map_or_else(
        || format!("{}. Check that the server is running, and see its log", in_words(error)),
        |cause| cause.to_string(),
    )
}

/// The error without the system's number. To the system, a read timeout is a resource that is
/// "temporarily unavailable".
pub(crate) fn in_words(error: &io::Error) -> String {
    if is_timeout(error) && error.get_ref().is_none() {
        return "no response".to_owned();
    }
    let text = error.to_string();
    text.split(" (os error ").next().unwrap_or_default().to_owned()
}

fn evident_cause(server: &str, error: &io::Error) -> Option<Cause> {
    // Another lookup could hang too.
    if let Some(cause) = NoResponse::of(error) {
        return Some(Cause::NoResponse(cause.clone()));
    }
    let unresolved = if route::is_set() { None } else { resolve(server).err().map(|e| e.kind()) };
    Some(Cause::Other(match unresolved.unwrap_or(error.kind()) {
        route::TARGET_FAILED | route::TUNNEL_FAILED if route::is_set() => {
            return Some(Cause::Tunnel(in_words(error)));
        }
        ErrorKind::InvalidInput => "Invalid port. Use a number up to 65535",
        _ if unresolved.is_some() => "Unknown host. Check the spelling, DNS and /etc/hosts",
        ErrorKind::ConnectionRefused => {
            "Connection refused. Start the server, or check that this is its clientPort"
        }
        ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => {
            "Host unreachable. Check that it is up and that no firewall blocks the port"
        }
        _ if is_unavailable(error) => {
            "Address not available. Use an IPv4 address if this host lacks IPv6, or check that it \
             has free local ports"
        }
        ErrorKind::InvalidData if error.to_string() == HTTP_PORT => return Some(Cause::HttpPort),
        ErrorKind::PermissionDenied if error.raw_os_error().is_some() => {
            "Permission denied. Check this host's firewall and security policy"
        }
        // SASL errors already include the remedy.
        ErrorKind::PermissionDenied => return Some(Cause::Sasl(error.to_string())),
        _ => return None,
    }))
}

fn probe(server: &str, request: &[u8]) -> Vec<u8> {
    Security::default().ask(server, request, TIMEOUT).unwrap_or_default()
}

/// Diagnoses a failed TLS connection, checking whether the port uses TLS at all.
fn examine_tls(server: &str, error: &io::Error, security: &Security) -> Cause {
    if security
        .ask(server, b"srvr", TIMEOUT)
        .is_ok_and(|response| response.starts_with(NOT_SERVING))
    {
        return Cause::Other(NO_QUORUM);
    }
    match probe(server, b"srvr").first() {
        Some(first) if !TLS_RECORD_TYPES.contains(first) => Cause::PlaintextPort,
        _ => Cause::Tls(in_words(error)),
    }
}

/// Diagnoses a server that accepts TCP connections but grants no session.
fn examine(server: &str) -> Cause {
    let result = Security::default().ask(server, b"srvr", TIMEOUT);
    let timed_out = result.as_ref().is_err_and(is_timeout);
    let response = result.unwrap_or_default();
    let is_tls =
        |response: &[u8]| response.first().is_some_and(|first| TLS_RECORD_TYPES.contains(first));
    // A minimal TLS 1.2 ClientHello: 32 random bytes, no session ID, one cipher suite.
    let hello =
        [&b"\x16\x03\x01\0\x2d\x01\0\0\x29\x03\x03"[..], &[0; 32], b"\0\0\x02\xc0\x2f\x01\0"];
    Cause::Other(if response.starts_with(NOT_SERVING) {
        NO_QUORUM
    } else if is_tls(&response) || response.is_empty() && is_tls(&probe(server, &hello.concat())) {
        return Cause::TlsPort;
    } else if timed_out {
        "Server not responding. It may be paused or overloaded"
    } else if response.is_empty() {
        "Connection closed immediately. Close other connections from this host, or raise \
         maxClientCnxns. If this is a proxy, start the server behind it"
    } else {
        "Connection closed by a running server. Check its log for the reason"
    })
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    /// The diagnosis of a server that sends `response` on every connection.
    fn diagnose(response: &'static [u8]) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap().to_string();
        thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = stream.unwrap();
                // Consume the probe, so that closing the socket does not reset the connection.
                let _ = stream.read(&mut [0; 100]);
                stream.write_all(response).unwrap();
            }
        });
        explain(&server, &ErrorKind::UnexpectedEof.into(), &Security::default()).to_string()
    }

    #[test]
    fn the_response_to_a_probe_determines_the_diagnosis() {
        for (response, cause) in [
            (&b"This ZooKeeper instance is not currently serving requests\n"[..], "no quorum"),
            (b"\x15\x03\x03\0\x02\x02(", "requires TLS"),
            (b"", "maxClientCnxns"),
            (b"Zookeeper version: 3.9.5", "Check its log"),
        ] {
            let message = diagnose(response);
            assert!(message.contains(cause), "{message}");
        }
    }

    #[test]
    fn some_errors_need_no_probe() {
        let explain = |server: &str, kind: ErrorKind| {
            explain(server, &kind.into(), &Security::default()).to_string()
        };
        let refused = explain("127.0.0.1:1", ErrorKind::ConnectionRefused);
        assert!(refused.starts_with("Connection refused. "), "{refused}");
        let unavailable = explain("[::1]:1", ErrorKind::AddrNotAvailable);
        assert!(unavailable.contains("Address not available"), "{unavailable}");
        let port = explain("localhost:x", ErrorKind::Other);
        assert!(port.contains("Invalid port"), "{port}");
        // The label is too long for DNS, so no query is sent.
        let unknown = explain(&format!("{}:1", "x".repeat(64)), ErrorKind::Other);
        assert!(unknown.contains("Unknown host"), "{unknown}");
    }
}
