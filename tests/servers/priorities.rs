//! Low priority protects a server's clients. It must not delay a server that has none.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::assumptions::{preload, standalone};
use crate::harness::{Members, Request, wait_until};
use crate::process::Server;

const SAVE: &str = "rename.snapshot";
const LOW_TRANSFER: &str = "setpriority.snapshot-link";

fn nice_value(thread: &Path) -> Option<i32> {
    let stat = fs::read_to_string(thread.join("stat")).ok()?;
    stat.rsplit_once(") ")?.1.split(' ').nth(16)?.parse().ok()
}

/// Waits until the server is held in saving a snapshot, checks the priority, and releases it.
#[track_caller]
fn assert_saves(server: &Server, at_low_priority: bool) {
    server.wait_held(SAVE);
    let process = Path::new("/proc").join(server.process.id().to_string());
    let normal = nice_value(&process).unwrap();
    let is_low = fs::read_dir(process.join("task")).unwrap().flatten().any(|thread| {
        fs::read_to_string(thread.path().join("comm")).is_ok_and(|name| name != "scrub\n")
            && nice_value(&thread.path()).is_some_and(|nice| nice > normal)
    });
    // Under `nice`, the whole process may have the low priority already.
    assert_eq!(is_low, at_low_priority && normal < 10);
    server.release(SAVE);
}

#[test]
fn only_a_leader_with_a_quorum_gives_a_sync_low_priority() {
    let members = Members::new("sync-priority", 3, 0, "forceSnapshotSync=true\n");
    let leader = members.start(3, "", preload);
    let mut followers = Vec::new();
    for (id, has_quorum) in [(1, false), (2, true)] {
        let follower = members.start(id, "", |dir, command| {
            preload(dir, command);
            fs::write(dir.join(format!("hold.{SAVE}")), "").unwrap();
        });
        assert_saves(&follower, false);
        assert!(!follower.calls().contains(LOW_TRANSFER));
        assert_eq!(leader.calls().contains(LOW_TRANSFER), has_quorum);
        followers.push(follower.serving());
    }
}

#[test]
fn a_routine_snapshot_has_low_priority() {
    let server = standalone("routine-priority", "snapCount=10\n");
    let mut session = server.session();
    server.hold(SAVE);
    (0..20).for_each(|_| drop(session.must(&Request::set_data("/", ""))));
    assert_saves(&server, true);
}

#[test]
fn a_repair_and_the_snapshot_of_a_stop_have_normal_priority() {
    let mut server = standalone("stop-priority", "");
    let mut session = server.session();
    server.hold(SAVE);
    fs::remove_file(server.dir.join("data/version-2/snapshot.0")).unwrap();
    assert_saves(&server, false);
    wait_until("the repair", || server.has_logged("Data files repaired"));

    session.must(&Request::set_data("/", ""));
    server.hold(SAVE);
    Command::new("kill").arg(server.process.id().to_string()).status().unwrap();
    assert_saves(&server, false);
    server.exit_code();
}
