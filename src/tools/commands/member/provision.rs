//! The files of a new server: checks that they would work on this host, and writes them.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::host::{Host, User, about};
use crate::config::launch::CommandLine;
use crate::config::{self, Address, Config, ConfigError, QuorumConfig, load};
use crate::server::boot;
use crate::server::preflight::{self, AddressWarning, election_addresses};
use crate::storage::{Layout, RealDisk, StorageError, startup};
use crate::tools::host::{data_dirs, owner, processes};
use crate::tools::operations::members::refusal::HostRefusal;
use crate::tools::operations::members::template::Template;
use crate::tools::remote::{Error, LocalServer, Result};
use crate::transport::listener;

/// In `dataDir` while a join is unfinished. It lists the ensemble's election addresses, and so
/// shows that the data is only a copy of theirs.
const MARKER: &str = "joining";

/// The server that is installed on this host now.
pub(super) struct Installed {
    pub config: Config,
    /// An interrupted join to the same ensemble has set it up.
    pub is_joining: bool,
}

impl Installed {
    pub fn examine(local: &LocalServer, membership: &QuorumConfig) -> Self {
        let (config, _) = local.examine();
        let marked = fs::read_to_string(config.data_dir.join(MARKER)).unwrap_or_default();
        let is_same = election_addresses(membership)
            .any(|it| marked.lines().any(|line| line.eq_ignore_ascii_case(&it)));
        // Until the join has selected its file, another server may write to the same directory.
        let is_joining =
            is_same && config.distributed && local.path == config.data_dir.join("zoo.cfg");
        Self { config, is_joining }
    }

    pub fn has_data(&self) -> Result<bool> {
        Ok(find_data(directories(&self.config))?.is_some())
    }
}

pub(super) fn finish(config: &Config) -> Result<()> {
    let marker = config.data_dir.join(MARKER);
    match owner::with_file(&marker, |path| fs::remove_file(path)) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(Error::failed(about(&marker)(error)))
        }
        _ => Ok(()),
    }
}

/// A new server's configuration, which is known to load on this host.
pub(super) struct Provision {
    pub config: Config,
    pub user: User,
    config_text: String,
    options_text: String,
    marker_text: String,
}

impl Provision {
    /// `members` includes the new server `id`.
    pub fn new(host: &Host, template: &Template, members: &QuorumConfig, id: i64) -> Result<Self> {
        let data_dir = PathBuf::from(template.settings.get("dataDir").cloned().unwrap_or_default());
        let invalid = |error: &dyn ToString| HostRefusal::InvalidConfig(error.to_string());
        let log_dir = template.settings.get("dataLogDir").filter(|dir| !dir.is_empty());
        if data_dir.is_relative() || log_dir.is_some_and(|dir| Path::new(dir).is_relative()) {
            return Err(invalid(
                &"a data directory is relative. Give dataDir=PATH or dataLogDir=PATH",
            )
            .into());
        }
        // `java.env` names `dataDir`, and is edited line by line.
        if data_dir.to_string_lossy().contains(char::is_control) {
            return Err(invalid(&"dataDir contains a control character. Give dataDir=PATH").into());
        }
        if host.config_dir.to_string_lossy().contains(char::is_whitespace) {
            return Err(invalid(&"SERVER_JVMFLAGS cannot name a path with a space").into());
        }
        let user = host.user(&data_dir).map_err(Error::refused)?;
        let mut files = template.files();
        files.retain(|(_, path)| !user.can_read(path));
        if !files.is_empty() {
            return Err(HostRefusal::UnreadableFiles(files).into());
        }
        let config_text = template.config_file(members);
        let config =
            load_config(template, &config_text, &data_dir, &user, id).map_err(|e| invalid(&e))?;
        if !config.distributed {
            return Err(
                invalid(&"the server would be standalone. Give standaloneEnabled=false").into()
            );
        }
        if template.has_sasl && config.sasl_users.is_none() {
            return Err(HostRefusal::NoJaasFile.into());
        }
        let dirs = [&config.data_dir, &config.data_log_dir];
        if let Some(dir) = dirs.into_iter().find(|dir| !user.can_use_dir(dir)) {
            return Err(
                HostRefusal::UnwritableDirectory { dir: dir.clone(), user: user.name }.into()
            );
        }
        let mut others = members.clone();
        others.servers.remove(&id);
        let marker_text = election_addresses(&others).map(|address| address + "\n").collect();
        Ok(Self { config, user, config_text, options_text: template.options_file(), marker_text })
    }

    pub fn config_path(&self) -> &Path {
        Path::new(&self.config.config_path)
    }

    /// Refuses if the new server, or the one that it replaces, has data.
    pub fn check_data(&self, installed: &Installed) -> Result<()> {
        data_dirs::check_working_directory(&installed.config).map_err(Error::refused)?;
        let old = directories(&installed.config);
        let mut dirs = [directories(&self.config), old.clone()].concat();
        dirs.retain(|dir| !(installed.is_joining && old.contains(dir)));
        let Some(found) = find_data(dirs)? else { return Ok(()) };
        let config = if old.contains(&found.data_dir) { &installed.config } else { &self.config };
        let dir = found.snap_dir();
        Err(match self.possible_owner(&config.data_dir) {
            Some(id) => HostRefusal::HasDataOfMember { dir, id }.into(),
            None => HostRefusal::HasData(dir).into(),
        })
    }

