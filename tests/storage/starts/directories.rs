//! Generates data directories: the histories of a server, and faults in their files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ironkeeper::internals::server::boot::{self, StorageSettings};
use ironkeeper::internals::storage::mem_disk::{Fault, MemDisk, Unsynced};
use ironkeeper::internals::storage::state::session_key;
use ironkeeper::internals::storage::{
    Disk, Layout, LogCommand, LogOptions, LogWorker, RecoveryOptions, SnapshotOptions, TxnLog,
    epoch, snap_store,
};
use ironkeeper::internals::tree::DataTree;
use ironkeeper::internals::wire::session_key::{Phase, Secret, SessionKey, SessionSet};
use ironkeeper::internals::wire::{Txn, TxnHeader, TxnRecord, code};

use crate::harness::{apply_next_txn, empty_tree, run_batch};

const LOG: LogOptions = LogOptions { preallocate: 0, force_sync: true, size_limit: 0 };
const RUN_MARKER: &str = "/data/ironkeeper.running";

pub type Files = BTreeMap<PathBuf, Vec<u8>>;

pub fn files_of(disk: &MemDisk) -> Files {
    disk.files().into_iter().collect()
}

pub fn settings(disk: &MemDisk, layout: &Layout) -> StorageSettings {
    StorageSettings {
        disk: disk.shared(),
        layout: layout.clone(),
        log: LOG,
        snapshot: SnapshotOptions::default(),
        recovery: RecoveryOptions::default(),
    }
}

/// A server's disk, as this program, Java and an operator change it.
struct Host {
    disk: MemDisk,
    layout: Layout,
    tree: DataTree,
    /// The files after the first run, from which stale ones are taken.
    earlier: Files,
}

impl Host {
    fn path(&self, name: &str) -> PathBuf {
        self.layout.snap_dir().join(name)
    }

    fn put(&self, path: &Path, bytes: &[u8]) {
        _ = self.disk.remove(path).and_then(|()| self.disk.sync_dir(path.parent().unwrap()));
        self.disk.poke(path, 0, bytes);
    }

    fn worker(&self) -> LogWorker {
        let (disk, last) = (self.disk.shared(), self.tree.last_zxid());
        LogWorker::new(disk, self.layout.clone(), LOG, SnapshotOptions::default(), last)
    }

    fn first_zxid(&self, epoch: i64) -> i64 {
        self.tree.last_zxid().max(epoch << 32) + 1
    }

    /// Starts, logs two transactions, and crashes. In epoch 0, the server is standalone.
    fn run(&mut self, epoch: i64) -> &mut Self {
        boot::open(&settings(&self.disk, &self.layout), epoch > 0).unwrap();
        self.put(Path::new(RUN_MARKER), b"");
        let exempt = SessionSet::from_iter([5]);
        let key = SessionKey { secret: Secret([9; 32]), version: 3, phase: Phase::On, exempt };
        session_key::save(&self.disk, &self.layout, &key);
        let (mut worker, mut commands) = (self.worker(), Vec::new());
        if epoch > 0 {
            commands.push(LogCommand::SetAcceptedEpoch { epoch, token: 1 });
            commands.push(LogCommand::SetCurrentEpoch { epoch, token: 2 });
        }
        let first = self.first_zxid(epoch);
        for zxid in [first, first + 1] {
            let txn = apply_next_txn(&mut self.tree, zxid, "ours");
            commands.extend([LogCommand::Append { zxid, txn }, LogCommand::Flush(3)]);
        }
        run_batch(&mut worker, commands).unwrap();
        if epoch > 0 {
            self.set_state("intact", "");
            self.put(&self.path("ensembleId"), b"an ID");
        }
        self
    }

    /// Two runs with a snapshot between them.
    fn serve(&mut self, [first, second]: [i64; 2]) -> &mut Self {
        self.run(first);
        self.earlier = files_of(&self.disk);
        self.snapshot().run(second)
    }

