//! Valid, malformed and slow requests over real sockets.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use super::*;

const LONG_TIMEOUT: Duration = Duration::from_secs(60);

/// Echoes the request. `/wait` blocks until it is released; `/refuse` does not read the body.
struct Echo {
    released: Mutex<std::sync::mpsc::Receiver<()>>,
}

impl Handler for Echo {
    fn handle(&self, request: &Request, body: &mut Body<'_, '_>) -> Response {
        if request.path == "/wait" {
            let _ = self.released.lock().unwrap().recv();
        }
        let mut text = String::new();
        if request.path != "/refuse"
            && let Err(e) = body.read_to_string(&mut text)
        {
            return Response::error(400, e.to_string());
        }
        let Request { method, path, parameters, .. } = request;
        Response::text(200, "text/plain", format!("{method} {path} {parameters:?} {text}"))
    }
}

struct TestServer {
    listener: TcpListener,
    server: Arc<HttpServer>,
    release: std::sync::mpsc::Sender<()>,
}

impl TestServer {
    fn open(timeout: Duration) -> Self {
        let (release, released) = std::sync::mpsc::channel();
        let handler = Box::new(Echo { released: Mutex::new(released) });
        let connections = Mutex::default();
        let server = Arc::new(HttpServer {
            handler,
            timeout,
            https: None,
            started: Instant::now(),
            connections,
        });
        Self { listener: TcpListener::bind("127.0.0.1:0").unwrap(), server, release }
    }

    fn connect(&self) -> TcpStream {
        let peer = TcpStream::connect(self.listener.local_addr().unwrap()).unwrap();
        peer.set_read_timeout(Some(LONG_TIMEOUT)).unwrap();
        let (socket, from) = self.listener.accept().unwrap();
        self.server.accept(socket, from.ip());
        peer
    }

    /// Sends the bytes and returns everything received until the connection closes.
    fn send(&self, bytes: &str) -> String {
        let mut peer = self.connect();
        peer.write_all(bytes.as_bytes()).unwrap();
        let mut response = String::new();
        peer.read_to_string(&mut response).unwrap();
        response
    }
}

#[test]
fn parses_valid_requests() {
    let port = TestServer::open(LONG_TIMEOUT);
    let table = [
        ("GET /a HTTP/1.0\r\n\r\n", "GET /a {} "),
        (
            "GET /a%20b/%C3%A9?x=1&x=2&y=%2B+z&n HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n",
            "GET /a b/é {\"n\": \"\", \"x\": \"1\", \"y\": \"+ z\"} ",
        ),
        ("GET http://h:80/a?b=c HTTP/1.0\r\n\r\n", "GET /a {\"b\": \"c\"} "),
        ("GET /a?b=http://h/c HTTP/1.0\r\n\r\n", "GET /a {\"b\": \"http://h/c\"} "),
        ("GET http://h?b=/c HTTP/1.0\r\n\r\n", "GET / {\"b\": \"/c\"} "),
        ("GET /a/http://h/c HTTP/1.0\r\n\r\n", "GET /a/http://h/c {} "),
        ("POST / HTTP/1.0\r\ncontent-length: 5\r\n\r\nhello", "POST / {} hello"),
        (
            "POST / HTTP/1.1\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n\
             3\r\nhel\r\n2;x=y\r\nlo\r\n0\r\nMore: less\r\n\r\n",
            "POST / {} hello",
        ),
    ];
    for (request, expected) in table {
        let response = port.send(request);
        let (head, text) = response.split_once("\r\n\r\n").unwrap();
        assert_eq!(text, expected);
        let length = format!("\r\nContent-Length: {}\r\n", expected.len());
        assert!(head.starts_with("HTTP/1.1 200 OK\r\n") && head.contains(&length), "{head}");
    }
}

#[test]
fn serves_pipelined_requests_in_order() {
    let port = TestServer::open(LONG_TIMEOUT);
    let response = port.send(
        "GET /1 HTTP/1.1\r\n\r\nHEAD /2 HTTP/1.1\r\n\r\n\
         POST /refuse HTTP/1.1\r\nContent-Length: 3\r\n\r\nabcGET /4 HTTP/1.0\r\n\r\n",
    );
    let found: Vec<&str> = response.matches("HTTP/1.1 200 OK").collect();
    assert_eq!(found.len(), 4, "{response}");
    assert!(response.contains("GET /1 {} HTTP/1.1") && !response.contains("HEAD /2"), "{response}");
    assert!(response.ends_with("GET /4 {} "), "{response}");
}

#[test]
fn sends_100_continue_only_if_the_body_is_read() {
    let port = TestServer::open(LONG_TIMEOUT);
    let send = |path| {
        let head = "HTTP/1.0\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\nhi";
        port.send(&format!("POST {path} {head}"))
    };
    assert!(send("/").starts_with("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\n"));
    assert!(send("/refuse").starts_with("HTTP/1.1 200 OK\r\n"));
}

