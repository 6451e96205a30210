//! Parses the request head within size limits, and streams the body on demand.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use httparse::{EMPTY_HEADER, Status};

use super::connection::HttpConnection;
use super::response::Response;
use super::tunnel::TunnelSlot;
use crate::base::percent;
use crate::tls;
use crate::transport::client_certificate;
use crate::transport::stream::Stream;

/// Limits on the size of the request head and on its number of headers.
const MAX_HEAD: usize = 8 << 10;
const MAX_HEADERS: usize = 100;

/// How much of an unread body is discarded to keep the connection alive.
const MAX_SKIPPED: u64 = 1 << 20;

/// A connection with the bytes that were received but not yet consumed.
pub(super) struct Input<'a> {
    connection: &'a HttpConnection,
    timeout: Duration,
    bytes: Vec<u8>,
}

impl<'a> Input<'a> {
    pub fn new(connection: &'a HttpConnection, timeout: Duration) -> Self {
        Self { connection, timeout, bytes: Vec::new() }
    }

    /// Reads more bytes before the deadline. Returns `false` at the end of the stream.
    fn fill(&mut self, deadline: Instant) -> io::Result<bool> {
        let remaining = deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.connection.stream.set_read_timeout(remaining)?;
        let (mut connection, mut buffer) = (self.connection, [0; 4096]);
        let n = connection.read(&mut buffer)?;
        self.bytes.extend_from_slice(&buffer[..n]);
        Ok(n > 0)
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }
}

/// A request without its body.
#[derive(Debug, Clone)]
pub struct Request {
    pub method: String,
    /// Percent-decoded.
    pub path: String,
    /// The query parameters. If a name is repeated, the first value wins.
    pub parameters: BTreeMap<String, String>,
    /// The socket's remote address, regardless of `X-Forwarded-For`.
    pub peer: IpAddr,
    /// The address of this host at which the request arrived.
    pub local: Option<IpAddr>,
    /// The chain that the client presented in the TLS handshake.
    pub certificates: Vec<Vec<u8>>,
    pub is_tls: bool,
    pub(super) client_trust: Option<Arc<tls::Server>>,
    /// Every query parameter, in order.
    query: Vec<(String, String)>,
    headers: Vec<(String, String)>,
    length: Length,
    /// HTTP/1.0 has neither keep-alive nor chunked bodies here.
    is_http_1_0: bool,
    /// A line of the head ends in LF alone, so a proxy may have seen the request end elsewhere.
    has_bare_lf: bool,
}

/// How the body is framed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Length {
    Bytes(u64),
    /// `Transfer-Encoding: chunked`.
    Chunked,
}

impl Request {
    /// Returns `None` at the end of the stream, and the error response for a malformed request.
    pub(super) fn read(
        input: &mut Input<'_>,
        peer: IpAddr,
    ) -> io::Result<Option<Result<Self, Response>>> {
        let deadline = input.deadline();
        loop {
            let mut headers = [EMPTY_HEADER; MAX_HEADERS];
            let mut parsed = httparse::Request::new(&mut headers);
            let reason = match parsed.parse(&input.bytes) {
                Ok(Status::Complete(len)) => {
                    let tls_stream = input.connection.tls_stream.get();
                    let request = Self::from_head(&parsed, peer).map(|request| Self {
                        certificates: tls_stream.map_or(Vec::new(), Stream::certificates),
                        is_tls: tls_stream.is_some(),
                        has_bare_lf: has_bare_lf(&input.bytes[..len]),
                        ..request
                    });
                    input.bytes.drain(..len);
                    return Ok(Some(request.map_err(|reason| Response::error(400, reason))));
                }
                Ok(Status::Partial) if input.bytes.len() < MAX_HEAD => {
                    if !input.fill(deadline)? {
                        return Ok(None);
                    }
                    continue;
                }
                Ok(Status::Partial) | Err(httparse::Error::TooManyHeaders) => {
                    let reason = format!(
                        "Request head too large: over {MAX_HEAD} bytes or {MAX_HEADERS} headers"
                    );
                    return Ok(Some(Err(Response::error(431, reason))));
                }
                Err(e) => format!("Malformed HTTP request: {e}"),
            };
            return Ok(Some(Err(Response::error(400, reason))));
        }
    }