    /// Another member with an address of this host, unless the `myid` in `data_dir` rules it out.
    fn possible_owner(&self, data_dir: &Path) -> Option<i64> {
        let myid = fs::read_to_string(data_dir.join("myid")).unwrap_or_default();
        let recorded = myid.trim().parse::<i64>().ok();
        let is_local = |host| listener::bind(&Address::new(host, 0), -1).is_ok();
        let members = self.config.quorum.servers.values();
        members
            .filter(|it| Some(it.id) != self.config.server_id)
            .find(|it| recorded.is_none_or(|id| id == it.id) && is_local(it.peer_host()))
            .map(|it| it.id)
    }

    pub fn check_ports(&self, host: &Host) -> Result<()> {
        // Such a server could sync and become a voter, but nobody could follow it as the leader.
        for warning in preflight::address_warnings(&self.config) {
            if let AddressWarning::Loopback { host, .. } = warning {
                return Err(HostRefusal::LoopbackAddress(host).into());
            }
        }
        let replaced = processes::started_with(&host.config);
        for (setting, address, _) in preflight::ports(&self.config) {
            let Err(error) = listener::bind(&address, -1) else { continue };
            let is_released = error.kind() == ErrorKind::AddrInUse
                && replaced.as_ref().is_some_and(|server| server.has_port(address.port));
            if !is_released {
                return Err(HostRefusal::CannotListen {
                    setting,
                    address,
                    error: error.to_string(),
                }
                .into());
            }
        }
        Ok(())
    }

    /// Each file is replaced atomically, and none is in use until the last step selects them.
    pub fn write(&self, host: &Host, installed: &Installed) -> io::Result<()> {
        let (user, config) = (&self.user, &self.config);
        let layout = boot::storage_settings(config).layout;
        for dir in [&config.data_dir, &config.data_log_dir, &layout.snap_dir(), &layout.log_dir()] {
            user.create_dir(dir)?;
        }
        // The server rewrites zoo.cfg with the default mode, so secrets are kept out of it.
        let options = host.config_dir.join("jvm.options");
        if !installed.is_joining {
            // A link also keeps the owner and mode. It fails if there is no file, or has a backup.
            let _ = fs::hard_link(&options, options.with_extension("options.before-join"));
        }
        user.write(&options, &self.options_text, 0o600)?;
        user.act(|| {
            user.write(&config.data_dir.join(MARKER), &self.marker_text, 0o644)?;
            let id = config.server_id.unwrap_or_default();
            user.write(&config.data_dir.join("myid"), &format!("{id}\n"), 0o644)?;
            // The user may not link a file of root, but can copy it.
            let backup = config.data_dir.join("zoo.cfg.before-join");
            if !installed.is_joining && !backup.exists() {
                let _ = fs::copy(self.config_path(), backup);
            }
            user.write(self.config_path(), &self.config_text, 0o644)
        })?;
        host.select_config(self.config_path(), &options)
    }
}

/// Loads the configuration, its JAAS files and its keystores as the server would.
fn load_config(
    template: &Template,
    text: &str,
    data_dir: &Path,
    user: &User,
    id: i64,
) -> std::result::Result<Config, ConfigError> {
    let path = data_dir.join("zoo.cfg");
    let read = |file: &Path| match file {
        _ if file == path => Ok(text.into()),
        _ if file == data_dir.join("myid") => Ok(id.to_string().into()),
        _ => fs::read(file),
    };
    let predefined = [("user.name", &user.name), ("user.home", &user.home)];
    let predefined = predefined.map(|(name, value)| (name.to_owned(), value.clone()));
    let defines = predefined.into_iter().chain(template.properties.clone()).collect();
    let words =
        CommandLine { defines, rest: vec![path.display().to_string()], ..CommandLine::default() };
    let config = load::config_read_by(&words, &read).and_then(config::refuse_unsupported)?;
    preflight::run(&config).map_err(|errors| ConfigError::other(&errors[0]))?;
    Ok(config)
}

/// The parents of the `version-2` directories.
fn directories(config: &Config) -> Vec<PathBuf> {
    let Layout { data_dir, data_log_dir } = Layout::of(config);
    if data_dir.as_os_str().is_empty() { Vec::new() } else { vec![data_dir, data_log_dir] }
}

/// The first of `dirs` that has data, as a layout. Each is surveyed for both logs and snapshots,
/// since an earlier configuration may have used it for either.
fn find_data(dirs: Vec<PathBuf>) -> Result<Option<Layout>> {
    let refusal = |error| match error {
        StorageError::Io { path, source, .. } => Error::refused(about(&path)(source)),
        error => Error::refused(error),
    };
    for layout in dirs.into_iter().map(|dir| Layout::new(dir, None)) {
        if startup::has_data(&RealDisk, &layout).map_err(refusal)? {
            return Ok(Some(layout));
        }
    }
    Ok(None)
}
