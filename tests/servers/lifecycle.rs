//! What a server leaves in `dataDir` and on the console for the programs that supervise it.

use std::fs;
use std::net::TcpListener;

use crate::harness::{Admin, Request, wait_until};
use crate::process::{Server, free_port};

#[test]
fn a_refused_start_leaves_the_run_marker_as_it_was() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let config = format!("clientPortAddress=127.0.0.1\nclientPort={port}\n");
    let mut server = Server::start("refused-marker", &config);
    let marker = server.dir.join("data/ironkeeper.running");
    assert_eq!((server.exit_code(), marker.exists()), (Some(1), false));
    assert!(server.has_logged("Couldn't bind to"));
    fs::write(&marker, "").unwrap();
    server.restart();
    assert_eq!((server.exit_code(), marker.exists()), (Some(1), true));
}

#[test]
fn the_ready_line_follows_the_admin_port() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = taken.local_addr().unwrap().port();
    for (port, line) in [(free_port(), "Started AdminServer"), (taken, "Couldn't bind to")] {
        let server = Server::start("ready-line", &Admin(port).settings());
        wait_until("the start", || server.has_logged("Server started"));
        let log = fs::read_to_string(server.dir.join("log")).unwrap();
        assert!(log.split("Server started").next().unwrap().contains(line));
    }
}

#[test]
fn a_long_path_on_the_console_has_no_journal_priority() {
    let server = Server::start_with(&[], "audit-console", "audit.enable=true\n", |dir, command| {
        command.current_dir(dir).env_remove("ZOO_LOG_DIR");
    });
    let (server, path) = (server.serving(), format!("/{}", "<0>x".repeat(15_000)));
    server.session().must(&Request::create(&path, ""));
    wait_until("the record", || server.has_logged("znode_type=persistent"));
    assert!(!server.has_logged("<0>"));
    assert!(server.has_logged(&path.replace('<', r"\u003c")));
}
