//! `ironkeeper restore` without `--path`: replaces the data of the stopped server on this host.

use std::net::{TcpStream, ToSocketAddrs};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;
use std::{fs, mem};

use crate::admin::Json;
use crate::config::Config;
use crate::server::boot::{self, StorageSettings};
use crate::storage::offline::point_in_time::History;
use crate::storage::offline::restore::Restore;
use crate::storage::state::restore_target::Target;
use crate::storage::{self, RealDisk, set_aside};
use crate::tools::console::output::{Report, printable, progress};
use crate::tools::console::warnings::warn;
use crate::tools::host::data_dirs::DataDirs;
use crate::tools::operations::backups::error::{Error, Result};
use crate::tools::operations::backups::source::{Loaded, Point, Source, absolute};
use crate::tools::operations::backups::store::load_options;
use crate::tools::operations::repair;
use crate::tools::remote::{self, LocalServer, Member, Remote};
use crate::tree::Values;

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn run(server: &LocalServer, mut source: Source, dry_run: bool) -> Result<Report> {
    if let Some(doubt) = server.doubt() {
        return Err(remote::Error::refused(doubt).into());
    }
    let config = server.config()?;
    let dirs = DataDirs::open(&config).map_err(remote::Error::refused)?;
    // Only for reading. Writes go through `dirs`.
    let storage = boot::storage_settings(&config);
    let is_relative = matches!(source.point, Point::Time(time) if time.is_relative);
    if is_relative && config.distributed && !dry_run {
        return Err(Error::Remote(remote::Error::usage(
            "a relative time would be another point on each server. Run the command with \
             --dry-run, and pass the zxid that it prints to --to-zxid on all servers",
        )));
    }
    // The lock creates the directories, which must wait until the source is verified.
    let files = [storage.layout.snap_dir(), storage.layout.log_dir()];
    let locks_first = !dry_run && files.iter().all(|dir| dir.is_dir());
    if locks_first {
        lock(&dirs, &config)?;
        if storage.data_dir(&|| 0).interrupted_restore().is_some() {
            as_owner(&dirs, |it| set_aside::finish(&*it.disk, &it.layout))?;
        }
    }
    let mut loaded = load(&storage, &mut source)?;
    let restore = Restore { is_member: config.distributed, source_epoch: loaded.highest_epoch };
    let data_dir = storage.data_dir(&|| 0);
    data_dir.epochs_of_restore(restore).map_err(Error::Storage)?;
    warn_of_running_peers(&config);
    if dirs.is_owner_unknown() {
        warn("the files will belong to root. If the server runs as another user, run chown -R");
    }
    if dry_run {
        if repair::is_java_running(&storage, &config) {
            warn("the server is running. Stop it before the restore");
        }
        return Ok(report(Some(&config), &loaded, dry_run));
    }
    if !locks_first {
        lock(&dirs, &config)?;
    }
    let outcome = as_owner(&dirs, |it| {
        let data_dir = it.data_dir(&|| 0);
        let membership = repair::membership_to_keep(it, &config);
        data_dir.restore(&mut loaded.tree, restore)?;
        if restore.is_member { data_dir.keep_membership(&membership) } else { Ok(()) }
    });
    let path = source.path.display().to_string();
    let point = loaded.describe();
    server.audit("restore", &[("source", &path), ("point", &point)], outcome.is_ok());
    let report = outcome.map(|()| report(Some(&config), &loaded, dry_run));
    // Freeing a large tree takes a while, and the process is about to exit.
    mem::forget(loaded);
    report
}

/// A dry run without a server to restore.
pub(super) fn verify(source: &Source) -> Result<Report> {
    Ok(report(None, &source.load(load_options(Values::None))?, true))
}

fn as_owner<T>(
    dirs: &DataDirs,
    work: impl FnOnce(&StorageSettings) -> storage::Result<T>,
) -> Result<T> {
    dirs.as_owner(work).map_err(remote::Error::failed)?.map_err(Error::Storage)
}

fn lock(dirs: &DataDirs, config: &Config) -> Result<()> {
    let locked = dirs.hand_over().and_then(|()| dirs.as_owner(|it| repair::try_lock(it, config)));
    let is_locked = locked.map_err(remote::Error::refused)?.map_err(Error::Storage)?;
    if is_locked { Ok(()) } else { Err(Error::Running) }
}

