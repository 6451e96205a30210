//! A server's life, cut off from power at each operation of its disk in turn; for each, several of
//! the states in which a disk can be then. All of them start, with what was acknowledged, and
//! without what was cut off.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use ironkeeper::config::QuorumConfig;
use ironkeeper::storage::disk::{read_all, write_atomically};
use ironkeeper::storage::mem_disk::{Fault, MemDisk, Unsynced};
use ironkeeper::storage::{
    Disk, LogCommand, LogWorker, MemberFiles, MemberOrder, Result, SnapshotOptions, StorageError,
    epoch, snap_store,
};
use ironkeeper::tree::{DataTree, FrozenTree};
use ironkeeper::wire::{epoch_of, epoch_start};

use crate::harness::{empty_tree, execute, is_long, layout, next_txn, shown, start, worker};

const CONFIG: &str = "/conf/zoo.cfg";
const MEMBERS: &str = "server.1=h:1:2\nserver.2=h:3:4";

/// A tree in short: last zxid, digest, sessions.
type Key = (i64, i64, BTreeMap<i64, i32>);

fn key(tree: &DataTree) -> Key {
    (tree.last_zxid(), tree.digest(), tree.sessions().clone())
}

/// What a start may find.
#[derive(Default, Clone)]
struct Allowed {
    trees: Vec<Key>,
    accepted: Vec<i64>,
    current: Vec<i64>,
    /// What was set aside, each to be found whole.
    aside: Vec<Key>,
}

struct Life {
    disk: MemDisk,
    tree: DataTree,
    worker: LogWorker,
    allowed: Allowed,
    /// Of the history so far: data of each transaction.
    txns: Vec<(i64, String)>,
}

impl Life {
    fn begin(disk: &MemDisk, allowed: &mut Allowed) -> Result<Self> {
        let dirs = layout("/data", "/log");
        allowed.trees.push(key(&empty_tree()));
        let tree = start(disk, &dirs)?.tree;
        epoch::load(disk, &dirs.snap_dir(), 0)?;
        let mut worker = worker(disk, &dirs, 0);
        let text = format!("dataDir=/data\n{MEMBERS}\n");
        let written = write_atomically(disk, Path::new(CONFIG), text.as_bytes());
        written.map_err(StorageError::io("writing", Path::new(CONFIG)))?;
        let members = Arc::new(QuorumConfig::parse(MEMBERS, false).unwrap());
        worker.keep_members(MemberFiles::new(disk.shared(), CONFIG, members));
        let allowed = Allowed { accepted: vec![0], current: vec![0], ..allowed.clone() };
        Ok(Self { disk: disk.clone(), tree, worker, allowed, txns: Vec::new() })
    }

    /// The tree after the first `n` transactions.
    fn tree_of(txns: &[(i64, String)]) -> DataTree {
        let mut tree = empty_tree();
        txns.iter().for_each(|(zxid, data)| drop(next_txn(&mut tree, *zxid, data)));
        tree
    }

    fn append(&mut self, count: usize, size: usize, flush: bool) -> Result<()> {
        let mut commands = Vec::new();
        for _ in 0..count {
            let (zxid, data) = (self.tree.last_zxid() + 1, "-".repeat(size));
            let txn = next_txn(&mut self.tree, zxid, &data);
            commands.push(LogCommand::Append { zxid, txn });
            self.txns.push((zxid, data));
            self.allowed.trees.push(key(&self.tree));
        }
        if !flush {
            return self.worker.execute(commands, &mut Vec::new());
        }
        commands.push(LogCommand::Flush(1));
        self.order(commands)
    }

    /// Once this is reported, nothing but the tree as it is now may be found.
    fn order(&mut self, commands: Vec<LogCommand>) -> Result<()> {
        execute(&mut self.worker, commands)?;
        self.allowed.trees = vec![key(&self.tree)];
        Ok(())
    }

    fn snapshot(&mut self) -> Result<()> {
        self.worker.execute([LogCommand::Roll], &mut Vec::new())?;
        let dir = layout("/data", "/log").snap_dir();
        snap_store::save(&self.disk, &dir, &self.tree.freeze(), SnapshotOptions::default())?;
        Ok(())
    }

