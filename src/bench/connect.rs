//! Opens many sessions concurrently, in plaintext or over TLS.

use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use super::options::Options;
use crate::client::conn::{Connection, Hello};
use crate::transport::stream::Stream;

/// The timeout of each step of opening a session.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Connects, and starts the TLS handshake if TLS is enabled.
fn dial(options: &Options, server: SocketAddr) -> io::Result<Stream> {
    let stream = Stream::from(TcpStream::connect_timeout(&server, TIMEOUT)?);
    let Some(tls) = &options.tls else { return Ok(stream) };
    let stream = stream.by_tls(tls.session(&server.ip().to_string())?);
    stream.shake_hands_now()?;
    Ok(stream)
}

/// Completes the TLS handshake and sends the connect request.
fn request_session(stream: Stream, hello: &Hello) -> io::Result<Stream> {
    stream.shake_hands_until(Instant::now() + TIMEOUT)?;
    stream.set_read_timeout(TIMEOUT)?;
    (&stream).write_all(&hello.frame())?;
    Ok(stream)
}

/// Opens or resumes the sessions concurrently, round-robin over the servers. A failed handshake is
/// retried once, as a client would: Java's server aborts it after ten seconds.
pub fn open_at_once(options: &Options, hellos: &[Hello]) -> io::Result<Vec<Connection>> {
    let targets: Vec<_> = hellos.iter().zip(options.servers.iter().cycle()).collect();
    let streams = targets.iter().map(|(_, server)| dial(options, **server));
    let streams = streams.collect::<io::Result<Vec<_>>>()?;
    let requested =
        streams.into_iter().zip(hellos).map(|(stream, hello)| request_session(stream, hello));
    let requested: Vec<_> = requested.collect();
    let sessions = requested.into_iter().zip(targets).map(|(stream, (hello, server))| {
        let retry = |_| dial(options, *server).and_then(|stream| request_session(stream, hello));
        stream.and_then(Connection::welcomed).or_else(|e| retry(e).and_then(Connection::welcomed))
    });
    sessions.collect()
}

pub fn open_sessions(options: &Options, count: usize) -> io::Result<Vec<Connection>> {
    let hellos = vec![Hello::new(options.session_timeout); count];
    let mut sessions = Vec::with_capacity(count);
    for batch in hellos.chunks(options.concurrency) {
        sessions.extend(open_at_once(options, batch)?);
    }
    Ok(sessions)
}
