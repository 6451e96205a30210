//! Fetches CRLs and OCSP responses from `http:` and `file:` URLs. Sizes and socket waits are
//! limited; DNS lookups rely on the resolver's timeout. Java: `URICertStore`, `OCSP`.

use std::ffi::OsString;
use std::fs;
use std::io::{self, Read};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::unix::ffi::OsStringExt;
use std::time::{Duration, SystemTime};

use crate::base::{http, percent};

/// Limits each connection attempt, read and write.
const IO_TIMEOUT: Duration = Duration::from_secs(5);
/// The largest CRLs of public CAs are about 20 MB.
const MAX_BYTES: usize = 64 << 20;

/// The body of a response, or the contents of a file.
#[derive(Debug)]
pub struct Document {
    pub bytes: Vec<u8>,
    /// The `Last-Modified` header, or the file's modification time. Opaque to the caller.
    pub modified: Option<String>,
}

/// Returns `None` if the document is unchanged since `modified`.
pub fn get(url: &str, modified: Option<&str>) -> io::Result<Option<Document>> {
    if let Some(path) = url.strip_prefix("file:") {
        return read(path, modified);
    }
    let condition = modified.map(|since| format!("If-Modified-Since: {since}\r\n"));
    exchange(url, "GET", &condition.unwrap_or_default(), b"")
}

/// Returns the body of the response.
pub fn post(url: &str, content_type: &str, request: &[u8]) -> io::Result<Vec<u8>> {
    let headers = format!("Content-Type: {content_type}\r\nContent-Length: {}\r\n", request.len());
    Ok(exchange(url, "POST", &headers, request)?.map_or_else(Vec::new, |document| document.bytes))
}

/// `path` may start with `//` or `//localhost`.
fn read(path: &str, modified: Option<&str>) -> io::Result<Option<Document>> {
    let path = path.strip_prefix("//").map_or(path, |path| path.trim_start_matches("localhost"));
    let path = OsString::from_vec(percent::decode(path));
    let meta = fs::metadata(&path)?;
    // Reading a device or a FIFO could block forever.
    if !meta.is_file() || meta.len() > MAX_BYTES as u64 {
        return Err(io::Error::other("not a regular file, or too large"));
    }
    let since = meta.modified()?.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let since = format!("{since:?}");
    if modified == Some(&since) {
        return Ok(None);
    }
    Ok(Some(Document { bytes: fs::read(&path)?, modified: Some(since) }))
}

fn exchange(url: &str, method: &str, headers: &str, body: &[u8]) -> io::Result<Option<Document>> {
    let (host, path) = split(url)
        .ok_or_else(|| io::Error::other("unsupported URL; only http: and file: are supported"))?;
    let socket = connect(host)?;
    // HTTP/1.0 rules out a chunked response.
    let head = format!("{method} {path} HTTP/1.0\r\nHost: {host}\r\n{headers}\r\n");
    socket.set_write_timeout(Some(IO_TIMEOUT))?;
    socket.set_read_timeout(Some(IO_TIMEOUT))?;
    let mut response = http::exchange(socket, &[head.as_bytes(), body].concat(), IO_TIMEOUT)?;
    match response.status {
        200 => {}
        304 => return Ok(None),
        status => return Err(io::Error::other(format!("HTTP status {status}"))),
    }
    let mut bytes = Vec::new();
    if response.by_ref().take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes)? > MAX_BYTES {
        return Err(io::Error::other("HTTP response too large"));
    }
    Ok(Some(Document { bytes, modified: response.header("Last-Modified").map(str::to_owned) }))
}

/// Splits an `http:` URL into host with port, and a path that starts with a slash.
fn split(url: &str) -> Option<(&str, String)> {
    let scheme = url.get(..7).filter(|scheme| scheme.eq_ignore_ascii_case("http://"))?;
    let rest = &url[scheme.len()..];
    let (host, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    // Whitespace and control characters would allow header injection.
    let is_safe = !host.is_empty() && url.bytes().all(|byte| byte.is_ascii_graphic());
    is_safe.then(|| (host, format!("/{}", path.trim_start_matches('/'))))
}

fn connect(host: &str) -> io::Result<TcpStream> {
    let has_port = host.rsplit_once(':').is_some_and(|(_, port)| !port.contains(']'));
    let host = if has_port { host.to_owned() } else { format!("{host}:80") };
    let mut result = Err(io::ErrorKind::NotFound.into());
    for address in host.to_socket_addrs()? {
        result = TcpStream::connect_timeout(&address, IO_TIMEOUT);
        if result.is_ok() {
            break;
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    #[test]
    fn urls_cannot_inject_headers() {
        assert_eq!(split("http://a.test:81/b?c"), Some(("a.test:81", "/b?c".into())));
        for url in ["http://a.test/b\r\nX: y", "http://a.test/b c", "http:///b", "ldap://a.test/"] {
            assert_eq!(split(url), None, "{url:?}");
        }
    }

    #[test]
    fn responses_are_parsed() {
        let long = format!("HTTP/1.1 200 OK\r\nX: {}\r\n\r\nlong", "x".repeat(40_000));
        for (response, expected) in [
            ("HTTP/1.0 200 OK\r\n\r\nall", Ok(Some("all"))),
            (
                "HTTP/1.1 200 OK\r\nlast-modified: now\r\ncontent-length: 3\r\n\r\nall",
                Ok(Some("all")),
            ),
            (&long, Ok(Some("long"))),
            ("HTTP/1.1 304 Not Modified\r\n\r\n", Ok(None)),
            (
                "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nall",
                Err("the connection closed 1 bytes before the end"),
            ),
            ("HTTP/1.1 404 Not Found\r\n\r\nno", Err("HTTP status 404")),
            ("220 mail.example", Err("the response is not HTTP")),
            ("", Err("closed without a response")),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let url = format!("HTTP://{}?a=b", listener.local_addr().unwrap());
            thread::scope(|scope| {
                let client = scope.spawn(|| get(&url, Some("then")));
                let (mut socket, _) = listener.accept().unwrap();
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    let mut byte = [0];
                    socket.read_exact(&mut byte).unwrap();
                    request.extend(byte);
                }
                let request = String::from_utf8(request).unwrap();
                assert!(request.starts_with("GET /?a=b HTTP/1.0\r\nHost: 127.0.0.1:"), "{request}");
                assert!(request.contains("\r\nIf-Modified-Since: then\r\n"), "{request}");
                socket.write_all(response.as_bytes()).unwrap();
                drop(socket);
                let found = client.join().unwrap().map_err(|e| e.to_string());
                let found = found.map(|found| found.map(|document| document.bytes));
                let expected = expected.map(|text| text.map(|text| text.as_bytes().to_vec()));
                assert_eq!(found, expected.map_err(str::to_owned), "{response}");
            });
        }
    }

    #[test]
    fn urls_are_split() {
        for (url, expected) in [
            ("http://ca.example", Some(("ca.example", "/"))),
            ("http://ca.example:81/a?b", Some(("ca.example:81", "/a?b"))),
            ("http://[::1]/", Some(("[::1]", "/"))),
            ("http:///list", None),
            ("ldap://ca.example/cn=list", None),
            ("https://ca.example/list", None),
            ("", None),
        ] {
            assert_eq!(split(url), expected.map(|(host, path)| (host, path.into())), "{url}");
        }
    }
}
