//! Finds a running server and its listening ports through `/proc`.

use std::env;
use std::fmt;
use std::fs::{self, File, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::base::sys;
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
    locking(dir).or_else(|| listed(pid_file).and_then(Process::of).filter(Process::is_server))
}

/// A server's lock on the directory's inode number counts unless it is certainly on another volume.
fn locking(dir: &Path) -> Option<Process> {
    let metadata = fs::metadata(dir).ok()?;
    let suffix = format!(":{}", metadata.ino());
    fs::read_to_string("/proc/locks").ok()?.lines().find_map(|line| {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let [_, "FLOCK", _, _, id, file, ..] = fields[..] else { return None };
        let device = file.strip_suffix(&suffix)?;
        let holder = Process::of(id.parse().ok()?)?;
        let is_match = holder.arguments.iter().any(|argument| argument == "server")
            && !is_other_block_device(device, &metadata)
            && !has_other_directory(&holder, dir, &metadata);
        is_match.then_some(holder)
    })
}

/// `listed` is a device in `/proc/locks`. File systems with the major number 0, such as btrfs and
/// overlayfs, can report another one there than in a file's metadata.
fn is_other_block_device(listed: &str, metadata: &Metadata) -> bool {
    let own = format!("{:02x}:{:02x}", libc::major(metadata.dev()), libc::minor(metadata.dev()));
    listed != own && !listed.starts_with("00:") && !own.starts_with("00:")
}

/// Whether the descriptors of `holder` show that its directory with this inode number is not `dir`.
/// Only root and its own user can inspect them.
fn has_other_directory(holder: &Process, dir: &Path, metadata: &Metadata) -> bool {
    let has_one_device = |path: &Path| File::open(path).is_ok_and(|dir| sys::has_one_device(&dir));
    let descriptors = fs::read_dir(holder.file("fd")).into_iter().flatten().flatten();
    let are_others = Vec::from_iter(descriptors.filter_map(|descriptor| {
        let open = fs::metadata(descriptor.path()).ok()?;
        (open.is_dir() && open.ino() == metadata.ino())
            .then(|| open.dev() != metadata.dev() && has_one_device(&descriptor.path()))
    }));
    !are_others.is_empty() && !are_others.contains(&false) && has_one_device(dir)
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
