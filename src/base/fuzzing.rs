//! Lets `tests/fuzz` reach private parsers.

use std::io::Write;
use std::net::{Shutdown, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

/// Each parser's module adds a function that runs it, and returns whether the input was valid.
pub struct Parsers;

/// A socket that has received `input` and then the end of the stream, and its peer. Real TCP
/// connections would run out of ports.
pub(crate) fn socket_with(input: &[u8]) -> (TcpStream, UnixStream) {
    let (socket, mut peer) = UnixStream::pair().expect("a socket pair");
    peer.write_all(input).and_then(|()| peer.shutdown(Shutdown::Write)).expect("buffer space");
    socket.set_nonblocking(true).expect("an open socket");
    (OwnedFd::from(socket).into(), peer)
}