#[test]
fn rejects_malformed_requests_and_closes_the_connection() {
    let port = TestServer::open(LONG_TIMEOUT);
    let long = format!("GET /{} HTTP/1.1\r\n", "a".repeat(9_000));
    let many = format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(101));
    let two_lengths = "POST / HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab";
    let length_and_chunked =
        "POST / HTTP/1.1\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n";
    for (bytes, status, part) in [
        ("ruok\r\n\r\n", 400, "Malformed HTTP request"),
        ("GET /%4 HTTP/1.1\r\n\r\n", 400, "%"),
        ("GET /%ff HTTP/1.1\r\n\r\n", 400, "%"),
        (two_lengths, 400, "Content-Length: the header is repeated"),
        (length_and_chunked, 400, "chunked"),
        ("POST / HTTP/1.1\r\nContent-Length: -1\r\n\r\n", 400, "Content-Length"),
        (&long, 431, "8192 bytes"),
        (&many, 431, "100 headers"),
    ] {
        let response = port.send(bytes);
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{bytes}: {response}");
        assert!(response.contains(part) && response.contains("Connection: close"), "{response}");
    }
}

#[test]
fn ambiguous_framing_is_rejected_and_no_request_follows_it() {
    const CHUNKED: &str = "1.1\r\nTransfer-Encoding: chunked\r\n";
    let port = TestServer::open(LONG_TIMEOUT);
    let trailers = format!("\r\n0\r\n{}\r\n", "a: b\r\n".repeat(101));
    for (head, rest) in [
        (CHUNKED, "Transfer-Encoding: identity\r\n\r\n0\r\n\r\n"),
        ("1.0\r\nTransfer-Encoding: chunked\r\n", "\r\n0\r\n\r\n"),
        ("1.1\r\nTransfer-Encoding: gzip, chunked\r\n", "\r\n0\r\n\r\n"),
        ("1.1\r\nTransfer-Encoding: \u{a0}chunked\r\n", "\r\n0\r\n\r\n"),
        ("1.1\r\nTransfer-Encoding : chunked\r\n", "\r\n0\r\n\r\n"),
        ("1.1\r\nTransfer-Encoding:\r\n chunked\r\n", "\r\n0\r\n\r\n"),
        ("1.1\r\nContent-Length: +1\r\n", "\r\na"),
        ("1.1\r\nContent-Length: 1, 1\r\n", "\r\na"),
        ("1.1\r\nContent-Length: 1\u{a0}\r\n", "\r\na"),
        (CHUNKED, "\r\n1\r\nabc\r\n0\r\n\r\n"),
        (CHUNKED, "\r\n1\r\na\n0\r\n\r\n"),
        (CHUNKED, "\r\n1;x\na\r\n0\r\n\r\n"),
        (CHUNKED, "\r\n\r\n\r\n"),
        (CHUNKED, "\r\n;x\r\n\r\n"),
        (CHUNKED, "\r\n10000000000000000\r\n\r\n"),
        (CHUNKED, "\r\n0\r\n\n"),
        (CHUNKED, "\r\n0\r\na: b\rc\r\n\r\n"),
        (CHUNKED, "\r\n0\r\n"),
        (CHUNKED, &trailers),
    ] {
        let response = port.send(&format!("POST / HTTP/{head}{rest}GET /next HTTP/1.0\r\n\r\n"));
        assert!(response.starts_with("HTTP/1.1 400 "), "{head}{rest}: {response}");
        assert!(!response.contains("/next"), "{head}{rest}: {response}");
    }
}

#[test]
fn bare_line_feeds_in_the_head_disable_keep_alive() {
    let response = TestServer::open(LONG_TIMEOUT)
        .send("GET /a HTTP/1.1\r\nb: c\n\nGET /next HTTP/1.0\r\n\r\n");
    assert!(response.ends_with("Connection: close\r\n\r\nGET /a {} "), "{response}");
}

#[test]
fn rejects_a_truncated_body() {
    let port = TestServer::open(LONG_TIMEOUT);
    let mut peer = port.connect();
    peer.write_all(b"POST / HTTP/1.1\r\nContent-Length: 9\r\n\r\nabc").unwrap();
    peer.shutdown(std::net::Shutdown::Write).unwrap();
    let mut response = String::new();
    peer.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
}

#[test]
fn an_incomplete_request_times_out() {
    let port = TestServer::open(Duration::from_millis(50));
    let mut peer = port.connect();
    peer.write_all(b"GET / HT").unwrap();
    assert_eq!(peer.read(&mut [0; 9]).unwrap(), 0);
}

#[test]
fn evicts_idle_connections_but_not_busy_ones() {
    let port = TestServer::open(LONG_TIMEOUT);
    let mut waiting = port.connect();
    waiting.write_all(b"GET /wait HTTP/1.0\r\n\r\n").unwrap();
    while port.server.lock()[0].idle_since().is_some() {
        thread::yield_now();
    }
    let idle: Vec<TcpStream> = (0..2 * MAX_CONNECTIONS).map(|_| port.connect()).collect();
    assert!(port.send("GET / HTTP/1.0\r\n\r\n").ends_with("GET / {} "));
    assert!(port.server.lock().len() <= MAX_CONNECTIONS);
    port.release.send(()).unwrap();
    let mut response = String::new();
    waiting.read_to_string(&mut response).unwrap();
    assert!(response.ends_with("GET /wait {} "), "{response}");
    drop(idle);
}
