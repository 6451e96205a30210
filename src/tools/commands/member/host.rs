//! The installation on this host: its scripts, its configuration directory and its service.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::fs::{self as unix, MetadataExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, io, iter, thread};

use crate::base::sys;
use crate::cli::program::PASSWORD_VARIABLE;
use crate::storage::disk;
use crate::tools::host::owner::{self, Account, Owner, Resolved};
use crate::tools::host::{durable, processes};
use crate::tools::operations::members::survey::POLL_INTERVAL;
use crate::tools::operations::migration;
use crate::tools::remote::LocalServer;

const SCRIPT: &str = "zkServer.sh";
const UNIT: &str = "zookeeper";
/// Ends the lines of `java.env` that [`Host::select_config`] maintains.
const MARK: &str = "# ironkeeper member join";

/// How the server is started.
enum Service {
    Systemd {
        unit: String,
        /// The unit's file, if it has yet to be installed.
        file: Option<PathBuf>,
        user: String,
    },
    Script,
}

/// The account that runs the server.
pub(super) struct User {
    pub name: String,
    pub home: String,
    uid: u32,
    gid: u32,
}

pub(super) struct Host {
    script: PathBuf,
    service: Service,
    /// The open configuration directory, for [`Host::lock`].
    lock: File,
    pub config_dir: PathBuf,
    /// The file that the scripts use now.
    pub config: PathBuf,
}

impl Host {
    /// `None` if the scripts are not installed.
    pub fn find(local: &LocalServer) -> io::Result<Option<Self>> {
        let program = env::current_exe()?;
        let beside = disk::parent(&program);
        let path = env::var_os("PATH").unwrap_or_default();
        let dirs = [beside.to_owned(), beside.join("../../bin")];
        let mut dirs = dirs.into_iter().chain(env::split_paths(&path));
        let Some(script) = dirs.find_map(|dir| dir.join(SCRIPT).canonicalize().ok()) else {
            return Ok(None);
        };
        let config_dir = fs::canonicalize(local.directory()).map_err(about(local.directory()))?;
        let service = systemd_service(&script).unwrap_or(Service::Script);
        let lock = File::open(&config_dir).map_err(about(&config_dir))?;
        Ok(Some(Self { script, service, lock, config_dir, config: local.path.clone() }))
    }