    fn from_head(parsed: &httparse::Request<'_, '_>, peer: IpAddr) -> Result<Self, String> {
        let target = parsed.path.unwrap_or_default();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        // The absolute form, as sent to proxies, starts with the scheme and host.
        let path = match path.split_once("://") {
            Some((scheme, rest)) if !scheme.contains('/') => {
                rest.find('/').map_or("/", |slash| &rest[slash..])
            }
            _ => path,
        };
        let mut parameters = BTreeMap::new();
        let mut pairs = Vec::new();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let decoded = |text: &str| decode(&text.replace('+', " "));
            let name = decoded(name)?;
            let value = decoded(value)?;
            parameters.entry(name.clone()).or_insert(value.clone());
            pairs.push((name, value));
        }
        let text = |bytes| String::from_utf8_lossy(bytes).trim_matches([' ', '\t']).to_owned();
        let headers = parsed.headers.iter().map(|h| (h.name.to_owned(), text(h.value)));
        let mut request = Self {
            method: parsed.method.unwrap_or_default().to_owned(),
            path: decode(path)?,
            parameters,
            peer,
            local: None,
            certificates: Vec::new(),
            is_tls: false,
            client_trust: None,
            query: pairs,
            headers: headers.collect(),
            length: Length::Bytes(0),
            is_http_1_0: parsed.version == Some(0),
            has_bare_lf: false,
        };
        request.length = request.body_length()?;
        Ok(request)
    }

    /// The subject of the client's certificate, if the client port would accept it. This may block.
    pub(crate) fn trusted_subject(&self) -> Option<String> {
        let Self { certificates, peer, .. } = self;
        let trust = self.client_trust.as_ref().filter(|_| !certificates.is_empty())?;
        client_certificate::subject(trust, certificates, *peer)
            .inspect_err(|e| log::info!("Failed to trust certificate from {peer}: {e}"))
            .ok()
    }

    /// All values of a query parameter that may be repeated.
    pub(crate) fn parameter_values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.query.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn header_values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let named = self.headers.iter().filter(move |(n, _)| n.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value.as_str())
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(n, _)| n.eq_ignore_ascii_case(name)).map(|(_, v)| v.as_str())
    }

    /// Rejects ambiguous framing, which would allow request smuggling through a proxy.
    fn body_length(&self) -> Result<Length, String> {
        let mut lengths = self.header_values("Content-Length");
        let length = lengths.next();
        if lengths.next().is_some() {
            return Err("Invalid Content-Length: the header is repeated".to_owned());
        }
        if self.header_values("Transfer-Encoding").count() > usize::from(!self.is_http_1_0) {
            return Err("Invalid Transfer-Encoding: allowed once, and only in HTTP/1.1".to_owned());
        }
        match (self.header("Transfer-Encoding"), length) {
            (None, None) => Ok(Length::Bytes(0)),
            (None, Some(length)) if length.bytes().all(|b| b.is_ascii_digit()) => {
                let number = length.parse().map(Length::Bytes);
                number.map_err(|_| format!("Invalid Content-Length: {length}"))
            }
            (Some(coding), None) if coding.eq_ignore_ascii_case("chunked") => Ok(Length::Chunked),
            (coding, length) => Err(format!(
                "Invalid body framing: Transfer-Encoding: {}, Content-Length: {}. Send either a \
                 numeric Content-Length or a chunked body",
                coding.unwrap_or("none"),
                length.unwrap_or("none")
            )),
        }
    }

    pub(super) fn wants_keep_alive(&self) -> bool {
        let mut tokens = self.header_values("Connection").flat_map(|value| value.split(','));
        !self.is_http_1_0
            && !self.has_bare_lf
            && !tokens.any(|token| token.trim().eq_ignore_ascii_case("close"))
    }

    pub(super) fn body<'a, 'b>(&self, input: &'a mut Input<'b>) -> Body<'a, 'b> {
        let has_expect =
            self.header("Expect").is_some_and(|e| e.eq_ignore_ascii_case("100-continue"));
        let (remaining, chunked) = match self.length {
            Length::Bytes(n) => (n, false),
            Length::Chunked => (0, true),
        };
        let expects_continue = has_expect && (remaining > 0 || chunked);
        Body {
            input,
            remaining,
            chunked,
            has_read_chunk: false,
            tunnel: None,
            is_malformed: false,
            expects_continue,
        }
    }
}

