//! The command line: which part of the program the first word asks for.

use std::process::ExitCode;

use ironkeeper::config::{self, ZOOKEEPER_RELEASE};
use ironkeeper::{server, tools};

const USAGE: &str = "\
usage: ironkeeper COMMAND [arguments]
commands:
  server [-Dname=value…] CONFIG           run a server with a configuration file
  server PORT DIRECTORY [TICK [CNXNS]]    run a standalone server without one
  check CONFIG                            say whether a server would start, and what hinders it
  status CONFIG                           say how the server of a configuration is
  recover [--dry-run] CONFIG              accept data loss, so that a stopped server serves again
  setting CONFIG KEY…                     print settings as the server reads them
  cli [-server HOST:PORT] [command…]      the client shell
  4lw HOST PORT WORD                      ask a server by a four-letter word
  purge LOGDIR [SNAPDIR] -n COUNT         delete old logs and snapshots
  set-aside list|remove CONFIG            list or delete set-aside and truncated files
  snapshot [-d|-json] FILE                show what a snapshot has
  snapshot-summary FILE NODE DEPTH        nodes and bytes below a node of a snapshot
  snapshot-compare -l FILE -r FILE …      what two snapshots do not have in common
  txnlog [-rvyc] FILE [-z ZXID]           show, mend or cut a transaction log
  digest USER[:PASSWORD]…                 the hash of a digest user, or the superDigest
  install DIRECTORY                       put program, scripts and configuration there
  bench                                   tell where the benchmark is
  config-reference                        print all settings
  version, help";

/// Java's exit code for a wrong command line or configuration.
const INVALID_INVOCATION: u8 = 2;

fn main() -> ExitCode {
    let arguments: Vec<String> =
        std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    let (command, rest) = match arguments.split_first() {
        Some((command, rest)) => (command.as_str(), rest),
        None => ("", arguments.as_slice()),
    };
    match command {
        "server" => server::run(rest),
        "check" => tools::check::run(rest),
        "status" => tools::status::run(rest),
        "recover" => tools::recover::run(rest),
        "setting" => tools::settings::run(rest),
        "cli" => ironkeeper::cli::run(rest),
        "4lw" => tools::four_letter_word::run(rest),
        "purge" => tools::purge::run(rest),
        "set-aside" => tools::set_aside::run(rest),
        "snapshot" => tools::snapshots::run(rest),
        "snapshot-summary" => tools::snapshots::run_summary(rest),
        "snapshot-compare" => tools::compare::run(rest),
        "txnlog" => tools::txn_log::run(rest),
        "digest" => tools::digest::run(rest),
        "install" => tools::install::run(rest),
        "bench" => {
            eprintln!("The benchmark is beside the program, in its source: tests/bench/run");
            ExitCode::from(INVALID_INVOCATION)
        }
        "config-reference" => print(&config::reference()),
        "version" | "--version" => print(&format!(
            "Apache ZooKeeper, version {ZOOKEEPER_RELEASE} (IronKeeper {}{})\n",
            env!("CARGO_PKG_VERSION"),
            // The scripts look for it.
            if cfg!(feature = "tls") { ", with TLS" } else { "" }
        )),
        "help" | "--help" | "-h" => print(&format!("{USAGE}\n")),
        _ => {
            eprintln!("{USAGE}");
            ExitCode::from(INVALID_INVOCATION)
        }
    }
}

fn print(text: &str) -> ExitCode {
    use std::io::Write;
    // Who closes the pipe early has read enough.
    let _ = std::io::stdout().write_all(text.as_bytes());
    ExitCode::SUCCESS
}