    fn standalone(&mut self) -> &mut Self {
        self.serve([0, 0])
    }

    fn member(&mut self) -> &mut Self {
        self.serve([1, 2])
    }

    fn snapshot(&mut self) -> &mut Self {
        let (dir, options) = (self.layout.snap_dir(), SnapshotOptions::default());
        snap_store::save(&self.disk, &dir, &self.tree.freeze(), options).unwrap();
        self
    }

    fn stop(&mut self) -> &mut Self {
        self.disk.remove(Path::new(RUN_MARKER)).unwrap();
        session_key::mark_stopped(&self.disk, &self.layout).unwrap();
        self
    }

    /// The snapshot of a standalone server's clean stop.
    fn supersede_logs(&mut self) -> &mut Self {
        let path = self.snapshot().path("lastLog");
        let record = String::from_utf8(self.disk.peek(&path).unwrap()).unwrap();
        let body = format!("{} 2 0", &record[..25]);
        self.put(&path, format!("{body} {:08x}\n", crc32fast::hash(body.as_bytes())).as_bytes());
        self
    }

    fn set_state(&mut self, condition: &str, scope: &str) -> &mut Self {
        let body = format!(
            "condition={condition}\nvoters=1,2,3\nconfigVersion=0\nepochFloor=0\ndamagedAt=0\n\
             alert=\nscope={scope}\nconfigEpoch=1\nforeignEpoch=0\n"
        );
        let text = format!("{body}crc32={}\n", crc32fast::hash(body.as_bytes()));
        self.put(&self.path("memberState"), text.as_bytes());
        self
    }

    fn damage(&mut self) -> &mut Self {
        self.set_state("damaged", &format!("2,{}", i64::MAX))
    }

    /// Logs one transaction, and updates only Java's files.
    fn java(&mut self, epoch: i64) -> &mut Self {
        let (dir, zxid) = (self.layout.log_dir(), self.first_zxid(epoch));
        self.layout.prepare(&self.disk, true).unwrap();
        for name in [epoch::ACCEPTED, epoch::CURRENT].into_iter().filter(|_| epoch > 0) {
            self.put(&self.path(name), epoch.to_string().as_bytes());
        }
        let mut log = TxnLog::new(self.disk.shared(), dir, LOG, self.tree.last_zxid());
        log.append(zxid, &apply_next_txn(&mut self.tree, zxid, "Java's"));
        log.commit().unwrap();
        self
    }

    /// Changes the tree without a logged transaction, so that all later digests mismatch.
    fn diverge(&mut self) -> &mut Self {
        let last = self.tree.last_zxid();
        (last + 10..last + 15).for_each(|zxid| _ = apply_next_txn(&mut self.tree, zxid, "lost"));
        self.tree.set_last_zxid(last);
        self
    }

    /// A standalone run in which no client writes.
    fn read_standalone(&mut self) -> &mut Self {
        boot::open(&settings(&self.disk, &self.layout), false).unwrap();
        let (zxid, mut worker) = (self.tree.last_zxid() + 1, self.worker());
        let header = TxnHeader { client_id: 1, cxid: 1, zxid, time: 4, op: code::ERROR };
        let txn = TxnRecord { header, txn: Txn::Error(-101), digest: None }.to_bytes().into();
        run_batch(&mut worker, [LogCommand::Append { zxid, txn }, LogCommand::Flush(1)]).unwrap();
        self
    }

    /// Replaces the logs and snapshots with a history that has other transactions at their zxids.
    fn import(&mut self, epoch: i64) -> &mut Self {
        let first = self.tree.last_zxid() - 1;
        for path in files_of(&self.disk).into_keys().filter(|path| is_history(path)) {
            self.disk.remove(&path).unwrap();
        }
        self.tree = empty_tree();
        self.tree.set_last_zxid(first - 1);
        self.snapshot();
        let mut log = TxnLog::new(self.disk.shared(), self.layout.log_dir(), LOG, first - 1);
        let header = TxnHeader { client_id: 7, cxid: 7, zxid: first, time: 7, op: code::ERROR };
        log.append(first, &TxnRecord { header, txn: Txn::Error(-101), digest: None }.to_bytes());
        log.commit().unwrap();
        self.tree.set_last_zxid(first);
        self.java(epoch)
    }

