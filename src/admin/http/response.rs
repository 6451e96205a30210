//! An answer, and how it is written.

use std::fs::File;
use std::io::{self, Read, Write};

use super::Seat;

/// Bytes of a file that are read at a time.
const CHUNK: usize = 64 << 10;

/// Sent with every response over TLS, as Java does.
const HSTS: &str = "Strict-Transport-Security: max-age=86400; includeSubDomains\r\n";

/// What a request is answered with.
#[derive(Debug)]
pub struct Response {
    pub status: u16,
    /// Its media type.
    pub kind: &'static str,
    pub headers: Vec<(&'static str, String)>,
    pub content: Content,
}

#[derive(Debug)]
pub enum Content {
    Text(String),
    /// So many bytes of it.
    File(File, u64),
}

impl Response {
    pub fn text(status: u16, kind: &'static str, text: impl Into<String>) -> Self {
        Self { status, kind, headers: Vec::new(), content: Content::Text(text.into()) }
    }

    /// Says in a sentence why there is no better answer.
    pub fn refusal(status: u16, why: impl Into<String>) -> Self {
        Self::text(status, "text/plain;charset=utf-8", why.into() + "\n")
    }

    /// `stays`: whether the connection does.
    pub(super) fn write(self, mut seat: &Seat, head_only: bool, stays: bool) -> io::Result<()> {
        let len = match &self.content {
            Content::Text(text) => text.len() as u64,
            Content::File(_, len) => *len,
        };
        let mut head = format!(
            "HTTP/1.1 {} {}\r\nContent-Type: {}\r\nContent-Length: {len}\r\n",
            self.status,
            reason(self.status),
            self.kind
        );
        for (name, value) in &self.headers {
            head += &format!("{name}: {value}\r\n");
        }
        if seat.by_tls.get().is_some() {
            head += HSTS;
        }
        head += if stays { "\r\n" } else { "Connection: close\r\n\r\n" };
        match self.content {
            _ if head_only => seat.write_all(head.as_bytes()),
            // One packet, mostly.
            Content::Text(text) => seat.write_all((head + &text).as_bytes()),
            Content::File(file, len) => {
                seat.write_all(head.as_bytes())?;
                let (mut rest, mut chunk) = (file.take(len), vec![0; CHUNK]);
                loop {
                    match rest.read(&mut chunk)? {
                        0 if rest.limit() > 0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                        0 => return Ok(()),
                        n => seat.write_all(&chunk[..n])?,
                    }
                }
            }
        }
    }
}

fn reason(status: u16) -> &'static str {
    match status {
        200 => "OK",
        400 => "Bad Request",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "Not Found",
        405 => "Method Not Allowed",
        429 => "Too Many Requests",
        431 => "Request Header Fields Too Large",
        503 => "Service Unavailable",
        _ => "Server Error",
    }
}
