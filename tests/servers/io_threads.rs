//! The threads of a server on a host with many CPUs, which `support/cpus.c` simulates.

use std::fs;
use std::process::Command;

use crate::harness::{Request, wait_until};
use crate::process::Server;

fn start_with_128_cpus(name: &str, settings: &str) -> Server {
    let server = Server::start_with(&[], name, settings, |dir, command| {
        let library = dir.join("cpus.so");
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/cpus.c");
        let mut cc = Command::new("cc");
        cc.args(["-shared", "-fPIC", source, "-o"]).arg(&library);
        assert!(cc.status().unwrap().success());
        command.env("LD_PRELOAD", library).env("CPUS", "128");
    });
    let server = server.serving();
    // Connections go to the threads in turn, so that sixteen of them have started after this.
    (0..16).for_each(|_| _ = server.session().must(&Request::set_data("/", "x")));
    server
}

fn io_threads(server: &Server) -> usize {
    let tasks = fs::read_dir(format!("/proc/{}/task", server.process.id())).unwrap().flatten();
    let names = tasks.filter_map(|task| fs::read_to_string(task.path().join("comm")).ok());
    names.filter(|name| name.starts_with("io-")).count()
}

#[test]
fn neither_the_cpus_nor_the_pools_of_java_raise_the_default() {
    let settings = "nio.numWorkerThreads=256\nnio.numSelectorThreads=16\n";
    let count = io_threads(&start_with_128_cpus("default-io-threads", settings));
    // The CPU quota of a container lowers it.
    assert!((1..=8).contains(&count), "{count} threads");
}

#[test]
fn the_setting_raises_it() {
    let server = start_with_128_cpus("set-io-threads", "ioThreads=12\n");
    wait_until("twelve threads", || io_threads(&server) == 12);
}
