//! Says how the server of a configuration is: `ironkeeper status CONFIG`, which `zkServer.sh
//! status` runs. Its lines are those of Apache's script; what is more, above all why it does not
//! serve, goes to standard error. ZOOPIDFILE may name the pid file.

use std::path::PathBuf;
use std::process::ExitCode;
use std::{env, fs, io};

use super::four_letter_word::ask;
use super::processes::{self, Process};
use crate::admin::NOT_SERVING;
use crate::cli::{err, out};
use crate::client::security::Security;
use crate::config::{Config, WILDCARD, load, properties};
use crate::server::boot;
use crate::server::logging::one_line;
use crate::storage::{MemberState, set_aside};

/// Where the server is asked.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ClientPort {
    host: String,
    port: u16,
    is_tls: bool,
}

/// Runs the command with the words that follow `status`.
pub fn run(arguments: &[String]) -> ExitCode {
    let (config, _) = load::examine(&load::words(arguments));
    let storage = boot::storage_settings(&config);
    for reminder in set_aside::reminders(&*storage.disk, &storage.layout) {
        err!("{reminder}");
    }
    let dynamic = config.dynamic_config_file.as_ref();
    let dynamic = dynamic.and_then(|path| fs::read(path).ok()).unwrap_or_default();
    let (remarks, found) = find_client_port(&config, &properties::latin1(&dynamic));
    remarks.iter().for_each(|remark| out!("{remark}"));
    let Some(ClientPort { host, port, is_tls }) = found else {
        out!("Unable to find either secure or unsecure client port in any configs. Terminating.");
        return ExitCode::FAILURE;
    };
    out!("Client port found: {port}. Client address: {host}. Client SSL: {is_tls}.");
    let security = if is_tls { own_security(&config) } else { Ok(Security::default()) };
    let answer = security.and_then(|security| ask(&host, port, "srvr", &security));
    match answer.iter().flat_map(|text| text.lines()).find(|line| line.contains("Mode")) {
        Some(mode) => {
            recovery_alert(&config).iter().for_each(|alert| err!("{alert}"));
            out!("{mode}");
            ExitCode::SUCCESS
        }
        None => {
            let place = format!("{host}:{port}");
            err!("{}", one_line(why(&config, &place, port, &answer)));
            out!("Error contacting service. It is probably not running.");
            ExitCode::FAILURE
        }
    }
}

/// A server can be asked by TLS with its own files, if the environment names no others. The host
/// of its certificate is not where it is asked, and whether that is revoked is not the question.
fn own_security(config: &Config) -> io::Result<Security> {
    let mut properties = config.properties.clone();
    for check in ["hostnameVerification", "crl", "ocsp"] {
        properties.insert(format!("zookeeper.ssl.{check}"), "false".into());
    }
    Security::for_questions(properties).map_err(io::Error::other)
}

/// Looks where Apache's script looks, in its order, and says what it says on the way. `dynamic`:
/// the file of the membership, if it is not in the configuration file.
fn find_client_port(config: &Config, dynamic: &str) -> (Vec<&'static str>, Option<ClientPort>) {
    let local = |host: &Option<String>| host.clone().unwrap_or_else(|| "localhost".to_owned());
    if let Some(port) = config.client_port {
        let host = local(&config.client_port_address);
        return (Vec::new(), Some(ClientPort { host, port, is_tls: false }));
    }
    let mut said = Vec::new();
    if let Some(id) = config.server_id {
        let own = own_client_port(id, &config.config_text).or_else(|| {
            said.push(
                "Client port not found in static config file. Looking in dynamic config file.",
            );
            own_client_port(id, dynamic)
        });
        if own.is_some() {
            return (said, own);
        }
        said.push("Client port not found in the server configs");
    } else {
        said.push(
            "myid could not be determined, will not able to locate clientPort in the server \
             configs.",
        );
    }
    said.push("Client port not found. Looking for secureClientPort in the static config.");
    let host = local(&config.secure_client_port_address);
    (said, config.secure_client_port.map(|port| ClientPort { host, port, is_tls: true }))
}

