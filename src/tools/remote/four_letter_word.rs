//! Sends a four-letter word to one server, without the connection options.

use std::time::Duration;
use std::{fmt, io};

use super::{options, race};
use crate::cli::program::{Arguments, SERVER, UsageError};
use crate::client::diagnosis::explain_request;
use crate::client::security::Security;
use crate::config::{Address, Config};

/// How long connecting may take, and each wait for a part of the answer; Java's time-out.
const TIMEOUT: Duration = Duration::from_secs(5);

/// What the answer of a port for TLS begins with.
const TLS_ALERT: u8 = 0x15;

/// A server has answered a plaintext request with a TLS alert.
#[derive(Debug)]
pub struct RequiresTls;

impl RequiresTls {
    pub fn is(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|inner| inner.is::<Self>())
    }
}

impl fmt::Display for RequiresTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the port requires TLS")
    }
}

impl std::error::Error for RequiresTls {}

/// The address in `--server`.
pub fn named_server(arguments: &Arguments) -> Result<Option<Address>, UsageError> {
    let Some(text) = arguments.value(SERVER.long) else { return Ok(None) };
    let address = options::server(&text).filter(|_| !text.contains(','));
    address
        .map(Some)
        .ok_or_else(|| UsageError::invalid("--server", &text, "expected one HOST:PORT"))
}

/// What the server at `host` (a name, or an IP literal with or without brackets) answers.
pub fn ask(host: &str, port: u16, word: &str, security: &Security) -> io::Result<String> {
    let server = match host.trim_matches(['[', ']']) {
        host if host.contains(':') => format!("[{host}]:{port}"),
        host => format!("{host}:{port}"),
    };
    let ask = || security.ask(&server, word.as_bytes(), TIMEOUT);
    let answer = race::waiting_for(|| server.clone(), ask)
        .map_err(|error| io::Error::new(error.kind(), explain_request(&server, &error)))?;
    if answer.first() == Some(&TLS_ALERT) {
        return Err(io::Error::other(RequiresTls));
    }
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// Uses the server's own keystore and truststore unless the environment names others. Skips the
/// hostname check, since the query usually goes to localhost, and the revocation checks.
pub fn own_security(config: &Config) -> io::Result<Security> {
    let mut properties = config.properties.clone();
    for check in ["hostnameVerification", "crl", "ocsp"] {
        properties.insert(format!("zookeeper.ssl.{check}"), "false".into());
    }
    // A server that asks for no client certificate needs no truststore. Trust its own certificate.
    if config.property("zookeeper.ssl.trustStore.location").is_none() {
        for (name, value) in &config.properties {
            if let Some(suffix) = name.strip_prefix("zookeeper.ssl.keyStore.") {
                properties.insert(format!("zookeeper.ssl.trustStore.{suffix}"), value.clone());
            }
        }
    }
    Security::for_questions(properties).map_err(io::Error::other)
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
