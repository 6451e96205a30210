//! The options of the benchmark.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::request::Mix;
use super::workload::Heavy;
use crate::base::duration::parse_seconds;
use crate::cli::program::{Arguments, Opt, UsageError};
use crate::client::conn::resolve;
use crate::config::{ClientAuth, Password, StoreSettings, TlsSettings};
use crate::tls;

/// The options of all modes. Each mode reads the ones that apply to it.
#[derive(Debug, Clone)]
pub struct Options {
    pub servers: Vec<SocketAddr>,
    /// `None` for plaintext.
    pub tls: Option<Arc<tls::Client>>,
    /// The plaintext addresses that the readers of `reconnect` use.
    pub beside: Vec<SocketAddr>,
    pub connections: usize,
    /// Requests in flight per connection.
    pub outstanding: usize,
    pub mix: Mix,
    pub warmup: Duration,
    pub duration: Duration,
    /// A number of requests to send instead of running for `warmup` and `duration`.
    pub ops: Option<u64>,
    pub value_size: usize,
    /// The number of znodes that reads and sets choose from.
    pub keys: u32,
    /// The number of znodes that `fill` creates.
    pub nodes: u32,
    pub heavy: Heavy,
    /// The children of the znode that heavy clients list. Their other sizes are fractions of it.
    pub children: u32,
    /// Sessions of `watch`, `idle` and `reconnect`.
    pub sessions: usize,
    /// Sessions that are opened concurrently.
    pub concurrency: usize,
    pub rounds: usize,
    /// Milliseconds.
    pub session_timeout: i32,
    /// The parent of all created znodes.
    pub root: String,
    /// Server processes whose CPU time and memory are reported.
    pub pids: Vec<u32>,
    /// Where `disk` writes its file.
    pub dir: PathBuf,
    pub json: bool,
}

#[rustfmt::skip]
pub const OPTIONS: &[Opt] = &[
    Opt::value("", "server", "HOST:PORT,...", "servers to measure (default: 127.0.0.1:2181)"),
    Opt::value("s", "servers", "HOST:PORT,...", "the same as --server"),
    Opt::value("", "tls", "KEY,TRUST",
        "connect over TLS, without hostname verification; PEM files with the client's key and \
         certificate, and with the trusted CAs"),
    Opt::value("", "beside", "HOST:PORT,...",
        "reconnect: plaintext addresses for the reading clients (default: --server)"),
    Opt::value("c", "connections", "N", "connections, spread over the servers (default: 16)"),
    Opt::value("o", "outstanding", "N", "requests in flight per connection (default: 16)"),
    Opt::value("m", "mix", "OP:PERCENT,...",
        "shares of read, set, create, delete, exists, and multi with ten sets (default: read:100)"),
    Opt::value("t", "duration", "SECONDS", "time to measure (default: 5)"),
    Opt::value("w", "warmup", "SECONDS", "mix: time under load before measuring (default: 1)"),
    Opt::value("n", "ops", "N", "mix: send N requests, ignoring --warmup and --duration"),
    Opt::value("v", "value-size", "BYTES", "data size of a znode (default: 100)"),
    Opt::value("k", "keys", "N", "znodes that read, set and exists choose from (default: 1000)"),
    Opt::value("", "nodes", "N", "fill: znodes to create (default: 1000000)"),
    Opt::value("", "heavy", "NAME",
        "isolation: idle, spin (uses all cores, sends nothing), list, pipelined-lists, count, \
         multi-read, small-writes, large-writes, ephemerals, set-watches, dump, wchp, watchers \
         or expiry (default: list)"),
    Opt::value("", "children", "N",
        "isolation: children of the listed znode; scales the other workloads (default: 200000)"),
    Opt::value("", "sessions", "N", "watch, idle, reconnect: sessions (default: 2000)"),
    // The default is below Java's listen backlog of 50.
    Opt::value("", "concurrency", "N", "sessions opened at a time (default: 40)"),
    Opt::value("", "rounds", "N", "watch, reconnect, disk: repetitions (default: 20)"),
    Opt::value("", "session-timeout", "MS", "requested session timeout (default: 30000)"),
    Opt::value("", "root", "PATH", "parent of all created znodes (default: /bench)"),
    Opt::value("p", "pid", "PID,...", "local server processes whose CPU time and memory to report"),
    Opt::value("d", "dir", "DIR", "disk: directory to measure (default: .)"),
    Opt::flag("j", "json", "print the results as one line of JSON"),
];

impl Options {
    pub fn new(arguments: &Arguments) -> Result<Self, UsageError> {
        let get = Values(arguments);
        let option = match (arguments.has("server"), arguments.has("servers")) {
            (true, true) => return Err(UsageError::RepeatedOption("--server".into())),
            (true, false) => "server",
            (false, _) => "servers",
        };
        let targets = get.or(option, "127.0.0.1:2181", servers)?;
        Ok(Self {
            servers: targets.clone(),
            tls: get.optional("tls", tls_client)?,
            beside: get.optional("beside", servers)?.unwrap_or(targets),
            connections: get.or("connections", "16", positive)? as usize,
            outstanding: get.or("outstanding", "16", positive)? as usize,
            mix: get.or("mix", "read:100", Mix::parse)?,
            warmup: get.or("warmup", "1", seconds)?,
            duration: get.or("duration", "5", seconds)?,
            ops: get.optional("ops", positive)?.map(u64::from),
            value_size: get.or("value-size", "100", number)? as usize,
            keys: get.or("keys", "1000", positive)?,
            nodes: get.or("nodes", "1000000", number)?,
            heavy: get.or("heavy", "list", heavy)?,
            children: get.or("children", "200000", positive)?,
            sessions: get.or("sessions", "2000", positive)? as usize,
            concurrency: get.or("concurrency", "40", positive)? as usize,
            rounds: get.or("rounds", "20", positive)? as usize,
            session_timeout: get.or("session-timeout", "30000", positive)?.min(i32::MAX as u32)
                as i32,
            root: get.or("root", "/bench", root)?,
            pids: get.or("pid", "", pids)?,
            dir: arguments.value("dir").as_deref().unwrap_or(".").into(),
            json: arguments.has("json"),
        })
    }
}

