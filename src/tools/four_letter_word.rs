//! Asks a server by a four-letter word and prints the answer: `ironkeeper 4lw HOST PORT WORD`;
//! with `true` behind it by TLS, with the properties of Java's clients in `CLIENT_JVMFLAGS`.
//! Answers to Java's `FourLetterWordMain`, which the launch scripts run for `status`.

use std::collections::BTreeMap;
use std::io;
use std::process::ExitCode;
use std::time::Duration;

use super::remote;
use crate::cli::program::{Arguments, SERVER, Subcommand, UsageError};
use crate::cli::{err, out_part};
use crate::client::diagnosis::explain_request;
use crate::client::security::Security;
use crate::config::Address;

/// How long connecting may take, and each wait for a part of the answer; Java's time-out.
const TIMEOUT: Duration = Duration::from_secs(5);

/// What the answer of a port for TLS begins with.
const TLS_ALERT: u8 = 0x15;

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "4lw",
    summary: "send a four-letter word to a server",
    forms: &["HOST PORT WORD [true]", "--server HOST:PORT WORD [true]"],
    examples: &["ironkeeper 4lw zoo1 2181 srvr"],
    description: "\
Sends a four-letter word, such as srvr or mntr, and prints the response. The
server must allow it in 4lw.commands.whitelist. With 'true', connects over TLS,
using the zookeeper.ssl.* system properties in CLIENT_JVMFLAGS and JVMFLAGS.",
    options: &[SERVER],
    run: execute,
    ..Subcommand::DEFAULT
};

/// Runs the command with the arguments that follow `4lw`.
pub fn run(arguments: &[String]) -> ExitCode {
    SUBCOMMAND.main(arguments)
}

/// The address in `--server`.
pub(super) fn named_server(arguments: &Arguments) -> Result<Option<Address>, UsageError> {
    let Some(text) = arguments.value(SERVER.long) else { return Ok(None) };
    let address = remote::parse_server(&text).filter(|_| !text.contains(','));
    address
        .map(Some)
        .ok_or_else(|| UsageError::invalid("--server", &text, "expected one HOST:PORT"))
}

fn execute(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    let mut arguments = arguments.clone();
    if let Some(Address { host, port }) = named_server(&arguments)? {
        arguments.operands.splice(..0, [host, port.to_string()]);
    }
    let ([host, port, word], by_tls) = match arguments.operands.as_slice() {
        [_, _, _, _, ..] => {
            let [host, port, word, tls] = arguments.exactly(["HOST", "PORT", "WORD", "true"])?;
            ([host, port, word], tls.eq_ignore_ascii_case("true"))
        }
        _ => (arguments.exactly(["HOST", "PORT", "WORD"])?.each_ref(), false),
    };
    let invalid = |_| UsageError::invalid("PORT", port, "expected a number up to 65535");
    Ok(print_response(host, port.parse().map_err(invalid)?, word, by_tls))
}

fn print_response(host: &str, port: u16, word: &str, by_tls: bool) -> ExitCode {
    let security = match by_tls {
        true => Security::for_questions(BTreeMap::new()).map_err(io::Error::other),
        false => Ok(Security::default()),
    };
    match security.and_then(|security| ask(host, port, word, &security)) {
        Ok(answer) => {
            out_part!("{answer}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            err!("Failed to send {word} to {host}:{port}: {error}");
            ExitCode::FAILURE
        }
    }
}

/// What the server at `host` (a name, or an IP literal with or without brackets) answers.
pub fn ask(host: &str, port: u16, word: &str, security: &Security) -> io::Result<String> {
    let server = match host.trim_matches(['[', ']']) {
        host if host.contains(':') => format!("[{host}]:{port}"),
        host => format!("{host}:{port}"),
    };
    let ask = || security.ask(&server, word.as_bytes(), TIMEOUT);
    let answer = remote::waiting_for(|| server.clone(), ask)
        .map_err(|error| io::Error::new(error.kind(), explain_request(&server, &error)))?;
    if answer.first() == Some(&TLS_ALERT) {
        return Err(io::Error::other("the port requires TLS"));
    }
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    #[test]
    fn the_word_is_sent_and_the_answer_read_to_its_end() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut word = [0; 4];
            stream.read_exact(&mut word).unwrap();
            stream.write_all(b"Mode: standalone\nNode count: 5\n").unwrap();
            word
        });
        let answer = ask("localhost", port, "srvr", &Security::default());
        assert_eq!(answer.unwrap(), "Mode: standalone\nNode count: 5\n");
        assert_eq!(&server.join().unwrap(), b"srvr");
    }

    #[test]
    fn a_closed_port_is_an_error() {
        let port = {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            listener.local_addr().unwrap().port()
        };
        assert!(ask("127.0.0.1", port, "srvr", &Security::default()).is_err());
    }
}
