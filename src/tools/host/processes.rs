//! Finds a running server and its listening ports through `/proc`.

use std::env;
use std::fmt;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::config::Config;

/// A running process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Process {
    pub id: u32,
    pub arguments: Vec<String>,
}

impl Process {
    /// Returns `None` also for a zombie, whose command line is empty.
    pub fn of(id: u32) -> Option<Self> {
        let line = fs::read(format!("/proc/{id}/cmdline")).ok().filter(|line| !line.is_empty())?;
        let arguments = String::from_utf8_lossy(&line);
        Some(Self { id, arguments: arguments.split_terminator('\0').map(str::to_owned).collect() })
    }

    /// Whether this is an IronKeeper or Java server, judging by the main class in its arguments.
    fn is_server(&self) -> bool {
        let is_main = |argument: &String| {
            ["QuorumPeerMain", "ZooKeeperServerMain"].iter().any(|main| argument.ends_with(main))
        };
        self.arguments.iter().any(is_main)
    }

    /// A file in its directory in `/proc`.
    pub fn file(&self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.id).into()
    }

    /// A field of its `status`.
    pub fn status(&self, field: &str) -> Option<String> {
        let status = fs::read_to_string(self.file("status")).ok()?;
        let value = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
        Some(value.trim().to_owned())
    }

    /// The program that it executes, which an upgrade may have replaced since.
    pub fn program(&self) -> Option<PathBuf> {
        let path = fs::read_link(self.file("exe")).ok()?;
        Some(path.to_str()?.trim_end_matches(" (deleted)").into())
    }

    pub fn parent(&self) -> Option<Self> {
        Self::of(self.status("PPid")?.parse().ok()?)
    }

    /// A path as the process sees it, if its mounts and working directory can be inspected.
    fn resolve(&self, path: &str) -> PathBuf {
        let base = if path.starts_with('/') { "root" } else { "cwd" };
        let base = PathBuf::from(format!("/proc/{}/{base}", self.id));
        if base.exists() { base.join(path.trim_start_matches('/')) } else { path.into() }
    }

    /// Whether the process listens on `port`. Assumes so if its descriptors cannot be inspected.
    pub fn has_port(&self, port: u16) -> bool {
        let Ok(files) = fs::read_dir(format!("/proc/{}/fd", self.id)) else { return true };
        let sockets = listeners(port);
        let mut links = files.flatten().filter_map(|file| fs::read_link(file.path()).ok());
        links.any(|link| sockets.contains(&link))
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let program = self.arguments.first().map(Path::new).and_then(Path::file_name);
        write!(f, "process {} ({})", self.id, program.unwrap_or_default().to_string_lossy())
    }
}

/// The sockets that listen on `port`, named as in the links of `/proc/PID/fd`.
pub fn listeners(port: u16) -> Vec<PathBuf> {
    const TCP_LISTEN: &str = "0A";
    let suffix = format!(":{port:04X}");
    let socket = |line: &str| {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let is_match = fields.get(1)?.ends_with(&suffix) && *fields.get(3)? == TCP_LISTEN;
        is_match.then(|| format!("socket:[{}]", fields.get(9).unwrap_or(&"")).into())
    };
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(fs::read_to_string);
    tables.iter().flatten().flat_map(|table| table.lines().filter_map(socket)).collect()
}

/// The server that uses a log or snapshot directory. IronKeeper locks the directory. A Java server
/// can be found only through its PID file, which may be stale.
pub fn working_on(dir: &Path, pid_file: &Path) -> Option<Process> {
    let by_lock = || {
        let suffix = format!(":{}", fs::metadata(dir).ok()?.ino());
        let locks = fs::read_to_string("/proc/locks").ok()?;
        locks.lines().find_map(|line| {
            let fields: Vec<&str> = line.split_ascii_whitespace().collect();
            let is_match = *fields.get(1)? == "FLOCK" && fields.get(5)?.ends_with(&suffix);
            fields.get(4).filter(|_| is_match)?.parse().ok()
        })
    };
    let found =
        by_lock().and_then(Process::of).filter(|it| it.arguments.iter().any(|w| w == "server"));
    found.or_else(|| listed(pid_file).and_then(Process::of).filter(Process::is_server))
}

/// The server that was started with this configuration file. A service has no PID file.
pub fn started_with(config: &Path) -> Option<Process> {
    let file = |path: &Path| fs::metadata(path).map(|it| (it.dev(), it.ino())).ok();
    let wanted = file(config)?;
    let uses_config = |it: &Process| {
        it.arguments.iter().any(|argument| file(&it.resolve(argument)) == Some(wanted))
    };
    all().find(|it| it.is_server() && uses_config(it))
}

/// Every process, except those of containers.
pub fn all() -> impl Iterator<Item = Process> {
    let ids = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = ids.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let depth = pid_namespace_depth("self");
    ids.filter_map(Process::of).filter(move |it| pid_namespace_depth(it.id) == depth)
}

/// Greater for a container's process than for the host's. Every user can read it.
fn pid_namespace_depth(process: impl fmt::Display) -> Option<usize> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    Some(status.lines().find_map(|line| line.strip_prefix("NSpid:"))?.split_whitespace().count())
}

/// The process ID in a PID file.
pub fn listed(pid_file: &Path) -> Option<u32> {
    fs::read_to_string(pid_file).ok()?.trim().parse().ok()
}

/// The PID file that the launch scripts write.
pub fn pid_file(config: &Config) -> PathBuf {
    let named = env::var_os("ZOOPIDFILE").filter(|file| !file.is_empty());
    named.map_or_else(|| config.data_dir.join("zookeeper_server.pid"), PathBuf::from)
}
