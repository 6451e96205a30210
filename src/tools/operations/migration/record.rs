//! What a migration needs once Java has stopped. Only root can read the file, since it has Java's
//! command line and environment.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::error::{Context, Result};
use super::facts::{self, Facts};
use super::invocation::Invocation;
use super::{debian, drop_in, forwarder, systemd};
use crate::admin::Json;
use crate::tools::host::durable;
use crate::tools::host::owner::Account;
use crate::tools::host::running::Variables;

const FILE: &str = "etc/migration.json";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Supervisor {
    Systemd {
        unit: String,
        drop_in: String,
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
    /// Release 0.4.0 made this migration, and replaced the commands of any unit.
    pub is_legacy: bool,
    /// Java's configuration file, whose path may have links.
    pub config: PathBuf,
    /// The launch scripts that may have a forwarder.
    pub scripts: Vec<PathBuf>,
    /// The Debian packages that the migration has put on hold.
    pub held: Vec<String>,
    pub java: Invocation,
    pub java_drops_create2: bool,
    pub pid_file: PathBuf,
    pub facts: Facts,
    /// The facts that the migration added, which Java does not need.
    pub added: Facts,
    /// The names of the facts that the operator has changed since, which Java must have too.
    pub edited: Vec<String>,
    /// The names of the facts that the supervisor supplies, which no file predicts.
    pub inherited: Vec<String>,
    /// Java's system properties that had a source other than `saved.options`.
    pub unsaved: Vec<String>,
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
        let record = Json::parse(&text).ok().and_then(|json| Self::from_json(&json));
        record.map(Some).ok_or(io::ErrorKind::InvalidData.into()).at(&path)
    }

    pub fn save(&self, directory: &Path) -> Result<()> {
        let path = directory.join(FILE);
        durable::replace(&path, 0o400, None, self.to_json().to_string().as_bytes()).at(&path)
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

    /// The names of the recorded facts that `other` contradicts.
    pub fn differences(&self, other: &Facts) -> Vec<String> {
        let mut names = facts::differences(&self.facts, other);
        names.retain(|name| !self.inherited.contains(name));
        names
    }

    /// For an unknown supervisor, whose environment cannot be read later.
    pub fn inherit_unpredicted(&mut self, directory: &Path) -> Result<()> {
        let predicted = self.java.predict(directory, &Variables::new())?.properties();
        let names = self.unsaved.iter().filter(|name| !predicted.contains_key(*name));
        self.inherited.extend(names.map(|name| format!("-D{name}")));
        Ok(())
    }

    /// Updates the facts from today's files. What Java gets of them shows only at its start.
    pub fn read_edits(&mut self, directory: &Path) -> Result<()> {
        let environment = match &self.supervisor {
            Supervisor::Systemd { unit, .. } => systemd::environment(&systemd::show(unit)?)?,
            Supervisor::Script | Supervisor::Other => Variables::new(),
        };
        let current = facts::of(&self.java.predict(directory, &environment)?, &self.java.account)?;
        self.inherited.retain(|name| !current.contains_key(name));
        let mut edited = self.differences(&current);
        edited.retain(|name| name.starts_with("-D") || name == facts::CONFIG_FILE);
        edited.retain(|name| !self.added.contains_key(name));
        self.edited.extend(edited);
        self.facts = current;
        Ok(())
    }

    fn to_json(&self) -> Json {
        let path = |it: &Path| Json::from(it.display().to_string());
        let number = |it: u32| Json::from(i64::from(it));
        let map = |facts: &Facts| {
            Json::object(facts.iter().map(|(key, value)| (key, value.as_str().into())))
        };
        let java = &self.java;
        let mut fields = vec![
            ("complete", self.is_complete.into()),
            ("keeps_commands", (!self.is_legacy).into()),
            ("other_supervisor", (self.supervisor == Supervisor::Other).into()),
            ("config", path(&self.config)),
            ("scripts", Json::list(self.scripts.iter().map(|it| path(it)))),
            ("held", Json::list(self.held.clone())),
            ("inherited", Json::list(self.inherited.clone())),
            ("unsaved", Json::list(self.unsaved.clone())),
            ("uid", number(java.account.uid)),
            ("gid", number(java.account.gid)),
            ("groups", Json::list(java.account.groups.iter().copied().map(number))),
            ("working_dir", path(&java.working_dir)),
            ("umask", number(java.umask)),
            ("open_files", (java.open_files as i64).into()),
            ("arguments", Json::list(java.arguments.clone())),
            ("variables", map(&java.variables)),
            ("output", path(&java.output)),
            ("drops_create2", self.java_drops_create2.into()),
            ("pid_file", path(&self.pid_file)),
            ("facts", map(&self.facts)),
            ("added", Json::list(self.added.keys().cloned())),
            ("added_values", map(&self.added)),
            ("edited", Json::list(self.edited.clone())),
            ("zxid", self.zxid.into()),
        ];
        if let Supervisor::Systemd { unit, drop_in } = self.supervisor.clone() {
            fields.extend([("unit", unit.into()), ("drop_in", drop_in.into())]);
        }
        Json::object(fields)
    }

    fn from_json(json: &Json) -> Option<Self> {
        let text = |it: &Json| it.as_str().map(str::to_owned);
        let number = |it: &Json| u32::try_from(it.as_i64()?).ok();
        let map = |it: &Json| -> Option<Facts> {
            it.fields().iter().map(|(key, value)| Some((key.clone(), text(value)?))).collect()
        };
        let texts = |it: &Json| it.items().iter().map(text).collect::<Option<Vec<_>>>();
        let java = Invocation {
            account: Account {
                uid: number(json.at("uid"))?,
                gid: number(json.at("gid"))?,
                groups: json.at("groups").items().iter().map(number).collect::<Option<_>>()?,
            },
            working_dir: text(json.at("working_dir"))?.into(),
            umask: number(json.at("umask"))?,
            open_files: json.at("open_files").as_i64()?.try_into().ok()?,
            arguments: texts(json.at("arguments"))?,
            variables: map(json.at("variables"))?,
            output: text(json.at("output"))?.into(),
        };
        // Release 0.4.0 did not record it.
        let config = text(json.at("config"))
            .or(java.arguments.last().filter(|it| !it.starts_with('@')).cloned())
            .or(text(json.at("facts").at(facts::CONFIG_FILE)));
        let config = java.working_dir.join(config?);
        // Up to 0.6.0, every value was false, and only the names were recorded.
        let names = texts(json.at("added"))?;
        let mut added = Facts::from_iter(names.into_iter().map(|name| (name, "false".into())));
        added.extend(map(json.at("added_values"))?);
        Some(Self {
            is_complete: json.at("complete").is_true(),
            supervisor: match text(json.at("unit")) {
                Some(unit) => Supervisor::Systemd { unit, drop_in: text(json.at("drop_in"))? },
                None if json.at("other_supervisor").is_true() => Supervisor::Other,
                None => Supervisor::Script,
            },
            is_legacy: !json.at("keeps_commands").is_true(),
            config,
            scripts: texts(json.at("scripts"))?.into_iter().map(PathBuf::from).collect(),
            held: texts(json.at("held"))?,
            inherited: texts(json.at("inherited"))?,
            unsaved: texts(json.at("unsaved"))?,
            java,
            java_drops_create2: json.at("drops_create2").is_true(),
            pid_file: text(json.at("pid_file"))?.into(),
            facts: map(json.at("facts"))?,
            added,
            edited: texts(json.at("edited"))?,
            zxid: json.at("zxid").as_i64()?,
        })
    }
}
