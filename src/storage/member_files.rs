//! The files in which a server keeps the ensemble's configurations: what is in force in
//! `<configuration file>.dynamic.<hex version>`, to which the configuration file points, and what
//! was proposed last in `.dynamic.next`. Knows no quorum: it is told what
//! to keep.
//! Java: `QuorumPeer.setQuorumVerifier`, `QuorumPeerConfig.writeDynamicConfig`, `editStaticConfig`.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use log::Level;

use super::disk::{self, SharedDisk};
use super::error::{Result, StorageError};
use crate::config::{QuorumConfig, point_to_dynamic_file, properties};

/// What to do with the files; part of the order of the log's commands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberOrder {
    /// Keep a configuration that may come into force.
    Propose(Arc<QuorumConfig>),
    /// What was proposed is not any more.
    Withdraw,
    /// This configuration is in force.
    Activate {
        config: Arc<QuorumConfig>,
        /// It names the client address of this server, so that the configuration file does no more.
        erase_client_address: bool,
    },
}

/// See the module.
pub struct MemberFiles {
    disk: SharedDisk,
    config_file: PathBuf,
    /// Has the members that the next start finds.
    kept: Arc<QuorumConfig>,
}

/// For who runs a server that may not write here.
const ADVICE: &str = "dynamic reconfiguration requires write access to the directory of the \
    configuration file; in a container, mount the directory instead of the file";

impl MemberFiles {
    /// `config_file` is the configuration file, by an absolute path: it will be pointed to its
    /// neighbour by one. `kept` is what it says now.
    pub fn new(disk: SharedDisk, config_file: impl Into<PathBuf>, kept: Arc<QuorumConfig>) -> Self {
        Self { disk, config_file: config_file.into(), kept }
    }

    pub fn carry_out(&mut self, order: &MemberOrder) -> Result<()> {
        match order {
            MemberOrder::Propose(config) => {
                let written = self.write(&self.next(), config.dynamic_file_text(true).as_bytes());
                // What follows when it comes into force says the same once more.
                self.unless_needless(config, written, Level::Debug)
            }
            MemberOrder::Withdraw => self.withdraw(),
            MemberOrder::Activate { config, erase_client_address } => {
                let written = self.activate(config, *erase_client_address);
                self.unless_needless(config, written, Level::Warn)?;
                self.kept = Arc::clone(config);
                Ok(())
            }
        }
    }

    /// A server that may not write goes on while the next start finds the same members all the
    /// same, as after the first election, which gives those of a configuration file a version.
    fn unless_needless(
        &self,
        config: &QuorumConfig,
        written: Result<()>,
        level: Level,
    ) -> Result<()> {
        match written {
            Err(StorageError::Io { doing, path, source }) if is_refusal(source.kind()) => {
                let advice =
                    if disk::is_full(source.kind()) { "free some disk space" } else { ADVICE };
                if config.has_members_of(&self.kept) {
                    log::log!(
                        level,
                        "Failed to save the dynamic configuration; continuing with the same \
                         members from {}. Error while {doing} {}: {source}; {advice}",
                        self.config_file.display(),
                        path.display()
                    );
                    return Ok(());
                }
                let source = io::Error::new(source.kind(), format!("{source}; {advice}"));
                Err(StorageError::Io { doing, path, source })
            }
            written => written,
        }
    }

    /// Keeps the configuration file as it is, membership and all, as `<configuration file>.bak`.
    pub fn back_up(&self) -> Result<()> {
        let bytes = self.read_config_file()?;
        self.write(&self.beside(".bak"), &bytes)
    }

    /// New file first, then the pointer to it: whatever a crash leaves, the configuration file
    /// names a whole one.
    fn activate(&self, config: &QuorumConfig, erase_client_address: bool) -> Result<()> {
        let dynamic = self.beside(&format!(".dynamic.{:x}", config.version));
        self.write(&dynamic, config.dynamic_file_text(false).as_bytes())?;
        let text = properties::decode(&self.read_config_file()?);
        let pointer = dynamic.to_string_lossy();
        let text = point_to_dynamic_file(&text, &pointer, erase_client_address).map_err(|_| {
            let why = "\\u must be followed by four hexadecimal digits";
            StorageError::corrupt(&self.config_file, 0, why)
        })?;
        let bytes = properties::to_latin1(&text);
        match self.write(&self.config_file, &bytes) {
            Err(StorageError::Io { source, .. })
                if source.kind() == ErrorKind::ResourceBusy
                    && !config.has_members_of(&self.kept) =>
            {
                log::warn!(
                    "Configuration file is a mount point: rewriting {} in place. It now depends on \
                     {pointer}, which may be lost with the container; {ADVICE}",
                    self.config_file.display()
                );
                self.write_in_place(&bytes)
                    .map_err(StorageError::io("writing in place", &self.config_file))
            }
            written => written,
        }
    }

