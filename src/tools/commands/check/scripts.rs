//! The conditions under which `zkServer.sh` fails although the server itself would start.

use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use crate::config::Config;
use crate::storage::{Disk, disk};
use crate::tools::host::dry_run_disk::DryRunDisk;
use crate::tools::host::{processes, running};

/// The variable in which `zkServer.sh start` names the file for the server's output.
const OUTPUT_VARIABLE: &str = "ZOO_DAEMON_OUT";

pub(super) enum Failure {
    EnvironmentFile(PathBuf, io::Error),
    LogDirectory(PathBuf, io::Error),
    OutputFile(PathBuf, io::Error),
    PidFile(PathBuf, io::Error),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::EnvironmentFile(file, error) => write!(
                f,
                "Cannot read {}: {error}. Its settings would be lost, so zkServer.sh does not \
                 start the server. Make the file readable",
                file.display()
            ),
            Self::LogDirectory(dir, error) => write!(
                f,
                "Cannot write to log directory {}: {error}. 'zkServer.sh start' needs it. Set \
                 ZOO_LOG_DIR",
                dir.display()
            ),
            Self::OutputFile(file, error) => write!(
                f,
                "Cannot write to {}: {error}. Give it to the server's user with chown",
                file.display()
            ),
            Self::PidFile(file, error) => write!(
                f,
                "Cannot write PID file {}: {error}. 'zkServer.sh start' needs it. Correct the \
                 permissions, or set ZOOPIDFILE",
                file.display()
            ),
        }
    }
}

/// These prevent every kind of start.
pub(super) fn unreadable(environment_files: &[PathBuf]) -> impl Iterator<Item = Failure> {
    let open =
        |file: &PathBuf| Some(Failure::EnvironmentFile(file.clone(), fs::File::open(file).err()?));
    environment_files.iter().filter_map(open)
}

/// These prevent `zkServer.sh start`, but not `start-foreground`.
pub(super) fn unwritable(config: &Config, running: Option<&running::Server>) -> Vec<Failure> {
    // The script sets this property.
    let Some(dir) = config.log_dir.as_ref().map(PathBuf::from) else { return Vec::new() };
    let mut failures = Vec::new();
    if let Err(error) = DryRunDisk::default().check_writable(&dir) {
        failures.push(Failure::LogDirectory(dir, error));
    } else if let Some(setup) = running.map(|server| &server.setup)
        && let Some(file) =
            setup.variables.get(OUTPUT_VARIABLE).map(|it| setup.working_dir.join(it))
        && let Err(error) = check_writable(&file)
    {
        failures.push(Failure::OutputFile(file, error));
    }
    let file = processes::pid_file(config);
    if !config.data_dir.as_os_str().is_empty()
        && let Err(error) = check_writable(&file)
    {
        failures.push(Failure::PidFile(file, error));
    }
    failures
}

/// Whether the running server shows that its next start goes through `zkServer.sh start`. A PID
/// file that does not name the server proves nothing, since any earlier start may have left it.
pub(super) fn is_daemon(config: &Config, server: &running::Server) -> bool {
    if server.is_java {
        processes::listed(&processes::pid_file(config)) == Some(server.process.id)
            || server.is_kafka_daemon()
    } else {
        server.setup.variables.contains_key(OUTPUT_VARIABLE)
    }
}

/// Changes nothing. A pipe or a device is not opened, because that could block.
pub(super) fn check_writable(file: &Path) -> io::Result<()> {
    match file.metadata() {
        Ok(it) if it.is_file() || it.is_dir() => {
            fs::File::options().append(true).open(file).map(drop)
        }
        Ok(_) => Ok(()),
        Err(_) => DryRunDisk::default().check_writable(disk::parent(file)),
    }
}
