//! What a migration needs once Java has stopped. Only root can read the file, since it has Java's
//! command line and environment.

mod fact_table;
mod format;

use std::path::{Path, PathBuf};
use std::{fs, io};

pub use self::fact_table::FactTable;
use super::error::{Context, Result};
use super::invocation::Invocation;
use super::{debian, drop_in, facts, forwarder, systemd};
use crate::admin::Json;
use crate::tools::host::durable;
use crate::tools::host::running::Variables;

const FILE: &str = "etc/migration.json";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Supervisor {
    Systemd {
        unit: String,
        drop_in: String,
        /// False if the drop-in replaces the unit's commands, whatever else they do.
        keeps_commands: bool,
    },
    Script,
    /// The operator restarts the server.
    Other,
}

impl Supervisor {
    pub fn unit(&self) -> Option<&str> {
        match self {
            Self::Systemd { unit, .. } => Some(unit),
            Self::Script | Self::Other => None,
        }
    }
}

#[derive(Debug, Clone)]
pub struct Record {
    /// IronKeeper has passed the verification, and no rollback has begun.
    pub is_complete: bool,
    pub supervisor: Supervisor,
    /// Java's configuration file, whose path may have links.
    pub config: PathBuf,
    /// The launch scripts that may have a forwarder.
    pub scripts: Vec<PathBuf>,
    /// The Debian packages that the migration has put on hold.
    pub held: Vec<String>,
    pub java: Invocation,
    pub java_drops_create2: bool,
    pub pid_file: PathBuf,
    pub facts: FactTable,
    /// A transaction that the server must have.
    pub zxid: i64,
}

impl Record {
    pub fn load(directory: &Path) -> Result<Option<Self>> {
        let path = directory.join(FILE);
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text.at(&path)?,
        };
        let record = Json::parse(&text).ok().and_then(|json| format::read(&json));
        record.map(Some).ok_or(io::ErrorKind::InvalidData.into()).at(&path)
    }

    pub fn save(&self, directory: &Path) -> Result<()> {
        let path = directory.join(FILE);
        durable::replace(&path, 0o400, None, format::write(self).to_string().as_bytes()).at(&path)
    }

    pub fn delete(directory: &Path) -> Result<()> {
        let path = directory.join(FILE);
        durable::remove(&path).at(&path)
    }

    /// Adds the launch scripts and packages that the host has now.
    pub fn survey(&mut self) -> Result<()> {
        self.scripts.extend(forwarder::editable(&forwarder::find(&self.java)?));
        self.scripts.sort();
        self.scripts.dedup();
        let unheld = debian::to_hold(&self.java);
        self.held.retain(|name| !unheld.contains(name));
        self.held.extend(unheld);
        Ok(())
    }

    /// Whether the next start runs IronKeeper only if Java's launch script has the forwarder.
    pub fn needs_forwarder(&self) -> bool {
        match &self.supervisor {
            Supervisor::Systemd { drop_in, .. } => !drop_in::replaces(drop_in, "ExecStart"),
            Supervisor::Script | Supervisor::Other => {
                forwarder::has_launched(&self.scripts, &self.java)
            }
        }
    }

    /// For an unknown supervisor, whose environment cannot be read later.
    pub fn inherit_unpredicted(&mut self, directory: &Path) -> Result<()> {
        let predicted = self.java.predict(directory, &Variables::new())?.properties();
        self.facts.inherit_all_but(&predicted);
        Ok(())
    }

    /// Updates the facts from today's files. What Java gets of them shows only at its start.
    pub fn read_edits(&mut self, directory: &Path) -> Result<()> {
        let environment = match &self.supervisor {
            Supervisor::Systemd { unit, .. } => systemd::environment(&systemd::show(unit)?)?,
            Supervisor::Script | Supervisor::Other => Variables::new(),
        };
        let current = facts::of(&self.java.predict(directory, &environment)?, &self.java.account)?;
        self.facts.update(&current);
        Ok(())
    }
}
