//! A TCP connection, as everybody has it who talks over one: a client's, a link's between servers,
//! our own client's. The socket is nobody else's, so that TLS can be put in between here without
//! anybody noticing. Two threads may use a stream, one that reads and one that writes: neither
//! waits for the other.
//!
//! What travels need not be what is read and written. So how much a read has brought does not tell
//! whether there is more: the stream does. What a write has taken is sent; the rest is to be
//! offered again, more behind it or not. And a stream may have something to send of its own.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Shutdown, TcpStream};
use std::os::fd::{AsFd, AsRawFd};
use std::time::{Duration, Instant};

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};

use crate::base::sys;
use crate::tls;

/// The first byte of a connection by TLS. A plain one begins with the length of a frame, or that
/// of a server with its version, or with a letter.
pub const TLS_HANDSHAKE: u8 = 0x16;

/// See the module.
#[derive(Debug)]
pub struct Stream {
    socket: TcpStream,
    coding: Coding,
}

/// How bytes travel.
#[derive(Debug)]
enum Coding {
    Plain,
    Tls(Box<tls::Session>),
    #[cfg(test)]
    Toy(toy::Toy),
}

impl From<TcpStream> for Stream {
    fn from(socket: TcpStream) -> Self {
        // What is sent is small and urgent. Who cannot be told so is gone, and will be found to be.
        let _ = socket.set_nodelay(true);
        Self { socket, coding: Coding::Plain }
    }
}

impl Stream {
    #[cfg(test)]
    pub fn into_socket(self) -> TcpStream {
        self.socket
    }

    /// The same connection, by TLS from now on. The handshake comes first.
    pub fn by_tls(self, session: tls::Session) -> Self {
        Self { coding: Coding::Tls(Box::new(session)), ..self }
    }

    /// The same, while this stream can still end the connection.
    pub fn also_by_tls(&self, session: tls::Session) -> io::Result<Self> {
        let socket = self.socket.try_clone()?;
        Ok(Self { socket, coding: Coding::Tls(Box::new(session)) })
    }

    /// Goes on with the handshake without waiting; whether it is over. If not, a poll will tell
    /// when to go on.
    pub fn shake_hands_now(&self) -> io::Result<bool> {
        match &self.coding {
            Coding::Tls(session) => session.shake_hands_now(&self.socket),
            _ => Ok(true),
        }
    }

    /// The same, waiting for the end of the handshake.
    pub fn shake_hands_until(&self, deadline: Instant) -> io::Result<()> {
        while !self.shake_hands_now()? {
            match self.wants_write() {
                true => (&mut &*self).write(&[]).map(drop)?,
                false => self.wait_until(deadline)?,
            }
        }
        Ok(())
    }

    /// One of IPv4 as such, though a port for both kinds shows it as `::ffff:10.0.0.1`.
    pub fn peer_address(&self) -> io::Result<IpAddr> {
        Ok(self.socket.peer_addr()?.ip().to_canonical())
    }

    /// Whom the certificate names that the peer has shown, if it has.
    pub fn peer_name(&self) -> Option<String> {
        match &self.coding {
            Coding::Tls(session) => session.peer_name(),
            _ => None,
        }
    }

    /// The certificates that the peer has shown, its own first.
    pub fn certificates(&self) -> Vec<Vec<u8>> {
        match &self.coding {
            Coding::Tls(session) => session.certificates(),
            _ => Vec::new(),
        }
    }

    /// Whether the peer has shown a certificate for a host: a name, or an address as text.
    pub fn is_with(&self, host: &str) -> bool {
        matches!(&self.coding, Coding::Tls(session) if session.is_with(host))
    }

