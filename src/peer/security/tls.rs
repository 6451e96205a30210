//! TLS between servers. Java: `QuorumX509Util`, `UnifiedServerSocket`.

use std::net::{IpAddr, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, io};

use super::hosts::MemberHosts;
use super::own_names::ListedNames;
use crate::base::log_limiter::LogLimiter;
use crate::base::sys;
use crate::config::{Address, Config, ConfigError, TlsFamily};
use crate::tls;
use crate::tls::member::{MemberWarning, UntrustedPeer};
use crate::transport::stream::{Stream, TLS_HANDSHAKE};
use crate::transport::{connect, dns};

const OUTGOING: Verification =
    Verification { setting: "hostnameVerification", wanted: "the configured host" };
const INCOMING: Verification = Verification {
    setting: "clientHostnameVerification",
    wanted: "its IP address or any member's host",
};

/// Hostname verification in one direction, for messages.
#[derive(Debug, Clone, Copy)]
struct Verification {
    setting: &'static str,
    /// What the certificate must match.
    wanted: &'static str,
}

/// A trusted certificate that fails hostname verification.
#[derive(Debug)]
pub(crate) struct HostMismatch {
    verification: Verification,
    /// Why reverse DNS did not help, if it applies.
    reverse_lookup: Option<String>,
}

impl fmt::Display for HostMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Verification { setting, wanted } = self.verification;
        write!(f, "Failed to verify host: the peer's certificate does not match {wanted}")?;
        if let Some(why) = &self.reverse_lookup {
            write!(f, "; {why}")?;
        }
        write!(
            f,
            ". If the peer is one of your servers, reissue its certificate, or set \
             ssl.quorum.{setting}=false on every member"
        )
    }
}

impl std::error::Error for HostMismatch {}

/// The TLS endpoints and hostname verification for peer connections.
#[derive(Debug)]
pub struct PeerTls {
    server: tls::Server,
    /// Present if outgoing connections use TLS (`sslQuorum`).
    client: Option<tls::Client>,
    /// `portUnification`: plaintext connections are accepted too.
    accepts_plaintext: bool,
    /// Whether to use reverse DNS; `None`: only for members that are configured by IP address.
    reverse_lookup: Option<bool>,
    pub(super) own_names: Arc<ListedNames>,
    mismatch_warning: Mutex<LogLimiter>,
}

impl PeerTls {
    /// Loads keys and certificates. An error names the invalid setting.
    pub fn new(config: &Config) -> Result<Option<Self>, ConfigError> {
        if !config.ssl_quorum && !config.port_unification {
            return Ok(None);
        }
        let settings = config.tls(TlsFamily::Servers)?;
        let own_names = Arc::new(ListedNames::new(config, settings.reverse_lookup));
        let endpoints = if config.ssl_quorum {
            let outgoing = config.outgoing_tls(TlsFamily::Servers)?;
            tls::member_endpoints(&settings, &outgoing, &(Arc::clone(&own_names) as _))
                .map(|(server, client)| (server, Some(client)))
        } else {
            tls::Server::new(&settings).map(|server| (server, None))
        };
        let (server, client) = endpoints.map_err(ConfigError::other)?;
        Ok(Some(Self {
            server,
            client,
            own_names,
            accepts_plaintext: config.port_unification,
            reverse_lookup: settings.reverse_lookup,
            mismatch_warning: Mutex::new(LogLimiter::per_minute()),
        }))
    }

    pub(super) fn certificate_warning(&self) -> Option<MemberWarning> {
        tls::member_warning(&self.server, self.client.as_ref()?)
    }

    /// Secures an outgoing connection to the peer at `addresses`.
    pub fn connected(
        &self,
        socket: TcpStream,
        addresses: &[Address],
        deadline: Instant,
    ) -> io::Result<Stream> {
        let stream = Stream::from(socket);
        let peer = stream.peer_address()?;
        let Some(tls) = &self.client else { return Ok(stream) };
        let host = addresses.first().map_or("", |address| &address.host);
        let stream = stream.by_tls(tls.session(host)?);
        stream.shake_hands_until(deadline).map_err(handshake_error)?;
        tls.observe_peer(&stream.certificates());
        let hosts: Vec<_> = addresses.iter().map(|address| address.host.clone()).collect();
        if certificate_matches(&stream, peer, &hosts) {
            return Ok(stream);
        }
        if !tls.checks_hosts() {
            self.warn_of_mismatch(&stream, peer, OUTGOING);
        } else if is_listed(peer, &hosts) {
            self.check_name(&stream, peer, &hosts, OUTGOING).map_err(io::Error::other)?;
        } else {
            // Reverse DNS must not override a configured hostname.
            let mismatch = HostMismatch { verification: OUTGOING, reverse_lookup: None };
            return Err(io::Error::other(mismatch));
        }
        Ok(stream)
    }

