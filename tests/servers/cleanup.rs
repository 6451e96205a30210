//! What people do with the files of a server: scripts that keep the newest logs and snapshots,
//! purges, and backups that are the newest files. Nothing may be lost by it, whatever the server's
//! role, and however often it is restarted.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use ironkeeper::client::{Client, Create};

use crate::process::free_port;

/// As many pages show it, for cron.
const KEEP_NEWEST_THREE: &str =
    "for kind in log snapshot; do ls -t $kind.* | tail -n +4 | xargs -r rm; done";

fn wait_for<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// A server that can be started again and again on its files.
struct Server {
    dir: PathBuf,
    port: u16,
    process: Option<Child>,
}

impl Server {
    fn new(dir: PathBuf, id: usize, config: &str) -> Self {
        let port = free_port();
        let data = dir.join("data");
        fs::create_dir_all(&data).unwrap();
        fs::write(data.join("myid"), id.to_string()).unwrap();
        let common = format!(
            "clientPort={port}\nclientPortAddress=127.0.0.1\ndataDir={}\ntickTime=2000\n\
             initLimit=10\nsyncLimit=5\nadmin.enableServer=false\n",
            data.display()
        );
        fs::write(dir.join("zoo.cfg"), common + config).unwrap();
        Self { dir, port, process: None }
    }

    fn version_2(&self) -> PathBuf {
        self.dir.join("data/version-2")
    }

    fn start(&mut self) {
        let log = fs::File::options().create(true).append(true).open(self.dir.join("log")).unwrap();
        // The kernel kills it if we die.
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig", "KILL", "--", env!("CARGO_BIN_EXE_ironkeeper"), "server"])
            .arg(self.dir.join("zoo.cfg"))
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        self.process = Some(command.spawn().unwrap());
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }

