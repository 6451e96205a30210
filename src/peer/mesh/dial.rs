//! One attempt to reach a peer: resolve, connect, say who we are. Host names are resolved anew for
//! every attempt, on the attempt's own thread: a name server that hangs delays nobody else.
//! Java: `QuorumCnxManager.initiateConnection`, `startConnection`.

use std::io::{self, Write};
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::time::Instant;

use super::{MeshConfig, Shared, lock};
use crate::base::sys;
use crate::config::Address;
use crate::transport::connect;
use crate::transport::stream::Stream;
use crate::wire::election::Handshake;

/// Connects to the first address that answers.
pub(super) fn connect(shared: &Shared, addresses: &[Address]) -> io::Result<Stream> {
    if shared.lacks_own_address() {
        return Err(io::Error::other("this server cannot bind its own election address"));
    }
    let socket = connect::connect(addresses.to_vec(), shared.config.connect_timeout)?;
    secure(shared, socket, addresses)
}

pub(super) fn secure(
    shared: &Shared,
    socket: TcpStream,
    addresses: &[Address],
) -> io::Result<Stream> {
    let config = &shared.config;
    set_options(config, &socket)?;
    config.security.connected(socket, addresses, Instant::now() + config.silence_timeout)
}

/// Sends our handshake, in one write: Java reads it with one read. Then logs in, if it has to.
pub(super) fn introduce(shared: &Shared, stream: &Stream, addresses: &[Address]) -> io::Result<()> {
    introduce_as(shared.config.sid, shared, stream, addresses)
}

pub(super) fn introduce_as(
    sid: i64,
    shared: &Shared,
    mut stream: &Stream,
    addresses: &[Address],
) -> io::Result<()> {
    stream.write_all(&handshake(sid, shared))?;
    let deadline = Instant::now() + shared.config.silence_timeout;
    shared.config.security.log_in(stream, addresses, deadline)
}

fn handshake(sid: i64, shared: &Shared) -> Vec<u8> {
    let own = lock(&shared.own);
    let addresses = own.iter().map(|address| (address.host.clone(), address.port)).collect();
    Handshake { sid, addresses }.to_bytes(shared.config.multi_address)
}

/// Seconds of silence after which the kernel asks whether the peer is still there.
pub(super) const PROBE_AFTER: i32 = 30;

/// Votes are small and urgent; and a peer that takes nothing for long is gone. After a cut the
/// kernel would wait longer and longer before it tries again to deliver: a new link is quicker.
/// While a leader leads nothing is sent: probes show that a host has vanished, and keep firewalls
/// from forgetting the link.
pub(super) fn set_options(config: &MeshConfig, stream: &TcpStream) -> io::Result<()> {
    // The link works without these options, which some sandboxes and emulators lack.
    let _ = stream.set_nodelay(true);
    let _ = sys::set_user_timeout(stream.as_fd(), config.silence_timeout);
    let _ = sys::set_keepalive_after(stream.as_fd(), PROBE_AFTER);
    if !config.connect_timeout.is_zero() {
        stream.set_write_timeout(Some(config.connect_timeout))?;
    }
    Ok(())
}
