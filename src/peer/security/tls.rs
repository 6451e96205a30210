//! TLS between servers. Java: `QuorumX509Util`, `UnifiedServerSocket`.

use std::io;
use std::net::{IpAddr, TcpStream};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use super::hosts::MemberHosts;
use crate::base::log_limiter::LogLimiter;
use crate::base::sys;
use crate::config::{Address, Config, ConfigError, TlsFamily};
use crate::tls;
use crate::transport::dns;
use crate::transport::stream::{Stream, TLS_HANDSHAKE};

/// See the module.
#[derive(Debug)]
pub struct PeerTls {
    server: tls::Server,
    /// For connections to others, if they are made by TLS: `sslQuorum`.
    client: Option<tls::Client>,
    /// `portUnification`: others may do without.
    takes_plain: bool,
    /// Whether DNS is asked what addresses are called; `None`: only those of members.
    reverse_lookup: Option<bool>,
    mismatch_warning: Mutex<LogLimiter>,
}

impl PeerTls {
    /// Reads keys and certificates. An error names the setting that is wrong.
    pub fn new(config: &Config) -> Result<Option<Self>, ConfigError> {
        if !config.ssl_quorum && !config.port_unification {
            return Ok(None);
        }
        let settings = config.tls(TlsFamily::Servers)?;
        let client = config.ssl_quorum.then(|| tls::Client::new(&settings));
        Ok(Some(Self {
            server: tls::Server::new(&settings).map_err(ConfigError::other)?,
            client: client.transpose().map_err(ConfigError::other)?,
            takes_plain: config.port_unification,
            reverse_lookup: settings.reverse_lookup,
            mismatch_warning: Mutex::new(LogLimiter::per_minute()),
        }))
    }

    /// For a connection that this server has made, to another one with these addresses.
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
        stream.shake_hands_until(deadline).map_err(failed)?;
        let hosts: Vec<_> = addresses.iter().map(|address| address.host.clone()).collect();
        if is_for(&stream, peer, &hosts) {
            return Ok(stream);
        }
        if !tls.checks_hosts() {
            self.warn_of_mismatch(&stream, peer, "hostnameVerification");
        } else {
            const WANTED: &str = "the host that was looked for";
            // A name in the configuration is not for DNS to replace.
            if !is_listed(peer, &hosts) {
                return Err(refused(WANTED));
            }
            self.check_name(&stream, peer, &hosts, WANTED)?;
        }
        Ok(stream)
    }

    /// For a connection that another server has made.
    pub fn accepted(
        &self,
        socket: TcpStream,
        hosts: &MemberHosts,
        deadline: Instant,
    ) -> io::Result<Stream> {
        let stream = Stream::from(socket);
        let peer = stream.peer_address()?;
        if stream.peek_until(deadline)? != TLS_HANDSHAKE {
            return match self.takes_plain {
                true => Ok(stream),
                false => Err(io::Error::other(
                    "it does not speak TLS, as sslQuorum=true wants it; with portUnification=true \
                     this server takes both, while others change over",
                )),
            };
        }
        let stream = stream.by_tls(self.server.session()?);
        stream.shake_hands_until(deadline).map_err(failed)?;
        let hosts: Vec<_> = hosts.lock().iter().cloned().collect();
        // Only `ssl.quorum.clientAuth` decides whether a certificate is required.
        if stream.certificates().is_empty() || is_for(&stream, peer, &hosts) {
            return Ok(stream);
        }
        if !self.server.checks_hosts() {
            self.warn_of_mismatch(&stream, peer, "clientHostnameVerification");
        } else {
            const WANTED: &str = "the address that it comes from, or the host of a member";
            self.check_name(&stream, peer, &hosts, WANTED)?;
        }
        Ok(stream)
    }

    fn warn_of_mismatch(&self, stream: &Stream, peer: IpAddr, setting: &str) {
        let mut limit = self.mismatch_warning.lock().unwrap_or_else(PoisonError::into_inner);
        if limit.allows(sys::monotonic_ms()) {
            log::warn!(
                "Quorum hostname verification is disabled: accepted certificate '{}' from {peer}, \
                 which names neither that address nor the member's host. Issue a certificate for \
                 each member's host, then set ssl.quorum.{setting}=true",
                stream.peer_name().unwrap_or_default()
            );
        }
    }

    /// A certificate that is not for what was `wanted` may be for the name of the peer's address.
    fn check_name(
        &self,
        stream: &Stream,
        peer: IpAddr,
        hosts: &[String],
        wanted: &str,
    ) -> io::Result<()> {
        let may_ask = self.reverse_lookup.unwrap_or_else(|| is_listed(peer, hosts));
        let why = match may_ask.then(|| dns::name_of_server(peer)) {
            Some(Ok(Some(name))) if stream.is_with(&name) => return Ok(()),
            Some(Ok(Some(name))) => format!("nor for {name}, as DNS calls {peer}"),
            Some(Ok(None)) => format!("DNS has no name for {peer} that leads back to it"),
            Some(Err(e)) => format!("the name of {peer} cannot be looked up: {e}"),
            None => format!("ssl.quorum.allowReverseDnsLookup=true takes the name of {peer}, too"),
        };
        Err(refused(&format!("{wanted}; {why}")))
    }
}

fn is_for(stream: &Stream, peer: IpAddr, hosts: &[String]) -> bool {
    stream.is_with(&peer.to_string()) || hosts.iter().any(|host| stream.is_with(host))
}

/// By its address, not by a name.
fn is_listed(peer: IpAddr, hosts: &[String]) -> bool {
    hosts.iter().any(|host| host.parse() == Ok(peer))
}

fn failed(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("no TLS: {error}"))
}

fn refused(what: &str) -> io::Error {
    io::Error::other(format!("the certificate that it shows is not for {what}"))
}
