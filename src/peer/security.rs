//! How servers make sure of each other before they talk, if the configuration has it: by TLS, by
//! SASL, or both. What a stranger sends or leaves out costs its own connection and, for a bounded
//! time, one of a bounded number of threads.

mod hosts;
mod login;
mod tls;

use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::base::log_limiter::{KeyedLogLimiter, LogLimiter, Overflow};
use crate::base::sys;
use crate::config::{Address, Config, ConfigError, QuorumConfig};
use crate::transport::dns;
use crate::transport::stream::Stream;
pub use hosts::MemberHosts;
use login::PeerLogin;
use tls::PeerTls;

/// Connections of a port whose other end is not known yet.
const MAX_STRANGERS: usize = 64;
/// A server that connects speaks first, and at once.
const SPEAKS_WITHIN: Duration = Duration::from_secs(1);
/// Lines to be remembered.
const MAX_TOLD: usize = 1_000;

/// See the module. By default servers believe each other.
#[derive(Debug, Default)]
pub struct PeerSecurity {
    tls: Option<PeerTls>,
    login: Option<PeerLogin>,
    hosts: MemberHosts,
}

impl PeerSecurity {
    /// Reads keys and certificates. An error names the setting that is wrong.
    pub fn new(config: &Config) -> Result<Self, ConfigError> {
        match config.distributed {
            true => Ok(Self {
                tls: PeerTls::new(config)?,
                login: PeerLogin::new(config)?,
                hosts: MemberHosts::default(),
            }),
            false => Ok(Self::default()),
        }
    }

    /// Tells who the others are.
    pub fn set_members(&self, committed: &QuorumConfig, last_seen: &QuorumConfig) {
        let members = committed.servers.values().chain(last_seen.servers.values());
        let hosts = members.flat_map(|member| &member.addresses).map(|own| own.host.clone());
        *self.hosts.lock() = hosts.collect();
    }

    /// Warns if anybody on the Internet may join. Names are looked up for as long as that takes.
    pub fn warn_of_open_ports(&self, own: Vec<Address>) {
        if self.tls.is_some() || self.login.is_some() {
            return;
        }
        let look = move || {
            let is_open = |address: &&Address| {
                let found = dns::resolve(address).unwrap_or_default();
                found.iter().any(|place| is_public(place.ip()))
            };
            if let Some(address) = own.iter().find(is_open) {
                log::warn!(
                    "whoever reaches {address} can join the ensemble: that is an address of the \
                     Internet, and servers do not make sure of each other. Set sslQuorum=true, or \
                     let only members through the firewall"
                );
            }
        };
        // Without a thread for it there is only no warning.
        let _ = thread::Builder::new().name("resolve".into()).spawn(look);
    }

    /// For a connection that this server has made, to another one with these addresses.
    pub fn connected(
        &self,
        socket: TcpStream,
        addresses: &[Address],
        deadline: Instant,
    ) -> io::Result<Stream> {
        match &self.tls {
            Some(tls) => tls.connected(socket, addresses, deadline),
            None => Ok(socket.into()),
        }
    }

    /// Logs in where this server has connected, to one with these addresses.
    pub fn log_in(
        &self,
        stream: &Stream,
        addresses: &[Address],
        deadline: Instant,
    ) -> io::Result<()> {
        let host = addresses.first().map_or("", |address| &address.host);
        self.login.as_ref().map_or(Ok(()), |login| login.log_in(stream, host, deadline))
    }

    /// Has another server log in that has connected.
    pub fn check_login(&self, stream: &Stream, deadline: Instant) -> io::Result<()> {
        self.login.as_ref().map_or(Ok(()), |login| login.check(stream, &self.hosts, deadline))
    }
}

/// Whether it is no address of a network of somebody's own, or for examples.
fn is_public(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => {
            let [a, b, ..] = ip.octets();
            let is_carriers = a == 100 && b & 0xc0 == 64;
            let is_local = ip.is_private() || ip.is_loopback() || ip.is_link_local();
            !(is_local || is_carriers || ip.is_documentation() || ip.is_unspecified())
        }
        // All that is public begins with 001; 2001:db8 is for examples.
        IpAddr::V6(ip) => ip.segments()[0] >> 13 == 1 && ip.segments()[..2] != [0x2001, 0xdb8],
    }
}

/// Where connections of other servers come in.
#[derive(Debug, Clone)]
pub struct Reception {
    /// What comes in there, for the log.
    pub what: &'static str,
    pub security: Arc<PeerSecurity>,
    /// Within which another server has to say who it is.
    pub patience: Duration,
    /// Each connection whose other end is not known yet has a part in it.
    strangers: Arc<()>,
    /// Keyed by message: a rejected peer keeps reconnecting.
    log_limiter: Arc<Mutex<KeyedLogLimiter<String>>>,
}

