//! File retention as operators practise it: cron scripts that keep only the newest logs and
//! snapshots, purging, and backups of the newest files. None may lose data, in any role and after
//! any number of restarts.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use ironkeeper::client::{Client, Create};

use crate::process::free_port;

/// A widely published cron job.
const KEEP_NEWEST_THREE: &str =
    "for kind in log snapshot; do ls -t $kind.* | tail -n +4 | xargs -r rm; done";

fn wait_for<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// A server process that can be restarted on the same data directory.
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
        // The kernel kills the server if the test dies.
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

    /// The last zxid, or `None` if the server is not serving requests.
    fn zxid(&self) -> Option<i64> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).ok()?;
        let mut reply = String::new();
        stream.write_all(b"srvr").and_then(|()| stream.read_to_string(&mut reply)).ok()?;
        let zxid = reply.lines().find_map(|line| line.strip_prefix("Zxid: 0x"))?;
        i64::from_str_radix(zxid, 16).ok()
    }

    fn wait_until_serving(&mut self) -> i64 {
        wait_for("the server to serve requests", || {
            let exited = self.process.as_mut().is_some_and(|p| p.try_wait().unwrap().is_some());
            let log = || fs::read_to_string(self.dir.join("log")).unwrap();
            assert!(!exited, "the server exited:\n{}", log());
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

    /// The top-level znodes in this server's own tree.
    fn znodes(&self) -> Vec<String> {
        let client = self.client();
        let (mut znodes, _) = client.get_children("/", false).unwrap();
        client.close();
        znodes.retain(|name| name != "zookeeper");
        znodes.sort();
        znodes
    }

    fn shell(&self, script: &str) {
        let status =
            Command::new("sh").args(["-ec", script]).current_dir(self.version_2()).status();
        assert!(status.unwrap().success(), "{script}");
    }

    /// The log or snapshot with the latest modification time, as `ls -t` would pick it.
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
struct Cluster {
    dir: PathBuf,
    servers: Vec<Server>,
}

impl Cluster {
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
            server.wait_until_serving();
        }
    }

    /// Waits for the snapshot that each server takes after it starts.
    fn wait_for_snapshots(&self) {
        self.servers.iter().for_each(|server| server.wait_for_snapshot(server.zxid().unwrap()));
    }

    fn kill(&mut self) {
        self.servers.iter_mut().for_each(Server::kill);
    }

    /// Performs eight full restarts, some without a write in between, and one rolling restart.
    /// Calls `clean` on every server after each full stop. Returns the znodes that must exist.
    fn restart_repeatedly(&mut self, mut clean: impl FnMut(&Server)) -> Vec<String> {
        let mut znodes = Vec::new();
        for round in 0..8 {
            self.start();
            if round % 4 != 2 {
                znodes.push(format!("all-{round}"));
                self.servers[round % self.servers.len()].create(&format!("/all-{round}"));
            }
            if round == 3 {
                for i in 0..self.servers.len() {
                    self.servers[i].kill();
                    self.servers[i].start();
                    self.servers[i].wait_until_serving();
                    znodes.push(format!("one-{i}"));
                    self.servers[i].create(&format!("/one-{i}"));
                }
            }
            self.kill();
            self.servers.iter().for_each(&mut clean);
        }
        znodes.sort();
        znodes
    }

    fn assert_all_have(&mut self, znodes: &[String]) {
        self.start();
        for server in &self.servers {
            assert_eq!(server.znodes(), znodes, "{}", server.dir.display());
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.kill();
        fs::remove_dir_all(&self.dir).unwrap();
    }
}

#[test]
fn keeping_the_newest_three_logs_and_snapshots_loses_no_data() {
    for servers in [1, 4] {
        let mut cluster = Cluster::new("script", servers, "");
        let znodes = cluster.restart_repeatedly(|server| server.shell(KEEP_NEWEST_THREE));
        cluster.assert_all_have(&znodes);
    }
}

#[test]
fn purging_removes_old_files_and_loses_no_data() {
    let purge = |server: &Server| {
        let binary = env!("CARGO_BIN_EXE_ironkeeper");
        server.shell(&format!("{binary} purge .. -n 3 > /dev/null"));
    };
    let is_purged = |server: &Server| !server.version_2().join("snapshot.0").exists();
    let autopurge = "autopurge.purgeInterval=1\nautopurge.snapRetainCount=3\n";
    for servers in [1, 4] {
        for (name, config) in [("purge", ""), ("autopurge", autopurge)] {
            let mut cluster = Cluster::new(name, servers, config);
            let clean = |server: &Server| {
                if config.is_empty() {
                    purge(server);
                }
            };
            let mut znodes = cluster.restart_repeatedly(clean);
            // Snapshots and autopurge run at low priority, so on a busy machine the kills above may
            // have preempted them. Three more snapshots and a restart always suffice.
            for round in 0..4 {
                if cluster.servers.iter().all(is_purged) {
                    break;
                }
                cluster.start();
                cluster.wait_for_snapshots();
                znodes.push(format!("retry-{round}"));
                cluster.servers[0].create(&format!("/retry-{round}"));
                cluster.kill();
                cluster.servers.iter().for_each(clean);
            }
            cluster.assert_all_have(&znodes);
            for server in &cluster.servers {
                assert!(is_purged(server), "nothing was purged in {}", server.dir.display());
            }
        }
    }
}

#[test]
fn the_newest_snapshot_and_log_are_a_complete_backup() {
    for servers in [1, 4] {
        let mut cluster = Cluster::new("backup", servers, "");
        for znode in ["/before-1", "/before-2"] {
            cluster.start();
            cluster.servers[0].create(znode);
            cluster.kill();
        }
        cluster.start();
        cluster.wait_for_snapshots();
        cluster.servers[0].create("/after");
        // Every server must have the znode before it is killed.
        assert!(cluster.servers.iter().all(|server| server.znodes().len() == 3));
        cluster.kill();
        for (i, server) in cluster.servers.iter().enumerate() {
            for (kinds, znodes) in [
                (&["snapshot"][..], &["before-1", "before-2"][..]),
                (&["snapshot", "log"], &["after", "before-1", "before-2"]),
            ] {
                let dir = cluster.dir.join(format!("backup-{i}-{}", kinds.len()));
                let mut restored = Server::new(dir, 1, "");
                fs::create_dir(restored.version_2()).unwrap();
                for kind in kinds {
                    let file = server.newest(kind);
                    fs::copy(&file, restored.version_2().join(file.file_name().unwrap())).unwrap();
                }
                restored.start();
                restored.wait_until_serving();
                assert_eq!(restored.znodes(), znodes, "{kinds:?} of server {}", i + 1);
            }
        }
    }
}