    /// Whether outgoing connections verify hostnames.
    pub(super) fn verifies_servers(&self) -> bool {
        self.client.as_ref().is_some_and(tls::Client::checks_hosts)
    }

    /// Completes only the handshake with the peer at `address`, which is one of its `addresses`.
    pub(super) fn probe(
        &self,
        address: &Address,
        addresses: &[Address],
        timeout: Duration,
    ) -> io::Result<()> {
        let socket = connect::connect_within(vec![address.clone()], timeout)?;
        self.connected(socket, addresses, Instant::now() + timeout).map(drop)
    }

    /// Secures an incoming connection.
    pub fn accepted(
        &self,
        socket: TcpStream,
        hosts: &MemberHosts,
        deadline: Instant,
    ) -> io::Result<Stream> {
        let stream = Stream::from(socket);
        let peer = stream.peer_address()?;
        if stream.peek_until(deadline)? != TLS_HANDSHAKE {
            return match self.accepts_plaintext {
                true => Ok(stream),
                false => Err(io::Error::other(
                    "the peer did not use TLS, which sslQuorum=true requires. Set \
                     portUnification=true to accept both TLS and plaintext during a migration",
                )),
            };
        }
        let stream = stream.by_tls(self.server.session()?);
        stream.shake_hands_until(deadline).map_err(handshake_error)?;
        let hosts: Vec<_> = hosts.lock().iter().cloned().collect();
        // Only `ssl.quorum.clientAuth` decides whether a certificate is required.
        let chain = stream.certificates();
        if !chain.is_empty() && !certificate_matches(&stream, peer, &hosts) {
            if !self.server.checks_hosts() {
                self.warn_of_mismatch(&stream, peer, INCOMING);
            } else {
                self.check_name(&stream, peer, &hosts, INCOMING).map_err(io::Error::other)?;
            }
        }
        self.server.observe_peer(&chain);
        Ok(stream)
    }

    fn warn_of_mismatch(&self, stream: &Stream, peer: IpAddr, verification: Verification) {
        let mut limit = self.mismatch_warning.lock().unwrap_or_else(PoisonError::into_inner);
        if limit.allows(sys::monotonic_ms()) {
            log::warn!(
                "Quorum hostname verification is disabled: accepted certificate '{}' from {peer}, \
                 which names neither that address nor the member's host. Issue a certificate for \
                 each member's host, then set ssl.quorum.{}=true",
                stream.peer_name().unwrap_or_default(),
                verification.setting
            );
        }
    }

    /// Accepts a certificate that has failed `verification` if it matches the peer's reverse DNS
    /// name.
    fn check_name(
        &self,
        stream: &Stream,
        peer: IpAddr,
        hosts: &[String],
        verification: Verification,
    ) -> Result<(), HostMismatch> {
        let may_look_up = self.reverse_lookup.unwrap_or_else(|| is_listed(peer, hosts));
        let why = match may_look_up.then(|| dns::name_of_server(peer)) {
            Some(Ok(Some(name))) if stream.is_with(&name) => return Ok(()),
            Some(Ok(Some(name))) => {
                format!("it also does not match {name}, the reverse DNS name of {peer}")
            }
            Some(Ok(None)) => format!("{peer} has no forward-confirmed reverse DNS name"),
            Some(Err(e)) => format!("reverse DNS lookup of {peer} failed: {e}"),
            None => {
                format!(
                    "set ssl.quorum.allowReverseDnsLookup=true to also accept the DNS name of \
                     {peer}"
                )
            }
        };
        Err(HostMismatch { verification, reverse_lookup: Some(why) })
    }
}

fn certificate_matches(stream: &Stream, peer: IpAddr, hosts: &[String]) -> bool {
    stream.is_with(&peer.to_string()) || hosts.iter().any(|host| stream.is_with(host))
}

/// Whether `hosts` contains the peer as an IP literal.
fn is_listed(peer: IpAddr, hosts: &[String]) -> bool {
    hosts.iter().any(|host| host.parse() == Ok(peer))
}

fn handshake_error(error: io::Error) -> io::Error {
    let (kind, text) = (error.kind(), format!("TLS handshake failed: {error}"));
    match error.downcast::<UntrustedPeer>() {
        Ok(_) => io::Error::new(kind, UntrustedPeer(text)),
        Err(_) => io::Error::new(kind, text),
    }
}