    /// Where no other file can take the place of the configuration file. A crash in the middle
    /// leaves a mixture.
    fn write_in_place(&self, bytes: &[u8]) -> io::Result<()> {
        let mut file = self.disk.open_write(&self.config_file)?;
        file.write_at(0, bytes)?;
        file.set_len(bytes.len() as u64)?;
        file.sync_data().map(drop)
    }

    fn withdraw(&self) -> Result<()> {
        let next = self.next();
        // A read-only file system refuses to remove even what is not there.
        match self.disk.open(&next).and_then(|_| self.disk.remove(&next)) {
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(()),
            Err(e) => Err(StorageError::io("removing", &next)(e)),
            Ok(()) => {
                let dir = disk::parent(&next);
                self.disk.sync_dir(dir).map_err(StorageError::io("syncing", dir))
            }
        }
    }

    fn next(&self) -> PathBuf {
        self.beside(".dynamic.next")
    }

    fn beside(&self, suffix: &str) -> PathBuf {
        let mut name = self.config_file.as_os_str().to_owned();
        name.push(suffix);
        name.into()
    }

    fn read_config_file(&self) -> Result<Vec<u8>> {
        let path = &self.config_file;
        disk::read_all(&*self.disk, path).map_err(StorageError::io("reading", path))
    }

    /// The configuration file may contain passwords, so new files get its permissions.
    fn write(&self, path: &Path, bytes: &[u8]) -> Result<()> {
        let write = |tmp: &Path| disk::fill(self.disk.create_like(tmp, &self.config_file)?, bytes);
        disk::replace(&*self.disk, path, write).map_err(StorageError::io("writing", path))
    }
}

