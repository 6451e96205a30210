//! Debian's packages of the Java server. They depend on the JRE, and purging them deletes the data.

use std::path::Path;
use std::process::Command;

use super::error::Result;
use super::invocation::{self, Invocation};
use crate::tools::host::running::Setup;

pub const INIT_SCRIPT: &str = "/etc/init.d/zookeeper";
pub const PID_FILE: &str = "/run/zookeeper/zookeeper.pid";
pub const JAR: &str = "/usr/share/java/zookeeper.jar";
pub const HOME: &str = "/usr/share/zookeeper";
const CONFIG_DIR: &str = "/etc/zookeeper";
const DATA_DIR: &str = "/var/lib/zookeeper";
const PACKAGES: [&str; 2] = ["zookeeper", "zookeeperd"];

fn run(program: &str, arguments: &[&str]) -> Result<String> {
    let mut command = Command::new(program);
    command.args(arguments).env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    Ok(String::from_utf8_lossy(&invocation::run(&mut command)?).into_owned())
}

/// Empty without dpkg, or without the package.
fn query(package: &str, format: &str) -> String {
    run("dpkg-query", &["--show", "--showformat", format, package]).unwrap_or_default()
}

/// Whether this is the packages' server, whose launchers name their jar and configuration.
fn is_their_server(java: &Invocation) -> bool {
    let paths = java.paths();
    let is_named = |theirs| paths.iter().any(|path| Path::new(path).starts_with(theirs));
    is_named(JAR) && is_named(CONFIG_DIR)
}

/// Whether purging the packages would delete files of this server.
pub fn purge_affects(java: &Invocation, setup: &Setup) -> bool {
    let has_data = setup.data_dirs().iter().any(|it| it.starts_with(DATA_DIR));
    (has_data || is_their_server(java)) && query(PACKAGES[0], "${Status}").ends_with(" installed")
}

/// The packages that the migration of this server puts on hold.
pub fn to_hold(java: &Invocation) -> Vec<String> {
    if is_their_server(java) { unheld() } else { Vec::new() }
}

pub fn has_stock_init_script() -> bool {
    let output = run("md5sum", &[INIT_SCRIPT]).unwrap_or_default();
    output.split_once(' ').is_some_and(|(sum, _)| query(PACKAGES[1], "${Conffiles}").contains(sum))
}

/// The packages that apt would remove together with the JRE.
pub fn unheld() -> Vec<String> {
    let is_unheld = |name: &&str| query(name, "${Status}") == "install ok installed";
    PACKAGES.into_iter().filter(is_unheld).map(str::to_owned).collect()
}

/// `action` is `hold` or `unhold`.
pub fn mark(action: &str, packages: &[String]) -> Result<()> {
    packages.iter().try_for_each(|name| run("apt-mark", &[action, name]).map(drop))
}
