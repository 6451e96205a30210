//! Each byte of a server's files is changed in turn: a start says which file is damaged, and where,
//! or has exactly the tree that there was.

use std::path::Path;

use ironkeeper::storage::mem_disk::{MemDisk, Unsynced};
use ironkeeper::storage::{
    Compression, Disk, LogCommand, SnapshotOptions, StorageError, snap_store,
};
use ironkeeper::tree::DataTree;

use crate::harness::{execute, is_long, layout, next_txn, shown, start, worker};

/// A leader's snapshot of 6, which nothing else has, between logs of what was before it and what
/// came after, up to `last`.
fn files(compression: Compression, last: i64) -> (MemDisk, DataTree) {
    let (disk, dirs) = (MemDisk::new(), layout("/data", "/log"));
    let mut tree = start(&disk, &dirs).unwrap().tree;
    let mut worker = worker(&disk, &dirs, 0);
    let append = |tree: &mut DataTree, zxid| {
        let txn = next_txn(tree, zxid, &format!("data of {zxid}"));
        vec![LogCommand::Append { zxid, txn }, LogCommand::Flush(1)]
    };
    for zxid in 1..=3 {
        execute(&mut worker, append(&mut tree, zxid)).unwrap();
    }
    (4..=6).for_each(|zxid| drop(next_txn(&mut tree, zxid, "leader's")));
    let install = LogCommand::InstallSnapshot { tree: Box::new(tree.freeze()), token: 1 };
    execute(&mut worker, vec![install]).unwrap();
    disk.remove(&dirs.snap_dir().join("snapshot.6")).unwrap();
    let options = SnapshotOptions { compression, ..SnapshotOptions::default() };
    snap_store::save(&disk, &dirs.snap_dir(), &tree.freeze(), options).unwrap();
    for zxid in 7..=last {
        execute(&mut worker, append(&mut tree, zxid)).unwrap();
        if zxid == 7 {
            worker.execute([LogCommand::Roll], &mut Vec::new()).unwrap();
        }
    }
    disk.crash(Unsynced::Lost);
    (disk, tree)
}

/// Values of which some look like a crash: nothing at all, the other bits, a neighbour.
fn others(byte: u8) -> impl Iterator<Item = u8> {
    let all = is_long().then_some(0..=255).into_iter().flatten();
    [0, byte ^ 0xff, byte ^ 1, byte ^ 0x80].into_iter().chain(all).filter(move |b| *b != byte)
}

/// How many damages were found, how many did no harm, and what else came of some.
fn damaged(compression: Compression, last: i64) -> (u32, u32, Vec<String>) {
    let (disk, tree) = files(compression, last);
    let (dirs, tree) = (layout("/data", "/log"), shown(&tree));
    let (mut refused, mut harmless, mut wrong) = (0, 0, Vec::new());
    for dir in [dirs.log_dir(), dirs.snap_dir()] {
        for file in disk.list(&dir).unwrap() {
            let path = dir.join(&file.name);
            let bytes = disk.peek(&path).unwrap();
            let used = bytes.iter().rposition(|b| *b != 0).unwrap() + 20;
            for (at, byte) in bytes.iter().enumerate().take(used) {
                for other in others(*byte) {
                    let (image, _) = files(compression, last);
                    image.poke(&path, at, &[other]);
                    match start(&image, &dirs) {
                        Ok(got) if shown(&got.tree) == tree => harmless += 1,
                        Err(e) if names_the_file(&e, &path) => refused += 1,
                        got => wrong.push(format!(
                            "{} byte {at}, {byte:#x} → {other:#x}: {}",
                            file.name,
                            got.map_or_else(|e| e.to_string(), |got| shown(&got.tree).remove(0))
                        )),
                    }
                }
            }
        }
    }
    (refused, harmless, wrong)
}

fn names_the_file(error: &StorageError, path: &Path) -> bool {
    match error {
        StorageError::Corrupt { path: named, .. } | StorageError::Gap { path: named, .. } => {
            named == path
        }
        StorageError::NoValidSnapshot { zxid, .. } => {
            path.to_string_lossy().contains(&format!("snapshot.{zxid:x}"))
        }
        _ => false,
    }
}

#[test]
fn no_damaged_byte_makes_another_tree() {
    use Compression::{Gzip, None, Snappy};
    for (compression, last) in [(None, 6), (None, 9), (Gzip, 9), (Snappy, 9)] {
        let (refused, harmless, wrong) = damaged(compression, last);
        println!("{compression:?}: {refused} refused, {harmless} did no harm");
        assert!(wrong.is_empty(), "{compression:?}:\n{}", wrong.join("\n"));
        assert!(refused > 1_000 && harmless > 10, "{refused} {harmless}");
    }
}
