//! An HTTP response and its serialization.

use std::fs::File;
use std::io::{self, Read, Write};

use super::connection::HttpConnection;
use crate::base::background;
use crate::base::listing::Listing;

/// The buffer size for sending a file.
const CHUNK: usize = 64 << 10;

/// Sent with every response over TLS, as Java does.
const HSTS: &str = "Strict-Transport-Security: max-age=86400; includeSubDomains\r\n";

/// `Content-Type` and `Content-Length` are added to `headers` when the response is written.
#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub content_type: &'static str,
    pub headers: Vec<(&'static str, String)>,
    pub content: Content,
}

#[derive(Debug)]
pub enum Content {
    Text(String),
    Listing(Listing),
    /// A file and the number of bytes to send from it.
    File(File, u64),
}

impl Response {
    /// The response to OPTIONS, which HAProxy's health check sends by default.
    pub fn options() -> Self {
        let mut response = Self::text(200, "text/plain;charset=utf-8", "");
        response.headers.push(("Allow", "GET, HEAD, POST, OPTIONS".to_owned()));
        response
    }

    pub fn text(status: u16, content_type: &'static str, text: impl Into<String>) -> Self {
        Self { status, content_type, headers: Vec::new(), content: Content::Text(text.into()) }
    }

    /// An error response with a one-line plain text body.
    pub fn error(status: u16, message: impl Into<String>) -> Self {
        Self::text(status, "text/plain;charset=utf-8", message.into() + "\n")
    }

    /// Sends the response, with `Connection: close` unless `keep_alive` is set.
    pub(super) fn write(
        self,
        mut connection: &HttpConnection,
        head_only: bool,
        keep_alive: bool,
    ) -> io::Result<()> {
        let len = match &self.content {
            Content::Text(text) => text.len() as u64,
            Content::Listing(listing) => listing.text_len() as u64,
            Content::File(_, len) => *len,
        };
        let mut head = format!(
            "HTTP/1.1 {} {}\r\nContent-Type: {}\r\nContent-Length: {len}\r\n",
            self.status,
            reason(self.status),
            self.content_type
        );
        for (name, value) in &self.headers {
            head += &format!("{name}: {value}\r\n");
        }
        if connection.tls_stream.get().is_some() {
            head += HSTS;
        }
        head += if keep_alive { "\r\n" } else { "Connection: close\r\n\r\n" };
        match self.content {
            _ if head_only => connection.write_all(head.as_bytes()),
            // A single write, so that a small response fits in one packet.
            Content::Text(text) => connection.write_all((head + &text).as_bytes()),
            Content::Listing(listing) => Listing::from(head).then(listing).try_for_each(|chunk| {
                background::yield_cpu();
                connection.write_all(chunk.as_bytes())
            }),
            Content::File(file, len) => {
                connection.write_all(head.as_bytes())?;
                let (mut rest, mut chunk) = (file.take(len), vec![0; CHUNK]);
                loop {
                    match rest.read(&mut chunk)? {
                        0 if rest.limit() > 0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                        0 => return Ok(()),
                        n => connection.write_all(&chunk[..n])?,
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
