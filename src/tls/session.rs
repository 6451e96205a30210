//! The TLS state and buffers of one connection. One thread may read while another writes: the lock
//! is never held during a blocking socket call.

use std::cell::Cell;
use std::io::{self, IoSlice, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{iter, mem};

use rustls::{
    CertificateError, Connection, Error, InvalidMessage, PeerIncompatible, ServerConfig,
    ServerConnection,
};

use super::certificate::Certificate;
use super::host::is_for;
use super::key_limit::{self, KeyLimit};
use super::member::UntrustedPeer;
use super::signatures::SUPPORTED_KEYS;
use crate::base::sys;

/// The size of one socket read: about one TLS record.
const READ_SIZE: usize = 16 << 10;
/// How many records rustls passes to one system call.
const RECORDS_PER_SEND: usize = 64;

thread_local! {
    /// Reused, because clearing a new one for each request evicts half of the L1 cache.
    static READ_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// One side of a TLS connection. The caller owns the socket. Methods that end in `_now` do not wait
/// for it.
#[derive(Debug)]
pub struct Session(Mutex<State>);

#[derive(Debug)]
struct State {
    tls: Connection,
    /// Received but not yet decrypted, because the reader's buffer was full.
    ciphertext: Vec<u8>,
    /// Plaintext bytes that are encrypted in `tls` but not yet reported as written. The caller must
    /// pass them again in its next write.
    pending: usize,
    /// A blocking write is in progress without the lock. Later records must wait, to stay in order.
    sending: bool,
    /// Until a cipher suite is negotiated: the configuration for a client that shares no key
    /// exchange group with this connection, and the bytes to replay to it.
    fallback: Option<(Arc<ServerConfig>, Vec<u8>)>,
    /// Set by the first write, if the cipher suite needs it.
    key_limit: Option<KeyLimit>,
}

/// Writes to a socket without blocking.
struct NonBlocking<'a>(&'a TcpStream);

impl Write for NonBlocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        sys::send_now(self.0, bytes)
    }

    /// Sends several records, such as a handshake flight, with one system call.
    fn write_vectored(&mut self, records: &[IoSlice<'_>]) -> io::Result<usize> {
        match records {
            // This system call is cheaper.
            [only] => self.write(only),
            _ => sys::send_all_now(self.0, records),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Session {
    pub fn new(tls: Connection) -> Self {
        let ciphertext = Vec::new();
        Self(Mutex::new(State {
            tls,
            ciphertext,
            pending: 0,
            sending: false,
            fallback: None,
            key_limit: None,
        }))
    }

    pub(super) fn with_fallback(self, config: Arc<ServerConfig>) -> Self {
        self.lock().fallback = Some((config, Vec::new()));
        self
    }

    /// Pretends that so many more bytes have been written.
    #[cfg(test)]
    pub(super) fn count_as_written(&self, bytes: usize) {
        self.lock().key_limit.get_or_insert_with(KeyLimit::new).add(bytes);
    }

    #[cfg(test)]
    pub(super) fn blocks_written(&self) -> u64 {
        self.lock().key_limit.as_ref().map_or(0, |limit| limit.used)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Advances the handshake without waiting for the socket. Returns whether it is complete.
    pub fn shake_hands_now(&self, socket: &TcpStream) -> io::Result<bool> {
        match self.handshake(socket, |into| sys::recv_now(socket, into)) {
            Ok(()) => Ok(!self.wants_write()),
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => Ok(false),
            Err(e) => Err(e),
        }
    }

    /// `receive` reads from the socket. It is called without the lock, so it may block.
    fn handshake(
        &self,
        socket: &TcpStream,
        mut receive: impl FnMut(&mut [u8]) -> io::Result<usize>,
    ) -> io::Result<()> {
        let mut buffer = [0; READ_SIZE];
        loop {
            {
                let mut state = self.lock();
                state.send_now(socket)?;
                if !state.tls.is_handshaking() {
                    return Ok(());
                }
            }
            let n = receive(&mut buffer)?;
            if n == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let (mut state, mut ciphertext) = (self.lock(), &buffer[..n]);
            while !ciphertext.is_empty() && state.tls.is_handshaking() {
                let processed = state.process_records(&mut ciphertext);
                if processed.is_err() {
                    // Sends the alert, if the socket accepts it.
                    let _ = state.send_now(socket);
                }
                processed?;
            }
            state.ciphertext = ciphertext.to_vec();
        }
    }

    /// Returns the number of plaintext bytes read, and whether the input is drained. `receive`
    /// reads from the socket; it is called without the lock, so it may block.
    pub fn read(
        &self,
        socket: &TcpStream,
        into: &mut [u8],
        receive: impl FnMut(&mut [u8]) -> io::Result<usize>,
    ) -> io::Result<(usize, bool)> {
        let mut buffer = READ_BUFFER.take();
        buffer.resize(READ_SIZE, 0);
        let read = self.read_through(&mut buffer, socket, into, receive);
        READ_BUFFER.set(buffer);
        read
    }

    fn read_through(
        &self,
        buffer: &mut [u8],
        socket: &TcpStream,
        into: &mut [u8],
        mut receive: impl FnMut(&mut [u8]) -> io::Result<usize>,
    ) -> io::Result<(usize, bool)> {
        let (mut received, mut is_drained) = (0, false);
        loop {
            {
                let mut state = self.lock();
                let buffered = mem::take(&mut state.ciphertext);
                let mut ciphertext = if received > 0 { &buffer[..received] } else { &buffered[..] };
                let read = state.decrypt(&mut ciphertext, into);
                state.ciphertext = ciphertext.to_vec();
                state.send_now(socket)?;
                let (read, is_closed) = read?;
                if read > 0 || is_closed || into.is_empty() {
                    return Ok((read, is_drained && !is_closed && read < into.len()));
                }
            }
            received = receive(buffer)?;
            if received == 0 {
                return Ok((0, true));
            }
            is_drained = received < buffer.len();
        }
    }

    /// Returns the next plaintext byte without consuming it, or `None` if it has not arrived.
    pub fn peek_now(&self, socket: &TcpStream) -> io::Result<Option<u8>> {
        let mut state = self.lock();
        loop {
            match state.tls.reader().into_first_chunk() {
                Ok([]) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(chunk) => return Ok(Some(chunk[0])),
                Err(e) if e.kind() != io::ErrorKind::WouldBlock => return Err(e),
                Err(_) => {}
            }
            if state.ciphertext.is_empty() {
                let mut buffer = [0; READ_SIZE];
                match sys::recv_now(socket, &mut buffer) {
                    Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                    Ok(n) => state.ciphertext = buffer[..n].to_vec(),
                    Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(None),
                    Err(e) => return Err(e),
                }
            }
            let buffered = mem::take(&mut state.ciphertext);
            let mut ciphertext = &buffered[..];
            state.process_records(&mut ciphertext)?;
            state.ciphertext = ciphertext.to_vec();
        }
    }

    /// Returns the number of plaintext bytes whose records have been sent completely.
    pub fn write_now(&self, socket: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
        let mut written = 0;
        loop {
            let n = self.write_parts_now(socket, iter::once(&bytes[written..]))?;
            written += n;
            if n == 0 || written == bytes.len() {
                return Ok(written);
            }
        }
    }

    /// Like [`Self::write_now`], but no record has bytes of two parts. It sends one batch of
    /// records, so only a result of 0 means that the socket is full.
    pub(crate) fn write_parts_now<'a>(
        &self,
        socket: &TcpStream,
        parts: impl Iterator<Item = &'a [u8]>,
    ) -> io::Result<usize> {
        let (mut state, mut offered) = (self.lock(), 0);
        let is_new_batch = state.pending == 0;
        for part in parts.take(RECORDS_PER_SEND) {
            if is_new_batch {
                state.encrypt(part)?;
            }
            offered += part.len();
            if offered > state.pending {
                break;
            }
        }
        state.send_now(socket)?;
        let written = if state.tls.wants_write() { 0 } else { offered.min(state.pending) };
        state.pending -= written;
        Ok(written)
    }

    /// Like [`Self::write_now`], but blocks until some bytes are sent.
    pub fn write(&self, mut socket: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
        let mut state = self.lock();
        if state.pending == 0 {
            state.encrypt(bytes)?;
        }
        while state.tls.wants_write() {
            let mut ciphertext = Vec::new();
            state.tls.write_tls(&mut ciphertext)?;
            state.sending = true;
            drop(state);
            socket.write_all(&ciphertext)?;
            state = self.lock();
        }
        state.sending = false;
        Ok(mem::take(&mut state.pending))
    }

    /// Whether encrypted data is waiting to be sent.
    pub fn wants_write(&self) -> bool {
        self.lock().tls.wants_write()
    }

    /// The subject of the peer's certificate in Java's format, or `None` if it presented none.
    pub fn peer_name(&self) -> Option<String> {
        let state = self.lock();
        Certificate::read(state.tls.peer_certificates()?.first()?)?.name()
    }

    /// The peer's certificate chain, leaf first.
    pub fn certificates(&self) -> Vec<Vec<u8>> {
        let state = self.lock();
        state.tls.peer_certificates().unwrap_or_default().iter().map(|c| c.to_vec()).collect()
    }

    /// Whether the peer's certificate is valid for `host`, a hostname or an IP address.
    pub fn is_with(&self, host: &str) -> bool {
        let state = self.lock();
        let leaf = state.tls.peer_certificates().and_then(<[_]>::first);
        leaf.and_then(|leaf| Certificate::read(leaf)).is_some_and(|leaf| is_for(&leaf, host))
    }

    /// Sends `close_notify` without blocking.
    pub fn say_goodbye(&self, socket: &TcpStream) {
        let mut state = self.lock();
        state.tls.send_close_notify();
        // The peer may have closed the connection already.
        let _ = state.send_now(socket);
    }
}

impl State {
    /// Encrypts a prefix of `bytes` into records of its own, and adds it to the pending bytes.
    fn encrypt(&mut self, bytes: &[u8]) -> io::Result<()> {
        if bytes.is_empty() {
            return Ok(());
        }
        if self.tls.negotiated_cipher_suite().is_some_and(|it| key_limit::applies_to(it.suite())) {
            self.key_limit.get_or_insert_with(KeyLimit::new).check()?;
        }
        let encrypted = self.tls.writer().write(bytes)?;
        self.pending += encrypted;
        self.key_limit.iter_mut().for_each(|limit| limit.add(encrypted));
        Ok(())
    }

    fn send_now(&mut self, socket: &TcpStream) -> io::Result<()> {
        while !self.sending && self.tls.wants_write() {
            match self.tls.write_tls(&mut NonBlocking(socket)) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                sent => drop(sent?),
            }
        }
        Ok(())
    }

    fn process_records(&mut self, ciphertext: &mut &[u8]) -> io::Result<()> {
        let input = *ciphertext;
        let taken = self.tls.read_tls(ciphertext)?;
        let processed = self.tls.process_new_packets().map(drop);
        if let Some((config, mut hello)) = self.fallback.take() {
            hello.extend_from_slice(&input[..taken]);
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

    /// Decrypts until `into` is full or the input runs out. Returns the number of bytes, and
    /// whether the peer has sent `close_notify`.
    fn decrypt(&mut self, ciphertext: &mut &[u8], into: &mut [u8]) -> io::Result<(usize, bool)> {
        let mut read = 0;
        while read < into.len() {
            match self.tls.reader().read(&mut into[read..]) {
                Ok(0) => return Ok((read, true)),
                Ok(n) => read += n,
                Err(e) if e.kind() != io::ErrorKind::WouldBlock => return Err(e),
                Err(_) if ciphertext.is_empty() => return Ok((read, false)),
                Err(_) => self.process_records(ciphertext)?,
            }
        }
        Ok((read, false))
    }
}

pub(super) fn describe(error: Error) -> io::Error {
    let why = match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "not an SSL/TLS record: the peer is not using TLS".into()
        }
        Error::InvalidCertificate(CertificateError::Other(cause)) => {
            let cause = UntrustedPeer(format!("invalid peer certificate: {}", cause.0));
            return io::Error::new(io::ErrorKind::InvalidData, cause);
        }
        Error::NoCertificatesPresented => {
            format!("{error}; the peer has no certificate with a supported key: {SUPPORTED_KEYS}")
        }
        error => error.to_string(),
    };
    io::Error::new(io::ErrorKind::InvalidData, why)
}
