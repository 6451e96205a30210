//! The line with which Java's launch script runs IronKeeper, for the migrated configuration only.
//! Units, init scripts, cron jobs and operators then need no change. Each server that shares a
//! script has its own line, and the rest of the script stays as it is.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::error::{Context, Result};
use super::invocation::Invocation;
use crate::base::sys;
use crate::storage::disk;
use crate::tools::install::launcher::quoted;
use crate::tools::{durable, running};

/// Precedes the installation at the end of the line.
const MARK: &str = " # Added by 'ironkeeper migrate' for ";
const DEBIAN_JAR: &str = "/usr/share/java/zookeeper.jar";
const DEBIAN_HOME: &str = "/usr/share/zookeeper";

/// A launch script whose arguments `libexec/forward` understands.
struct Kind {
    name: &'static str,
    /// How its name begins. Operators copy it for further servers.
    prefix: &'static str,
    /// Tells it from a wrapper of the same name.
    signature: &'static str,
    /// An option that it always gives Java.
    option: &'static str,
}

static KINDS: [Kind; 3] = [
    Kind {
        name: "apache",
        prefix: "zkServer",
        signature: "Using config: ",
        option: "-Dzookeeper.log.file=",
    },
    Kind {
        name: "kafka",
        prefix: "zookeeper-server-start",
        signature: "QuorumPeerMain",
        option: "-Dkafka.logs.dir=",
    },
    Kind {
        name: "pulsar",
        prefix: "pulsar",
        signature: "PULSAR_ZK_CONF",
        option: "-Dpulsar.log.dir=",
    },
];

impl Kind {
    fn of(script: &Path) -> Option<&'static Self> {
        let name = script.file_name()?.to_str()?;
        let is_backup = script.extension().is_some_and(|it| it != "sh");
        KINDS.iter().find(|kind| name.starts_with(kind.prefix) && !is_backup)
    }

    /// In POSIX syntax, because the script may be run with `sh`.
    fn line(&self, directory: &Path, config: &Path) -> String {
        let (directory, config, kind) = (directory.display(), quoted(config), self.name);
        let forward = format!("{directory}/libexec/forward");
        format!(
            "if {forward} selects {config} \"${{BASH_SOURCE:-$0}}\" {kind} \"$@\"; then \
             exec {forward} run {kind} \"$@\"; fi{MARK}{directory}\n"
        )
    }
}

/// The launch scripts of the installations that Java's command line refers to, without links. One
/// that did not start Java does no harm, since its forwarder applies to no other configuration.
pub fn find(java: &Invocation) -> Result<Vec<PathBuf>> {
    let named = java.arguments.iter().skip(1).flat_map(|it| it.split([':', '=']));
    let named = named.filter(|it| it.contains('/'));
    let named = named.map(|it| if it == DEBIAN_JAR { DEBIAN_HOME } else { it });
    let named = Vec::from_iter(named.map(|it| java.working_dir.join(it)));
    let homes = BTreeSet::from_iter(named.iter().flat_map(|it| it.ancestors()));
    let entries = homes.iter().flat_map(|home| home.join("bin").read_dir()).flatten().flatten();
    let scripts = entries.map(|it| it.path()).filter(|it| Kind::of(it).is_some());
    let scripts = scripts.flat_map(|it| it.canonicalize()).filter(|it| is_javas(it));
    let found = java.account.act(|| BTreeSet::from_iter(scripts)).at(&java.working_dir)?;
    // It may be immutable, or on a read-only file system.
    let is_editable = |it: &PathBuf| {
        let is_denied =
            |e: std::io::Error| matches!(e.raw_os_error(), Some(libc::EPERM | libc::EROFS));
        sys::check_access(disk::parent(it)).is_ok() && !sys::check_access(it).is_err_and(is_denied)
    };
    Ok(found.into_iter().filter(is_editable).collect())
}