    fn truncate(&mut self, lost: usize) -> Result<()> {
        let kept = self.txns.len() - lost;
        for n in kept..self.txns.len() {
            self.allowed.trees.push(key(&Self::tree_of(&self.txns[..n])));
        }
        self.txns.truncate(kept);
        let zxid = self.txns[kept - 1].0;
        self.tree = Self::tree_of(&self.txns);
        self.order(vec![LogCommand::Truncate { zxid, token: 1 }])
    }

    /// Of the same history, shorter or longer.
    fn install(&mut self, lost: usize, more: usize) -> Result<()> {
        let kept = self.txns.len() - lost;
        for n in kept..self.txns.len() {
            self.allowed.trees.push(key(&Self::tree_of(&self.txns[..n])));
        }
        self.txns.truncate(kept);
        let last = self.txns[kept - 1].0;
        self.txns.extend((1..=more as i64).map(|n| (last + n, "leader's".into())));
        self.take_over(|tree, token| LogCommand::InstallSnapshot { tree, token })
    }

    fn replace(&mut self, txns: usize) -> Result<()> {
        self.allowed.aside.push(key(&self.tree));
        let first = epoch_start(epoch_of(self.tree.last_zxid()));
        self.txns = (1..=txns as i64).map(|n| (first + n, "another's".into())).collect();
        self.take_over(|tree, token| LogCommand::ReplaceHistory { tree, token })
    }

    fn take_over(
        &mut self,
        command: impl FnOnce(Box<FrozenTree>, u64) -> LogCommand,
    ) -> Result<()> {
        self.tree = Self::tree_of(&self.txns);
        self.allowed.trees.push(key(&self.tree));
        self.order(vec![command(Box::new(self.tree.freeze()), 1)])
    }

    /// As a learner does it: accepts, logs what the leader has, and only then is of its epoch.
    fn new_epoch(&mut self) -> Result<()> {
        let epoch = epoch_of(self.tree.last_zxid()) + 1;
        self.allowed.accepted.push(epoch);
        execute(&mut self.worker, vec![LogCommand::SetAcceptedEpoch { epoch, token: 1 }])?;
        self.allowed.accepted = vec![epoch];
        self.allowed.current.push(epoch);
        execute(&mut self.worker, vec![LogCommand::SetCurrentEpoch { epoch, token: 1 }])?;
        self.allowed.current = vec![epoch];
        self.tree.set_last_zxid(epoch_start(epoch));
        self.append(2, 10, true)
    }

    fn reconfigure(&mut self, version: i64) -> Result<()> {
        let text = format!("{MEMBERS}\nserver.3=h:5:6\nversion={version:x}");
        let config = Arc::new(QuorumConfig::parse(&text, false).unwrap());
        let activate =
            MemberOrder::Activate { config: config.clone(), erase_client_address: false };
        let orders = [MemberOrder::Propose(config), activate, MemberOrder::Withdraw];
        self.worker.execute(orders.map(LogCommand::Members), &mut Vec::new())
    }

    fn live(&mut self) -> Result<()> {
        self.append(1, 10, true)?;
        self.append(3, 700, true)?;
        self.snapshot()?;
        self.append(2, 3000, false)?;
        self.append(1, 10, true)?;
        self.truncate(2)?;
        self.new_epoch()?;
        self.append(2, 100, true)?;
        self.snapshot()?;
        self.append(4, 100, true)?;
        self.install(3, 0)?;
        self.append(1, 500, true)?;
        self.install(0, 4)?;
        self.reconfigure(7)?;
        self.append(2, 100, true)?;
        self.replace(3)?;
        self.append(2, 1000, true)?;
        self.snapshot()?;
        self.new_epoch()?;
        self.replace(1)?;
        self.append(3, 10, false)?;
        self.append(1, 10, true)
    }
}

