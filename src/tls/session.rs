//! The state of a connection: what has been received and not read, sealed and not sent. Two threads
//! may use it, one that reads and one that writes, and nobody keeps it while he waits for the
//! socket.

use std::io::{self, IoSlice, Read, Write};
use std::mem;
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustls::{
    CertificateError, Connection, Error, InvalidMessage, PeerIncompatible, ServerConfig,
    ServerConnection,
};

use super::certificate::Certificate;
use super::host::is_for;
use super::signatures::SUPPORTED_KEYS;
use crate::base::sys;

/// Bytes taken off the socket at a time: about a record.
const RECEIVED: usize = 16 << 10;

/// See the module.
#[derive(Debug)]
pub struct Session(Mutex<State>);

#[derive(Debug)]
struct State {
    tls: Connection,
    /// Received, and not opened yet: who reads had no more room.
    sealed: Vec<u8>,
    /// How much of what is to be written is sealed in `tls`, and not said to be written yet.
    offered: usize,
    /// Somebody sends what was in `tls`: what comes there now has to wait.
    sending: bool,
    /// Until a cipher suite is negotiated: the configuration for a client that shares no key
    /// exchange group with this connection, and the bytes to replay to it.
    fallback: Option<(Arc<ServerConfig>, Vec<u8>)>,
}

/// A socket that takes what it has room for.
struct Now<'a>(&'a TcpStream);

