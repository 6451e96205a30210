//! Says whether a server would start with a configuration, and what will hinder it soon:
//! `ironkeeper check CONFIG`, which `zkServer.sh check` runs. It goes the way of a start with the
//! server's own parts, but on a [`Trial`] of a disk, and closes each port again at once. So nothing
//! changes, and a server that runs there, ours or Java's, is not disturbed.

mod access;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};
use std::{fs, io, thread};

use super::processes::{self, Process};
use super::status;
use super::trial::Trial;
use crate::auth::EnforceAuth;
use crate::base::sys;
use crate::cli::out;
use crate::config::{self, Address, Config, QuorumConfig, Severity, WILDCARD, load};
use crate::peer::security::PeerSecurity;
use crate::server::boot::{self, StorageSettings};
use crate::server::logging::one_line;
use crate::storage::{Disk, layout};
use crate::transport::{dns, listener};
use crate::tree::{CONFIG_NODE, DataTree};
use crate::wire::data_report::Condition;

/// Bytes: a disk on which less is free is nearly full, whatever the data.
const LITTLE_ROOM: u64 = 512 << 20;
/// The data of a server that works on them may change while they are read.
const TRIES: usize = 3;

/// What there is to say.
#[derive(Default)]
struct Report {
    /// The server would not start for them.
    errors: Vec<String>,
    /// One of the errors is damage that a member repairs from its leader.
    would_recover: bool,
    warnings: Vec<String>,
    facts: Vec<String>,
    /// `None` unless the data could be read.
    acls: Option<access::Acls>,
}

/// Runs the command with the words that follow `check`.
pub fn run(arguments: &[String]) -> ExitCode {
    let (words, option_errors) = load::server_options(arguments);
    let (config, errors) = load::examine(&words);
    let mut report = Report::default();
    report.errors.extend(option_errors.iter().map(ToString::to_string));
    report.errors.extend(errors.iter().map(ToString::to_string));
    report.errors.extend(config::unsupported(&config));
    let notes = config.notes.iter().filter(|note| note.severity != Severity::Info);
    report.warnings.extend(notes.map(|note| note.text.clone()));
    Gatherer::start();
    report.check_users(&config);
    report.check_tls(&config);
    if !config.data_dir.as_os_str().is_empty() {
        let storage = boot::storage_settings(&config);
        let dirs = [storage.layout.snap_dir(), storage.layout.log_dir()];
        let server = processes::working_on(&dirs[1], &status::pid_file(&config))
            .or_else(|| processes::started_with(Path::new(words.rest.first()?)));
        report.facts.extend(server.iter().map(|it| format!("a server works on the data: {it}")));
        report.check_rights(&config, &dirs);
        report.check_data(&config, storage, &dirs, server.is_some());
        report.check_ports(&config, server.as_ref());
    }
    report.check_members(&config);
    if errors.is_empty() {
        report.facts.extend(access::ports(&config, report.acls));
        report.warnings.extend(access::warning(&config, report.acls));
    }
    report.print()
}

impl Report {
    fn print(&self) -> ExitCode {
        for (kind, texts) in
            [("", &self.facts), ("Warning: ", &self.warnings), ("Error: ", &self.errors)]
        {
            texts.iter().for_each(|text| out!("{kind}{}", one_line(text.clone())));
        }
        match self.errors.len() {
            0 => {
                out!("The server would start.");
                ExitCode::SUCCESS
            }
            1 if self.would_recover => {
                out!("The server would not serve until it has resynced from a leader.");
                ExitCode::FAILURE
            }
            n => {
                out!("The server would not start: {n} error{}.", if n == 1 { "" } else { "s" });
                ExitCode::FAILURE
            }
        }
    }

    /// Takes what a part of the server has logged meanwhile.
    fn gather(&mut self) {
        self.warnings.append(&mut LOGGED.lock().unwrap_or_else(PoisonError::into_inner));
    }

    /// Who this server is, and who may log in.
    fn check_users(&mut self, config: &Config) {
        self.errors.extend(boot::check_own_id(config).err());
        let enforced = boot::auth_registry(config).and_then(|registry| {
            let schemes = config.enforce_auth_schemes.as_deref();
            let requires_sasl = config.session_require_client_sasl_auth;
            EnforceAuth::new(requires_sasl, config.enforce_auth_enabled, schemes, &registry)
        });
        self.errors.extend(enforced.err());
        self.gather();
    }

    /// Also of certificates that end soon the log tells.
    fn check_tls(&mut self, config: &Config) {
        let clients = boot::client_tls(config).err();
        let errors = [clients, boot::https(config).err(), PeerSecurity::new(config).err()];
        self.errors.extend(errors.iter().flatten().map(ToString::to_string));
        self.gather();
    }

