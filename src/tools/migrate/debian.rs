//! Debian's packages of the Java server. They depend on the JRE, and purging them deletes the data.

use std::process::Command;

use super::error::Result;
use super::invocation;

pub const INIT_SCRIPT: &str = "/etc/init.d/zookeeper";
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

pub fn is_installed() -> bool {
    query(PACKAGES[0], "${Status}").ends_with(" installed")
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