/// The body of a request, read from the connection on demand.
pub struct Body<'a, 'b> {
    input: &'a mut Input<'b>,
    /// Bytes remaining in the body, or in the current chunk.
    remaining: u64,
    /// More chunks follow.
    chunked: bool,
    has_read_chunk: bool,
    /// The framing was invalid, so there is no way to find the end.
    is_malformed: bool,
    /// The client waits for `100 Continue` before it sends the body.
    expects_continue: bool,
    /// If the handler sets this, the connection is joined to it after the response.
    pub(in crate::admin) tunnel: Option<(Stream, TunnelSlot)>,
}

impl Body<'_, '_> {
    /// Whether the unread rest can be discarded, so that another request may follow.
    pub(super) fn may_skip(&self) -> bool {
        !self.expects_continue && !self.chunked && self.remaining <= MAX_SKIPPED
    }

    /// Discards the unread rest, up to [`MAX_SKIPPED`] bytes.
    pub(super) fn skip(&mut self) -> io::Result<()> {
        if self.expects_continue || self.is_malformed {
            return Ok(());
        }
        io::copy(&mut self.take(MAX_SKIPPED), &mut io::sink()).map(drop)
    }

    /// Reads the size line of the next chunk, and the trailers after the last chunk.
    fn next_chunk(&mut self) -> io::Result<()> {
        let deadline = self.input.deadline();
        if std::mem::replace(&mut self.has_read_chunk, true) && self.line(deadline)? != b"\r\n" {
            return Err(bad_chunk("a chunk is longer than its size"));
        }
        let line = self.line(deadline)?;
        self.remaining = match httparse::parse_chunk_size(&line) {
            // The parser reads a missing size as 0.
            Ok(Status::Complete((_, size))) if line[0].is_ascii_hexdigit() => size,
            _ => return Err(bad_chunk("invalid chunk size")),
        };
        if self.remaining == 0 {
            self.skip_trailers(deadline)?;
            self.chunked = false;
        }
        Ok(())
    }

    fn skip_trailers(&mut self, deadline: Instant) -> io::Result<()> {
        for _ in 0..=MAX_HEADERS {
            let line = self.line(deadline)?;
            if line == b"\r\n" {
                return Ok(());
            }
            if httparse::parse_headers(&line, &mut [EMPTY_HEADER; 1]).is_err() {
                return Err(bad_chunk("invalid trailer"));
            }
        }
        Err(bad_chunk("too many trailers"))
    }

    /// Reads a line including its CRLF, which must be the only CR and LF in it.
    fn line(&mut self, deadline: Instant) -> io::Result<Vec<u8>> {
        loop {
            let bytes = &mut self.input.bytes;
            if let Some(end) = bytes.iter().position(|b| *b == b'\n') {
                if bytes[..end].iter().position(|b| *b == b'\r').is_none_or(|cr| cr + 1 != end) {
                    return Err(bad_chunk("a line does not end in CRLF"));
                }
                return Ok(bytes.drain(..=end).collect());
            }
            if bytes.len() > MAX_HEAD || !self.input.fill(deadline)? {
                return Err(bad_chunk("a line is too long or unterminated"));
            }
        }
    }
}

impl Read for Body<'_, '_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if std::mem::take(&mut self.expects_continue) {
            let mut connection = self.input.connection;
            connection.write_all(b"HTTP/1.1 100 Continue\r\n\r\n")?;
        }
        if self.remaining == 0 && self.chunked {
            self.next_chunk().inspect_err(|_| self.is_malformed = true)?;
        }
        let len = into.len().min(usize::try_from(self.remaining).unwrap_or(usize::MAX));
        if len == 0 {
            return Ok(0);
        }
        let buffered = &mut self.input.bytes;
        let n = if buffered.is_empty() {
            self.input.connection.stream.set_read_timeout(self.input.timeout)?;
            let mut connection = self.input.connection;
            connection.read(&mut into[..len])?
        } else {
            let n = len.min(buffered.len());
            into[..n].copy_from_slice(&buffered[..n]);
            buffered.drain(..n);
            n
        };
        self.remaining -= n as u64;
        if n > 0 { Ok(n) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}

fn has_bare_lf(head: &[u8]) -> bool {
    head.split_inclusive(|byte| *byte == b'\n').any(|line| !line.ends_with(b"\r\n"))
}

fn bad_chunk(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("Malformed chunked body: {reason}"))
}

/// Undoes percent-encoding.
fn decode(text: &str) -> Result<String, String> {
    let decoded = String::from_utf8(percent::decode(text)).ok();
    let valid = decoded.filter(|_| percent::is_well_formed(text));
    valid.ok_or_else(|| format!("Invalid percent-encoding in {text:?}"))
}