    fn check_rights(&mut self, config: &Config, dirs: &[PathBuf]) {
        if let Some(dir) = &config.log_dir
            && let Err(e) = Trial::default().check_writable(Path::new(dir))
        {
            self.errors.push(format!("no log can be written to {dir}: {e}. Set ZOO_LOG_DIR"));
        }
        let owner = |path: &Path| fs::metadata(path).map(|meta| meta.uid());
        let me = owner(Path::new("/proc/self")).unwrap_or_default();
        if let Some((dir, user)) = dirs.iter().find_map(|dir| Some((dir, owner(dir).ok()?)))
            && me == 0
            && user != me
        {
            let dir = dir.display();
            self.warnings.push(format!(
                "{dir} belongs to the user with the id {user}, and root may do everything: check \
                 as that user, whether the server may, too, and do not start it as root"
            ));
        }
    }

    fn check_data(
        &mut self,
        config: &Config,
        storage: StorageSettings,
        dirs: &[PathBuf],
        is_in_use: bool,
    ) {
        let mut newest = 0;
        for dir in dirs {
            let files = storage.disk.list(dir).unwrap_or_default();
            let snapshots = files.iter().filter(|it| layout::snapshot_zxid(&it.name).is_some());
            newest = newest.max(snapshots.map(|file| file.len).max().unwrap_or(0));
            let there = dir.ancestors().find(|dir| dir.exists()).unwrap_or(Path::new("."));
            if let Ok(free) = sys::free_space(there)
                && free < LITTLE_ROOM.max(2 * newest)
            {
                let (dir, free) = (dir.display(), free >> 20);
                self.warnings.push(format!(
                    "the disk of {dir} has room for {free} MB: without any the server ends. Make \
                     room, or set autopurge.purgeInterval=24"
                ));
            }
        }
        if let Some(free) = free_memory().filter(|free| *free < 3 * newest) {
            self.warnings.push(format!(
                "the data were not read: that may take {} MB of memory, and {} MB are free",
                (3 * newest) >> 20,
                free >> 20
            ));
            return;
        }
        for tries_left in (0..if is_in_use { TRIES } else { 1 }).rev() {
            let trial = || StorageSettings { disk: Arc::new(Trial::default()), ..storage.clone() };
            match boot::open(&trial(), config.distributed) {
                // A running server may have changed the files while they were read.
                Ok((.., state)) if state.is_recovering() && tries_left > 0 => {
                    LOGGED.lock().unwrap_or_else(PoisonError::into_inner).clear();
                }
                Ok((.., state)) if state.condition == Condition::Damaged => {
                    self.gather();
                    let finding =
                        boot::recover(&trial(), true).err().map(|error| error.to_string());
                    self.would_recover = true;
                    return self
                        .errors
                        .push(finding.unwrap_or("the data directory is damaged".into()));
                }
                Ok((tree, ..)) => {
                    self.gather();
                    self.acls = Some(access::Acls::of(config, &tree));
                    return self.check_origin(config, &tree);
                }
                Err(error) if tries_left == 0 => {
                    self.gather();
                    self.errors.push(error.to_string());
                }
                Err(_) => LOGGED.lock().unwrap_or_else(PoisonError::into_inner).clear(),
            }
        }
    }

    /// The data tell who was in the ensemble that they are from.
    fn check_origin(&mut self, config: &Config, tree: &DataTree) {
        let (zxid, nodes) = (tree.last_zxid(), tree.node_count());
        let dir = config.data_dir.display();
        self.facts.push(match zxid {
            ..=0 => format!("{dir} has no data yet"),
            _ => format!("{dir} has data up to zxid 0x{zxid:x}: {nodes} nodes"),
        });
        let text = tree.lookup(CONFIG_NODE).and_then(|id| tree.node(id).data()).unwrap_or_default();
        let old = QuorumConfig::parse(&String::from_utf8_lossy(text), true).unwrap_or_default();
        let places = |members: &QuorumConfig| -> Vec<String> {
            let servers = members.servers.values().flat_map(|server| &server.addresses);
            servers.map(|address| address.election().to_string()).collect()
        };
        let (old, new) = (places(&old), places(&config.quorum));
        if !old.is_empty() && !old.iter().any(|place| new.contains(place)) {
            self.warnings.push(format!(
                "the data in {dir} are from an ensemble of {}, and the configuration names none of \
                 these. Unless they have moved, this is the wrong dataDir",
                old.join(", ")
            ));
        }
    }