/// What a start finds; the power goes once more in the midst of it.
fn check(disk: &MemDisk, allowed: &Allowed, seed: u64) {
    let dirs = layout("/data", "/log");
    disk.fail(1 + seed % 23, Fault::PowerCut);
    let _ = start(disk, &dirs);
    disk.crash(Unsynced::Some(seed));
    let mut tree = start(disk, &dirs).unwrap().tree;
    assert!(allowed.trees.contains(&key(&tree)), "{:?}, not of {:?}", key(&tree), allowed.trees);
    let epochs = epoch::load(disk, &dirs.snap_dir(), tree.last_zxid()).unwrap();
    let or_none = |allowed: &[i64], epoch| allowed.is_empty() || allowed.contains(&epoch);
    assert!(or_none(&allowed.accepted, epochs.accepted), "{epochs:?}");
    assert!(or_none(&allowed.current, epochs.current), "{epochs:?}");
    check_members(disk);
    check_aside(disk, allowed, &tree);

    // And life goes on.
    let zxid = tree.last_zxid() + 1;
    let txn = next_txn(&mut tree, zxid, "more");
    let commands = vec![LogCommand::Append { zxid, txn }, LogCommand::Flush(1)];
    execute(&mut worker(disk, &dirs, zxid - 1), commands).unwrap();
    disk.crash(Unsynced::Lost);
    assert_eq!(shown(&start(disk, &dirs).unwrap().tree), shown(&tree));
}

/// The configuration file is whole, and so is what it points to.
fn check_members(disk: &MemDisk) {
    let Ok(text) = read_all(disk, Path::new(CONFIG)) else { return };
    let text = String::from_utf8(text).unwrap();
    match text.split_once("dynamicConfigFile=") {
        None => assert!(text.ends_with(&format!("{MEMBERS}\n")), "{text}"),
        Some((_, path)) => {
            let members = read_all(disk, Path::new(path.trim_end())).unwrap();
            assert!(String::from_utf8(members).unwrap().contains("server.3"));
        }
    }
}

/// A server can be started on each history that was set aside.
fn check_aside(disk: &MemDisk, allowed: &Allowed, tree: &DataTree) {
    for (n, old) in allowed.aside.iter().enumerate() {
        let folder = ["set-aside.20261219T124102", "set-aside.20261219T124102-2"][n];
        let dirs = layout(&format!("/data/{folder}"), &format!("/log/{folder}"));
        let has = |dir| disk.list(dir).is_ok_and(|l| !l.is_empty());
        match has(&dirs.snap_dir()) {
            true => assert_eq!(key(&start(disk, &dirs).unwrap().tree), *old),
            false => assert_eq!((n + 1, key(tree)), (allowed.aside.len(), old.clone())),
        }
    }
}

/// A life up to the `nth` operation of its disk; whether it was over before.
fn cut_off_at(nth: u64) -> (MemDisk, Allowed, bool) {
    let (disk, mut allowed) = (MemDisk::new(), Allowed::default());
    for dir in ["/data", "/log", "/conf"] {
        disk.create_dir_all(Path::new(dir)).unwrap();
    }
    disk.fail(nth, Fault::PowerCut);
    let Ok(mut life) = Life::begin(&disk, &mut allowed) else { return (disk, allowed, false) };
    let done = life.live().is_ok();
    (disk, life.allowed, done)
}

#[test]
fn whatever_a_power_cut_leaves_starts_with_what_was_acknowledged() {
    let samples = if is_long() { 300 } else { 6 };
    let mut images = 0;
    for nth in 1.. {
        let some = (0..samples).map(|n| Unsynced::Some(nth * 1_000 + n));
        let mut done = false;
        for (n, unsynced) in (0..).zip([Unsynced::Lost, Unsynced::Kept].into_iter().chain(some)) {
            let (image, allowed, is_over) = cut_off_at(nth);
            image.crash(unsynced);
            let checked = std::panic::catch_unwind(|| check(&image, &allowed, nth + 7 * n));
            assert!(checked.is_ok(), "operation {nth}, {unsynced:?}");
            done = is_over;
            images += 1;
        }
        if done {
            println!("{images} images of {nth} moments");
            assert!(nth > 100, "{nth}");
            return;
        }
    }
}
