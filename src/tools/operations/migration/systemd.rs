//! Finds a server's unit, and installs and removes the drop-in.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, iter};

use super::error::{Context, Error, Obstacle, Refusal, Result};
use super::unit::{self, Unit};
use super::unit_file::UnitFile;
use super::{drop_in, invocation};
use crate::storage::disk::{self, Disk, RealDisk};
use crate::tools::host::durable;
use crate::tools::host::processes::{self, Process};
use crate::tools::host::running::{Server, Variables};

const PATH: &str = "/usr/bin:/bin";
pub const UNIT_DIR: &str = "/etc/systemd/system";
const GENERATED: &str = "/run/systemd/generator";
/// Drop-ins apply in the order of their names.
const DROP_IN: &str = "zz-ironkeeper.conf";
/// Otherwise systemd would also stop the units that require this one, such as a Kafka broker's.
const ONLY_THIS_UNIT: &str = "--job-mode=ignore-dependencies";

pub enum Membership {
    Dedicated(Unit),
    /// A unit that cannot be taken over would react if the server stopped, or start Java again.
    Shared(Obstacle),
    /// No unit manages the server, although one such as cron's may have started it.
    None,
}

fn systemctl(arguments: &[&str]) -> Result<String> {
    let mut command = Command::new("systemctl");
    let output = invocation::run(command.args(arguments).env("PATH", PATH))?;
    Ok(String::from_utf8_lossy(&output).into_owned())
}

pub fn show(name: &str) -> Result<Unit> {
    let properties = systemctl(&["show", "--", name])?;
    let unit = Unit { name: name.into(), properties, ..Unit::default() };
    let drop_ins = || unit.get("DropInPaths").split(' ').map(Path::new);
    let all = iter::once(Path::new(unit.get("FragmentPath"))).chain(drop_ins());
    let file = read(all.filter(|path| !path.ends_with(DROP_IN)));
    let later = read(drop_ins().filter(|path| path.file_name().is_some_and(|name| name > DROP_IN)));
    Ok(Unit { file, overrides_our_start: !later.list("ExecStart").is_empty(), ..unit })
}

fn read<'a>(files: impl Iterator<Item = &'a Path>) -> UnitFile {
    let bytes = Vec::from_iter(files.flat_map(fs::read)).join(&b"\n\n"[..]);
    UnitFile::parse(&String::from_utf8_lossy(&bytes))
}

/// The variables that the unit would set now.
pub fn environment(unit: &Unit) -> Result<Variables> {
    let entries = unit.shown_environment().or_else(|| {
        let mut busctl = Command::new("busctl");
        busctl.args(["get-property", "org.freedesktop.systemd1", &unit.object_path()]);
        busctl.args(["org.freedesktop.systemd1.Service", "Environment"]).env("PATH", PATH);
        unit::parse_strings(&invocation::run(&mut busctl).ok()?)
    });
    let entries = entries.ok_or(Refusal::Unobservable("environment without D-Bus"))?;
    let texts = unit.environment_files().into_iter().flat_map(fs::read);
    Ok(unit::environment(&entries, texts.map(|bytes| String::from_utf8_lossy(&bytes).into())))
}

/// Its place in the hierarchy that systemd uses. The kernel may list both versions.
fn control_group(process: &Process) -> Option<String> {
    let is_unified = Path::new("/sys/fs/cgroup/cgroup.controllers").exists();
    let prefix = if is_unified { ":" } else { "name=systemd:" };
    let text = fs::read_to_string(process.file("cgroup")).ok()?;
    text.lines().find_map(|line| line.split_once(':')?.1.strip_prefix(prefix)).map(str::to_owned)
}

pub fn is_in(process: &Process, unit: &str) -> bool {
    control_group(process).is_some_and(|group| Path::new(&group).ends_with(unit))
}

