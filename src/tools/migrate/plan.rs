//! Works out how to start IronKeeper in Java's place, and proves it with the real scripts.

use std::fs;
use std::os::unix::fs::{PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::error::{Context, Refusal, Result};
use super::facts::{self, Facts};
use super::invocation::Invocation;
use super::record::{Record, Supervisor};
use super::status::{self, Status};
use super::systemd::{self, Membership};
use crate::base::sys;
use crate::cli::out;
use crate::config::jvm::Properties;
use crate::config::jvm_options::argfile_line;
use crate::config::load::FLAG_VARIABLES;
use crate::storage::disk::{Disk, RealDisk};
use crate::tools::install::launcher::{self, Launcher};
use crate::tools::install::{self, adopt};
use crate::tools::running::{self, Server, Setup, Variables};
use crate::tools::{durable, processes};

const OPTIONS_FILE: &str = "saved.options";
const ADMIN_SERVER: &str = "zookeeper.admin.enableServer";
/// Properties that are true by default from 3.9, and how earlier releases behave.
const FALSE_BEFORE_3_9: [(&str, &str); 3] = [
    ("zookeeper.admin.snapshot.enabled", "Java has no snapshot command"),
    ("zookeeper.admin.restore.enabled", "Java has no restore command"),
    ("zookeeper.fips-mode", "Java verifies hostnames in quorum TLS by default"),
];

pub struct Plan {
    pub java: Server,
    /// `None` if it is unknown, and before the trial.
    pub supervisor: Option<Supervisor>,
    status: Status,
    invocation: Invocation,
    membership: Membership,
    /// The variables that the unit sets.
    environment: Variables,
    launcher: Launcher,
    /// Java's system properties that none of the launcher's sources yields.
    fixed: Properties,
    /// The properties that must be false for IronKeeper to behave as Java does, and why.
    disabled: Vec<(&'static str, &'static str)>,
    pid_file: PathBuf,
}

impl Plan {
    pub fn new(mut java: Server) -> Result<Self> {
        if let Some(error) = java.setup.option_errors.pop() {
            return Err(Refusal::Options(error).into());
        }
        if java.setup.config.config_text.is_empty() {
            return Err(Refusal::Unobservable("configuration file").into());
        }
        if java.process.arguments.iter().any(|it| it.contains(char::REPLACEMENT_CHARACTER)) {
            return Err(Refusal::Unobservable("arguments, which are not UTF-8").into());
        }
        if java.setup.config.session_secret_file().is_some() {
            return Err(Refusal::SecretBeforeMigration.into());
        }
        let program = java.setup.working_dir.join(&java.process.arguments[0]);
        if java.process.arguments[0].contains('/') && !program.exists() {
            return Err(Refusal::NoWayBack(program).into());
        }
        let status = status::of(&java).ok_or(Refusal::NotServing)?;
        if status.version < [3, 5, 0] {
            return Err(Refusal::TooOld.into());
        }
        facts::confirm(&java)?;
        if (status.mode == "standalone") == java.setup.config.distributed {
            return Err(Refusal::Unobservable("membership: its mode contradicts its files").into());
        }
        let invocation = Invocation::of(&java).ok_or(Refusal::Unobservable("limits"))?;
        let mut launcher =
            java.account.act(|| launcher_of(&java.setup)).at(java.setup.config_file())?;
        launcher.working_dir.clone_from(&invocation.working_dir);
        let membership = systemd::membership(&java.process)?;
        let mut environment = Variables::new();
        if let Membership::Dedicated(unit) = &membership {
            let files = unit.environment_files();
            environment = systemd::environment(unit);
            let is_read = |file: &PathBuf| {
                files.iter().any(|it| it == file || running::is_same_file(it, file))
            };
            launcher.files.retain(|file| !is_read(file));
            let expanded = unit.option_variables(&environment);
            launcher.variables.retain(|name| !expanded.contains(name));
            launcher.variables.extend(expanded);
        }
        let (supervisor, fixed, pid_file) = Default::default();
        Ok(Self {
            disabled: properties_to_disable(&java, &status),
            java,
            supervisor,
            status,
            invocation,
            membership,
            environment,
            launcher,
            fixed,
            pid_file,
        })
    }

    /// Completes the plan for `directory` with an installation in `trial`, prints and checks it.
    pub fn try_out(&mut self, trial: &Path, directory: &Path) -> Result<()> {
        self.install(trial)?;
        self.add_missing_options(trial)?;
        let setup = self.predict(trial)?;
        self.find_supervisor(&setup, directory)?;
        self.print(directory)?;
        let differences =
            facts::differences(&self.expected_facts()?, &facts::of(&setup, &self.java.account)?);
        if !differences.is_empty() {
            return Err(Refusal::WouldDiffer(differences).into());
        }
        let script = trial.join("bin/zkServer.sh");
        let mut bash = self.invocation.shell(trial, &self.environment)?;
        let check = bash.arg(&script).arg("check").output().at(&script)?;
        out!("\n{}\n", String::from_utf8_lossy(&[check.stderr, check.stdout].concat()).trim_end());
        if check.status.success() { Ok(()) } else { Err(Refusal::CheckFailed.into()) }
    }

    /// Refers to Java's option files where possible, and fixes the properties that remain.
    fn add_missing_options(&mut self, trial: &Path) -> Result<()> {
        let variables = self.predict(trial)?.variables;
        let flags = FLAG_VARIABLES.iter().filter_map(|name| variables.get(*name));
        let flags = Vec::from_iter(flags.flat_map(|it| it.split_whitespace()));
        let files =
            self.java.process.arguments.iter().filter(|it| facts::option_file(it).is_some());
        let files =
            files.filter(|it| !flags.contains(&it.as_str()) && !it.contains(char::is_whitespace));
        self.launcher.flags.extend(files.cloned());
        let present = self.predict(trial)?.properties();
        self.fixed = self.java.setup.properties();
        self.fixed.retain(|name, _| !present.contains_key(name));
        if status::of_members(&self.java)?.values().any(Status::drops_create2_in_multi) {
            self.fixed.insert(facts::CREATE2.into(), "false".into());
        }
        self.fixed.extend(self.added_properties());
        Ok(())
    }

    /// The operator's own value of a property stands.
    fn added_properties(&self) -> Properties {
        let names = self.disabled.iter().map(|(name, _)| *name);
        let unset = names.filter(|name| self.java.setup.config.property(name).is_none());
        unset.map(|name| (name.into(), "false".into())).collect()
    }

    fn added_facts(&self) -> Facts {
        self.added_properties().into_iter().map(|(name, it)| (format!("-D{name}"), it)).collect()
    }

    fn expected_facts(&self) -> Result<Facts> {
        let mut facts = facts::of(&self.java.setup, &self.java.account)?;
        facts.extend(self.added_facts());
        Ok(facts)
    }

    /// What the scripts in `installation` would start.
    fn predict(&self, installation: &Path) -> Result<Setup> {
        self.write_launcher(installation)?;
        self.invocation.predict(installation, &self.environment)
    }

    fn find_supervisor(&mut self, setup: &Setup, directory: &Path) -> Result<()> {
        let named =
            setup.variables.get("ZOOPIDFILE").filter(|it| !it.is_empty()).map(PathBuf::from);
        let pid_file = named.unwrap_or(setup.config.data_dir.join("zookeeper_server.pid"));
        self.pid_file = setup.working_dir.join(pid_file);
        let listed =
            self.java.account.act(|| processes::listed(&self.pid_file)).at(&self.pid_file)?;
        self.supervisor = match &self.membership {
            Membership::Dedicated(unit) => Some(Supervisor::Systemd {
                unit: unit.name.clone(),
                drop_in: unit.drop_in(directory, &self.invocation),
            }),
            Membership::None if listed == Some(self.java.process.id) => Some(Supervisor::Script),
            Membership::None | Membership::Shared => None,
        };
        Ok(())
    }

    /// Installs durably, since the next boot may depend on it.
    pub fn install(&self, directory: &Path) -> Result<()> {
        let config_dir = self.write_launcher(directory)?;
        adopt::use_config_dir(directory, &config_dir).at(directory)?;
        install::install(directory).at(directory)?;
        let logs = directory.join("logs");
        fs::create_dir_all(&logs).at(&logs)?;
        if !logs.is_symlink() {
            lchown(&logs, Some(self.java.account.uid), None).at(&logs)?;
            fs::set_permissions(&logs, fs::Permissions::from_mode(0o700)).at(&logs)?;
        }
        config_dir.ancestors().try_for_each(|dir| RealDisk.sync_dir(dir).at(dir))
    }

    fn write_launcher(&self, directory: &Path) -> Result<PathBuf> {
        let file = directory.join(launcher::DIR).join(OPTIONS_FILE);
        let mut launcher = self.launcher.clone();
        if !self.fixed.is_empty() {
            launcher.flags.insert(0, format!("@{}", file.display()));
        }
        let config_dir = launcher.write(directory).at(directory)?;
        let lines =
            self.fixed.iter().map(|(name, value)| argfile_line(&format!("-D{name}={value}")));
        let owner = Some((self.java.account.uid, 0));
        durable::replace(&file, 0o400, owner, String::from_iter(lines).as_bytes()).at(&file)?;
        Ok(config_dir)
    }

    pub fn record(self, supervisor: Supervisor) -> Result<Record> {
        Ok(Record {
            is_complete: false,
            supervisor,
            facts: self.expected_facts()?,
            added: self.added_facts().into_keys().collect(),
            edited: Vec::new(),
            java: self.invocation,
            java_drops_create2: self.status.drops_create2_in_multi(),
            pid_file: self.pid_file,
            zxid: status::of(&self.java).ok_or(Refusal::NotServing)?.last_transaction(),
        })
    }

    fn print(&self, directory: &Path) -> Result<()> {
        let Server { process, account, setup, .. } = &self.java;
        let version = self.status.version.map(|it| it.to_string()).join(".");
        out!(
            "Java server: {process}, release {version}, {}, UID {}",
            self.status.mode,
            account.uid
        );
        out!("Configuration: {}", setup.config_file().display());
        out!("Working directory: {}", self.invocation.working_dir.display());
        out!("Installation: {}", directory.display());
        self.print_environment_files()?;
        let variables = self.launcher.variables.iter().map(String::as_str).chain(FLAG_VARIABLES);
        out!("System properties from: {}", Vec::from_iter(variables).join(", "));
        if !self.fixed.is_empty() {
            let file = directory.join(launcher::DIR).join(OPTIONS_FILE);
            let names = Vec::from_iter(self.fixed.keys().cloned()).join(", ");
            out!("System properties saved in {}: {names}", file.display());
        }
        for (name, reason) in &self.disabled {
            match setup.config.property(name) {
                None => out!("Keeping {name}=false: {reason}"),
                Some("false") => {}
                Some(_) => out!("Warning: {reason}, but your value of {name} will apply"),
            }
        }
        match &self.supervisor {
            Some(Supervisor::Systemd { unit, drop_in }) => {
                out!("Restart {unit} with {}:", systemd::drop_in_path(unit).display());
                drop_in.lines().skip(1).for_each(|line| out!("  {line}"));
            }
            Some(Supervisor::Script) => out!(
                "Warning: No unit manages this server. Whatever starts Java at boot must run \
                 {}/bin/zkServer.sh instead",
                directory.display()
            ),
            None => {}
        }
        if let Membership::Dedicated(unit) = &self.membership {
            for command in unit.dropped_commands() {
                out!("Warning: The unit will no longer run {command}");
            }
        }
        out!("JMX, JVM agents, heap options and log4j settings will no longer apply.");
        if self.status.mode == "leader" {
            out!(
                "Warning: This is the leader. Migrate it last, so that there is only one election"
            );
        }
        if has_debians_package() {
            out!(
                "Warning: Keep Debian's zookeeper and zookeeperd packages. Removing them deletes \
                 myid, and purging them deletes the data"
            );
        }
        Ok(())
    }

    /// Java's launcher may have read them as root. Our scripts run as the server's user.
    fn print_environment_files(&self) -> Result<()> {
        let account = &self.java.account;
        let read_by_systemd = match &self.membership {
            Membership::Dedicated(unit) => unit.environment_files(),
            Membership::Shared | Membership::None => Vec::new(),
        };
        let java_env = self.launcher.config_dir.join("java.env");
        for file in self.launcher.files.iter().chain([&java_env]).filter(|it| it.is_file()) {
            if read_by_systemd.iter().any(|it| running::is_same_file(it, file))
                || account.act(|| fs::File::open(file).is_ok()).at(file)?
            {
                out!("Environment file: {}", file.display());
            } else {
                out!(
                    "Warning: Edits of {} will not apply, because UID {} cannot read it. Give \
                     that user read access",
                    file.display(),
                    account.uid
                );
            }
        }
        Ok(())
    }
}

fn has_debians_package() -> bool {
    let query = Command::new("/usr/bin/dpkg-query").args(["--listfiles", "zookeeper"]).output();
    query.is_ok_and(|output| output.status.success())
}

fn properties_to_disable(java: &Server, status: &Status) -> Vec<(&'static str, &'static str)> {
    let mut properties = Vec::new();
    // Java serves without it if Jetty is not on the class path, as in Debian's package.
    if !java.process.has_port(java.setup.config.admin_server_port) {
        properties.push((ADMIN_SERVER, "Java runs no AdminServer"));
    }
    if status.version < [3, 9, 0] {
        properties.extend(FALSE_BEFORE_3_9);
    }
    properties
}

/// Call this as the server's user.
fn launcher_of(java: &Setup) -> Launcher {
    let mut launcher = Launcher::of(java);
    let log_dir = java.log_dir().filter(|dir| sys::check_access(dir).is_ok());
    launcher.defaults.extend(log_dir.map(|dir| ("ZOO_LOG_DIR", dir)));
    launcher
}