    /// `server`: the one that works on the data, and may have the ports.
    fn check_ports(&mut self, config: &Config, server: Option<&Process>) {
        for (what, address, is_needed) in ports(config) {
            let Err(error) = listener::bind(&address, -1) else { continue };
            let text = match error.kind() {
                io::ErrorKind::AddrInUse if server.is_some_and(|it| it.has_port(address.port)) => {
                    continue;
                }
                // That may come, and is said of each member.
                io::ErrorKind::NotFound if what.starts_with("server.") => continue,
                io::ErrorKind::AddrInUse => format!(
                    "{what}: another process has {address}: stop that one ('ss -ltnp' tells \
                     which), or set another port"
                ),
                _ => format!("{what}: nobody can listen on {address}: {error}"),
            };
            if is_needed { &mut self.errors } else { &mut self.warnings }.push(text);
        }
    }

    /// What the names of the members stand for, as seen from here.
    fn check_members(&mut self, config: &Config) {
        let members = config.quorum.servers.values();
        let places = members.flat_map(|server| server.addresses.iter().map(|it| (server.id, it)));
        let lookups: Vec<_> = places
            .flat_map(|(id, place)| [(id, place.quorum()), (id, place.election())])
            .map(|(id, place)| (id, place.clone(), thread::spawn(move || dns::resolve(&place))))
            .collect();
        let (mut taken, mut unknown) = (BTreeMap::new(), Vec::new());
        for (id, place, lookup) in lookups {
            let found = lookup.join().unwrap_or_else(|_| Err(io::ErrorKind::Other.into()));
            let Some(address) = found.ok().and_then(|found| found.into_iter().next()) else {
                unknown.push((id, place.host));
                continue;
            };
            if let Some((other, at)) = taken.insert(address, (id, place.clone()))
                && other != id
            {
                self.warnings.push(format!(
                    "server.{other} ({at}) and server.{id} ({place}) are both at {address}: only \
                     one of them can be reached"
                ));
            }
        }
        let is_own = |id: i64| Some(id) == config.server_id;
        let is_here = |address: &SocketAddr| address.ip().is_loopback();
        let own = taken.iter().find(|(address, (id, _))| is_own(*id) && is_here(address));
        if let Some((address, (id, place))) = own
            && !config.quorum_listen_on_all_ips
            && taken.iter().any(|(address, (id, _))| !is_own(*id) && !is_here(address))
        {
            self.warnings.push(format!(
                "server.{id}: {} is {} here, where no other host reaches it: correct /etc/hosts, \
                 or set quorumListenOnAllIPs=true",
                place.host,
                address.ip()
            ));
        }
        unknown.dedup();
        self.warnings.extend(unknown.into_iter().map(|(id, host)| {
            format!(
                "server.{id}: nobody here knows the name {host}: correct it, or make it known in \
                 DNS or /etc/hosts"
            )
        }));
    }
}

/// Where the server listens: for what, and whether it ends if it cannot.
fn ports(config: &Config) -> Vec<(String, Address, bool)> {
    let mut found = Vec::new();
    let clients = [
        ("clientPort", &config.client_address),
        ("secureClientPort", &config.secure_client_address),
    ];
    for (key, address) in clients {
        found.extend(address.iter().map(|address| (key.to_owned(), address.clone(), true)));
    }
    let own = config.server_id.and_then(|id| config.quorum.servers.get(&id));
    let own = own.filter(|_| config.distributed);
    for (id, place) in own.iter().flat_map(|own| own.addresses.iter().map(|place| (own.id, place)))
    {
        for mut address in [place.election(), place.quorum()] {
            if config.quorum_listen_on_all_ips {
                address.host = WILDCARD.to_owned();
            }
            found.push((format!("server.{id}"), address, true));
        }
    }
    if config.admin_enable_server && config.admin_server_port != 0 {
        let address = Address::new(&config.admin_server_address, config.admin_server_port);
        found.push(("admin.serverPort".to_owned(), address, false));
    }
    found
}

/// Bytes that programs can still have.
fn free_memory() -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?;
    Some(line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()? << 10)
}

/// What the parts of the server say in the log: warnings, here.
static LOGGED: Mutex<Vec<String>> = Mutex::new(Vec::new());

struct Gatherer;

impl Gatherer {
    fn start() {
        // There is no other in this process.
        let _ = log::set_logger(&Gatherer);
        log::set_max_level(log::LevelFilter::Warn);
    }
}

impl log::Log for Gatherer {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        let text = record.args().to_string();
        LOGGED.lock().unwrap_or_else(PoisonError::into_inner).push(text);
    }

    fn flush(&self) {}
}