    /// The first byte that the peer has sent, if it is here; it is yet to be read.
    pub fn peek_now(&self) -> io::Result<Option<u8>> {
        if let Coding::Tls(session) = &self.coding {
            return session.peek_now(&self.socket);
        }
        let mut first = [0];
        match sys::peek_now(&self.socket, &mut first) {
            Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(_) => Ok(Some(first[0])),
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// The same, waiting for it.
    pub fn peek_until(&self, deadline: Instant) -> io::Result<u8> {
        loop {
            match self.peek_now()? {
                Some(first) => return Ok(first),
                None => self.wait_until(deadline)?,
            }
        }
    }

    /// For reads that must all be over by then.
    pub fn until(&self, deadline: Instant) -> UntilDeadline<'_> {
        UntilDeadline { stream: self, deadline }
    }

    /// Waits until the socket has something to read, or its end.
    fn wait_until(&self, deadline: Instant) -> io::Result<()> {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.socket.set_read_timeout(Some(left))?;
        let waited = self.socket.peek(&mut [0]);
        self.socket.set_read_timeout(None)?;
        match waited {
            // It may be that the time is up: the next look will tell.
            Err(e)
                if [io::ErrorKind::WouldBlock, io::ErrorKind::Interrupted].contains(&e.kind()) =>
            {
                Ok(())
            }
            waited => waited.map(drop),
        }
    }

    /// Whether something may have been received that nobody has read, so that no poll tells of it.
    pub fn may_hold_input(&self) -> bool {
        !matches!(self.coding, Coding::Plain)
    }

    /// How long a read may wait.
    pub fn set_read_timeout(&self, patience: Duration) -> io::Result<()> {
        self.socket.set_read_timeout(Some(patience))
    }

    /// How long a write may wait.
    pub fn set_write_timeout(&self, patience: Duration) -> io::Result<()> {
        self.socket.set_write_timeout(Some(patience))
    }

    /// Has the kernel ask now and then whether the peer is still there.
    pub fn set_keepalive(&self) -> io::Result<()> {
        sys::set_keepalive(self.socket.as_fd())
    }

    /// Has a poll tell of what can be done, each time that it becomes possible.
    pub fn register(&self, poll: &Registry, token: Token, interest: Interest) -> io::Result<()> {
        poll.register(&mut SourceFd(&self.socket.as_raw_fd()), token, interest)
    }

    pub fn deregister(&self, poll: &Registry) {
        // That fails only for what is not registered.
        let _ = poll.deregister(&mut SourceFd(&self.socket.as_raw_fd()));
    }

    /// Reads without waiting: how many bytes, and whether that was all, so that a poll will tell of
    /// more. The stream's end is an error, `UnexpectedEof`.
    pub fn read_now(&self, into: &mut [u8]) -> io::Result<(usize, bool)> {
        let read = match &self.coding {
            Coding::Plain => sys::recv_now(&self.socket, into).map(|n| (n, n < into.len())),
            Coding::Tls(session) => {
                session.read(&self.socket, into, |into| sys::recv_now(&self.socket, into))
            }
            #[cfg(test)]
            Coding::Toy(toy) => {
                toy.read(&self.socket, into, |into| sys::recv_now(&self.socket, into))
            }
        };
        match read {
            Ok((0, _)) => Err(io::ErrorKind::UnexpectedEof.into()),
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => Ok((0, true)),
            Err(e) if e.kind() == io::ErrorKind::Interrupted => Ok((0, false)),
            read => read,
        }
    }

    /// Writes without waiting: how many bytes. If that was not all, or the stream still
    /// [`Stream::wants_write`], a poll will tell when to go on.
    pub fn write_now(&self, bytes: &[u8]) -> io::Result<usize> {
        let written = match &self.coding {
            Coding::Plain if bytes.is_empty() => return Ok(0),
            Coding::Plain => sys::send_now(&self.socket, bytes),
            Coding::Tls(session) => session.write_now(&self.socket, bytes),
            #[cfg(test)]
            Coding::Toy(toy) => toy.write_now(&self.socket, bytes),
        };
        match written {
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => Ok(0),
            Err(e) if e.kind() == io::ErrorKind::Interrupted => self.write_now(bytes),
            written => written,
        }
    }

    /// Whether it has something of its own to send, for which there was no room.
    pub fn wants_write(&self) -> bool {
        match &self.coding {
            Coding::Plain => false,
            Coding::Tls(session) => session.wants_write(),
            #[cfg(test)]
            Coding::Toy(toy) => toy.wants_write(),
        }
    }

    /// Ends the connection, also for a thread that waits in a read or a write.
    pub fn shut_down(&self) {
        // The peer may have ended it already.
        let _ = self.socket.shutdown(Shutdown::Both);
    }

    /// Ends the connection so that the peer gets everything written. Input that nobody read would
    /// turn the end into a reset, so it is read first, if there is not too much of it.
    pub fn close(self) {
        if let Coding::Tls(session) = &self.coding {
            session.say_goodbye(&self.socket);
        }
        let mut ignored = [0; 4096];
        for _ in 0..16 {
            match sys::recv_now(&self.socket, &mut ignored) {
                Ok(n) if n > 0 => {}
                _ => break,
            }
        }
        self.shut_down();
    }
}

/// See [`Stream::until`].
pub struct UntilDeadline<'a> {
    stream: &'a Stream,
    deadline: Instant,
}

