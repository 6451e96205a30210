//! How a running Java or IronKeeper server is set up, for `migrate`, `check` and `install --adopt`.
//! The kernel vouches for its user and program. Any user can choose a process's arguments and
//! environment, so the files that those name are read with only that user's permissions.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::{fmt, fs, io};

use super::owner::{self, Account};
use super::processes::{self, Process};
use crate::config::jvm::Properties;
use crate::config::jvm_options::{self, OptionsError};
use crate::config::launch::CommandLine;
use crate::config::{Config, load, table};
use crate::storage::{disk, layout};

/// Apache's, and those of Pulsar before 2.8.
const MAIN_CLASSES: [&str; 4] =
    [".QuorumPeerMain", ".ZooKeeperServerMain", ".ZooKeeperStarter", ".ConfigurationStoreStarter"];
/// Launch scripts set these by themselves, and clients cannot observe them.
const SCRIPT_PROPERTIES: [&str; 4] =
    ["main", "zookeeper.log.dir", "zookeeper.log.file", "zookeeper.root.logger"];

pub type Variables = BTreeMap<String, String>;

/// Parses `/proc/PID/environ`, or the output of `env -0`.
pub fn variables(bytes: &[u8]) -> Variables {
    let text = String::from_utf8_lossy(bytes);
    let pairs = text.split('\0').filter_map(|entry| entry.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// The entries of a JVM's class path. Apache's scripts pass `-cp` up to 3.9, and export the
/// variable since 3.10.
pub fn class_path<'a>(options: &'a [String], variables: &'a Variables) -> Vec<&'a str> {
    let is_option = |name: &str| ["-cp", "-classpath", "--class-path"].contains(&name);
    let option = options.windows(2).rfind(|pair| is_option(&pair[0])).map(|pair| &pair[1]);
    let text = option.or(variables.get("CLASSPATH")).map_or("", String::as_str);
    text.split(':').filter(|entry| !entry.is_empty()).collect()
}

/// Drops the directories that a path only passes through, as in `bin/../conf`, because they may be
/// deleted later. Links stay: the operator may point one at another release.
pub fn direct_path(path: &Path) -> PathBuf {
    let mut direct = PathBuf::new();
    for component in path.components() {
        // After a link, `..` leads to the parent of its target.
        let is_detour = component == Component::ParentDir
            && direct.is_absolute()
            && direct.file_name().is_some()
            && direct.symlink_metadata().is_ok_and(|file| file.is_dir());
        if is_detour {
            direct.pop();
        } else {
            direct.push(component);
        }
    }
    direct
}

/// What a command line and an environment amount to, with today's files.
pub struct Setup {
    pub working_dir: PathBuf,
    pub variables: Variables,
    pub options: CommandLine,
    pub option_errors: Vec<OptionsError>,
    pub config: Config,
}

impl Setup {
    /// `arguments` are those of `ironkeeper server`.
    pub fn of_ironkeeper(arguments: &[String], variables: Variables, working_dir: PathBuf) -> Self {
        let variable = |name: &str| variables.get(name).cloned().unwrap_or_default();
        let read = |path: &Path| read_file(&working_dir.join(path));
        let (options, option_errors) =
            jvm_options::collect(arguments, &load::FLAG_VARIABLES, &variable, &read);
        let (config, _) = load::examine_read_by(&options, &read);
        Self { working_dir, variables, options, option_errors, config }
    }

    /// `None` if the JVM runs another program.
    pub fn of_java(
        arguments: &[String],
        variables: Variables,
        working_dir: PathBuf,
    ) -> Option<Self> {
        let variable = |name: &str| variables.get(name).cloned().unwrap_or_default();
        let read = |path: &Path| read_file(&working_dir.join(path));
        let (mut options, option_errors) = jvm_options::of_jvm(arguments, &variable, &read);
        let mut operands = options.jvm_options.iter().filter(|option| !option.starts_with('-'));
        operands.find(|operand| MAIN_CLASSES.iter().any(|class| operand.ends_with(class)))?;
        options.rest = operands.cloned().collect();
        let (config, _) = load::examine_read_by(&options, &read);
        Some(Self { working_dir, variables, options, option_errors, config })
    }

    pub fn config_file(&self) -> PathBuf {
        self.working_dir.join(&self.config.config_path)
    }

    /// The directories of the snapshots and of the transaction log.
    pub fn data_dirs(&self) -> [PathBuf; 2] {
        let dirs = [&self.config.data_dir, &self.config.data_log_dir];
        dirs.map(|dir| self.working_dir.join(dir).join(layout::VERSION_DIR))
    }

    pub fn log_dir(&self) -> Option<PathBuf> {
        let names = ["zookeeper.log.dir", "kafka.logs.dir", "pulsar.log.dir"];
        Some(self.working_dir.join(names.iter().find_map(|name| self.config.property(name))?))
    }

    /// The system properties that its replacement needs. A JAAS file can refer to any name.
    pub fn properties(&self) -> Properties {
        let is_needed = |name: &str| {
            !SCRIPT_PROPERTIES.contains(&name) && !name.starts_with("com.sun.management.")
        };
        self.options.defines.iter().filter(|(name, _)| is_needed(name)).cloned().collect()
    }
}

/// Whether a system property can affect the server.
pub fn is_setting(name: &str) -> bool {
    let families = ["zookeeper.", "java.security.", "javax.", "jdk.", "com.sun.", "sun."];
    families.iter().any(|family| name.starts_with(family))
        || table::all().any(|setting| setting.name == name)
}

/// A pipe or a device would block the command.
pub fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    if fs::metadata(path)?.is_file() {
        fs::read(path)
    } else {
        Err(io::Error::other("not a regular file"))
    }
}

pub struct Server {
    pub process: Process,
    pub is_java: bool,
    pub account: Account,
    pub setup: Setup,
    /// The transaction log that it has open. Java opens none before its first write.
    open_log: Option<(PathBuf, FileId)>,
}

type FileId = (u64, u64);

fn file_id(path: &Path) -> Option<FileId> {
    fs::metadata(path).map(|metadata| (metadata.dev(), metadata.ino())).ok()
}

pub fn is_same_file(one: &Path, other: &Path) -> bool {
    file_id(one).is_some_and(|id| file_id(other) == Some(id))
}

impl Server {
    /// The servers that the caller may inspect, except those in containers.
    pub fn all() -> impl Iterator<Item = Self> {
        processes::all().filter_map(Self::read)
    }

    /// The server that was started with this configuration's file, and listens on its port.
    pub fn of(config: &Config) -> Option<Self> {
        let file = Path::new(&config.config_path);
        Self::all().find(|server| {
            is_same_file(&server.setup.config_file(), file) && server.has_client_ports()
        })
    }

    fn read(process: Process) -> Option<Self> {
        let program = process.program()?;
        let is_java = program.ends_with("java");
        let is_ours = program.ends_with("ironkeeper") && process.arguments.get(1)? == "server";
        let is_shared = |name: &&str| {
            let own = Path::new("/proc/self").join(name);
            file_id(&process.file(name)) == file_id(&own)
        };
        if !(is_java || is_ours) || !["root", "ns/net"].iter().all(is_shared) {
            return None;
        }
        let account = account_of(&process)?;
        let variables = variables(&fs::read(process.file("environ")).ok()?);
        let working_dir = fs::read_link(process.file("cwd")).ok()?;
        let read = || {
            if is_java {
                Setup::of_java(&process.arguments[1..], variables, working_dir)
            } else {
                Some(Setup::of_ironkeeper(&process.arguments[2..], variables, working_dir))
            }
        };
        let is_other_user = account.uid != owner::effective_uid();
        let setup = if is_other_user { account.act(read).ok()? } else { read() }?;
        let open_log = fs::read_dir(process.file("fd")).ok()?.flatten().find_map(|descriptor| {
            let path = fs::read_link(descriptor.path()).ok()?;
            layout::log_zxid(path.file_name()?.to_str()?)?;
            let id = file_id(&descriptor.path())?;
            disk::parent(&path).ends_with(layout::VERSION_DIR).then_some((path, id))
        });
        Some(Self { process, is_java, account, setup, open_log })
    }

    /// Whether replies from the configured client ports come from this process.
    pub fn has_client_ports(&self) -> bool {
        let config = &self.setup.config;
        let mut addresses = config.client_address.iter().chain(&config.secure_client_address);
        addresses.clone().count() > 0 && addresses.all(|it| self.process.has_port(it.port))
    }

    /// Kafka's script writes no PID file, but redirects the output to this file with `-daemon`.
    pub fn is_kafka_daemon(&self) -> bool {
        self.setup.config.property("kafka.logs.dir").is_some()
            && fs::read_link(self.process.file("fd/1"))
                .is_ok_and(|it| it.ends_with("zookeeper.out"))
    }

    /// Proof that a Java server's transaction log is not in `log_dir`.
    pub fn other_data(&self, log_dir: &Path) -> Option<OtherData> {
        let (open, id) = self.open_log.as_ref().filter(|_| self.is_java)?;
        (file_id(&log_dir.join(open.file_name()?)) != Some(*id))
            .then(|| OtherData { open: open.clone(), configured: log_dir.into() })
    }

    /// A unit or a wrapper script may give the server settings that `config` lacks.
    pub fn lost_properties(&self, config: &Config) -> Option<String> {
        let is_lost = |name: &String| config.property(name) != self.setup.config.property(name);
        let names =
            self.setup.properties().into_keys().filter(|name| is_setting(name)).filter(is_lost);
        let names = Vec::from_iter(names).join(", ");
        (!names.is_empty()).then(|| {
            format!(
                "The running server has system properties that were not checked: {names}. Use \
                 'ironkeeper migrate', or add them to SERVER_JVMFLAGS in java.env"
            )
        })
    }
}

/// `None` for a set-user-ID or set-group-ID program, whose arguments come from another user.
fn account_of(process: &Process) -> Option<Account> {
    let numbers = |field| -> Option<Vec<u32>> {
        process.status(field)?.split_whitespace().map(|number| number.parse().ok()).collect()
    };
    let only =
        |ids: Vec<u32>| ids.first().copied().filter(|id| ids.iter().all(|other| other == id));
    let uid = only(numbers("Uid")?)?;
    let gid = only(numbers("Gid")?)?;
    Some(Account { uid, gid, groups: numbers("Groups")? })
}

#[derive(Debug)]
pub struct OtherData {
    open: PathBuf,
    configured: PathBuf,
}

impl fmt::Display for OtherData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Wrong data directory: the running server writes to {}, which is not in {}. Set \
             dataDir and dataLogDir to the absolute paths of its directories",
            self.open.display(),
            self.configured.display()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_direct_path_keeps_its_links_and_its_meaning() {
        let dir = std::env::temp_dir().join(format!("ironkeeper-direct-{}", std::process::id()));
        fs::create_dir_all(dir.join("releases/1.0/bin")).unwrap();
        std::os::unix::fs::symlink("releases/1.0", dir.join("current")).unwrap();
        for (named, expected) in [
            ("current/./bin/../conf", "current/conf"),
            ("releases/1.0/bin/../../conf", "releases/conf"),
            ("current/../../conf", "current/../../conf"),
            ("missing/../conf", "missing/../conf"),
        ] {
            assert_eq!(direct_path(&dir.join(named)), dir.join(expected));
        }
        fs::remove_dir_all(&dir).unwrap();
    }
}
