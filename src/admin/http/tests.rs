//! Requests over real sockets: good, bad and slow ones.

use std::net::{TcpListener, TcpStream};

use super::*;

const LONG: Duration = Duration::from_secs(60);

/// Tells what it was asked; waits for a word on the way to `/wait`.
struct Echo {
    told: Mutex<std::sync::mpsc::Receiver<()>>,
}

impl Site for Echo {
    fn answer(&self, request: &Request, body: &mut Body<'_, '_>) -> Response {
        if request.path == "/wait" {
            let _ = self.told.lock().unwrap().recv();
        }
        let mut text = String::new();
        if request.path != "/refuse"
            && let Err(e) = body.read_to_string(&mut text)
        {
            return Response::refusal(400, e.to_string());
        }
        let Request { method, path, parameters, .. } = request;
        Response::text(200, "text/plain", format!("{method} {path} {parameters:?} {text}"))
    }
}

struct Port {
    listener: TcpListener,
    house: Arc<House>,
    tell: std::sync::mpsc::Sender<()>,
}

impl Port {
    fn open(patience: Duration) -> Self {
        let (tell, told) = std::sync::mpsc::channel();
        let site = Box::new(Echo { told: Mutex::new(told) });
        let seats = Mutex::default();
        let house = Arc::new(House { site, patience, https: None, began: Instant::now(), seats });
        Self { listener: TcpListener::bind("127.0.0.1:0").unwrap(), house, tell }
    }

    fn connect(&self) -> TcpStream {
        let peer = TcpStream::connect(self.listener.local_addr().unwrap()).unwrap();
        peer.set_read_timeout(Some(LONG)).unwrap();
        let (socket, from) = self.listener.accept().unwrap();
        self.house.welcome(socket, from.ip());
        peer
    }

    /// All that is answered to these bytes until the connection ends.
    fn ask(&self, bytes: &str) -> String {
        let mut peer = self.connect();
        peer.write_all(bytes.as_bytes()).unwrap();
        let mut answer = String::new();
        peer.read_to_string(&mut answer).unwrap();
        answer
    }
}

#[test]
fn requests_are_understood() {
    let port = Port::open(LONG);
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
        let answer = port.ask(request);
        let (head, text) = answer.split_once("\r\n\r\n").unwrap();
        assert_eq!(text, expected);
        let length = format!("\r\nContent-Length: {}\r\n", expected.len());
        assert!(head.starts_with("HTTP/1.1 200 OK\r\n") && head.contains(&length), "{head}");
    }
}

#[test]
fn a_connection_serves_one_request_after_the_other() {
    let port = Port::open(LONG);
    let answer = port.ask(
        "GET /1 HTTP/1.1\r\n\r\nHEAD /2 HTTP/1.1\r\n\r\n\
         POST /refuse HTTP/1.1\r\nContent-Length: 3\r\n\r\nabcGET /4 HTTP/1.0\r\n\r\n",
    );
    let found: Vec<&str> = answer.matches("HTTP/1.1 200 OK").collect();
    assert_eq!(found.len(), 4, "{answer}");
    assert!(answer.contains("GET /1 {} HTTP/1.1") && !answer.contains("HEAD /2"), "{answer}");
    assert!(answer.ends_with("GET /4 {} "), "{answer}");
}

#[test]
fn who_asks_first_whether_a_body_is_wanted_is_told() {
    let port = Port::open(LONG);
    let ask = |path| {
        let head = "HTTP/1.0\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\nhi";
        port.ask(&format!("POST {path} {head}"))
    };
    assert!(ask("/").starts_with("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\n"));
    assert!(ask("/refuse").starts_with("HTTP/1.1 200 OK\r\n"));
}

#[test]
fn what_is_no_request_is_refused_and_ends_the_connection() {
    let port = Port::open(LONG);
    let long = format!("GET /{} HTTP/1.1\r\n", "a".repeat(9_000));
    let many = format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(101));
    let two_lengths = "POST / HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab";
    let two_kinds =
        "POST / HTTP/1.1\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n";
    for (bytes, status, part) in [
        ("ruok\r\n\r\n", 400, "no HTTP request"),
        ("GET /%4 HTTP/1.1\r\n\r\n", 400, "%"),
        ("GET /%ff HTTP/1.1\r\n\r\n", 400, "%"),
        (two_lengths, 400, "more than one Content-Length"),
        (two_kinds, 400, "chunked"),
        ("POST / HTTP/1.1\r\nContent-Length: -1\r\n\r\n", 400, "Content-Length"),
        (&long, 431, "8192 bytes"),
        (&many, 431, "100 headers"),
    ] {
        let answer = port.ask(bytes);
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{bytes}: {answer}");
        assert!(answer.contains(part) && answer.contains("Connection: close"), "{answer}");
    }
}

#[test]
fn ambiguous_framing_is_rejected_and_no_request_follows_it() {
    const CHUNKED: &str = "1.1\r\nTransfer-Encoding: chunked\r\n";
    let port = Port::open(LONG);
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
        let answer = port.ask(&format!("POST / HTTP/{head}{rest}GET /next HTTP/1.0\r\n\r\n"));
        assert!(answer.starts_with("HTTP/1.1 400 "), "{head}{rest}: {answer}");
        assert!(!answer.contains("/next"), "{head}{rest}: {answer}");
    }
}

#[test]
fn a_head_with_bare_line_feeds_is_the_last_of_its_connection() {
    let answer = Port::open(LONG).ask("GET /a HTTP/1.1\r\nb: c\n\nGET /next HTTP/1.0\r\n\r\n");
    assert!(answer.ends_with("Connection: close\r\n\r\nGET /a {} "), "{answer}");
}

#[test]
fn a_body_that_is_cut_off_is_an_error() {
    let port = Port::open(LONG);
    let mut peer = port.connect();
    peer.write_all(b"POST / HTTP/1.1\r\nContent-Length: 9\r\n\r\nabc").unwrap();
    peer.shutdown(std::net::Shutdown::Write).unwrap();
    let mut answer = String::new();
    peer.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 400 "), "{answer}");
}

#[test]
fn a_request_has_to_be_there_in_time() {
    let port = Port::open(Duration::from_millis(50));
    let mut peer = port.connect();
    peer.write_all(b"GET / HT").unwrap();
    assert_eq!(peer.read(&mut [0; 9]).unwrap(), 0);
}

#[test]
fn slow_peers_make_room_and_requests_in_work_do_not() {
    let port = Port::open(LONG);
    let mut waiting = port.connect();
    waiting.write_all(b"GET /wait HTTP/1.0\r\n\r\n").unwrap();
    while port.house.lock()[0].waits_since.load(Relaxed) != WORKS {
        thread::yield_now();
    }
    let silent: Vec<TcpStream> = (0..2 * SEATS).map(|_| port.connect()).collect();
    assert!(port.ask("GET / HTTP/1.0\r\n\r\n").ends_with("GET / {} "));
    assert!(port.house.lock().len() <= SEATS);
    port.tell.send(()).unwrap();
    let mut answer = String::new();
    waiting.read_to_string(&mut answer).unwrap();
    assert!(answer.ends_with("GET /wait {} "), "{answer}");
    drop(silent);
}