/// A user can name a control group of its own after any unit, so systemd must confirm the path.
pub fn membership(server: &Process, migrated_unit: Option<&str>) -> Result<Membership> {
    if !Path::new("/run/systemd/system").exists() {
        return Ok(Membership::None);
    }
    let group = control_group(server).ok_or(Refusal::Unobservable("control group"))?;
    let Some(name) = group.rsplit('/').next().filter(|name| name.ends_with(".service")) else {
        return Ok(Membership::None);
    };
    let unit = show(name)?;
    if unit.get("ControlGroup") != group {
        return Ok(Membership::Shared(Obstacle::UserUnit(name.into())));
    }
    let is_recorded = migrated_unit == Some(name);
    if !is_recorded && (has_unloaded_change(&unit)? || drop_in_path(name).exists()) {
        return Err(Refusal::UnitChanged(name.into()).into());
    }
    let is_inside = |it: &Process| control_group(it).is_some_and(|other| other == group);
    let family = iter::successors(Some(server.clone()), Process::parent).take_while(is_inside);
    let family = Vec::from_iter(family);
    let others =
        processes::all().filter(|other| is_inside(other) && !family.contains(other)).count();
    let ancestors = Vec::from_iter(
        family.iter().skip(1).map(|relative| relative.program().unwrap_or_default()),
    );
    let is_main = family.iter().any(|relative| relative.id.to_string() == unit.get("MainPID"));
    let is_managed = is_main || !unit.get("ExecStop").is_empty();
    let stops_all = || stops_all_servers(&unit).then(|| Obstacle::StopsAllServers(name.into()));
    Ok(match unit.obstacle(&ancestors, others).or_else(stops_all) {
        None => Membership::Dedicated(unit),
        Some(obstacle) if is_managed => Membership::Shared(obstacle),
        Some(_) => Membership::None,
    })
}

/// Whether the unit's files have changed since systemd read them. Since systemd 255, enabling one
/// unit with `--no-reload` marks all as needing a reload, even the root slice, which has no file.
fn has_unloaded_change(unit: &Unit) -> Result<bool> {
    let is_marked = |unit: &Unit| unit.get("NeedDaemonReload") == "yes";
    Ok(is_marked(unit) && (!is_marked(&show("-.slice")?) || has_newer_file(unit).unwrap_or(true)))
}

/// Repeats systemd's own comparison, which that mark hides.
fn has_newer_file(unit: &Unit) -> Option<bool> {
    let properties = systemctl(&["show", "--timestamp=unix"]).ok()?;
    let manager = Unit { properties, ..Unit::default() };
    let seconds = |name| manager.get(name).strip_prefix('@')?.parse::<i64>().ok();
    // The times of the last reload and of the boot.
    let loaded = seconds("UnitsLoadTimestamp").max(seconds("UnitsLoadStartTimestamp"))?;
    let known = ["FragmentPath", "SourcePath", "DropInPaths"].map(|name| unit.get(name));
    let known = known.into_iter().flat_map(str::split_whitespace).map(PathBuf::from);
    let entries = manager.get("UnitPath").split(' ').flat_map(fs::read_dir).flatten().flatten();
    let added = entries.filter(|entry| unit.is_configured_by(&entry.file_name().to_string_lossy()));
    let files = known.chain(added.map(|entry| entry.path()));
    // The reload itself writes those.
    let mut files = files.filter(|path| !path.to_string_lossy().starts_with(GENERATED));
    Some(files.any(|path| !fs::metadata(path).is_ok_and(|file| file.ctime() <= loaded)))
}

/// Kafka's stop script signals every ZooKeeper server, which may be a quorum.
pub fn stops_all_servers(unit: &Unit) -> bool {
    unit.command("ExecStop").contains("zookeeper-server-stop") && Server::all().count() > 1
}

pub fn drop_in_path(unit: &str) -> PathBuf {
    format!("{UNIT_DIR}/{unit}.d/{DROP_IN}").into()
}

pub fn add_drop_in(unit: &str, text: &str, directory: &Path) -> Result<()> {
    let path = drop_in_path(unit);
    let dir = disk::parent(&path);
    RealDisk.create_dir_all(dir).at(dir)?;
    durable::replace(&path, 0o644, None, text.as_bytes()).at(&path)?;
    reload()?;
    let installation = directory.to_string_lossy();
    if !drop_in::replaces(text, "ExecStart")
        || show(unit)?.get("ExecStart").contains(&*installation)
    {
        Ok(())
    } else {
        Err(Error::Overridden { unit: unit.into() })
    }
}

pub fn remove_drop_in(unit: &str) -> Result<()> {
    let path = drop_in_path(unit);
    durable::remove(&path).at(&path)?;
    // The directory remains if it has other drop-ins.
    _ = fs::remove_dir(disk::parent(&path));
    reload()
}

pub fn reload() -> Result<()> {
    systemctl(&["daemon-reload"]).map(drop)
}

pub fn start(unit: &str) -> Result<()> {
    // Failed starts may have exhausted the start limit. This fails if the unit is not loaded.
    _ = systemctl(&["reset-failed", "--", unit]);
    systemctl(&["start", "--", unit]).map(drop)
}

pub fn stop(unit: &str) -> Result<()> {
    systemctl(&["stop", ONLY_THIS_UNIT, "--", unit]).map(drop)
}