    /// Excludes other joins. Returns `false` if one still has the lock after `timeout`.
    pub fn lock(&self, timeout: Duration) -> io::Result<bool> {
        sys::check_access(&self.config_dir).map_err(about(&self.config_dir))?;
        let started = Instant::now();
        loop {
            match sys::lock(&self.lock) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                locked => return locked.map(|()| true),
            }
            if started.elapsed() >= timeout {
                return Ok(false);
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// The service's user. Without a service, root defers to the owner of `data_dir`.
    pub fn user(&self, data_dir: &Path) -> io::Result<User> {
        let key = match (&self.service, Resolved::new(data_dir)?.owner) {
            (Service::Systemd { user, .. }, _) => user.clone(),
            (Service::Script, Some(owner)) => owner.uid.to_string(),
            (Service::Script, None) => return User::current(),
        };
        let unknown = || io::Error::other(format!("user {key} does not exist. Create it"));
        User::find(&key).ok_or_else(unknown)
    }

    pub fn is_running(&self, config: &Path) -> bool {
        processes::started_with(config).is_some()
    }

    /// Starts the server unless it is running, and enables a service at boot.
    pub fn start(&self, config: &Path, user: &User) -> io::Result<()> {
        match &self.service {
            Service::Systemd { unit, file, .. } => {
                if let Some(file) = file {
                    install_unit(file)?;
                }
                run(Command::new("systemctl").args(["enable", "--now", unit])).map(drop)
            }
            Service::Script if self.is_running(config) => Ok(()),
            Service::Script => self.run_script("start", user),
        }
    }

    /// Stops the server that uses the current configuration.
    pub fn stop(&self, user: &User) -> io::Result<()> {
        if let Service::Systemd { unit, file: None, .. } = &self.service {
            run(Command::new("systemctl").args(["stop", unit]))?;
        }
        if self.is_running(&self.config) {
            self.run_script("stop", user)?;
        }
        processes::started_with(&self.config).map_or(Ok(()), |server| {
            Err(io::Error::other(format!("A server is still running as {server}. Stop it")))
        })
    }

    fn run_script(&self, action: &str, user: &User) -> io::Result<()> {
        let mut command = user.command(&self.script);
        command.arg(action).env("IRONKEEPER", env::current_exe()?).current_dir("/");
        command.env_remove(PASSWORD_VARIABLE);
        // The script, but not the server, inherits the lock: it may outlive this process.
        command.stdin(self.lock.try_clone()?);
        // In its own process group, the server survives a Ctrl-C.
        run(command.env("ZOOCFGDIR", &self.config_dir).process_group(0)).map(drop)
    }

    /// Where the server logs.
    pub fn log_hint(&self) -> String {
        match &self.service {
            Service::Systemd { unit, .. } => format!("'journalctl -u {unit}'"),
            Service::Script => "the server's log in ZOO_LOG_DIR".into(),
        }
    }

    /// Makes the scripts use `config` and the JVM options in `options`, in one atomic step. The
    /// server rewrites `config`, but must not be able to write next to `java.env`, which root runs.
    pub fn select_config(&self, config: &Path, options: &Path) -> io::Result<()> {
        let file = self.config_dir.join("java.env");
        let old = match fs::read_to_string(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            old => old.map_err(about(&file))?,
        };
        let quoted = |path: &Path| format!("'{}'", path.to_string_lossy().replace('\'', r"'\''"));
        let added = [
            format!("ZOOCFG={} {MARK}", quoted(config)),
            format!(
                "SERVER_JVMFLAGS=\"$SERVER_JVMFLAGS -XX:VMOptionsFile=\"{} {MARK}",
                quoted(options)
            ),
        ];
        let kept = old.lines().filter(|line| !line.ends_with(MARK)).map(str::to_owned);
        let text: String = kept.chain(added).map(|line| line + "\n").collect();
        let (mode, owner) = match fs::metadata(&file) {
            Ok(old) => (old.mode(), Some((old.uid(), old.gid()))),
            Err(_) => (0o644, None),
        };
        write_file(&file, &text, mode, owner)?;
        self.link_config(config)
    }

    /// Replaces the unused `zoo.cfg` with a link, so that edits of it take effect.
    fn link_config(&self, config: &Path) -> io::Result<()> {
        let link = self.config_dir.join("zoo.cfg");
        if link.canonicalize().ok() == Some(config.canonicalize()?) {
            return Ok(());
        }
        if link.symlink_metadata().is_ok() {
            fs::rename(&link, link.with_extension("cfg.before-join")).map_err(about(&link))?;
        }
        unix::symlink(config, &link).map_err(about(&link))
    }
}

/// Copies a unit and its drop-ins: systemd reads them before it mounts other file systems.
fn install_unit(unit: &Path) -> io::Result<()> {
    const UNIT_DIR: &str = "/etc/systemd/system";
    let drop_ins = Some(unit.with_extension("service.d")).filter(|dir| dir.exists());
    run(Command::new("cp").arg("-r").args(drop_ins).arg(unit).arg(UNIT_DIR))?;
    // coreutils before 8.24 can only sync all file systems.
    let synced = run(Command::new("sync").args(["-f", UNIT_DIR]));
    synced.or_else(|_| run(&mut Command::new("sync"))).map(drop)
}

/// The unit that runs `script`, if this process can control it.
fn systemd_service(script: &Path) -> Option<Service> {
    // The service would not see these variables.
    let is_redirected = ["ZOOCFGDIR", "ZOOCFG"].iter().any(|name| env::var_os(name).is_some());
    if is_redirected || !is_root() || !Path::new("/run/systemd/system").is_dir() {
        return None;
    }
    if let Some((unit, uid)) = migration::unit_of(script.ancestors().nth(2)?) {
        return Some(Service::Systemd { unit, file: None, user: uid.to_string() });
    }
    let unit = UNIT.to_owned();
    let (file, text) = match run(Command::new("systemctl").args(["cat", &unit])) {
        Ok(text) => (None, text),
        Err(_) => {
            let file = script.ancestors().nth(2)?.join("conf/package/zookeeper.service");
            fs::read_to_string(&file).ok().map(|text| (Some(file), text))?
        }
    };
    let value = |key| text.lines().rev().find_map(|line| line.strip_prefix(key));
    let program = value("ExecStart=")?.split_ascii_whitespace().next()?;
    let user = value("User=").unwrap_or("root").trim().to_owned();
    (fs::canonicalize(program).ok()? == script).then_some(Service::Systemd { unit, file, user })
}

impl User {
    fn current() -> io::Result<Self> {
        let (name, home) = sys::current_user().unwrap_or_default();
        let Account { uid, gid, .. } = Account::current()?;
        Ok(Self { name, home, uid, gid })
    }

    /// `key` is a name or a UID.
    fn find(key: &str) -> Option<Self> {
        let sys::User { name, home, uid, gid } = sys::find_user(key)?;
        Some(Self { name, home, uid, gid })
    }

    /// A command that runs as this user, with its supplementary groups.
    fn command(&self, program: impl AsRef<OsStr>) -> Command {
        if !is_root() || self.uid == 0 {
            return Command::new(program);
        }
        let mut command = Command::new("runuser");
        command.args(["-u", &self.name, "--"]).arg(program);
        command
    }

    pub fn can_read(&self, file: &Path) -> bool {
        run(self.command("test").arg("-r").arg(file)).is_ok()
    }

    /// Whether this user can write to the directory, or create it.
    pub fn can_use_dir(&self, dir: &Path) -> bool {
        let existing = dir.ancestors().find(|it| it.exists());
        existing.is_some_and(|it| run(self.command("test").arg("-w").arg(it)).is_ok())
    }

    /// Creates a directory unless it exists. This uses only the user's own permissions: the path
    /// comes from a member, which must not gain more through root on this host.
    pub fn create_dir(&self, dir: &Path) -> io::Result<()> {
        run(self.command("mkdir").args(["-p", "-m", "750"]).arg(dir)).map(drop)
    }

    /// Runs `work` with only this user's permissions.
    pub fn act(&self, work: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let is_other = self.uid != owner::effective_uid();
        owner::act_as(is_other.then_some(Owner { uid: self.uid, gid: self.gid }), work)?
    }

    /// Atomically writes a file that belongs to this user.
    pub fn write(&self, path: &Path, text: &str, mode: u32) -> io::Result<()> {
        write_file(path, text, mode, Some((self.uid, self.gid)))
    }
}

fn write_file(path: &Path, text: &str, mode: u32, owner: Option<(u32, u32)>) -> io::Result<()> {
    durable::replace(path, mode, owner.filter(|_| is_root()), text.as_bytes()).map_err(about(path))
}

fn is_root() -> bool {
    owner::effective_uid() == 0
}

/// The standard output of a command that has succeeded.
fn run(command: &mut Command) -> io::Result<String> {
    let words = iter::once(command.get_program()).chain(command.get_args());
    let line = words.map(OsStr::to_string_lossy).collect::<Vec<_>>().join(" ");
    let output = command.output().map_err(about(Path::new(&line)))?;
    let [out, err] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    match output.status.success() {
        true => Ok(out.into_owned()),
        false => Err(io::Error::other(format!("'{line}' failed: {out}{}", err.trim_end()))),
    }
}

/// Adds the path to an error.
pub(super) fn about(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_found_by_name_or_by_uid() {
        assert_eq!(User::find("root").map(|user| user.uid), Some(0));
        assert_eq!(User::find("0").map(|user| user.name).as_deref(), Some("root"));
        assert!(User::find("no such user").is_none());
    }

    #[test]
    fn a_directory_needs_the_permissions_of_the_servers_user() {
        let user = match is_root() {
            true => User::find("nobody").unwrap(),
            false => User::current().unwrap(),
        };
        assert!(!user.can_use_dir(Path::new("/etc/no-such-directory/data")));
        assert!(user.can_use_dir(Path::new("/tmp/no-such-directory/data")));
    }
}