impl Reception {
    pub fn new(what: &'static str, security: Arc<PeerSecurity>, patience: Duration) -> Self {
        let limiter = KeyedLogLimiter::new(LogLimiter::per_minute(), MAX_TOLD, Overflow::Reset);
        let log_limiter = Arc::new(Mutex::new(limiter));
        Self { what, security, patience, strangers: Arc::default(), log_limiter }
    }

    /// Lets a connection in, on a thread of its own. `then` gets it, and has time until then.
    pub fn receive(
        &self,
        (socket, from): (TcpStream, SocketAddr),
        then: impl FnOnce(Stream, Instant) -> io::Result<()> + Send + 'static,
    ) {
        let Self { what, security, patience, strangers, log_limiter } = self.clone();
        let refuse = move |why: &str| {
            let line = format!("{what} connection from {} closed: {why}", from.ip());
            let mut limiter = log_limiter.lock().unwrap_or_else(PoisonError::into_inner);
            if limiter.allows(line.clone(), sys::monotonic_ms()) {
                log::warn!("{line}");
            }
        };
        if Arc::strong_count(&strangers) > MAX_STRANGERS + 1 {
            return refuse(&format!("{MAX_STRANGERS} others have not said yet who they are"));
        }
        let refuse_later = refuse.clone();
        let started = thread::Builder::new().name(format!("{what}-from-{from}")).spawn(move || {
            if let Some(who) = mistaken(&socket, security.tls.is_some()) {
                return refuse_later(who);
            }
            let deadline = Instant::now() + patience;
            let received = match &security.tls {
                Some(tls) => tls.accepted(socket, &security.hosts, deadline),
                None => Ok(socket.into()),
            };
            if let Err(e) = received.and_then(|stream| then(stream, deadline)) {
                refuse_later(&e.to_string());
            }
            drop(strangers);
        });
        if let Err(e) = started {
            refuse(&format!("there is no thread for it: {e}"));
        }
    }
}

/// Who is no server, by what it says first, and where to send it.
fn mistaken(socket: &TcpStream, has_tls: bool) -> Option<&'static str> {
    let mut first = [0; 8];
    socket.set_read_timeout(Some(SPEAKS_WITHIN)).ok()?;
    let length = socket.peek(&mut first);
    socket.set_read_timeout(None).ok()?;
    who_says(&first[..length.ok()?], has_tls)
}

fn who_says(first: &[u8], has_tls: bool) -> Option<&'static str> {
    match first {
        // The length of a ConnectRequest, and its version.
        [0, 0, 0, 28..=255, 0, 0, 0, 0] => Some(
            "this is a client, and the port is for servers: have it connect to clientPort, mostly \
             2181",
        ),
        [b'G', b'E', b'T', b' ', ..] => Some("HTTP is spoken at admin.serverPort, mostly 8080"),
        word if word.len() == 4 && word.iter().all(u8::is_ascii_lowercase) => {
            Some("four-letter words are answered at clientPort, mostly 2181")
        }
        [0x16, 3, ..] if !has_tls => {
            Some("it speaks TLS, which servers do not use here: set sslQuorum alike on all")
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::jute::Record;
    use crate::wire::proto::ConnectRequest;

    #[test]
    fn who_takes_a_port_of_servers_for_another() {
        let mut hello = Vec::new();
        ConnectRequest { timeout: 4_000, ..Default::default() }.write(&mut hello);
        let framed = [&(hello.len() as i32).to_be_bytes()[..], &hello].concat();
        for (first, has_tls, expected) in [
            (&framed[..8], false, "this is a client"),
            (b"ruok", true, "four-letter words"),
            (b"GET /com", true, "HTTP is spoken"),
            (b"\x16\x03\x01\x02\x00\x01\x00\x01", false, "it speaks TLS"),
            (b"\x16\x03\x01\x02\x00\x01\x00\x01", true, ""),
            // Servers 3 and 45, for elections, and a follower.
            (&3i64.to_be_bytes(), false, ""),
            (&45i64.to_be_bytes(), false, ""),
            (&(-65_536i64).to_be_bytes(), false, ""),
            (&[0, 0, 0, 11, 0, 0, 0, 0], false, ""),
        ] {
            let said = who_says(first, has_tls).unwrap_or_default();
            assert!(said.starts_with(expected) && said.is_empty() == expected.is_empty(), "{said}");
        }
    }

    #[test]
    fn addresses_of_the_internet() {
        for (ip, expected) in [
            ("8.8.8.8", true),
            ("127.0.0.1", false),
            ("10.1.2.3", false),
            ("172.16.0.1", false),
            ("192.168.1.1", false),
            ("100.64.0.1", false),
            ("100.128.0.1", true),
            ("169.254.1.1", false),
            ("203.0.113.1", false),
            ("2a00::1", true),
            ("2001:db8::1", false),
            ("fd00::1", false),
            ("fe80::1", false),
            ("::1", false),
        ] {
            assert_eq!(is_public(ip.parse().unwrap()), expected, "{ip}");
        }
    }
}