impl Write for Now<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        sys::send_now(self.0, bytes)
    }

    /// A handshake has several records at a time, and so has much of everything else.
    fn write_vectored(&mut self, records: &[IoSlice<'_>]) -> io::Result<usize> {
        sys::send_all_now(self.0, records)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Session {
    pub fn new(tls: Connection) -> Self {
        let sealed = Vec::new();
        Self(Mutex::new(State { tls, sealed, offered: 0, sending: false, fallback: None }))
    }

    pub(super) fn with_fallback(self, config: Arc<ServerConfig>) -> Self {
        self.lock().fallback = Some((config, Vec::new()));
        self
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Goes on with the handshake as far as it can without waiting; whether it is over.
    pub fn shake_hands_now(&self, socket: &TcpStream) -> io::Result<bool> {
        match self.shake_hands(socket, |into| sys::recv_now(socket, into)) {
            Ok(()) => Ok(!self.wants_write()),
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => Ok(false),
            Err(e) => Err(e),
        }
    }

    /// `receive` gives what the socket has, and is called without the lock: it may wait.
    fn shake_hands(
        &self,
        socket: &TcpStream,
        mut receive: impl FnMut(&mut [u8]) -> io::Result<usize>,
    ) -> io::Result<()> {
        let mut some = [0; RECEIVED];
        loop {
            {
                let mut state = self.lock();
                state.send_now(socket)?;
                if !state.tls.is_handshaking() {
                    return Ok(());
                }
            }
            let n = receive(&mut some)?;
            if n == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let (mut state, mut sealed) = (self.lock(), &some[..n]);
            while !sealed.is_empty() && state.tls.is_handshaking() {
                let opened = state.open_some(&mut sealed);
                if opened.is_err() {
                    // The peer is told why, if there is room.
                    let _ = state.send_now(socket);
                }
                opened?;
            }
            state.sealed = sealed.to_vec();
        }
    }

    /// How much was read, and whether that was all there was. `receive`: as above.
    pub fn read(
        &self,
        socket: &TcpStream,
        into: &mut [u8],
        mut receive: impl FnMut(&mut [u8]) -> io::Result<usize>,
    ) -> io::Result<(usize, bool)> {
        let (mut some, mut received, mut is_all) = ([0; RECEIVED], 0, false);
        loop {
            {
                let mut state = self.lock();
                let before = mem::take(&mut state.sealed);
                let mut sealed = if received > 0 { &some[..received] } else { &before[..] };
                let read = state.open(&mut sealed, into);
                state.sealed = sealed.to_vec();
                state.send_now(socket)?;
                let (read, is_over) = read?;
                if read > 0 || is_over || into.is_empty() {
                    return Ok((read, is_all && !is_over && read < into.len()));
                }
            }
            received = receive(&mut some)?;
            if received == 0 {
                return Ok((0, true));
            }
            is_all = received < some.len();
        }
    }

    /// The next byte to be read, if it is here.
    pub fn peek_now(&self, socket: &TcpStream) -> io::Result<Option<u8>> {
        let mut state = self.lock();
        loop {
            match state.tls.reader().into_first_chunk() {
                Ok([]) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(chunk) => return Ok(Some(chunk[0])),
                Err(e) if e.kind() != io::ErrorKind::WouldBlock => return Err(e),
                Err(_) => {}
            }
            if state.sealed.is_empty() {
                let mut some = [0; RECEIVED];
                match sys::recv_now(socket, &mut some) {
                    Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                    Ok(n) => state.sealed = some[..n].to_vec(),
                    Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(None),
                    Err(e) => return Err(e),
                }
            }
            let before = mem::take(&mut state.sealed);
            let mut sealed = &before[..];
            state.open_some(&mut sealed)?;
            state.sealed = sealed.to_vec();
        }
    }

    /// Returns how many bytes are sent, to the last of the records that they are in.
    pub fn write_now(&self, socket: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
        let (mut state, mut written) = (self.lock(), 0);
        loop {
            state.offer(&bytes[written..])?;
            state.send_now(socket)?;
            if state.tls.wants_write() || state.offered == 0 {
                return Ok(written);
            }
            written += mem::take(&mut state.offered);
        }
    }

    /// The same for at least some, with a socket that waits.
    pub fn write(&self, mut socket: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
        let mut state = self.lock();
        state.offer(bytes)?;
        while state.tls.wants_write() {
            let mut sealed = Vec::new();
            state.tls.write_tls(&mut sealed)?;
            state.sending = true;
            drop(state);
            socket.write_all(&sealed)?;
            state = self.lock();
        }
        state.sending = false;
        Ok(mem::take(&mut state.offered))
    }

    /// Whether something is sealed that the socket had no room for.
    pub fn wants_write(&self) -> bool {
        self.lock().tls.wants_write()
    }

    /// Whom the peer's certificate names, as Java prints it; `None` if it has shown none.
    pub fn peer_name(&self) -> Option<String> {
        let state = self.lock();
        Certificate::read(state.tls.peer_certificates()?.first()?)?.name()
    }

    /// What the peer has shown, its own first.
    pub fn certificates(&self) -> Vec<Vec<u8>> {
        let state = self.lock();
        state.tls.peer_certificates().unwrap_or_default().iter().map(|c| c.to_vec()).collect()
    }

    /// Whether the peer has a certificate for a host: a name, or an address as text.
    pub fn is_with(&self, host: &str) -> bool {
        let state = self.lock();
        let own = state.tls.peer_certificates().and_then(<[_]>::first);
        own.and_then(|own| Certificate::read(own)).is_some_and(|own| is_for(&own, host))
    }

    /// Tells the peer that nothing more will come, without waiting.
    pub fn say_goodbye(&self, socket: &TcpStream) {
        let mut state = self.lock();
        state.tls.send_close_notify();
        // Who is gone need not know.
        let _ = state.send_now(socket);
    }
}

impl State {
    /// Seals the beginning of what is to be written, unless it is already.
    fn offer(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.offered == 0 && !bytes.is_empty() {
            self.offered = self.tls.writer().write(bytes)?;
        }
        Ok(())
    }

    fn send_now(&mut self, socket: &TcpStream) -> io::Result<()> {
        while !self.sending && self.tls.wants_write() {
            match self.tls.write_tls(&mut Now(socket)) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                sent => drop(sent?),
            }
        }
        Ok(())
    }

    fn open_some(&mut self, sealed: &mut &[u8]) -> io::Result<()> {
        let offered = *sealed;
        let taken = self.tls.read_tls(sealed)?;
        let processed = self.tls.process_new_packets().map(drop);
        if let Some((config, mut hello)) = self.fallback.take() {
            hello.extend_from_slice(&offered[..taken]);
            if processed == Err(PeerIncompatible::NoKxGroupsInCommon.into()) {
                return self.restart(config, &hello);
            }
            let is_pending = self.tls.negotiated_cipher_suite().is_none();
            self.fallback = is_pending.then_some((config, hello));
        }
        processed.map_err(describe)
    }

    fn restart(&mut self, config: Arc<ServerConfig>, mut hello: &[u8]) -> io::Result<()> {
        self.tls = ServerConnection::new(config).map_err(describe)?.into();
        while !hello.is_empty() && self.tls.read_tls(&mut hello)? > 0 {
            self.tls.process_new_packets().map_err(describe)?;
        }
        Ok(())
    }

    /// Opens as much as there is room for: how much that was, and whether nothing will follow it.
    fn open(&mut self, sealed: &mut &[u8], into: &mut [u8]) -> io::Result<(usize, bool)> {
        let mut read = 0;
        while read < into.len() {
            match self.tls.reader().read(&mut into[read..]) {
                Ok(0) => return Ok((read, true)),
                Ok(n) => read += n,
                Err(e) if e.kind() != io::ErrorKind::WouldBlock => return Err(e),
                Err(_) if sealed.is_empty() => return Ok((read, false)),
                Err(_) => self.open_some(sealed)?,
            }
        }
        Ok((read, false))
    }
}

fn describe(error: Error) -> io::Error {
    let why = match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the peer does not speak TLS".into()
        }
        Error::InvalidCertificate(CertificateError::Other(cause)) => {
            format!("invalid peer certificate: {}", cause.0)
        }
        Error::NoCertificatesPresented => {
            format!("{error}; it has none, or none with a supported key: {SUPPORTED_KEYS}")
        }
        error => error.to_string(),
    };
    io::Error::new(io::ErrorKind::InvalidData, why)
}
