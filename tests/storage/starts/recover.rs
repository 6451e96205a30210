//! Crashes at each write of `ironkeeper recover`.

use std::slice;

use ironkeeper::internals::config::QuorumConfig;
use ironkeeper::internals::server::boot;
use ironkeeper::internals::storage::mem_disk::MemDisk;

use super::crashes;
use super::directories::{Change, Directory, directories, settings};
use crate::harness::{dump, is_long};

/// What a server serves after its start.
#[derive(Debug, PartialEq, Eq)]
struct Served {
    /// A checksum of the znodes and ACLs.
    znodes: u32,
    last_zxid: i64,
    /// The content of `memberState`.
    state: String,
}

struct Recovery<'a> {
    directory: &'a Directory,
    is_member: bool,
}

impl Recovery<'_> {
    fn run(&self, disk: &MemDisk) -> bool {
        let membership = QuorumConfig::parse("server.1=a:1:2\nserver.2=b:1:2", false).unwrap();
        let settings = settings(disk, &self.directory.layout);
        boot::accept_loss(&settings, self.is_member, Some(&membership)).is_ok()
    }

    /// Starts on a copy of the disk. `None` if the server refuses to start, or has to resync.
    fn served(&self, disk: &MemDisk) -> Option<Served> {
        let (layout, saved) = (&self.directory.layout, MemDisk::new());
        let (tree, boot, _) = boot::open(&settings(&disk.copy(), layout), self.is_member).ok()?;
        boot.member_state.save(&saved, layout).unwrap();
        let state = String::from_utf8(saved.files().remove(0).1).unwrap();
        // The first line of a dump has the zxid.
        let znodes = crc32fast::hash(dump(&tree)[1..].concat().as_bytes());
        let served = Served { znodes, last_zxid: boot.last_logged, state };
        Some(served).filter(|_| !boot.member_state.is_recovering())
    }

    /// After any crash, the server serves what it did before the command, or what it does after
    /// the command, or nothing. Repeating the command then keeps the same znodes, and reuses no
    /// zxid. Returns a description of each crash for which that does not hold.
    fn crash_at_each_write(&self, changes: &[Change]) -> Vec<String> {
        let case = format!("{} {changes:?}, member: {}", self.directory.name, self.is_member);
        let before = self.directory.disk_after(changes);
        let after = before.copy();
        if !self.run(&after) {
            return Vec::new();
        }
        let (old, new) = (self.served(&before), self.served(&after).expect(&case));
        assert_eq!(new.state.contains("committed=server.1="), self.is_member, "{case}");
        // To a member, a snapshot without logs and epoch files is a restored backup.
        let is_restored = |it: &Served| it.state.starts_with("condition=new\n");
        let is_new = |it: &Served| *it == new || it.znodes == new.znodes && is_restored(it);
        let mut failures = Vec::new();
        for (crash, disk) in crashes(&before, after.ops(), |disk| _ = self.run(disk)) {
            let found = self.served(&disk);
            if found != old && !found.as_ref().is_none_or(is_new) {
                failures.push(format!("{case}, {crash}: starts with {found:?}"));
            }
            let repeated = self.run(&disk).then(|| self.served(&disk)).flatten();
            let is_same = |it: &Served| it.znodes == new.znodes && it.last_zxid >= new.last_zxid;
            if !repeated.as_ref().is_some_and(is_same) {
                failures.push(format!("{case}, {crash}: a repetition gives {repeated:?}"));
            }
        }
        failures
    }
}

#[test]
fn a_crash_at_any_write_of_a_recovery_hides_no_loss_and_causes_none() {
    let usual = ["standalone-crashed+logs", "member-crashed", "resync-half-moved+logs"];
    let is_selected = |it: &&Directory| is_long() || usual.contains(&it.name.as_str());
    let losses = [Change::Lost(&["/log."]), Change::Lost(&["/snapshot."])];
    let mut failures = Vec::new();
    for directory in directories().iter().filter(is_selected) {
        for changes in losses.iter().map(slice::from_ref).chain([&[][..]]) {
            for is_member in [false, true] {
                failures.extend(Recovery { directory, is_member }.crash_at_each_write(changes));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