/// Whether an error says that this server may not write there, or that there is no room, and
/// nothing about what is there.
fn is_refusal(kind: ErrorKind) -> bool {
    use ErrorKind::{PermissionDenied, ReadOnlyFilesystem, ResourceBusy};
    matches!(kind, PermissionDenied | ReadOnlyFilesystem | ResourceBusy) || disk::is_full(kind)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::mem_disk::{Fault, MemDisk, Unsynced};

    const FILE: &str = "/conf/zoo.cfg";
    const STATIC: &str = "# ours\ntickTime=2000\nclientPort=2181\nserver.1=h:1:2\nserver.2=h:3:4\n";

    fn config(text: &str) -> Arc<QuorumConfig> {
        Arc::new(QuorumConfig::parse(text, false).unwrap())
    }

    fn files(disk: &MemDisk) -> MemberFiles {
        let shared = disk.shared();
        shared.create_dir_all(Path::new("/conf")).unwrap();
        disk::write_atomically(&*shared, Path::new(FILE), STATIC.as_bytes()).unwrap();
        MemberFiles::new(shared, FILE, config(STATIC))
    }

    fn text(disk: &MemDisk, path: &str) -> Option<String> {
        let bytes = disk::read_all(&*disk.shared(), Path::new(path)).ok()?;
        Some(String::from_utf8(bytes).unwrap())
    }

    #[test]
    fn a_private_configuration_file_stays_private() {
        use std::fs::{self, Permissions};
        use std::os::unix::fs::PermissionsExt;

        let dir = std::env::temp_dir().join(format!("ironkeeper-members-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let file = dir.join("zoo.cfg");
        fs::write(&file, STATIC).unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        fs::write(disk::tmp_name(&file), "left by a crash").unwrap();
        let mut files = MemberFiles::new(disk::RealDisk::shared(), &file, config(STATIC));
        files.back_up().unwrap();
        let config = config("server.1=h:1:2\nversion=1a");
        files.carry_out(&MemberOrder::Activate { config, erase_client_address: false }).unwrap();
        assert!(fs::read_to_string(&file).unwrap().contains("dynamicConfigFile"));
        for name in ["zoo.cfg", "zoo.cfg.bak"] {
            let mode = fs::metadata(dir.join(name)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{name}");
        }
        fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn proposed_then_in_force() {
        let disk = MemDisk::default();
        let mut files = files(&disk);
        let new = config("server.2=h:3:4:participant\nserver.1=h:1:2:observer;h:5\nversion=1a");
        files.back_up().unwrap();
        files.carry_out(&MemberOrder::Propose(Arc::clone(&new))).unwrap();
        disk.crash(Unsynced::Lost);
        let next = "server.1=h:1:2:observer;h:5\nserver.2=h:3:4:participant\nversion=1a";
        assert_eq!(text(&disk, "/conf/zoo.cfg.dynamic.next").as_deref(), Some(next));
        assert_eq!(text(&disk, FILE).as_deref(), Some(STATIC));

        let activate = MemberOrder::Activate { config: new, erase_client_address: true };
        files.carry_out(&activate).unwrap();
        files.carry_out(&MemberOrder::Withdraw).unwrap();
        files.carry_out(&MemberOrder::Withdraw).unwrap();
        disk.crash(Unsynced::Lost);
        assert_eq!(text(&disk, "/conf/zoo.cfg.dynamic.next"), None);
        let dynamic = "server.1=h:1:2:observer;h:5\nserver.2=h:3:4:participant";
        assert_eq!(text(&disk, "/conf/zoo.cfg.dynamic.1a").as_deref(), Some(dynamic));
        let pointing = "# ours\ntickTime=2000\ndynamicConfigFile=/conf/zoo.cfg.dynamic.1a\n";
        assert_eq!(text(&disk, FILE).as_deref(), Some(pointing));
        assert_eq!(text(&disk, "/conf/zoo.cfg.bak").as_deref(), Some(STATIC));
    }

    #[test]
    fn the_client_address_stays_where_only_the_configuration_file_has_it() {
        let disk = MemDisk::default();
        let config = config("server.1=h:1:2:participant\nversion=100000000");
        let activate = MemberOrder::Activate { config, erase_client_address: false };
        files(&disk).carry_out(&activate).unwrap();
        let text = text(&disk, FILE).unwrap();
        assert!(text.contains("clientPort=2181\n"), "{text}");
        assert!(text.ends_with("dynamicConfigFile=/conf/zoo.cfg.dynamic.100000000\n"), "{text}");
    }

    /// Wherever the power goes, the configuration file is whole and what it names is there.
    #[test]
    fn a_crash_at_any_step_leaves_one_or_the_other() {
        let new = config("server.1=h:1:2:participant\nversion=5");
        let activate = MemberOrder::Activate { config: new, erase_client_address: false };
        for op in 1.. {
            let disk = MemDisk::default();
            let mut files = files(&disk);
            disk.fail(op, Fault::PowerCut);
            let done = files.carry_out(&activate).is_ok();
            disk.crash(Unsynced::Some(op));
            let now = text(&disk, FILE).unwrap();
            if now != STATIC {
                assert!(now.contains("dynamicConfigFile=/conf/zoo.cfg.dynamic.5\n"), "{now}");
                let dynamic = text(&disk, "/conf/zoo.cfg.dynamic.5");
                assert_eq!(dynamic.as_deref(), Some("server.1=h:1:2:participant"));
            }
            if done {
                assert!(now != STATIC);
                return;
            }
        }
    }

    /// With whatever operation it is that a server may not do. The last one syncs a directory in
    /// which it has written.
    fn orders_under_refusals(
        fault: Fault,
        order: &MemberOrder,
        check: impl Fn(Result<()>, &MemDisk),
    ) {
        let ops = |disk: &MemDisk| {
            let (mut files, before) = (files(disk), disk.ops());
            files.carry_out(order).unwrap();
            disk.ops() - before
        };
        for op in 1..ops(&MemDisk::default()) {
            let disk = MemDisk::default();
            let mut files = files(&disk);
            disk.fail(op, fault);
            check(files.carry_out(order), &disk);
        }
    }

    #[test]
    fn who_may_not_write_goes_on_with_the_members_of_the_configuration_file() {
        let same = config("server.2=h:3:4\nserver.1=h:1:2\nversion=5");
        let activate =
            MemberOrder::Activate { config: Arc::clone(&same), erase_client_address: false };
        for order in [MemberOrder::Propose(same), activate] {
            for fault in [Fault::Busy, Fault::NoSpace] {
                orders_under_refusals(fault, &order, |done, disk| {
                    done.unwrap();
                    assert_eq!(text(disk, "/conf/zoo.cfg.tmp"), None);
                });
            }
        }
    }

    #[test]
    fn other_members_are_kept_or_it_ends() {
        let config = config("server.1=h:1:2\nserver.3=h:5:6\nversion=5");
        let activate = MemberOrder::Activate { config, erase_client_address: false };
        let in_place = std::cell::Cell::new(0);
        orders_under_refusals(Fault::Busy, &activate, |done, disk| {
            disk.crash(Unsynced::Lost);
            match done {
                Err(e) => assert!(e.to_string().ends_with(ADVICE), "{e}"),
                Ok(()) => {
                    in_place.set(in_place.get() + 1);
                    let now = text(disk, FILE).unwrap();
                    let rest = "# ours\ntickTime=2000\nclientPort=2181\n";
                    let pointer = "dynamicConfigFile=/conf/zoo.cfg.dynamic.5\n";
                    assert_eq!(now, format!("{rest}{pointer}"));
                    assert!(text(disk, "/conf/zoo.cfg.dynamic.5").is_some());
                }
            }
        });
        assert!(in_place.get() > 0);
    }

    #[test]
    fn a_configuration_file_that_an_edit_has_made_invalid_is_not_rewritten() {
        let disk = MemDisk::default();
        let (mut files, edited) = (files(&disk), format!("{STATIC}dataDir=C:\\users\n"));
        disk.poke(Path::new(FILE), 0, edited.as_bytes());
        let config = config("server.1=h:1:2\nversion=1a");
        let done = files.carry_out(&MemberOrder::Activate { config, erase_client_address: false });
        assert!(done.unwrap_err().to_string().contains("four hexadecimal digits"));
        assert_eq!(text(&disk, FILE), Some(edited));
    }
}
