//! Writes a complete installation from files that are embedded in the program.

pub mod adopt;
pub mod launcher;

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use super::reference;
use crate::cli::program::Subcommand;
use crate::storage::disk::{self, Disk, RealDisk};
use crate::tools::host::{durable, owner};

macro_rules! files {
    ($($name:literal)*) => { &[$(($name, include_str!(concat!("../../../", $name)))),*] };
}

/// Executable files. Existing ones are replaced.
const SCRIPTS: &[(&str, &str)] = files! {
    "bin/zkCleanup.sh"
    "bin/zkCli.sh"
    "bin/zkEnv.sh"
    "bin/zkServer-initialize.sh"
    "bin/zkServer.sh"
    "bin/zkSnapShotToolkit.sh"
    "bin/zkSnapshotComparer.sh"
    "bin/zkSnapshotRecursiveSummaryToolkit.sh"
    "bin/zkTxnLogToolkit.sh"
};
const TEXTS: &[(&str, &str)] = files! {
    "LICENSE"
    "conf/package/zookeeper-backup.service"
    "conf/package/zookeeper.service"
    "conf/package/zookeeper.service.d/hardening.conf"
    "conf/zoo_sample.cfg"
};
const WAIT_FOR_DISKS: &str = include_str!("../../../conf/package/wait-for-disks");
const FORWARD: &str = include_str!("../../../conf/package/forward");
const NOTICE: &str = include_str!("../../../conf/NOTICE");
/// The manual, which is installed in `docs`.
const PAGES: &[(&str, &str)] = files! {
    "conf/docs/README.md"
    "conf/docs/audit.md"
    "conf/docs/contributing.md"
    "conf/docs/migrate.yml"
    "conf/docs/guide/applications.md"
    "conf/docs/guide/back-up.md"
    "conf/docs/guide/concepts.md"
    "conf/docs/guide/migrate.md"
    "conf/docs/guide/monitor.md"
    "conf/docs/guide/runbooks.md"
    "conf/docs/guide/secure.md"
    "conf/docs/guide/servers.md"
    "conf/docs/guide/set-up.md"
    "conf/docs/guide/use.md"
    "conf/docs/reference/access-control.md"
    "conf/docs/reference/adminserver.md"
    "conf/docs/reference/advisories.md"
    "conf/docs/reference/alerts.md"
    "conf/docs/reference/backup-and-restore.md"
    "conf/docs/reference/commands.md"
    "conf/docs/reference/configuration.md"
    "conf/docs/reference/connecting.md"
    "conf/docs/reference/data-files.md"
    "conf/docs/reference/differences.md"
    "conf/docs/reference/failover.md"
    "conf/docs/reference/inspecting.md"
    "conf/docs/reference/installation.md"
    "conf/docs/reference/kubernetes.md"
    "conf/docs/reference/library.md"
    "conf/docs/reference/limits.md"
    "conf/docs/reference/logging.md"
    "conf/docs/reference/membership.md"
    "conf/docs/reference/metrics.md"
    "conf/docs/reference/migration.md"
    "conf/docs/reference/monitoring.md"
    "conf/docs/reference/recovery.md"
    "conf/docs/reference/sasl.md"
    "conf/docs/reference/second-site.md"
    "conf/docs/reference/session-secrets.md"
    "conf/docs/reference/settings.md"
    "conf/docs/reference/sizing.md"
    "conf/docs/reference/tls.md"
    "conf/docs/reference/troubleshooting.md"
    "conf/docs/reference/upgrading.md"
    "conf/docs/reference/znode-commands.md"
    "conf/docker/README.md"
    "conf/monitoring/alerts.yml"
    "conf/monitoring/dashboard.json"
    "src/storage/FORMATS.md"
};
/// Pages in `docs/reference` that an upgrade deletes. They are listed, because any other file
/// there may be the operator's.
const RETIRED_PAGES: &[&str] =
    &["configuration-management.md", "debian-migration.md", "ensemble-id.md", "removing-java.md"];

