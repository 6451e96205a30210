//! The line with which Java's launch script runs IronKeeper, for the migrated configuration only.
//! Init scripts, wrappers, cron jobs and operators then need no change. Each server that shares a
//! script has its own line, and the rest of the script stays as it is.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::slice;

use super::debian;
use super::error::{Context, Result};
use super::invocation::Invocation;
use crate::admin::forwarders::{MARK, REQUIRED, target_of};
use crate::base::sys;
use crate::storage::disk;
use crate::tools::host::{durable, running};
use crate::tools::operations::installation::launcher::quoted;

/// A launch script whose arguments `libexec/forward` understands.
struct Kind {
    name: &'static str,
    /// How its name begins. Operators copy it for further servers.
    prefix: &'static str,
    /// Tells it from a wrapper of the same name.
    signature: &'static str,
    /// An option that it always gives Java.
    option: &'static str,
    /// Whether it starts or stops a server if this is its first argument.
    controls_server: fn(&str) -> bool,
}

static KINDS: [Kind; 3] = [
    Kind {
        name: "apache",
        prefix: "zkServer",
        signature: "Using config: ",
        option: "-Dzookeeper.log.file=",
        controls_server: |word| {
            ["--config", "start", "start-foreground", "stop", "restart"].contains(&word)
        },
    },
    Kind {
        name: "kafka",
        prefix: "zookeeper-server-start",
        signature: "QuorumPeerMain",
        option: "-Dkafka.logs.dir=",
        controls_server: |word| word == "-daemon" || !word.starts_with(['-', '&', '|', ']']),
    },
    Kind {
        name: "pulsar",
        prefix: "pulsar",
        signature: "PULSAR_ZK_CONF",
        option: "-Dpulsar.log.dir=",
        controls_server: |word| {
            ["zookeeper", "configuration-store", "global-zookeeper"].contains(&word)
        },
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
        let directory = directory.display();
        let config = quoted(config);
        let kind = self.name;
        let forward = format!("{directory}/libexec/forward");
        format!(
            "if {forward} selects {config} \"${{BASH_SOURCE:-$0}}\" {kind} \"$@\"; then \
             exec {forward} run {kind} \"$@\"; fi{MARK}{directory}\n"
        )
    }
}

/// The launch scripts of the installations that Java's invocation refers to, without links. One
/// that did not start Java does no harm, since its forwarder applies to no other configuration.
pub fn find(java: &Invocation) -> Result<Vec<PathBuf>> {
    let scripts = BTreeSet::from_iter(find_named(java)?.into_values());
    Ok(scripts.into_iter().collect())
}

/// The scripts by their paths with links, which an upgrade may point at another installation.
fn find_named(java: &Invocation) -> Result<BTreeMap<PathBuf, PathBuf>> {
    let named = java.paths().into_iter();
    let named = named.map(|path| if path == debian::JAR { debian::HOME } else { path });
    let named = Vec::from_iter(named.map(|path| java.working_dir.join(path)));
    let homes = BTreeSet::from_iter(named.iter().flat_map(|path| path.ancestors()));
    let entries = homes.iter().flat_map(|home| home.join("bin").read_dir()).flatten().flatten();
    let scripts = entries.map(|entry| entry.path()).filter(|path| Kind::of(path).is_some());
    let scripts =
        scripts.flat_map(|script| script.canonicalize().map(|resolved| (script, resolved)));
    java.account
        .act(|| scripts.filter(|(_, resolved)| is_javas(resolved)).collect())
        .at(&java.working_dir)
}

/// A script may be immutable, or on a read-only file system.
pub fn editable(scripts: &[PathBuf]) -> Vec<PathBuf> {
    let is_editable = |it: &&PathBuf| {
        let is_denied =
            |e: std::io::Error| matches!(e.raw_os_error(), Some(libc::EPERM | libc::EROFS));
        sys::check_access(disk::parent(it)).is_ok() && !sys::check_access(it).is_err_and(is_denied)
    };
    scripts.iter().filter(is_editable).cloned().collect()
}

/// Has the server raise an alert if a script that may have started Java loses its forwarder.
pub fn require(java: &Invocation, directory: &Path) -> Result<()> {
    let mut scripts = find_named(java)?;
    scripts.retain(|_, resolved| {
        has_launched(slice::from_ref(resolved), java) && target(resolved).is_some()
    });
    let mut lines = Vec::from_iter(scripts.keys().map(|script| format!("{}\n", script.display())));
    // The alert names the first, and the longer ones have `..`.
    lines.sort_by_key(String::len);
    let file = directory.join(REQUIRED);
    durable::replace(&file, 0o644, None, lines.concat().as_bytes()).at(&file)
}

pub fn require_none(directory: &Path) -> Result<()> {
    let file = directory.join(REQUIRED);
    durable::remove(&file).at(&file)
}

/// The command that does what `script` does with a forwarder, if `argument` is its first.
pub fn replacement(script: &Path, argument: &str, directory: &Path) -> Option<String> {
    let kind = Kind::of(script).filter(|kind| (kind.controls_server)(argument))?;
    let text = running::read_file(script).ok()?;
    (!has_commands_above_forwarder(&text))
        .then(|| format!("{}/libexec/forward run {}", directory.display(), kind.name))
}

/// The operator has put them there so that they keep running.
fn has_commands_above_forwarder(script: &[u8]) -> bool {
    let lines = script.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let mut commands = lines.filter(|line| !line.is_empty() && !line.starts_with(b"#"));
    commands.position(|line| target_of(line).is_some()).is_some_and(|index| index > 0)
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
    if !script.ancestors().all(|path| has_no_other_writer(path, &users, java.account.gid)) {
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
    let is_own = |it: PathBuf| it == directory || running::is_same_file(&it, directory);
    match lines.iter().position(|line| target_of(line).is_some_and(is_own)) {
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

    #[test]
    fn commands_above_the_forwarder_are_recognized() {
        let line = KINDS[1].line("/opt/a".as_ref(), "/zoo.cfg".as_ref());
        let has = |text: &str| has_commands_above_forwarder(text.as_bytes());
        assert!(has(&format!("#!/bin/sh\nmount /data\n{line}java")));
        assert!(!has(&format!("#!/bin/sh\n\n{line}{line}java")));
        assert!(!has("#!/bin/sh\nmount /data\njava"));
    }
}
