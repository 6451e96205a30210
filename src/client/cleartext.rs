//! Warns when a secret crosses the network unencrypted. Only the program's commands do so: the
//! library prints nothing.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::transport::stream::Stream;

static OUTPUT: OnceLock<fn(&str)> = OnceLock::new();
static HAS_WARNED: AtomicBool = AtomicBool::new(false);

#[derive(Debug, Clone, Copy)]
pub(crate) enum Secret {
    Password,
    Settings,
    Znodes,
}

/// Enables the warnings for this process.
pub(crate) fn warn_with(output: fn(&str)) {
    OUTPUT.get_or_init(|| output);
}

/// Warns, once in a process, if the stream leads to another host without TLS.
pub(crate) fn check(stream: &Stream, secret: Secret) {
    let (Some(output), Ok(peer)) = (OUTPUT.get(), stream.peer_socket_address()) else { return };
    let is_exposed = stream.certificates().is_empty() && !is_this_host(peer);
    if is_exposed && !HAS_WARNED.swap(true, Ordering::Relaxed) {
        let action = match secret {
            Secret::Password => "sending a password to",
            Secret::Settings => "requesting settings, which may include passwords, from",
            Secret::Znodes => "requesting znode data and ACLs from",
        };
        output(&format!(
            "Warning: {action} {peer} in cleartext, like all other data on this connection. Use \
             TLS on untrusted networks"
        ));
    }
}

/// The route to a local address has that address as its source. Finding it sends no packet.
fn is_this_host(peer: SocketAddr) -> bool {
    let any: IpAddr =
        if peer.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let source = || {
        let socket = UdpSocket::bind((any, 0))?;
        socket.connect(peer)?;
        socket.local_addr()
    };
    peer.ip().is_loopback() || source().is_ok_and(|source| source.ip() == peer.ip())
}
