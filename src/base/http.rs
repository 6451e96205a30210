//! One HTTP exchange with a streamed response. Requests use HTTP/1.0, which rules out a chunked
//! response. Redirects are not followed, since they would carry credentials elsewhere.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::time::{Duration, Instant};

const MAX_HEAD_BYTES: u64 = 64 << 10;
const MAX_HEADERS: usize = 100;
const TIMEOUTS_PER_RESPONSE: u32 = 10;

/// A response whose body is read on demand. Reading fails if the body is shorter than its
/// `Content-Length`.
pub struct Response<S> {
    pub status: u16,
    headers: Vec<(String, String)>,
    input: BufReader<Input<S>>,
    /// `None` if the body ends with the connection.
    remaining: Option<u64>,
}

struct Input<S> {
    stream: S,
    timeout: Duration,
    /// How much longer reads may wait in total, so that a trickle of bytes cannot hang a command.
    time_left: Duration,
}

impl<S> Read for Input<S>
where
    for<'a> &'a S: Read,
{
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.time_left.is_zero() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let started = Instant::now();
        let read = (&self.stream).read(buffer);
        // A read takes longer than the timeout only if the process was suspended.
        self.time_left = self.time_left.saturating_sub(started.elapsed().min(self.timeout));
        read.map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => io::ErrorKind::TimedOut.into(),
            _ => error,
        })
    }
}

/// Sends a complete request and reads the head of the response. `timeout` is that of the stream.
pub fn exchange<S>(stream: S, request: &[u8], timeout: Duration) -> io::Result<Response<S>>
where
    for<'a> &'a S: Read + Write,
{
    (&stream).write_all(request)?;
    let time_left = timeout.saturating_mul(TIMEOUTS_PER_RESPONSE);
    let mut input = BufReader::new(Input { stream, timeout, time_left });
    let mut head = Vec::new();
    loop {
        let limit = MAX_HEAD_BYTES - head.len() as u64;
        if input.by_ref().take(limit).read_until(b'\n', &mut head)? == 0 && head.is_empty() {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "closed without a response"));
        }
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut parsed = httparse::Response::new(&mut headers);
        match parsed.parse(&head) {
            Ok(httparse::Status::Complete(_)) => return Ok(Response::new(&parsed, input)),
            Ok(httparse::Status::Partial) if limit > 0 && !input.fill_buf()?.is_empty() => {}
            _ => {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "the response is not HTTP"));
            }
        }
    }
}

impl<S> Response<S> {
    fn new(head: &httparse::Response<'_, '_>, input: BufReader<Input<S>>) -> Self {
        let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
        let headers = head.headers.iter().map(|it| (it.name.to_owned(), text(it.value))).collect();
        let mut response = Self { status: head.code.unwrap_or(0), headers, input, remaining: None };
        response.remaining = response.header("Content-Length").and_then(|it| it.parse().ok());
        response
    }

    /// For a download, which may take any time as long as it makes progress.
    pub fn without_time_limit(mut self) -> Self {
        self.input.get_mut().time_left = Duration::MAX;
        self
    }

    /// Nothing is buffered after the body, since no server sends before its client.
    pub fn into_stream(self) -> S {
        self.input.into_inner().stream
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(n, _)| n.eq_ignore_ascii_case(name)).map(|(_, v)| v.as_str())
    }
}

impl<S> Read for Response<S>
where
    for<'a> &'a S: Read,
{
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(remaining) = self.remaining else { return self.input.read(buffer) };
        let count = self.input.by_ref().take(remaining).read(buffer)?;
        if count == 0 && remaining > 0 && !buffer.is_empty() {
            let message = format!("the connection closed {remaining} bytes before the end");
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, message));
        }
        self.remaining = Some(remaining - count as u64);
        Ok(count)
    }
}

#[cfg(feature = "internals")]
impl crate::base::fuzzing::Parsers {
    pub fn http_response(bytes: &[u8]) -> bool {
        let ((socket, _peer), mut body) = (crate::base::fuzzing::socket_with(bytes), Vec::new());
        let Ok(mut response) = exchange(socket, b"", Duration::MAX) else { return false };
        let expected = response.remaining;
        let read = response.read_to_end(&mut body);
        read.inspect(|n| assert!(expected.is_none_or(|length| length == *n as u64))).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Shutdown, TcpListener, TcpStream};

    use super::*;

    fn body_of(response: &[u8]) -> io::Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let client = TcpStream::connect(listener.local_addr()?)?;
        let (mut server, _) = listener.accept()?;
        server.write_all(response)?;
        server.shutdown(Shutdown::Write)?;
        io::read_to_string(exchange(client, b"GET / HTTP/1.0\r\n\r\n", Duration::MAX)?)
    }

    #[test]
    fn a_body_ends_at_its_length_or_with_the_connection() {
        assert_eq!(body_of(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nabc").unwrap(), "ab");
        assert_eq!(body_of(b"HTTP/1.1 200 OK\r\n\r\nabc").unwrap(), "abc");
    }

    #[test]
    fn a_truncated_or_foreign_response_is_an_error() {
        let short = b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nabc";
        for response in [&short[..], &short[..20], b"", b"\x15\x03\x03\0\x02\x02(", b"imok"] {
            assert!(body_of(response).is_err(), "{response:?}");
        }
    }
}
