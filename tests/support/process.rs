//! A running server, the executable itself, for tests that look at it from outside.

mod port;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

pub use port::free_port;

pub const DEADLINE: Duration = Duration::from_secs(20);

/// A server with a directory of its own; both end with it.
pub struct Server {
    pub process: Child,
    /// With `zoo.cfg`, `data` and `log`, what it says.
    pub dir: PathBuf,
    pub port: u16,
    command: Command,
}

impl Server {
    /// `name` tells the tests of one process apart.
    pub fn start(name: &str, config: &str) -> Server {
        Server::start_by(&[], name, config)
    }

    /// `launcher`: the words of a command that becomes the one behind them: program, `server` and
    /// configuration file.
    pub fn start_by(launcher: &[&str], name: &str, config: &str) -> Server {
        Server::start_with(launcher, name, config, |_, _| {})
    }

    /// `prepare` gets the directory and the command before the first start.
    pub fn start_with(
        launcher: &[&str],
        name: &str,
        config: &str,
        prepare: impl FnOnce(&Path, &mut Command),
    ) -> Server {
        let dir = std::env::temp_dir().join(format!("ironkeeper-{name}-{}", std::process::id()));
        std::fs::create_dir_all(dir.join("data")).unwrap();
        std::fs::write(dir.join("data/myid"), "1").unwrap();
        let port = free_port();
        let data = dir.join("data").display().to_string();
        let common =
            format!("tickTime=2000\nclientPort={port}\ndataDir={data}\nadmin.enableServer=false\n");
        std::fs::write(dir.join("zoo.cfg"), common + config).unwrap();
        let file = dir.join("zoo.cfg").display().to_string();
        let log = std::fs::File::create(dir.join("log")).unwrap();
        // The kernel kills it if we die.
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig", "KILL", "--"])
            .args(launcher)
            .args([env!("CARGO_BIN_EXE_ironkeeper"), "server", &file])
            .env("ZOO_LOG4J_PROP", "INFO,CONSOLE")
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        prepare(&dir, &mut command);
        Server { process: command.spawn().unwrap(), dir, port, command }
    }

    pub fn kill(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }

    pub fn restart(&mut self) {
        self.kill();
        self.process = self.command.spawn().unwrap();
    }

    /// What the server answers to these bytes before it closes the connection.
    pub fn ask(&self, bytes: &[u8]) -> Option<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).ok()?;
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        stream.write_all(bytes).ok()?;
        read_all(stream)
    }

    pub fn wait_for(&self, word: &str, wanted: impl Fn(&str) -> bool) -> String {
        let deadline = Instant::now() + DEADLINE;
        loop {
            match self.ask(word.as_bytes()) {
                Some(answer) if wanted(&answer) => return answer,
                answer => assert!(Instant::now() < deadline, "{word} is answered {answer:?}"),
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

pub fn read_all(mut stream: TcpStream) -> Option<String> {
    let mut text = String::new();
    stream.read_to_string(&mut text).ok()?;
    Some(text)
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.dir.join("log")).unwrap_or_default();
            let tail = Vec::from_iter(log.lines().skip(log.lines().count().saturating_sub(30)));
            eprintln!("--- {}\n{}", self.dir.display(), tail.join("\n"));
        }
        std::fs::remove_dir_all(&self.dir).unwrap();
    }
}