    fn recover(&mut self) -> &mut Self {
        boot::accept_loss(&settings(&self.disk, &self.layout), true, None).unwrap();
        self
    }

    /// Crashes during a set-aside, at its commit point or once `moved` files have left.
    fn interrupt_resync(&mut self, moved: usize) -> &mut Self {
        let before = self.disk.copy();
        for nth in 1.. {
            self.disk = before.copy();
            let (mut worker, tree) = (self.worker(), Box::new(self.tree.freeze()));
            self.disk.fail(nth, Fault::PowerCut);
            run_batch(&mut worker, [LogCommand::ReplaceHistory { tree, token: 1 }]).unwrap_err();
            self.disk.crash(Unsynced::Kept);
            let files = files_of(&self.disk);
            let count = |part| files.keys().filter(|it| has(it, part)).count();
            if count("version-2/set-aside.") == 1 && count("/set-aside.") == 1 + moved {
                break;
            }
        }
        self
    }
}

type History = fn(&mut Host) -> &mut Host;

const HISTORIES: [(&str, History); 24] = [
    ("empty", |host| host),
    ("java-standalone", |host| host.java(0).snapshot().java(0)),
    ("java-member", |host| host.java(1).snapshot().java(2)),
    ("java-3.4", |host| host.java(1).java(2)),
    ("standalone-crashed", Host::standalone),
    ("standalone-stopped", |host| host.standalone().stop().supersede_logs()),
    ("standalone-crashed-java", |host| host.standalone().java(0)),
    ("standalone-stopped-java", |host| host.standalone().stop().supersede_logs().java(0)),
    ("standalone-imported", |host| host.standalone().import(0)),
    ("member-crashed", Host::member),
    ("member-stopped", |host| host.member().stop()),
    ("member-crashed-java", |host| host.member().java(3)),
    ("member-stopped-java", |host| host.member().stop().java(3)),
    ("member-imported", |host| host.member().import(2)),
    ("member-standalone-reads", |host| host.member().read_standalone()),
    ("member-standalone-writes", |host| host.member().run(0)),
    ("damaged", |host| host.member().damage()),
    ("damaged-java", |host| host.member().damage().java(3)),
    ("damaged-java-diverged", |host| host.member().damage().diverge().java(2).java(3)),
    ("recovered", |host| host.member().recover()),
    ("recovered-java", |host| host.member().recover().java(3)),
    ("resync-committed", |host| host.member().damage().interrupt_resync(0)),
    ("resync-half-moved", |host| host.member().damage().interrupt_resync(1)),
    ("resync-committed-java", |host| host.member().damage().interrupt_resync(0).java(3)),
];

/// The files that a history has left.
pub struct Directory {
    pub name: String,
    pub layout: Layout,
    files: Files,
    earlier: Files,
}

/// Each history, with and without a separate `dataLogDir`.
pub fn directories() -> Vec<Directory> {
    let mut all = Vec::new();
    for (name, history) in HISTORIES {
        for (suffix, log_dir) in [("", None), ("+logs", Some("/logs".into()))] {
            let (disk, layout) = (MemDisk::new(), Layout::new("/data", log_dir));
            let mut host = Host { disk, layout, tree: empty_tree(), earlier: Files::new() };
            history(&mut host);
            let Host { disk, layout, earlier, .. } = host;
            let name = format!("{name}{suffix}");
            all.push(Directory { name, layout, files: files_of(&disk), earlier });
        }
    }
    all
}

fn has(path: &Path, part: &str) -> bool {
    path.to_str().unwrap().contains(part)
}