/// The man page and the completions describe `commands`.
pub fn install(directory: &Path, commands: &[&Subcommand]) -> io::Result<()> {
    // If this is interrupted, old scripts and an old unit work with the new program.
    replace_file(&directory.join("bin/ironkeeper"), 0o755, File::open(std::env::current_exe()?)?)?;
    replace_file(&directory.join("libexec/wait-for-disks"), 0o755, WAIT_FOR_DISKS.as_bytes())?;
    install_forward(directory)?;
    for (name, text) in SCRIPTS {
        replace_file(&directory.join(name), 0o755, text.as_bytes())?;
    }
    // The scripts would prefer a `conf` directory to the adopted one.
    let is_adopted = adopt::is_adopted(directory);
    for (name, text) in TEXTS.iter().filter(|(name, _)| !(is_adopted && name.starts_with("conf/")))
    {
        write_text(&directory.join(name), text)?;
    }
    write_text(&directory.join("NOTICE"), NOTICE)?;
    for (name, text) in PAGES {
        write_text(&directory.join(in_docs(name)), &with_installed_links(text))?;
    }
    for name in RETIRED_PAGES {
        remove_if_present(&directory.join("docs/reference").join(name))?;
    }
    write_text(&directory.join("share/man/man1/ironkeeper.1"), &reference::man_page(commands))?;
    let completion = directory.join("share/bash-completion/completions/ironkeeper");
    write_text(&completion, &reference::bash_completion(commands))?;
    let completion = directory.join("share/zsh/vendor-completions/_ironkeeper");
    write_text(&completion, &reference::zsh_completion(commands))
}

/// The script that forwarders and drop-ins call. It works with the files of the last release too.
pub fn install_forward(directory: &Path) -> io::Result<()> {
    replace_file(&directory.join("libexec/forward"), 0o755, FORWARD.as_bytes())
}

fn in_docs(page: &str) -> String {
    let name =
        ["conf/docs/", "conf/", "src/storage/"].iter().find_map(|dir| page.strip_prefix(dir));
    format!("docs/{}", name.unwrap_or(page))
}

/// Follows the moves of [`in_docs`].
fn with_installed_links(page: &str) -> String {
    page.replace("../../src/storage/", "")
        .replace("../docker/", "docker/")
        .replace("../monitoring/", "monitoring/")
        .replace("](../docs/", "](../")
}

/// Skips a file that is up to date, because systemd warns about a rewritten unit.
fn write_text(path: &Path, text: &str) -> io::Result<()> {
    if fs::read(path).is_ok_and(|old| old == text.as_bytes()) {
        return Ok(());
    }
    replace_file(path, 0o644, text.as_bytes())
}

fn replace_file(path: &Path, mode: u32, content: impl Read) -> io::Result<()> {
    owner::with_file(path, |path| {
        RealDisk.create_dir_all(disk::parent(path))?;
        durable::replace(path, mode, None, content)
    })
}

fn remove_if_present(path: &Path) -> io::Result<()> {
    match owner::with_file(path, |path| fs::remove_file(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_of_the_manual_lead_to_what_is_installed() {
        let dir = std::env::temp_dir().join(format!("ironkeeper-install-{}", std::process::id()));
        install(&dir, &[]).unwrap();
        let mut links = 0;
        for page in PAGES.iter().map(|(name, _)| dir.join(in_docs(name))) {
            let text = fs::read_to_string(&page).unwrap();
            let targets = text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
            for target in targets.filter(|it| !it.is_empty() && !it.starts_with("http")) {
                links += 1;
                assert!(page.parent().unwrap().join(target).exists(), "{page:?}: {target}");
            }
        }
        fs::remove_dir_all(&dir).unwrap();
        assert!(links > 10);
    }

    #[test]
    fn an_upgrade_deletes_the_retired_pages_and_no_other_file() {
        let dir = std::env::temp_dir().join(format!("ironkeeper-retired-{}", std::process::id()));
        let reference = dir.join("docs/reference");
        fs::create_dir_all(&reference).unwrap();
        for name in ["ensemble-id.md", "notes.md"] {
            fs::write(reference.join(name), "text").unwrap();
        }
        install(&dir, &[]).unwrap();
        assert!(!reference.join("ensemble-id.md").exists());
        assert!(reference.join("notes.md").exists());
        for page in PAGES.iter().map(|(name, _)| dir.join(in_docs(name))) {
            assert!(page.exists(), "{page:?} is both shipped and retired");
        }
        fs::remove_dir_all(&dir).unwrap();
    }
}
