//! A request: its head, bounded and parsed, and its body, read by whoever wants it.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use httparse::{EMPTY_HEADER, Status};

use super::{Response, Seat};
use crate::transport::stream::Stream;

/// Bytes of a head, and headers in it, at most.
const MAX_HEAD: usize = 8 << 10;
const MAX_HEADERS: usize = 100;

/// Bytes of a body that nobody wanted which are read all the same, so that the connection can stay.
const MAX_SKIPPED: u64 = 1 << 20;

/// What has come from a peer and is not read yet.
pub(super) struct Input<'a> {
    seat: &'a Seat,
    patience: Duration,
    bytes: Vec<u8>,
}

impl<'a> Input<'a> {
    pub fn new(seat: &'a Seat, patience: Duration) -> Self {
        Self { seat, patience, bytes: Vec::new() }
    }

    /// Waits for more, until then at most; false if there is nothing more to come.
    fn fill(&mut self, until: Instant) -> io::Result<bool> {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.seat.stream.set_read_timeout(left)?;
        let (mut seat, mut some) = (self.seat, [0; 4096]);
        let n = seat.read(&mut some)?;
        self.bytes.extend_from_slice(&some[..n]);
        Ok(n > 0)
    }

    fn until(&self) -> Instant {
        Instant::now() + self.patience
    }
}

/// A request without its body.
#[derive(Debug, Clone)]
pub struct Request {
    pub method: String,
    /// As it is meant: nothing in it is encoded.
    pub path: String,
    /// What stands behind the path; of several with one name the first.
    pub parameters: BTreeMap<String, String>,
    /// Where it comes from, whatever a header says.
    pub peer: IpAddr,
    /// The chain that the client presented in the TLS handshake.
    pub certificates: Vec<Vec<u8>>,
    headers: Vec<(String, String)>,
    length: Length,
    /// HTTP/1.0, or older.
    is_old: bool,
    /// A line of the head ends in LF alone, so a proxy may have seen the request end elsewhere.
    has_bare_lf: bool,
}

/// How long a body is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Length {
    Bytes(u64),
    /// Each chunk tells.
    Chunks,
}

impl Request {
    /// `None` at the end of the connection; or what to answer to something that is no request.
    pub(super) fn read(
        input: &mut Input<'_>,
        peer: IpAddr,
    ) -> io::Result<Option<Result<Self, Response>>> {
        let until = input.until();
        loop {
            let mut headers = [EMPTY_HEADER; MAX_HEADERS];
            let mut parsed = httparse::Request::new(&mut headers);
            let why = match parsed.parse(&input.bytes) {
                Ok(Status::Complete(len)) => {
                    let request = Self::of(&parsed, peer).map(|request| Self {
                        certificates: input
                            .seat
                            .by_tls
                            .get()
                            .map_or(Vec::new(), Stream::certificates),
                        has_bare_lf: has_bare_lf(&input.bytes[..len]),
                        ..request
                    });
                    input.bytes.drain(..len);
                    return Ok(Some(request.map_err(|why| Response::refusal(400, why))));
                }
                Ok(Status::Partial) if input.bytes.len() < MAX_HEAD => {
                    if !input.fill(until)? {
                        return Ok(None);
                    }
                    continue;
                }
                Ok(Status::Partial) | Err(httparse::Error::TooManyHeaders) => {
                    let why = format!("more than {MAX_HEAD} bytes or {MAX_HEADERS} headers");
                    return Ok(Some(Err(Response::refusal(431, why))));
                }
                Err(e) => format!("this is no HTTP request: {e}"),
            };
            return Ok(Some(Err(Response::refusal(400, why))));
        }
    }

