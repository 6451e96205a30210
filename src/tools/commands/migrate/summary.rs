//! The end of a migration's output: what the operator still has to do.

use std::path::{Path, PathBuf};

use super::saved;
use crate::admin::protection::Protection;
use crate::cli::out;
use crate::config::Config;
use crate::tools::host::running::{self, Server, Setup};
use crate::tools::operations::migration::record::{Record, Supervisor};
use crate::tools::operations::migration::{debian, drop_in, forwarder, release};

const AFTERWARDS: &str = "guide/migrate.md#after-the-migration";
/// Cleaned up at boot, or after some days.
const TEMPORARY_DIRS: [&str; 2] = ["/tmp", "/var/tmp"];

pub fn print(directory: &Path, record: &Record, server: &Server) {
    let home = directory.display();
    let mut tasks = Vec::from_iter(temporary_data(&server.setup));
    if debian::purge_affects(&record.java, &server.setup) {
        let first = match debian::unheld().join(" ").as_str() {
            "" => String::new(),
            names => format!("Run 'apt-mark hold {names}'. "),
        };
        tasks.push(format!(
            "{first}Remove Debian's packages and the JRE only as in \
             {home}/docs/reference/migration.md#remove-java: purging them deletes the data"
        ));
    }
    if let Supervisor::Systemd { unit, keeps_commands: false, .. } = &record.supervisor {
        tasks.push(format!(
            "Review 'systemctl cat {unit}': its own Exec commands no longer run. If they did more \
             than control Java, roll back and migrate again, which keeps them"
        ));
    }
    match &record.supervisor {
        Supervisor::Script if !record.needs_forwarder() => {
            tasks.push(format!("Make whatever started Java run {home}/bin/zkServer.sh instead"));
        }
        Supervisor::Systemd { drop_in, .. } if drop_in.contains(drop_in::RESTART) => {}
        _ => tasks.push(
            "Make sure that something restarts the server if it exits, as it does when a thread \
             hangs"
                .into(),
        ),
    }
    let mut saved = Vec::from_iter(saved::among(directory, server.setup.properties()).into_keys());
    saved.retain(|name| running::is_setting(name) && name != release::CREATE2);
    saved.retain(|name| !record.facts.is_added(name));
    if !saved.is_empty() {
        let file = saved::path(directory);
        let names = saved.join(", ");
        tasks.push(format!("From now on, change or remove these in {}: {names}", file.display()));
    }
    if record.needs_forwarder() {
        let scripts =
            Vec::from_iter(record.scripts.iter().map(|it| it.to_string_lossy())).join(", ");
        tasks.push(format!(
            "Repeat this command whenever an upgrade replaces {scripts}. A start that bypasses the \
             forwarder runs Java"
        ));
    }
    tasks.extend(backup_obstacle(&server.setup.config).map(|remedy| {
        format!("For 'ironkeeper backup' and 'history', {remedy}. See {home}/docs/{AFTERWARDS}")
    }));
    out!("\n{}", if tasks.is_empty() { "Nothing is left to do." } else { "To do:" });
    tasks.iter().for_each(|task| out!("  - {task}."));
    out!("Operator commands: {home}/bin/ironkeeper --help");
}

/// What keeps backups from working. Without a superuser, one private znode stops them.
fn backup_obstacle(config: &Config) -> Option<&'static str> {
    let has_superuser = Protection::in_config(config) == Some(Protection::Superuser);
    match (config.admin_enable_server, has_superuser) {
        (true, true) => None,
        (true, false) => Some("add a superuser if any znode is private"),
        (false, true) => Some("enable the AdminServer"),
        (false, false) => Some("enable the AdminServer, and add a superuser"),
    }
}

/// What a migration has done before the restart.
pub fn changes(directory: &Path, record: &Record) -> Vec<String> {
    let mut changes = vec![format!("installed IronKeeper in {}", directory.display())];
    let scripts = record.scripts.iter().filter(|it| forwarder::target(it).is_some());
    changes.extend(scripts.map(|it| format!("added the forwarder to {}", it.display())));
    let unheld = debian::unheld();
    let held = record.held.iter().filter(|package| !unheld.contains(package));
    changes.extend(held.map(|name| format!("put the package {name} on hold")));
    changes
}

pub fn temporary_data(setup: &Setup) -> Option<String> {
    let is_temporary = |dir: &PathBuf| TEMPORARY_DIRS.iter().any(|it| dir.starts_with(it));
    let dir = setup.data_dirs().iter().flat_map(|dir| dir.canonicalize()).find(is_temporary)?;
    Some(format!(
        "Data in a temporary directory: the system may delete {}. Move it, and set dataDir and \
         dataLogDir",
        dir.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backups_need_the_admin_server_and_a_superuser() {
        let mut config = Config::defaults();
        assert!(backup_obstacle(&config).is_some_and(|it| it.contains("superuser")));
        config.super_digest = Some("super:hash".into());
        assert_eq!(backup_obstacle(&config), None);
        config.admin_enable_server = false;
        assert!(backup_obstacle(&config).is_some_and(|it| it.contains("AdminServer")));
    }
}
