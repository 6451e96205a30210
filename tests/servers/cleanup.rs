//! File retention as operators practise it: cron scripts that keep only the newest logs and
//! snapshots, purging, and backups of the newest files. None may lose data, in any role and after
//! any number of restarts.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use ironkeeper::client::{Client, Create};

use crate::harness::Members;
use crate::process::Server;

/// A widely published cron job.
const KEEP_NEWEST_THREE: &str =
    "for kind in log snapshot; do ls -t $kind.* | tail -n +4 | xargs -r rm; done";
const SETTINGS: &str = "clientPortAddress=127.0.0.1\n";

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

impl Server {
    /// The last zxid, or `None` if the server is not serving requests.
    fn zxid(&self) -> Option<i64> {
        let reply = self.ask(b"srvr")?;
        let zxid = reply.lines().find_map(|line| line.strip_prefix("Zxid: 0x"))?;
        i64::from_str_radix(zxid, 16).ok()
    }

    fn wait_until_serving(&mut self) -> i64 {
        wait_for("the server to serve requests", || {
            let exited = self.process.try_wait().unwrap().is_some();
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

/// A standalone server, or three voters and an observer. Waits until they serve.
fn start(name: &str, count: usize, settings: &str) -> Vec<Server> {
    let (name, settings) = (format!("cleanup-{name}"), format!("{SETTINGS}{settings}"));
    let mut servers = if count == 1 {
        vec![Server::start(&name, &settings)]
    } else {
        let members = Members::new(&name, 3, count - 3, &settings);
        (1..=count).map(|id| members.start(id, "", |_, _| {})).collect()
    };
    wait_until_serving(&mut servers);
    servers
}

fn wait_until_serving(servers: &mut [Server]) {
    for server in servers {
        server.wait_until_serving();
    }
}

fn restart(servers: &mut [Server]) {
    servers.iter_mut().for_each(Server::restart);
    wait_until_serving(servers);
}

/// Waits for the snapshot that each server takes after it starts.
fn wait_for_snapshots(servers: &[Server]) {
    servers.iter().for_each(|server| server.wait_for_snapshot(server.zxid().unwrap()));
}

fn kill(servers: &mut [Server]) {
    servers.iter_mut().for_each(Server::kill);
}

/// Performs eight full restarts, some without a write in between, and one rolling restart. Calls
/// `clean` on every server after each full stop. Returns the znodes that must exist.
fn restart_repeatedly(servers: &mut [Server], mut clean: impl FnMut(&Server)) -> Vec<String> {
    let mut znodes = Vec::new();
    for round in 0..8 {
        if round > 0 {
            restart(servers);
        }
        if round % 4 != 2 {
            znodes.push(format!("all-{round}"));
            servers[round % servers.len()].create(&format!("/all-{round}"));
        }
        if round == 3 {
            for (i, server) in servers.iter_mut().enumerate() {
                server.restart();
                server.wait_until_serving();
                znodes.push(format!("one-{i}"));
                server.create(&format!("/one-{i}"));
            }
        }
        kill(servers);
        servers.iter().for_each(&mut clean);
    }
    znodes.sort();
    znodes
}

fn assert_all_have(servers: &mut [Server], znodes: &[String]) {
    restart(servers);
    for server in servers {
        assert_eq!(server.znodes(), znodes, "{}", server.dir.display());
    }
}

#[test]
fn keeping_the_newest_three_logs_and_snapshots_loses_no_data() {
    for count in [1, 4] {
        let mut servers = start("script", count, "");
        let znodes = restart_repeatedly(&mut servers, |server| server.shell(KEEP_NEWEST_THREE));
        assert_all_have(&mut servers, &znodes);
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
    for count in [1, 4] {
        for (name, config) in [("purge", ""), ("autopurge", autopurge)] {
            let mut servers = start(name, count, config);
            let clean = |server: &Server| {
                if config.is_empty() {
                    purge(server);
                }
            };
            let mut znodes = restart_repeatedly(&mut servers, clean);
            // Snapshots and autopurge run at low priority, so on a busy machine the kills above may
            // have preempted them. Three more snapshots and a restart always suffice.
            for round in 0..4 {
                if servers.iter().all(is_purged) {
                    break;
                }
                restart(&mut servers);
                wait_for_snapshots(&servers);
                znodes.push(format!("retry-{round}"));
                servers[0].create(&format!("/retry-{round}"));
                kill(&mut servers);
                servers.iter().for_each(clean);
            }
            assert_all_have(&mut servers, &znodes);
            for server in &servers {
                assert!(is_purged(server), "nothing was purged in {}", server.dir.display());
            }
        }
    }
}

#[test]
fn the_newest_snapshot_and_log_are_a_complete_backup() {
    for count in [1, 4] {
        let mut servers = start("backup", count, "");
        for znode in ["/before-1", "/before-2"] {
            servers[0].create(znode);
            kill(&mut servers);
            restart(&mut servers);
        }
        wait_for_snapshots(&servers);
        servers[0].create("/after");
        // Every server must have the znode before it is killed.
        assert!(servers.iter().all(|server| server.znodes().len() == 3));
        kill(&mut servers);
        for (i, server) in servers.iter().enumerate() {
            for (kinds, znodes) in [
                (&["snapshot"][..], &["before-1", "before-2"][..]),
                (&["snapshot", "log"], &["after", "before-1", "before-2"]),
            ] {
                let copy = |dir: &Path, _: &mut Command| {
                    let target = dir.join("data/version-2");
                    fs::create_dir(&target).unwrap();
                    for kind in kinds {
                        let file = server.newest(kind);
                        fs::copy(&file, target.join(file.file_name().unwrap())).unwrap();
                    }
                };
                let mut restored = Server::start_with(&[], "cleanup-restored", SETTINGS, copy);
                restored.wait_until_serving();
                assert_eq!(restored.znodes(), znodes, "{kinds:?} of server {}", i + 1);
            }
        }
    }
}