    fn of(parsed: &httparse::Request<'_, '_>, peer: IpAddr) -> Result<Self, String> {
        let target = parsed.path.unwrap_or_default();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        // A proxy is asked with the host in front.
        let path = match path.split_once("://") {
            Some((scheme, rest)) if !scheme.contains('/') => {
                rest.find('/').map_or("/", |slash| &rest[slash..])
            }
            _ => path,
        };
        let mut parameters = BTreeMap::new();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let decoded = |text: &str| decode(&text.replace('+', " "));
            parameters.entry(decoded(name)?).or_insert(decoded(value)?);
        }
        let text = |bytes| String::from_utf8_lossy(bytes).trim_matches([' ', '\t']).to_owned();
        let headers = parsed.headers.iter().map(|h| (h.name.to_owned(), text(h.value)));
        let mut request = Self {
            method: parsed.method.unwrap_or_default().to_owned(),
            path: decode(path)?,
            parameters,
            peer,
            certificates: Vec::new(),
            headers: headers.collect(),
            length: Length::Bytes(0),
            is_old: parsed.version == Some(0),
            has_bare_lf: false,
        };
        request.length = request.body_length()?;
        Ok(request)
    }

    fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let named = self.headers.iter().filter(move |(n, _)| n.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value.as_str())
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(n, _)| n.eq_ignore_ascii_case(name)).map(|(_, v)| v.as_str())
    }

    /// Two readers that take different lengths for the right one read different requests.
    fn body_length(&self) -> Result<Length, String> {
        let mut lengths = self.all("Content-Length");
        let length = lengths.next();
        if lengths.next().is_some() {
            return Err("there is more than one Content-Length".to_owned());
        }
        if self.all("Transfer-Encoding").count() > usize::from(!self.is_old) {
            return Err("Transfer-Encoding is allowed once, and only with HTTP/1.1".to_owned());
        }
        match (self.header("Transfer-Encoding"), length) {
            (None, None) => Ok(Length::Bytes(0)),
            (None, Some(length)) if length.bytes().all(|b| b.is_ascii_digit()) => {
                let number = length.parse().map(Length::Bytes);
                number.map_err(|_| format!("Content-Length: {length} is no length"))
            }
            (Some(coding), None) if coding.eq_ignore_ascii_case("chunked") => Ok(Length::Chunks),
            (coding, length) => Err(format!(
                "Transfer-Encoding: {}, Content-Length: {}: a body has to be plain and of a known \
                 length, or chunked",
                coding.unwrap_or("none"),
                length.unwrap_or("none")
            )),
        }
    }

    pub(super) fn wants_to_stay(&self) -> bool {
        let mut words = self.all("Connection").flat_map(|value| value.split(','));
        !self.is_old
            && !self.has_bare_lf
            && !words.any(|word| word.trim().eq_ignore_ascii_case("close"))
    }

    pub(super) fn body<'a, 'b>(&self, input: &'a mut Input<'b>) -> Body<'a, 'b> {
        let waits = self.header("Expect").is_some_and(|e| e.eq_ignore_ascii_case("100-continue"));
        let (left, chunked) = match self.length {
            Length::Bytes(n) => (n, false),
            Length::Chunks => (0, true),
        };
        let is_awaited = waits && (left > 0 || chunked);
        Body { input, left, chunked, begun: false, is_malformed: false, is_awaited }
    }
}

/// What comes behind the head of a request.
pub struct Body<'a, 'b> {
    input: &'a mut Input<'b>,
    /// Bytes to come, of this chunk if there are chunks.
    left: u64,
    /// More chunks are to come.
    chunked: bool,
    begun: bool,
    /// The framing was invalid, so there is no way to find the end.
    is_malformed: bool,
    /// The peer sends it only when it is told that somebody wants it.
    is_awaited: bool,
}

impl Body<'_, '_> {
    /// Whether what nobody has read can be skipped, so that another request may follow.
    pub(super) fn may_skip(&self) -> bool {
        !self.is_awaited && !self.chunked && self.left <= MAX_SKIPPED
    }

