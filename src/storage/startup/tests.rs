//! Tests when a start keeps the session key. `tests/storage/starts.rs` covers the other verdicts.

use super::*;
use crate::storage::disk::Disk;
use crate::storage::mem_disk::MemDisk;
use crate::storage::state::session_key;
use crate::storage::{Layout, RecoveryOptions, layout};
use crate::wire::session_key::{Phase, Secret, SessionSet};

struct Server {
    disk: MemDisk,
    layout: Layout,
}

impl Server {
    fn with_key() -> Self {
        let server = Self { disk: MemDisk::new(), layout: Layout::new("/data", None) };
        let exempt = SessionSet::from_iter([5, 6]);
        let key = SessionKey { secret: Secret([9; 32]), version: 3, phase: Phase::On, exempt };
        session_key::save(&server.disk, &server.layout, &key);
        server
    }

    fn starts_with_key(&self) -> bool {
        let (disk, layout, options) = (&self.disk, &self.layout, &RecoveryOptions::default());
        let start = Start { is_member: false, force_sync: true, takes_session_key: true };
        let key = DataDir { disk, layout, options, clock: &|| 0 }.open(start).unwrap().session_key;
        assert_eq!(key, session_key::load(disk, layout));
        key.is_some()
    }
}

#[test]
fn a_failed_start_keeps_the_key() {
    let server = Server::with_key();
    session_key::mark_stopped(&server.disk, &server.layout).unwrap();
    assert!(server.starts_with_key());
    assert!(server.starts_with_key());
}

#[test]
fn a_later_log_shows_another_program() {
    let server = Server::with_key();
    session_key::mark_stopped(&server.disk, &server.layout).unwrap();
    server.disk.poke(&server.layout.log_dir().join(layout::log_name(2)), 0, b"");
    assert!(!server.starts_with_key());
}

#[test]
fn a_removed_run_marker_shows_another_program() {
    let server = Server::with_key();
    let marker = server.layout.data_dir.join(layout::RUN_MARKER);
    server.disk.poke(&marker, 0, b"");
    assert!(server.starts_with_key());
    server.disk.remove(&marker).unwrap();
    assert!(!server.starts_with_key());
}
