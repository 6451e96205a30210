//! What a migration must preserve, and whether today's files still describe the Java process.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::error::{Context, Refusal, Result};
use super::release::CREATE2;
use crate::base::whitespace::JavaTrim;
use crate::config::jvm::JAAS_FILE;
use crate::config::jvm::file_url_path;
use crate::storage::disk;
use crate::tools::host::owner::Account;
use crate::tools::host::processes::Process;
use crate::tools::host::running::{Server, Setup};

pub const CONFIG_FILE: &str = "configuration file";
/// Begins the name of a fact that is a system property.
pub const PROPERTY: &str = "-D";
/// Java reads its files somewhat after its start, and rewrites `zoo.cfg` after the dynamic file.
const TOLERANCE: Duration = Duration::from_secs(1);
const MAX_LINKS: usize = 8;

/// Values by name. They can be secrets, so only the names are shown.
pub type Facts = BTreeMap<String, String>;

pub fn of(setup: &Setup, account: &Account) -> Result<Facts> {
    let resolve = |path: PathBuf| {
        let resolved = account.act(|| path.canonicalize()).at(&path)?;
        Result::Ok(resolved.unwrap_or(path).display().to_string())
    };
    let config = &setup.config;
    let members = config.quorum.servers.values().map(|it| {
        let addresses = it.addresses.iter().map(|it| format!(" {} {}", it.quorum(), it.election()));
        format!("{} {}{}\n", it.id, it.role, String::from_iter(addresses))
    });
    let [snap_dir, log_dir] = setup.data_dirs();
    let facts = [
        ("user", format!("{}:{}", account.uid, account.gid)),
        (CONFIG_FILE, resolve(setup.config_file())?),
        ("dataDir", resolve(snap_dir)?),
        ("dataLogDir", resolve(log_dir)?),
        ("server ID", config.server_id.map(|id| id.to_string()).unwrap_or_default()),
        ("membership", members.collect()),
    ];
    let properties = setup.properties().into_iter().filter(|(name, _)| name != CREATE2);
    let properties = properties.map(|(name, value)| (format!("{PROPERTY}{name}"), value));
    Ok(facts.into_iter().map(|(name, value)| (name.to_owned(), value)).chain(properties).collect())
}

pub fn differences(one: &Facts, other: &Facts) -> Vec<String> {
    let names = BTreeSet::from_iter(one.keys().chain(other.keys()));
    names.into_iter().filter(|name| one.get(*name) != other.get(*name)).cloned().collect()
}

/// The file that a JVM option reads more options from.
pub fn option_file(option: &str) -> Option<&str> {
    option.strip_prefix('@').or(option.strip_prefix("-XX:VMOptionsFile="))
}

/// Refuses unless the files, as IronKeeper reads them, are what Java is using.
pub fn confirm(java: &Server, assumes_unchanged: bool) -> Result<()> {
    let started = start_time(&java.process).ok_or(Refusal::Unobservable("start time"))?;
    let changed = || changed(java, started).filter(|_| !assumes_unchanged);
    let refusal = || wrong_data(java).or_else(|| changed().map(Refusal::Changed));
    let is_plugin = |(name, class): &(&String, &String)| {
        name.starts_with("zookeeper.authProvider.")
            && !class.java_trim().starts_with("org.apache.zookeeper.")
    };
    let plugin = java.setup.config.properties.iter().find(is_plugin);
    let refusal = java.account.act(refusal).at(java.setup.config_file())?;
    let refusal = refusal.or(plugin.map(|(name, _)| Refusal::Plugin(name.clone())));
    refusal.map_or(Ok(()), |it| Err(it.into()))
}

fn wrong_data(java: &Server) -> Option<Refusal> {
    let [snap_dir, log_dir] = java.setup.data_dirs();
    if let Some(other) = java.other_data(&log_dir) {
        return Some(Refusal::OtherData(other));
    }
    // Java that serves has written a snapshot, and has created the directory of its log.
    if !fs::read_dir(&snap_dir).is_ok_and(|mut files| files.next().is_some()) {
        return Some(Refusal::NoData(snap_dir));
    }
    (!log_dir.is_dir()).then_some(Refusal::NoData(log_dir))
}

/// What Java read at its start cannot be observed, so a later change is a reason to refuse.
fn changed(java: &Server, started: SystemTime) -> Option<PathBuf> {
    let Setup { config, working_dir, .. } = &java.setup;
    let modified = |path: &Path| fs::metadata(working_dir.join(path)).ok()?.modified().ok();
    let reconfigured = config.dynamic_config_file.as_ref().and_then(|it| modified(it.as_ref()));
    let jaas = config.property(JAAS_FILE).map(|it| file_url_path(it).unwrap_or(it.into()));
    let options = java.process.arguments.iter().filter_map(|it| option_file(it));
    let files =
        options.chain(jaas.as_deref()).map(PathBuf::from).chain([config.data_dir.join("myid")]);
    let mut files = Vec::from_iter(files.map(|file| (working_dir.join(file), started)));
    files.push((java.setup.config_file(), started.max(reconfigured.unwrap_or(started))));
    let changed = |path: &Path| change_time(&fs::metadata(path).ok()?);
    if let Some((file, _)) = files.iter().find(|(it, read)| changed(it) > Some(*read + TOLERANCE)) {
        return Some(file.clone());
    }
    let mut paths = files.into_iter().map(|(file, _)| file).chain(java.setup.data_dirs());
    paths.find_map(|path| newer_link(&path, started + TOLERANCE, MAX_LINKS))
}

/// A link on the way to `path` that was made after `time`, as by `update-alternatives`.
fn newer_link(path: &Path, time: SystemTime, depth: usize) -> Option<PathBuf> {
    path.ancestors().filter(|it| it.exists()).find_map(|link| {
        let target = disk::parent(link).join(fs::read_link(link).ok()?);
        match change_time(&link.symlink_metadata().ok()?)? > time {
            true => Some(link.into()),
            false => newer_link(&target, time, depth.checked_sub(1)?),
        }
    })
}

/// Unlike the modification time, `cp -p` and `mv` do not preserve it.
fn change_time(file: &fs::Metadata) -> Option<SystemTime> {
    let time = Duration::new(file.ctime().try_into().ok()?, file.ctime_nsec().try_into().ok()?);
    SystemTime::UNIX_EPOCH.checked_add(time)
}

fn start_time(process: &Process) -> Option<SystemTime> {
    const TICKS_PER_SECOND: f64 = 100.0;
    let stat = fs::read_to_string(process.file("stat")).ok()?;
    let ticks: f64 = stat.rsplit_once(')')?.1.split_whitespace().nth(19)?.parse().ok()?;
    let uptime: f64 = fs::read_to_string("/proc/uptime").ok()?.split(' ').next()?.parse().ok()?;
    let age = Duration::try_from_secs_f64(uptime - ticks / TICKS_PER_SECOND).ok()?;
    SystemTime::now().checked_sub(age)
}
