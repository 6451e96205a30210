//! Asks a server by a four-letter word and prints the answer: `ironkeeper 4lw HOST PORT WORD`;
//! with `true` behind it by TLS, with the properties of Java's clients in `CLIENT_JVMFLAGS`.
//! Answers to Java's `FourLetterWordMain`, which the launch scripts run for `status`.

use std::collections::BTreeMap;
use std::io;
use std::process::ExitCode;

use crate::cli::program::{Arguments, SERVER, Subcommand, UsageError};
use crate::cli::{err, out_part};
use crate::client::security::Security;
use crate::config::Address;
use crate::tools::remote::four_letter_word::{ask, named_server};

pub(crate) const SUBCOMMAND: Subcommand = Subcommand {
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
