//! Stands between a command and a server, so that a test can act at an exact request.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use crate::harness::dial;

pub enum Fault {
    /// Runs before the server gets the request.
    Before(Box<dyn FnOnce() + Send>),
    LoseRequest,
    /// Runs after the server has answered, and before the command can go on.
    LoseReply(Box<dyn FnOnce() + Send>),
}

/// Each fault is for the next request with its op code, after the faults before it.
type Script = Arc<Mutex<Vec<(i32, Fault)>>>;

pub struct Proxy {
    pub port: u16,
    script: Script,
}

impl Proxy {
    pub fn start(server: u16, script: Vec<(i32, Fault)>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy =
            Self { port: listener.local_addr().unwrap().port(), script: Arc::new(script.into()) };
        let script = Arc::downgrade(&proxy.script);
        thread::spawn(move || {
            while let (Ok((client, _)), Some(script)) = (listener.accept(), script.upgrade()) {
                thread::spawn(move || relay(&client, &dial(server), &script));
            }
        });
        proxy
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        let unused = self.script.lock().map_or(0, |script| script.len());
        self.script = Script::default();
        // Ends the listener's thread.
        let _ = TcpStream::connect(("127.0.0.1", self.port));
        assert!(unused == 0 || thread::panicking(), "{unused} faults did not occur");
    }
}

fn relay(mut client: &TcpStream, mut server: &TcpStream, script: &Script) -> io::Result<()> {
    server.set_nodelay(true)?;
    client.set_nodelay(true)?;
    let (mut from, mut to) = (server.try_clone()?, client.try_clone()?);
    let replies = thread::spawn(move || {
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Both);
    });
    for index in 0.. {
        let mut frame = vec![0; 4];
        client.read_exact(&mut frame)?;
        if frame == b"srvr" {
            return server.write_all(&frame);
        }
        let number = |bytes: &[u8]| i32::from_be_bytes(bytes.try_into().unwrap());
        frame.resize(4 + number(&frame) as usize, 0);
        client.read_exact(&mut frame[4..])?;
        let mut script = script.lock().unwrap();
        // The first frame asks for a session, and has no op code.
        let is_due = index > 0 && script.first().is_some_and(|it| it.0 == number(&frame[8..12]));
        match is_due.then(|| script.remove(0).1) {
            None => {}
            Some(Fault::Before(action)) => action(),
            Some(Fault::LoseRequest) => break,
            Some(Fault::LoseReply(action)) => {
                client.shutdown(Shutdown::Both)?;
                server.write_all(&frame)?;
                // It ends when it cannot pass the reply on.
                replies.join().unwrap();
                action();
                return Ok(());
            }
        }
        server.write_all(&frame)?;
    }
    server.shutdown(Shutdown::Both)
}