/// The client port in this server's `server.N=...;plaintext;tls` line, preferring plaintext.
fn own_client_port(id: i64, text: &str) -> Option<ClientPort> {
    let (entries, _) = properties::parse_lines(text);
    let line = entries.iter().rfind(|entry| entry.key == format!("server.{id}"))?;
    line.value.split(';').skip(1).zip([false, true]).find_map(|(address, is_tls)| {
        let (host, port) = address.rsplit_once(':').unwrap_or(("localhost", address));
        let host = host.trim().trim_matches(['[', ']']).to_owned();
        Some(ClientPort { host, port: port.trim().parse().ok()?, is_tls })
    })
}

/// Why there is no mode to tell.
fn why(config: &Config, place: &str, port: u16, answer: &io::Result<String>) -> String {
    let (pid_file, data) = (pid_file(config), config.data_dir.display());
    let server = processes::working_on(&boot::storage_settings(config).layout.log_dir(), &pid_file);
    let said = answer.as_ref().map_or("", |text| text.lines().next().unwrap_or_default());
    let is_own = server.as_ref().is_some_and(|server| server.has_port(port));
    let other = (!is_own && !processes::listeners(port).is_empty())
        .then(|| format!("another process has the port {port} ('ss -ltnp' tells which)"));
    match (server, answer) {
        (_, Ok(_)) if said == NOT_SERVING => {
            let unknown = "no leader. If that lasts, its log says which voters do not answer";
            let reason = recovery_alert(config)
                .or_else(|| reason(config))
                .unwrap_or_else(|| unknown.to_owned());
            format!("It runs, but does not serve: {reason}")
        }
        (Some(server), answer) => {
            let trouble = other.unwrap_or_else(|| match answer {
                Ok(_) => format!("says at {place}: '{said}'"),
                Err(error) => format!(
                    "does not answer at {place}: {error}. It may still be reading them, or have \
                     been started with another port: its log says more"
                ),
            });
            format!("{server} works on the data in {data}, but {trouble}")
        }
        (None, _) => {
            let taken = other.map_or(String::new(), |other| format!(", and {other}"));
            let stale = processes::listed(&pid_file).map_or(String::new(), |id| {
                let ended = format!("process {id} has ended");
                let state = Process::of(id).map_or(ended, |it| format!("{it} is another one"));
                format!(". {} is out of date: {state}", pid_file.display())
            });
            format!(
                "No server works on the data in {data}{taken}{stale}. 'zkServer.sh check' tells \
                 whether one would start"
            )
        }
    }
}

/// Where the launch scripts put the number of the process.
pub fn pid_file(config: &Config) -> PathBuf {
    let named = env::var_os("ZOOPIDFILE").filter(|file| !file.is_empty());
    named.map_or_else(|| config.data_dir.join("zookeeper_server.pid"), PathBuf::from)
}

/// What the running server has recorded about a missing quorum. This needs no AdminServer.
fn recovery_alert(config: &Config) -> Option<String> {
    let storage = boot::storage_settings(config);
    MemberState::load(&*storage.disk, &storage.layout).ok()?.alert()
}

/// What a server that does not serve says of it by HTTP.
fn reason(config: &Config) -> Option<String> {
    let host = match config.admin_server_address.as_str() {
        WILDCARD => "localhost",
        host => host,
    };
    let port = Some(config.admin_server_port).filter(|_| config.admin_enable_server)?;
    let answer = ask(host, port, "GET /overview HTTP/1.0\r\n\r\n", &Security::default()).ok()?;
    let text = |before: &str| answer.split_once(before)?.1.split('"').next().map(str::to_owned);
    text("\"troubles\" : [ \"").or_else(|| text("\"headline\" : \""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_line_yields_its_plaintext_port_before_its_tls_port() {
        for (ports, expected) in [
            ("", None),
            (";2181", Some(("localhost", 2181, false))),
            (";[::1]:2181;2281", Some(("::1", 2181, false))),
            (";;b:2281", Some(("b", 2281, true))),
        ] {
            let found = own_client_port(1, &format!("server.1=a:2888:3888{ports}"));
            let found = found.as_ref().map(|it| (it.host.as_str(), it.port, it.is_tls));
            assert_eq!(found, expected, "{ports}");
        }
    }
}