    /// The last zxid of a server that serves.
    fn zxid(&self) -> Option<i64> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).ok()?;
        let mut answer = String::new();
        stream.write_all(b"srvr").and_then(|()| stream.read_to_string(&mut answer)).ok()?;
        let zxid = answer.lines().find_map(|line| line.strip_prefix("Zxid: 0x"))?;
        i64::from_str_radix(zxid, 16).ok()
    }

    fn wait(&mut self) -> i64 {
        wait_for("a server that serves", || {
            let ended = self.process.as_mut().is_some_and(|p| p.try_wait().unwrap().is_some());
            let log = || fs::read_to_string(self.dir.join("log")).unwrap();
            assert!(!ended, "a server has ended:\n{}", log());
            self.zxid()
        })
    }

    fn client(&self) -> Client {
        Client::connect(&format!("127.0.0.1:{}", self.port), 20_000, false, |_| {}).unwrap()
    }

    fn create(&self, path: &str) {
        let client = self.client();
        client.create(&Create::new(path, b"data")).unwrap();
        client.close();
    }

    /// The nodes that this server's own tree has.
    fn nodes(&self) -> Vec<String> {
        let client = self.client();
        let (mut nodes, _) = client.get_children("/", false).unwrap();
        client.close();
        nodes.retain(|name| name != "zookeeper");
        nodes.sort();
        nodes
    }

    fn shell(&self, script: &str) {
        let done = Command::new("sh").args(["-ec", script]).current_dir(self.version_2()).status();
        assert!(done.unwrap().success(), "{script}");
    }

    /// The newest file of a kind, by its time as `ls -t` sorts.
    fn newest(&self, kind: &str) -> PathBuf {
        self.files(kind)
            .into_iter()
            .max_by_key(|path| path.metadata().unwrap().modified().unwrap())
            .unwrap()
    }

    fn files(&self, kind: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.version_2()).unwrap().map(|entry| entry.unwrap().path());
        entries.filter(|path| path.file_stem().unwrap() == kind).collect()
    }

    fn wait_for_snapshot(&self, zxid: i64) {
        let at_least = |path: &Path| {
            let number = path.extension().and_then(|hex| hex.to_str());
            number.and_then(|hex| i64::from_str_radix(hex, 16).ok()).is_some_and(|at| at >= zxid)
        };
        wait_for("a snapshot", || self.files("snapshot").iter().any(|p| at_least(p)).then_some(()));
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A standalone server, or an ensemble of three voters and an observer.
struct Place {
    dir: PathBuf,
    servers: Vec<Server>,
}

impl Place {
    fn new(name: &str, servers: usize, config: &str) -> Self {
        let name = format!("ironkeeper-cleanup-{name}-{servers}-{}", std::process::id());
        let dir = std::env::temp_dir().join(name);
        let mut config = config.to_string();
        for id in 1..=servers {
            let role = if id == 4 { "observer" } else { "participant" };
            if servers > 1 {
                let (quorum, election) = (free_port(), free_port());
                config += &format!("server.{id}=127.0.0.1:{quorum}:{election}:{role}\n");
            }
        }
        let server = |id: usize| Server::new(dir.join(id.to_string()), id, &config);
        Self { servers: (1..=servers).map(server).collect(), dir }
    }

    fn start(&mut self) {
        self.servers.iter_mut().for_each(Server::start);
        for server in &mut self.servers {
            server.wait();
        }
    }

    fn kill(&mut self) {
        self.servers.iter_mut().for_each(Server::kill);
    }

    /// Restarts of all, and of one after the other, some without any write in between; after each,
    /// `clean` has its way with the files. Gives the nodes that there must be.
    fn restart(&mut self, mut clean: impl FnMut(&Server)) -> Vec<String> {
        let mut nodes = Vec::new();
        for round in 0..8 {
            self.start();
            if round % 4 != 2 {
                nodes.push(format!("all-{round}"));
                self.servers[round % self.servers.len()].create(&format!("/all-{round}"));
            }
            if round == 3 {
                for i in 0..self.servers.len() {
                    self.servers[i].kill();
                    self.servers[i].start();
                    self.servers[i].wait();
                    nodes.push(format!("one-{i}"));
                    self.servers[i].create(&format!("/one-{i}"));
                }
            }
            self.kill();
            self.servers.iter().for_each(&mut clean);
        }
        nodes.sort();
        nodes
    }

    fn assert_all_have(&mut self, nodes: &[String]) {
        self.start();
        for server in &self.servers {
            assert_eq!(server.nodes(), nodes, "{}", server.dir.display());
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.kill();
        fs::remove_dir_all(&self.dir).unwrap();
    }
}

#[test]
fn a_script_that_keeps_the_newest_three_files_of_each_kind_loses_nothing() {
    for servers in [1, 4] {
        let mut place = Place::new("script", servers, "");
        let nodes = place.restart(|server| server.shell(KEEP_NEWEST_THREE));
        place.assert_all_have(&nodes);
    }
}

#[test]
fn a_purge_makes_room_and_loses_nothing() {
    let by_hand = |server: &Server| {
        let binary = env!("CARGO_BIN_EXE_ironkeeper");
        server.shell(&format!("{binary} purge .. -n 3 > /dev/null"));
    };
    let by_itself = "autopurge.purgeInterval=1\nautopurge.snapRetainCount=3\n";
    for servers in [1, 4] {
        for (name, config) in [("purge", ""), ("autopurge", by_itself)] {
            let mut place = Place::new(name, servers, config);
            let nodes = place.restart(|server| {
                if config.is_empty() {
                    by_hand(server);
                }
            });
            place.assert_all_have(&nodes);
            for server in &place.servers {
                let first = server.version_2().join("snapshot.0");
                assert!(!first.exists(), "nothing was purged in {}", server.dir.display());
            }
        }
    }
}

#[test]
fn the_newest_snapshot_has_what_was_before_the_start_and_the_newest_log_the_rest() {
    for servers in [1, 4] {
        let mut place = Place::new("backup", servers, "");
        for node in ["/before-1", "/before-2"] {
            place.start();
            place.servers[0].create(node);
            place.kill();
        }
        place.start();
        for server in &place.servers {
            server.wait_for_snapshot(server.zxid().unwrap());
        }
        place.servers[0].create("/after");
        // All have it before they end.
        assert!(place.servers.iter().all(|server| server.nodes().len() == 3));
        place.kill();
        for (i, server) in place.servers.iter().enumerate() {
            for (kinds, nodes) in [
                (&["snapshot"][..], &["before-1", "before-2"][..]),
                (&["snapshot", "log"], &["after", "before-1", "before-2"]),
            ] {
                let dir = place.dir.join(format!("backup-{i}-{}", kinds.len()));
                let mut restored = Server::new(dir, 1, "");
                fs::create_dir(restored.version_2()).unwrap();
                for kind in kinds {
                    let file = server.newest(kind);
                    fs::copy(&file, restored.version_2().join(file.file_name().unwrap())).unwrap();
                }
                restored.start();
                restored.wait();
                assert_eq!(restored.nodes(), nodes, "{kinds:?} of server {}", i + 1);
            }
        }
    }
}