/// Parses an option's value, or returns the reason why it is invalid.
type Parser<T> = fn(&str) -> Result<T, String>;

/// Typed access to the values of options.
struct Values<'a>(&'a Arguments);

impl Values<'_> {
    fn or<T>(&self, name: &str, default: &str, parse: Parser<T>) -> Result<T, UsageError> {
        let text = self.0.value(name).unwrap_or_else(|| default.into());
        parse(&text).map_err(|reason| UsageError::invalid(&format!("--{name}"), &text, reason))
    }

    fn optional<T>(&self, name: &str, parse: Parser<T>) -> Result<Option<T>, UsageError> {
        self.0.has(name).then(|| self.or(name, "", parse)).transpose()
    }
}

fn number(text: &str) -> Result<u32, String> {
    text.parse().map_err(|_| "expected a non-negative integer".into())
}

fn positive(text: &str) -> Result<u32, String> {
    text.parse().ok().filter(|n| *n > 0).ok_or_else(|| "expected a positive integer".into())
}

fn heavy(name: &str) -> Result<Heavy, String> {
    Heavy::named(name).ok_or_else(|| "expected a workload that --help lists".into())
}

fn seconds(text: &str) -> Result<Duration, String> {
    parse_seconds(text)
        .ok_or_else(|| "expected a number of seconds, or a duration such as 5m".into())
}

/// Request templates use `#` as a placeholder.
fn root(path: &str) -> Result<String, String> {
    if path.contains('#') { Err("the path must not contain '#'".into()) } else { Ok(path.into()) }
}

fn tls_client(files: &str) -> Result<Arc<tls::Client>, String> {
    let (key_store, trust_store) = files.split_once(',').ok_or("expected two file names")?;
    load_tls_client(key_store, trust_store).map(Arc::new)
}

/// Builds a TLS client from two PEM files: its key and certificate, and the trusted CAs.
fn load_tls_client(key_store: &str, trust_store: &str) -> Result<tls::Client, String> {
    let store = |path: &str| {
        let password = Password::Text(String::new());
        Some(StoreSettings { setting: path.into(), path: Path::new(path).into(), password })
    };
    tls::Client::new(&TlsSettings {
        prefix: "ssl.",
        key_store: store(key_store),
        trust_store: store(trust_store),
        client_auth: ClientAuth::Need,
        revocation: None,
        checks_client_hosts: false,
        checks_server_hosts: false,
        reverse_lookup: None,
        tls12: true,
        tls13: true,
        cipher_suites: None,
    })
}

fn servers(list: &str) -> Result<Vec<SocketAddr>, String> {
    let first = |server| resolve(server).map(|all| all[0]).map_err(|e| format!("{server}: {e}"));
    list.split(',').map(first).collect()
}

fn pids(list: &str) -> Result<Vec<u32>, String> {
    let ids = list.split(',').filter(|id| !id.is_empty());
    ids.map(|id| id.parse().map_err(|_| format!("'{id}' is not a process ID"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Options, UsageError> {
        let arguments: Vec<_> = line.split_whitespace().map(String::from).collect();
        Options::new(&crate::bench::SUBCOMMAND.parse(&arguments)?)
    }

    #[test]
    fn defaults_and_values() {
        let o = parsed("").unwrap();
        assert_eq!((o.connections, o.outstanding, o.ops, o.json), (16, 16, None, false));
        let o = parsed("-s 127.0.0.1:1,127.0.0.1:2 -m set -p 4,5 -n 7 -t 0.5 --json").unwrap();
        assert_eq!(o.servers.len(), 2);
        assert_eq!(parsed("--server 127.0.0.1:1,127.0.0.1:2").unwrap().servers, o.servers);
        assert_eq!((o.pids, o.ops, o.json), (vec![4, 5], Some(7), true));
        assert_eq!(o.duration, Duration::from_millis(500));
    }

    #[test]
    fn errors_name_the_option() {
        for (line, part) in [
            ("-c 0", "'0' for --connections: expected a positive integer"),
            ("-o x", "'x' for --outstanding: expected a positive integer"),
            ("-t -1", "'-1' for --duration"),
            ("-p 1,a", "--pid: 'a'"),
            ("-s 127.0.0.1", "'127.0.0.1' for --servers"),
            ("--root /a#", "'/a#' for --root"),
            ("--wrong", "unknown option '--wrong'"),
        ] {
            let err = parsed(line).unwrap_err().to_string();
            assert!(err.contains(part), "{line}: {err}");
        }
    }
}
