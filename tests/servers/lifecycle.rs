//! What a server leaves in `dataDir` and on the console for the programs that supervise it.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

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

#[test]
fn other_users_cannot_read_the_data_unless_a_closed_directory_admits_them() {
    let usual_umask = ["sh", "-c", "umask 022; exec \"$@\"", "sh"];
    let mut server = Server::start_by(&usual_umask, "closed-data", "").serving();
    let dir = server.dir.clone();
    let chmod = |name: &str, mode| {
        fs::set_permissions(dir.join(name), fs::Permissions::from_mode(mode)).unwrap();
    };
    let mode = |name: &str| dir.join(name).metadata().unwrap().permissions().mode() & 0o777;
    let run = |words: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ironkeeper"));
        String::from_utf8(command.args(words).current_dir(&dir).output().unwrap().stdout).unwrap()
    };
    server.session().must(&Request::create("/private", "value"));
    chmod("", 0o755);
    for (parent, expected) in [(0o750, 0o755), (0o755, 0o750)] {
        server.stop();
        chmod("data", parent);
        chmod("data/version-2", 0o755);
        let is_announced = run(&["check", "./zoo.cfg"]).contains("Data open to all local users");
        assert_eq!((is_announced, mode("data/version-2")), (expected == 0o750, 0o755));
        server.restart();
        wait_until("the server to serve", || server.serves());
        assert_eq!(mode("data/version-2"), expected);
    }
    server.stop();
    chmod("data/version-2/log.1", 0o600);
    run(&["txnlog", "--chop", "--zxid", "1", "data/version-2/log.1"]);
    assert_eq!(mode("data/version-2/log.1.chopped1"), 0o600);
    run(&["recover", "./zoo.cfg"]);
    let mut names = fs::read_dir(dir.join("data")).unwrap().map(|it| it.unwrap().file_name());
    let set_aside = names.find(|name| name.to_string_lossy().starts_with("set-aside.")).unwrap();
    assert_eq!(mode(&format!("data/{}/version-2", set_aside.display())) & 0o007, 0);
}
