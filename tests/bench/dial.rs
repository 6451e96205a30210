//! Sessions, opened many at once, in plain text or by TLS.

use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use super::options::Options;
use ironkeeper::client::conn::{Connection, Hello};
use ironkeeper::config::{ClientAuth, Password, StoreSettings, TlsSettings};
use ironkeeper::tls;
use ironkeeper::transport::stream::Stream;

/// How long a server may take for each step.
const PATIENCE: Duration = Duration::from_secs(30);
/// Sessions that are opened at once: fewer than Java's listen backlog of 50.
pub const AT_ONCE: usize = 40;

/// A client by TLS; the files are PEM: its key with its certificate, and whom it believes.
pub fn by_tls(own: &str, trusted: &str) -> Result<tls::Client, String> {
    let store = |path: &str| {
        let password = Password::Text(String::new());
        Some(StoreSettings { setting: path.into(), path: Path::new(path).into(), password })
    };
    tls::Client::new(&TlsSettings {
        prefix: "ssl.",
        key_store: store(own),
        trust_store: store(trusted),
        client_auth: ClientAuth::Need,
        revocation: None,
        checks_client_hosts: false,
        checks_server_hosts: false,
        reverse_lookup: None,
        tls12: true,
        tls13: true,
        cipher_suites: None,
    })
}

/// Connects, and begins the handshake if there is to be one.
fn dial(options: &Options, server: SocketAddr) -> io::Result<Stream> {
    let stream = Stream::from(TcpStream::connect_timeout(&server, PATIENCE)?);
    let Some(tls) = &options.tls else { return Ok(stream) };
    let stream = stream.by_tls(tls.session(&server.ip().to_string())?);
    stream.shake_hands_now()?;
    Ok(stream)
}

/// Shakes hands and asks for the session.
fn ask(stream: Stream, hello: &Hello) -> io::Result<Stream> {
    stream.shake_hands_until(Instant::now() + PATIENCE)?;
    stream.set_read_timeout(PATIENCE)?;
    (&stream).write_all(&hello.frame())?;
    Ok(stream)
}

/// Opens or resumes all these sessions at the same time, spread over the servers in turn. Who is
/// cut off tries once more, as clients do: Java's server gives a handshake ten seconds.
pub fn open_at_once(options: &Options, hellos: &[Hello]) -> io::Result<Vec<Connection>> {
    let wanted: Vec<_> = hellos.iter().zip(options.servers.iter().cycle()).collect();
    let dialled = wanted.iter().map(|(_, server)| dial(options, **server));
    let dialled = dialled.collect::<io::Result<Vec<_>>>()?;
    let asked = dialled.into_iter().zip(hellos).map(|(stream, hello)| ask(stream, hello));
    let asked: Vec<_> = asked.collect();
    let welcomed = asked.into_iter().zip(wanted).map(|(stream, (hello, server))| {
        let again = |_| dial(options, *server).and_then(|stream| ask(stream, hello));
        stream.and_then(Connection::welcomed).or_else(|e| again(e).and_then(Connection::welcomed))
    });
    welcomed.collect()
}

pub fn open_sessions(options: &Options, count: usize) -> io::Result<Vec<Connection>> {
    let hellos = vec![Hello::new(options.session_timeout); count];
    let mut sessions = Vec::with_capacity(count);
    for batch in hellos.chunks(AT_ONCE) {
        sessions.extend(open_at_once(options, batch)?);
    }
    Ok(sessions)
}