    /// Reads what nobody has read, up to a limit.
    pub(super) fn skip(&mut self) -> io::Result<()> {
        if self.is_awaited || self.is_malformed {
            return Ok(());
        }
        io::copy(&mut self.take(MAX_SKIPPED), &mut io::sink()).map(drop)
    }

    /// Reads the line before a chunk; those behind the last one, too.
    fn next_chunk(&mut self) -> io::Result<()> {
        let until = self.input.until();
        if std::mem::replace(&mut self.begun, true) && self.line(until)? != b"\r\n" {
            return Err(bad_chunk("a chunk is longer than its size"));
        }
        let line = self.line(until)?;
        self.left = match httparse::parse_chunk_size(&line) {
            // The parser reads a missing size as 0.
            Ok(Status::Complete((_, size))) if line[0].is_ascii_hexdigit() => size,
            _ => return Err(bad_chunk("invalid chunk size")),
        };
        if self.left == 0 {
            self.skip_trailers(until)?;
            self.chunked = false;
        }
        Ok(())
    }

    fn skip_trailers(&mut self, until: Instant) -> io::Result<()> {
        for _ in 0..=MAX_HEADERS {
            let line = self.line(until)?;
            if line == b"\r\n" {
                return Ok(());
            }
            if httparse::parse_headers(&line, &mut [EMPTY_HEADER; 1]).is_err() {
                return Err(bad_chunk("invalid trailer"));
            }
        }
        Err(bad_chunk("too many trailers"))
    }

    /// A line with its end, which must be the only CR and LF in it.
    fn line(&mut self, until: Instant) -> io::Result<Vec<u8>> {
        loop {
            let bytes = &mut self.input.bytes;
            if let Some(end) = bytes.iter().position(|b| *b == b'\n') {
                if bytes[..end].iter().position(|b| *b == b'\r').is_none_or(|cr| cr + 1 != end) {
                    return Err(bad_chunk("a line does not end in CRLF"));
                }
                return Ok(bytes.drain(..=end).collect());
            }
            if bytes.len() > MAX_HEAD || !self.input.fill(until)? {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "no end of a line"));
            }
        }
    }
}

impl Read for Body<'_, '_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if std::mem::take(&mut self.is_awaited) {
            let mut seat = self.input.seat;
            seat.write_all(b"HTTP/1.1 100 Continue\r\n\r\n")?;
        }
        if self.left == 0 && self.chunked {
            self.next_chunk().inspect_err(|_| self.is_malformed = true)?;
        }
        let len = into.len().min(usize::try_from(self.left).unwrap_or(usize::MAX));
        if len == 0 {
            return Ok(0);
        }
        let waiting = &mut self.input.bytes;
        let n = if waiting.is_empty() {
            self.input.seat.stream.set_read_timeout(self.input.patience)?;
            let mut seat = self.input.seat;
            seat.read(&mut into[..len])?
        } else {
            let n = len.min(waiting.len());
            into[..n].copy_from_slice(&waiting[..n]);
            waiting.drain(..n);
            n
        };
        self.left -= n as u64;
        if n > 0 { Ok(n) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}

fn has_bare_lf(head: &[u8]) -> bool {
    head.split_inclusive(|byte| *byte == b'\n').any(|line| !line.ends_with(b"\r\n"))
}

fn bad_chunk(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("Malformed chunked body: {why}"))
}

/// Undoes percent-encoding.
fn decode(text: &str) -> Result<String, String> {
    let wrong = || format!("{text:?} has a % that stands for nothing");
    let mut decoded = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        decoded.push(match byte {
            b'%' => {
                let digits = [bytes.next().ok_or_else(wrong)?, bytes.next().ok_or_else(wrong)?];
                let value = |digit: u8| (digit as char).to_digit(16).ok_or_else(wrong);
                (value(digits[0])? * 16 + value(digits[1])?) as u8
            }
            byte => byte,
        });
    }
    String::from_utf8(decoded).map_err(|_| wrong())
}