pub fn is_history(path: &Path) -> bool {
    has(path, "/log.") || has(path, "/snapshot.")
}

/// What has happened to a directory since its server last ran.
#[derive(Debug, Clone)]
pub enum Change {
    /// Of each file whose path has one of these parts.
    Lost(&'static [&'static str]),
    Missing(PathBuf),
    Stale(PathBuf),
    Corrupt(PathBuf),
    CorruptEnd(PathBuf),
    Torn(PathBuf),
    Unreadable(PathBuf),
    Added(PathBuf, &'static str),
    MisplacedLogs,
}

impl Change {
    /// Whether each start sees this change alike. An unreadable path stays so when its file is
    /// replaced. An empty log costs the session key only until a start has deleted that log.
    pub fn is_stable(&self) -> bool {
        match self {
            Self::Unreadable(_) => false,
            Self::Added(path, _) => !is_history(path),
            _ => true,
        }
    }
}

impl Directory {
    pub fn changes(&self) -> Vec<Change> {
        let groups: [&[&str]; 8] = [
            &["/log."],
            &["/snapshot."],
            &["Epoch"],
            &["/log.", "/snapshot."],
            &["/log.", "Epoch"],
            &["/log.", "/snapshot.", "Epoch"],
            &["/logs/"],
            &["/data/"],
        ];
        let mut changes = Vec::from(groups.map(Change::Lost));
        changes.extend([
            Change::MisplacedLogs,
            Change::Added(self.layout.initialize(), ""),
            Change::Added(self.layout.log_dir().join("log.300000002"), ""),
            Change::Added(self.layout.log_dir().join("sessionKey.outdated"), ""),
            Change::Added(self.layout.snap_dir().join("currentEpoch.tmp"), "2"),
        ]);
        for (path, bytes) in &self.files {
            let mut kinds: Vec<fn(PathBuf) -> Change> = vec![Change::Missing];
            if !bytes.is_empty() {
                kinds.extend([Change::Corrupt as fn(_) -> _, Change::Unreadable]);
            }
            if is_history(path) {
                kinds.extend([Change::CorruptEnd as fn(_) -> _, Change::Torn]);
            }
            if self.earlier.get(path).is_some_and(|earlier| earlier != bytes) {
                kinds.push(Change::Stale);
            }
            changes.extend(kinds.iter().map(|kind| kind(path.clone())));
        }
        changes
    }

    pub fn disk_after(&self, changes: &[Change]) -> MemDisk {
        let (disk, mut files) = (MemDisk::new(), self.files.clone());
        for change in changes {
            let mut edit = |path, edit: fn(&mut Vec<u8>)| files.get_mut(path).map_or((), edit);
            match change {
                Change::Lost(parts) => files.retain(|it, _| !parts.iter().any(|p| has(it, p))),
                Change::Missing(path) => _ = files.remove(path),
                Change::Stale(path) => _ = files.insert(path.clone(), self.earlier[path].clone()),
                Change::Corrupt(path) => edit(path, |bytes| {
                    let middle = bytes.len() / 2;
                    bytes[middle] ^= 0x40;
                }),
                Change::CorruptEnd(path) => edit(path, |bytes| *bytes.last_mut().unwrap() = 0),
                Change::Torn(path) => edit(path, |bytes| bytes.truncate(bytes.len() - 20)),
                Change::Unreadable(path) => disk.make_unreadable(path),
                Change::Added(path, text) => _ = files.insert(path.clone(), (*text).into()),
                Change::MisplacedLogs => {
                    let moved = |path: PathBuf| match has(&path, "/log.") {
                        true => self.layout.data_log_dir.join(path.file_name().unwrap()),
                        false => path,
                    };
                    files = files.into_iter().map(|(path, bytes)| (moved(path), bytes)).collect();
                }
            }
        }
        files.iter().for_each(|(path, bytes)| disk.poke(path, 0, bytes));
        disk
    }
}