fn is_javas(script: &Path) -> bool {
    let text = running::read_file(script).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let is_ours = text.contains("require_ironkeeper");
    !is_ours && Kind::of(script).is_some_and(|kind| text.contains(kind.signature))
}

/// Whether only forwarders are left of these scripts, as after the removal of Java.
pub fn are_bare(scripts: &[PathBuf]) -> bool {
    scripts.iter().any(|it| target(it).is_some()) && !scripts.iter().any(|it| is_javas(it))
}

/// Whether Java's command line is of the kind that one of these scripts builds.
pub fn has_launched(scripts: &[PathBuf], java: &Invocation) -> bool {
    let mut kinds = scripts.iter().filter_map(|it| Kind::of(it));
    kinds.any(|kind| java.arguments.iter().any(|it| it.starts_with(kind.option)))
}

/// The PID file that Apache's script would use for `config`, according to `installation`'s helper.
pub fn pid_file(
    script: &Path,
    config: &Path,
    java: &Invocation,
    installation: &Path,
) -> Option<PathBuf> {
    Kind::of(script).filter(|kind| kind.name == "apache")?;
    // Java need not have run this script, so it must belong to those who control the server anyway.
    let users = [0, java.account.uid];
    if !script.ancestors().all(|it| has_no_other_writer(it, &users, java.account.gid)) {
        return None;
    }
    let mut probe = java.command(installation.join("libexec/forward")).ok()?;
    let output = probe.arg("probe").arg(script).arg("start").arg(config).output().ok()?;
    Some(java.working_dir.join(str::from_utf8(&output.stdout).ok()?.lines().nth(1)?))
}

fn has_no_other_writer(path: &Path, users: &[u32], gid: u32) -> bool {
    path.symlink_metadata().is_ok_and(|file| {
        let forbidden = if [0, gid].contains(&file.gid()) { 0o002 } else { 0o022 };
        users.contains(&file.uid()) && file.mode() & forbidden == 0
    })
}

/// An installation that the script forwards to.
pub fn target(script: &Path) -> Option<PathBuf> {
    let text = running::read_file(script).ok()?;
    text.split(|byte| *byte == b'\n').find_map(target_of)
}

fn target_of(line: &[u8]) -> Option<PathBuf> {
    Some(str::from_utf8(line).ok()?.trim_end().rsplit_once(MARK)?.1.into())
}

/// Returns whether the forwarder was missing.
pub fn add(script: &Path, directory: &Path, config: &Path) -> Result<bool> {
    let Some(kind) = Kind::of(script) else { return Ok(false) };
    durable::edit(script, |text| with_line(text, directory, &kind.line(directory, config)))
        .at(script)
}

pub fn remove(script: &Path, directory: &Path) -> Result<()> {
    durable::edit(script, |text| with_line(text, directory, "")).map(drop).at(script)
}

/// Replaces the line of this installation, or inserts it before the first command.
fn with_line(script: &[u8], directory: &Path, line: &str) -> Vec<u8> {
    let mut lines = Vec::from_iter(script.split_inclusive(|byte| *byte == b'\n'));
    match lines.iter().position(|it| target_of(it).is_some_and(|it| it == directory)) {
        Some(index) => lines[index] = line.as_bytes(),
        None => lines.insert(script.starts_with(b"#!").into(), line.as_bytes()),
    }
    lines.concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_that_share_a_script_come_and_go_independently() {
        let original = b"#!/bin/sh\n# \xe9\njava";
        let [one, two] = ["/opt/a", "/opt/a2"].map(Path::new);
        let add = |text: &[u8], it| with_line(text, it, &KINDS[0].line(it, "/it's".as_ref()));
        let both = add(&add(original, one), two);
        assert!(both.starts_with(b"#!/bin/sh\nif /opt/a2/libexec/forward selects '/it'\\''s' "));
        assert_eq!(add(&both, one), both);
        assert_eq!(with_line(&both, one, ""), add(original, two));
        assert_eq!(with_line(&with_line(&both, one, ""), two, ""), original);
    }
}