impl Read for UntilDeadline<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.stream.read_now(into)? {
                (0, _) if !into.is_empty() => self.stream.wait_until(self.deadline)?,
                (n, _) => return Ok(n),
            }
        }
    }
}

/// Waits until there is something.
impl Read for &Stream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let mut socket = &self.socket;
        match &self.coding {
            Coding::Plain => socket.read(into),
            Coding::Tls(session) => {
                session.read(&self.socket, into, |into| socket.read(into)).map(|(n, _)| n)
            }
            #[cfg(test)]
            Coding::Toy(toy) => {
                toy.read(&self.socket, into, |into| socket.read(into)).map(|(n, _)| n)
            }
        }
    }
}

/// Waits until something is sent.
impl Write for &Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut socket = &self.socket;
        match &self.coding {
            Coding::Plain => socket.write(bytes),
            Coding::Tls(session) => session.write(socket, bytes),
            #[cfg(test)]
            Coding::Toy(toy) => toy.write(socket, bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Another kind of stream, which does what TLS does to who takes it for a socket: it travels in
/// records, so that little or nothing read is no sign that all was; a record counts as written
/// only when the socket has taken all of it; and who reads may find that something is to be
/// answered.
#[cfg(test)]
pub mod toy {
    use std::collections::VecDeque;
    use std::mem;
    use std::net::TcpListener;
    use std::sync::{Mutex, MutexGuard};

    use super::*;

    /// Bytes of plaintext in a record at most.
    const RECORD: usize = 16_000;
    /// What a question is answered with: so much that sockets are soon full of it.
    static ANSWER: [u8; 60_000] = [0; 60_000];

    /// The ends of a connection, each made a stream of by `make`.
    pub fn ends(make: fn(TcpStream) -> Stream) -> [Stream; 2] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let ends = [near, listener.accept().unwrap().0].map(make);
        ends.iter().for_each(|end| end.set_read_timeout(Duration::from_secs(60)).unwrap());
        ends
    }

    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    enum Kind {
        Data,
        Question,
        Answer,
    }

    #[derive(Debug, Default)]
    pub struct Toy(Mutex<State>);

    #[derive(Debug, Default)]
    struct State {
        /// Off the socket, in records of which the last may not be whole.
        sealed: Vec<u8>,
        /// What the last record held, as far as nobody has read it.
        opened: VecDeque<u8>,
        answers: usize,
        /// For the socket.
        out: Vec<u8>,
        /// The plaintext in `out`, which nobody has been told is written.
        offered: Vec<u8>,
        /// Somebody is writing what was in `out`: the next bytes are his, too.
        writing: bool,
    }

    impl Stream {
        pub fn toy(socket: TcpStream) -> Self {
            Self { coding: Coding::Toy(Toy::default()), ..Self::from(socket) }
        }

        /// Sends a question, which reading answers; waits until it is sent.
        pub fn ask(&self) {
            let Coding::Toy(toy) = &self.coding else { panic!("it has no questions") };
            toy.lock().seal(Kind::Question, &[]);
            toy.write(&self.socket, &[]).unwrap();
        }

        /// How many answers have been read.
        pub fn answers(&self) -> usize {
            let Coding::Toy(toy) = &self.coding else { panic!("it has no answers") };
            toy.lock().answers
        }
    }

    impl Toy {
        fn lock(&self) -> MutexGuard<'_, State> {
            self.0.lock().unwrap()
        }

        pub fn wants_write(&self) -> bool {
            !self.lock().out.is_empty()
        }

        /// `from` gives what the socket has; it is called without the lock, since it may wait.
        pub fn read(
            &self,
            socket: &TcpStream,
            into: &mut [u8],
            mut from: impl FnMut(&mut [u8]) -> io::Result<usize>,
        ) -> io::Result<(usize, bool)> {
            let mut some = [0; 3 * RECORD];
            loop {
                let read = {
                    let mut state = self.lock();
                    let read = state.read(into);
                    state.send_now(socket)?;
                    read
                };
                if read > 0 {
                    return Ok((read, false));
                }
                match from(&mut some)? {
                    0 => return Ok((0, true)),
                    n => self.lock().sealed.extend_from_slice(&some[..n]),
                }
            }
        }

        pub fn write_now(&self, socket: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
            let (mut state, mut written) = (self.lock(), 0);
            loop {
                state.offer(&bytes[written..]);
                state.send_now(socket)?;
                if !state.out.is_empty() || state.offered.is_empty() {
                    return Ok(written);
                }
                written += mem::take(&mut state.offered).len();
            }
        }

        pub fn write(&self, mut socket: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
            let mut state = self.lock();
            state.offer(bytes);
            while !state.out.is_empty() {
                state.writing = true;
                let out = mem::take(&mut state.out);
                drop(state);
                socket.write_all(&out)?;
                state = self.lock();
            }
            state.writing = false;
            Ok(mem::take(&mut state.offered).len())
        }
    }

    impl State {
        fn seal(&mut self, kind: Kind, plain: &[u8]) {
            self.out.push(kind as u8);
            self.out.extend_from_slice(&(plain.len() as u16).to_be_bytes());
            self.out.extend_from_slice(plain);
        }

        /// Seals the beginning, unless it is already.
        fn offer(&mut self, bytes: &[u8]) {
            assert!(bytes.starts_with(&self.offered), "what was not written is not offered again");
            if self.offered.is_empty() && !bytes.is_empty() {
                self.offered = bytes[..bytes.len().min(RECORD)].to_vec();
                self.seal(Kind::Data, &self.offered.clone());
            }
        }

        fn send_now(&mut self, socket: &TcpStream) -> io::Result<()> {
            while !self.writing && !self.out.is_empty() {
                match sys::send_now(socket, &self.out) {
                    Ok(n) => drop(self.out.drain(..n)),
                    Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                    Err(e) => return Err(e),
                }
            }
            Ok(())
        }

        /// Reads from the next record that holds something, if it is here.
        fn read(&mut self, into: &mut [u8]) -> usize {
            while self.opened.is_empty()
                && let Some((head, rest)) = self.sealed.split_first_chunk::<3>()
                && let Some(record) = rest.get(..u16::from_be_bytes([head[1], head[2]]) as usize)
            {
                let (kind, len) = (head[0], 3 + record.len());
                self.opened = record.to_vec().into();
                self.sealed.drain(..len);
                if kind == Kind::Question as u8 {
                    self.seal(Kind::Answer, &ANSWER);
                } else if kind == Kind::Answer as u8 {
                    self.answers += 1;
                    self.opened.clear();
                }
            }
            self.opened.read(into).expect("reading from memory")
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    /// The two ends of a connection of each kind.
    const KINDS: &[fn() -> [Stream; 2]] = &[
        || toy::ends(Stream::from),
        || toy::ends(Stream::toy),
        #[cfg(feature = "tls")]
        tls::tests::ends,
    ];

    /// Each end first writes more than sockets hold: if that kept it from reading, both would wait
    /// for ever.
    #[test]
    fn one_thread_reads_while_another_waits_in_a_write() {
        let sent: Vec<u8> = (0..16u32 << 20).map(|i| (i / 7) as u8).collect();
        for ends in KINDS {
            let ends = ends();
            thread::scope(|scope| {
                for mut end in &ends {
                    let sent = &sent;
                    scope.spawn(move || end.write_all(sent).unwrap());
                    scope.spawn(move || {
                        let mut got = vec![0; sent.len()];
                        end.read_exact(&mut got).unwrap();
                        assert!(got == *sent);
                    });
                }
            });
        }
    }

    #[test]
    fn what_is_written_without_waiting_is_read_without_waiting() {
        let sent: Vec<u8> = (0..16u32 << 20).map(|i| (i / 7) as u8).collect();
        for ends in KINDS {
            let [near, far] = ends();
            let (mut written, mut got, mut some) = (0, Vec::new(), [0; 70_000]);
            while got.len() < sent.len() {
                written += near.write_now(&sent[written..]).unwrap();
                while let (n, false) | (n @ 1.., true) = far.read_now(&mut some).unwrap() {
                    got.extend_from_slice(&some[..n]);
                }
            }
            assert!(got == sent);
            assert!(written == sent.len() && near.write_now(&[]).unwrap() == 0);
            near.close();
            let end = far.read_now(&mut some).unwrap_err();
            assert_eq!(end.kind(), io::ErrorKind::UnexpectedEof);
        }
    }
}
