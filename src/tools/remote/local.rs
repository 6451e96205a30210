//! The server on this host: its configuration, found as the launch scripts find it, and its audit
//! log.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use super::error::{Error, Result};
use crate::admin::host;
use crate::cli::program::Arguments;
use crate::config::{Config, ConfigError, load};
use crate::pipeline::audit::OperatorAction;
use crate::server::logging::audit_line;
use crate::tools::console::output::progress;
use crate::tools::host::environment::{Doubt, Environment};
use crate::tools::host::owner::{Resolved, Writer};

/// The configuration that `--config` names, or else the installed one.
pub struct LocalServer {
    /// The configuration file, which need not exist.
    pub path: PathBuf,
    /// The system properties of `java.env` and the environment, for clients.
    pub(super) client_properties: Vec<(String, String)>,
    environment: Environment,
}

impl LocalServer {
    /// `None` if there is no `--config`, no `ZOOCFGDIR`, and the program is not installed.
    pub fn find(arguments: &Arguments) -> Result<Option<Self>> {
        Self::at(arguments.value("config").map(PathBuf::from))
    }

    /// The `named` file or directory, or else the installed configuration.
    pub fn at(named: Option<PathBuf>) -> Result<Option<Self>> {
        let found = named.map_or_else(Environment::installed, |it| Environment::of(it).map(Some));
        let Some(environment) = found.map_err(Error::usage)? else { return Ok(None) };
        let variable = |name: &str| environment.variable(name);
        let (client, errors) = load::options_in(&[], &["CLIENT_JVMFLAGS", "JVMFLAGS"], &variable);
        errors.iter().for_each(|error| progress(format_args!("Warning: {error}")));
        let path = environment.config.clone();
        Ok(Some(Self { path, client_properties: client.defines, environment }))
    }

    /// The configuration directory, which has `java.env`.
    pub fn directory(&self) -> &Path {
        &self.environment.directory
    }

    /// Why the server may read another file than [`Self::path`].
    pub fn doubt(&self) -> Option<&Doubt> {
        self.environment.doubt.as_ref()
    }

    fn load(&self) -> load::Loaded {
        self.environment.load(&[self.path.display().to_string()])
    }

    /// Like [`Self::find`], for a command that cannot work without a configuration.
    pub fn require(arguments: &Arguments) -> Result<Self> {
        let missing = || Error::usage("no installed configuration was found. Pass --config");
        Self::find(arguments)?.ok_or_else(missing)
    }

    /// Reads the configuration as the server would now, and fails if it would not start.
    pub fn config(&self) -> Result<Config> {
        self.load().valid().map_err(Error::usage)
    }

    /// Reads as much of the configuration as is valid.
    pub fn examine(&self) -> (Config, Vec<ConfigError>) {
        let load::Loaded { config, errors } = self.load();
        (config, errors)
    }

    /// Records a change to this server's files in its audit log, if `audit.enable` is set. A record
    /// that cannot be written there goes to standard error.
    pub fn audit(&self, operation: &str, arguments: &[(&str, &str)], succeeded: bool) {
        let (config, _) = self.examine();
        if !config.audit_enable {
            return;
        }
        let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let arguments: Vec<_> = arguments.iter().map(own).collect();
        let user = host::host_facts().user;
        let action = OperatorAction { user: &user, ip: None, operation, arguments: &arguments };
        let (level, text) = action.record(succeeded);
        let line = audit_line(level, &text);
        let unset = || io::Error::other("ZOO_LOG_DIR is not set");
        // Not from `zoo.cfg` or an option file, which the server's user may own.
        let directory = self.environment.log_dir().ok_or_else(unset);
        if let Err(error) = directory.and_then(|directory| append(&directory, &line)) {
            progress(format_args!("Cannot write the audit log: {error}. The record is: {text}"));
        }
    }
}

fn append(directory: &Path, line: &str) -> io::Result<()> {
    let directory = Resolved::new(directory)?;
    let file = Writer::run(directory.owner, |writer| {
        let path = directory.path().join("zookeeper_audit.log");
        writer.open_or_create(&path, OpenOptions::new().append(true))
    })?;
    file?.write_all(line.as_bytes())
}
