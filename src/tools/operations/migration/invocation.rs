//! Runs programs as the Java process was run. Root executes none of the operator's files itself.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::error::{Context, Error, Result};
use crate::config::jvm::Properties;
use crate::tools::host::owner::Account;
use crate::tools::host::running::{self, Server, Setup, Variables};
use crate::tools::operations::installation::launcher;

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const PRINT_ENVIRONMENT: &str = r#"ZOOBINDIR=$0; . "$0/zkEnv.sh" >&2
export ZOOCFG ZOOPIDFILE; command -p env -0"#;

/// How the Java process was started.
#[derive(Debug, Clone)]
pub struct Invocation {
    pub account: Account,
    pub working_dir: PathBuf,
    pub umask: u32,
    pub open_files: u64,
    pub arguments: Vec<String>,
    pub variables: Variables,
    /// Its standard output, which need not be a file.
    pub output: PathBuf,
}

impl Invocation {
    pub fn of(java: &Server) -> Option<Self> {
        let Server { process, account, setup, .. } = java;
        let limits = fs::read_to_string(process.file("limits")).ok()?;
        let open_files = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
        // `runuser` leaves a server in root's home directory. A JVM that cannot return there
        // stays in the temporary directory of its performance counters.
        let is_temporary = setup.working_dir.to_string_lossy().starts_with("/tmp/hsperfdata_");
        let can_enter = account.act(|| setup.working_dir.join(".").is_dir()).ok()?;
        Some(Self {
            account: account.clone(),
            working_dir: if can_enter && !is_temporary {
                setup.working_dir.clone()
            } else {
                "/".into()
            },
            umask: u32::from_str_radix(&process.status("Umask")?, 8).ok()?,
            open_files: open_files.split_whitespace().nth(1)?.parse().ok()?,
            arguments: process.arguments.clone(),
            variables: setup.variables.clone(),
            output: fs::read_link(process.file("fd/1")).unwrap_or_default(),
        })
    }

    /// The words that may be paths of Java's installation.
    pub fn paths(&self) -> Vec<&str> {
        let options = self.arguments.get(1..).unwrap_or_default();
        let mut words = Vec::from_iter(options.iter().flat_map(|word| word.split([':', '='])));
        words.extend(running::class_path(options, &self.variables));
        words.retain(|word| word.contains('/'));
        words
    }

    /// The system properties that this command line yields.
    pub fn properties(&self) -> Result<Properties> {
        let arguments = self.arguments.get(1..).unwrap_or_default();
        let read = || Setup::of_java(arguments, self.variables.clone(), self.working_dir.clone());
        let setup = self.account.act(read).at(&self.working_dir)?;
        Ok(setup.map(|it| it.properties()).unwrap_or_default())
    }

    /// A command that runs as the server's user, with the environment of a fresh login.
    pub fn command(&self, program: impl AsRef<Path>) -> Result<Command> {
        if !self.working_dir.try_exists().at(&self.working_dir)? {
            return Err(Error::NoWorkingDir(self.working_dir.clone()));
        }
        let mut command = Command::new(program.as_ref());
        let names = ["HOME", "USER", "LOGNAME", "LANG", "TZ"];
        let variables = names.into_iter().filter_map(|name| self.variables.get_key_value(name));
        command.env_clear().env("PATH", PATH).envs(variables).stdin(Stdio::null());
        self.account
            .confine(&mut command, &self.working_dir, self.umask, self.open_files)
            .at(program)?;
        Ok(command)
    }

    /// A shell for the scripts of `installation`. `environment` is that of the unit.
    pub fn shell(&self, installation: &Path, environment: &Variables) -> Result<Command> {
        let mut command = self.command("bash")?;
        command.envs(environment).env("ZOOCFGDIR", installation.join(launcher::DIR));
        Ok(command)
    }

    /// What those scripts would start.
    pub fn predict(&self, installation: &Path, environment: &Variables) -> Result<Setup> {
        let mut bash = self.shell(installation, environment)?;
        let output = run(bash.args(["-c", PRINT_ENVIRONMENT]).arg(installation.join("bin")))?;
        let variables = running::variables(&output);
        let arguments = Vec::from_iter(variables.get("ZOOCFG").cloned());
        let read = || Setup::of_ironkeeper(&arguments, variables, self.working_dir.clone());
        self.account.act(read).at(installation)
    }
}

/// Returns the standard output of a command that succeeds.
pub fn run(command: &mut Command) -> Result<Vec<u8>> {
    let output = command.output().at(command.get_program())?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let command = command.get_program().to_string_lossy().into_owned();
    Err(Error::Command { command, output: String::from_utf8_lossy(&output.stderr).trim().into() })
}
