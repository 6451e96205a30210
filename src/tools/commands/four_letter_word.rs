//! `ironkeeper 4lw`: sends a four-letter word to one server, and prints the response. With an
//! address and no other option, it behaves like Java's `FourLetterWordMain`.

use std::collections::BTreeMap;
use std::io;
use std::process::ExitCode;

use crate::admin::Json;
use crate::cli::program::{Arguments, JSON, SERVER, Subcommand, UsageError};
use crate::cli::{err, out_part};
use crate::client::security::Security;
use crate::config::Address;
use crate::tools::console::output::Report;
use crate::tools::remote::four_letter_word::{RequiresTls, ask, named_server};
use crate::tools::remote::{self, Error, Remote};

pub(crate) const SUBCOMMAND: Subcommand = Subcommand {
    name: "4lw",
    summary: "send a four-letter word to a server",
    forms: &["WORD [OPTIONS]", "HOST PORT WORD [true]"],
    examples: &[
        "ironkeeper 4lw srvr",
        "ironkeeper 4lw mntr --server zoo2:2281 --truststore ca.pem",
    ],
    description: "\
Sends a four-letter word, such as srvr or mntr, and prints the response. The
server must allow it in 4lw.commands.whitelist. Only one server is asked: by
default the one on this host, or the first in IRONKEEPER_SERVER.

With an address and no other option, the exit code is 0 for any response, and 1
without one. 'true' then connects over TLS, with the zookeeper.ssl.* system
properties in CLIENT_JVMFLAGS and JVMFLAGS. The variables of the TLS options
apply only if the port refuses plaintext.",
    run: execute,
    ..remote::COMMAND
};

struct Request {
    /// The address on the command line.
    server: Option<Address>,
    word: String,
    /// The operand `true`.
    wants_tls: bool,
}

impl Request {
    fn new(arguments: &Arguments) -> Result<Self, UsageError> {
        let mut arguments = arguments.clone();
        if arguments.is_on_command_line(SERVER.long)
            && let Some(Address { host, port }) = named_server(&arguments)?
        {
            arguments.operands.splice(..0, [host, port.to_string()]);
        }
        let is_word = |text: &str| text.len() == 4 && text.bytes().all(|b| b.is_ascii_lowercase());
        let ([host, port, word], wants_tls) = match arguments.operands.as_slice() {
            [] => return Err(UsageError::Missing("WORD")),
            [word] if is_word(word) => {
                return Ok(Self { server: None, word: word.clone(), wants_tls: false });
            }
            [_, _, _, _, ..] => {
                let [host, port, word, tls] =
                    arguments.exactly(["HOST", "PORT", "WORD", "true"])?;
                ([host, port, word], tls.eq_ignore_ascii_case("true"))
            }
            _ => (arguments.exactly(["HOST", "PORT", "WORD"])?.each_ref(), false),
        };
        let invalid = |_| UsageError::invalid("PORT", port, "expected a number up to 65535");
        let server = Address::new(host.trim_matches(['[', ']']), port.parse().map_err(invalid)?);
        Ok(Self { server: Some(server), word: word.clone(), wants_tls })
    }
}

fn execute(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    let request = Request::new(arguments)?;
    let mut others = SUBCOMMAND.all_options().filter(|option| option.long != SERVER.long);
    let has_options = others.any(|option| arguments.is_on_command_line(option.long));
    if let Some(server) = request.server.as_ref().filter(|_| !has_options) {
        // The variables may be meant for another port than the one that a script names here.
        let has_tls_variable =
            ["truststore", "keystore", "client-configuration"].iter().any(|it| arguments.has(it));
        match ask_as_java(server, &request) {
            Ok(response) => {
                out_part!("{response}");
                return Ok(ExitCode::SUCCESS);
            }
            Err(error) if RequiresTls::is(&error) && has_tls_variable => {}
            Err(error) => {
                let remedy = if RequiresTls::is(&error) { ". Pass --truststore" } else { "" };
                err!("Failed to send {} to {server}: {error}{remedy}", request.word);
                return Ok(ExitCode::FAILURE);
            }
        }
    }
    remote::run(arguments, |arguments| ask_with_options(arguments, &request))
}

fn ask_as_java(server: &Address, request: &Request) -> io::Result<String> {
    let security = match request.wants_tls {
        true => Security::for_questions(BTreeMap::new()).map_err(io::Error::other)?,
        false => Security::default(),
    };
    ask(&server.host, server.port, &request.word, &security)
}

fn ask_with_options(arguments: &Arguments, request: &Request) -> remote::Result<Report> {
    let remote = match &request.server {
        Some(server) => Remote::new(&arguments.with_server(server.to_string()))?,
        None => Remote::new(arguments)?,
    };
    if request.wants_tls && !remote.is_tls() {
        return Err(Error::usage("with other options, pass --truststore instead of 'true'"));
    }
    // The response of another member would pass for that of a server that is down.
    let first = request.server.clone().or(remote.servers()?.into_iter().next());
    let server = first.ok_or_else(|| Error::usage("no server address is known. Pass --server"))?;
    let response = remote.four_letter_word(&server, &request.word)?;
    if arguments.has(JSON.long) {
        let fields = [("server", server.to_string().into()), ("response", response.into())];
        return Ok(Report::new("", Json::object(fields)));
    }
    // A report would escape the tabs of `mntr`.
    out_part!("{response}");
    Ok(Report::already_printed())
}