/// The source may be the server's own data directory, which the restore replaces.
fn load(storage: &StorageSettings, source: &mut Source) -> Result<Loaded> {
    let options = storage.recovery.tree;
    let identity = |dir: &Path| fs::metadata(dir).map(|it| (it.dev(), it.ino())).ok();
    let own = identity(&storage.layout.snap_dir());
    if own.is_none() || own != identity(&source.directories().0) {
        return source.load(options);
    }
    if let Some(snapshot) = storage.data_dir(&|| 0).interrupted_restore() {
        progress("Completing an interrupted restore. It has set the earlier files aside already");
        let state = History::new(snapshot, Vec::new()).state_at(&RealDisk, None, options)?;
        if source.point == Point::Latest {
            return Ok(Loaded::new(source, state, 0));
        }
        let digest = state.replay.tree.digest();
        let loaded = find_set_aside(storage, source.point, |it| it.tree.digest() == digest);
        return loaded.ok_or(Error::Interrupted);
    }
    // The server has started since, and has resynced from a member that was not restored yet.
    if let Some(target) = storage.data_dir(&|| 0).unfinished_target()
        && source.point != Point::Latest
        && let Some(loaded) =
            find_set_aside(storage, source.point, |it| Target::of(&it.tree) == target)
    {
        progress("Repeating an interrupted restore from the files that it has set aside");
        return Ok(loaded);
    }
    source.log_dir.get_or_insert_with(|| storage.layout.data_log_dir.clone());
    source.load(options)
}

/// Proves from the files that an interrupted restore has set aside that `point` was its target.
fn find_set_aside(
    storage: &StorageSettings,
    point: Point,
    is_target: impl Fn(&Loaded) -> bool,
) -> Option<Loaded> {
    let inventory = set_aside::inventory(&RealDisk, &storage.layout);
    let folders = || inventory.keys().rev().filter(|path| path.is_dir());
    let sources = folders().map(|path| {
        let log_dir = folders().find(|it| it != &path && it.file_name() == path.file_name());
        Source { path: path.clone(), log_dir: log_dir.cloned(), point }
    });
    let mut states = sources.filter_map(|source| source.load(storage.recovery.tree).ok());
    states.find(is_target)
}

/// Whether running peers have been restored cannot be told from outside, so this only warns.
fn warn_of_running_peers(config: &Config) {
    let mut peers = Member::all(&config.quorum);
    peers.retain(|peer| config.distributed && Some(peer.id) != config.server_id);
    let is_running = |peer: &Member| {
        let addresses = peer.spec.iter().flat_map(|spec| &spec.addresses);
        let resolved =
            addresses.flat_map(|it| (it.host.as_str(), it.election_port).to_socket_addrs());
        resolved
            .flatten()
            .any(|address| TcpStream::connect_timeout(&address, PROBE_TIMEOUT).is_ok())
    };
    for (peer, is_running) in peers.iter().zip(Remote::for_each(&peers, is_running)) {
        if is_running {
            warn(format_args!(
                "server {} is running. Unless it has been restored, stop and restore it \
                 before you start this server, which would otherwise resync from the old data",
                peer.id
            ));
        }
    }
}

fn report(config: Option<&Config>, loaded: &Loaded, dry_run: bool) -> Report {
    let znodes = loaded.tree.node_count();
    let point = loaded.describe();
    let (verb, next_step) = match (dry_run, config.is_some_and(|it| it.distributed)) {
        (true, _) => ("Dry run: would restore", ""),
        (false, false) => ("Restored", "Start the server."),
        (false, true) => {
            ("Restored", "Restore the same zxid on every other server, then start all of them.")
        }
    };
    let dir = config.map(|it| absolute(&it.data_dir).display().to_string());
    let target = dir.as_deref().map_or_else(
        || "Only the source was verified. To check a server too, pass --config".to_owned(),
        |dir| format!("Data directory: {}", printable(dir)),
    );
    let source = loaded.describe_source();
    let text = format!("{verb} {znodes} znodes as of {point}\n{source}{target}\n{next_step}");
    let dir = Json::optional(dir);
    let fields = [("dry_run", dry_run.into()), ("znodes", znodes.into()), ("data_dir", dir)];
    Report::new(text, Json::object(fields.into_iter().chain(loaded.json_fields())))
}
