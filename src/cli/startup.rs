//! The options of `ironkeeper cli`. Pure. Java: `ZooKeeperMain.MyCommandOptions`.

use super::program::{Arguments, Opt, UsageError};

pub const DESCRIPTION: &str = "\
Runs one shell command, or starts the interactive shell. Enter 'help' there to
list the commands. Options must precede the command. As in Apache's zkCli.sh,
they may have one dash (-server), and unknown options are ignored. System
properties for TLS and SASL are read from CLIENT_JVMFLAGS and JVMFLAGS.
--server and --client-configuration default to the environment variables
IRONKEEPER_SERVER and IRONKEEPER_CLIENT_CONFIGURATION.";

pub const OPTIONS: &[Opt] = &[
    Opt::value("", "server", "HOST:PORT,...[/CHROOT]", "connect string (default: localhost:2181)"),
    Opt::value("", "timeout", "MS", "session timeout (default: 30000)"),
    Opt::flag("r", "read-only", "allow connections to read-only servers"),
    Opt::flag("", "waitforconnection", "wait for a session before running any command"),
    Opt::value("", "client-configuration", "FILE", "properties file with TLS and SASL settings"),
];

const DEFAULT_TIMEOUT_MS: i32 = 30_000;

/// The settings of one run of the shell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Startup {
    pub server: String,
    /// The session timeout in milliseconds.
    pub timeout: i32,
    pub read_only: bool,
    pub wait_for_connection: bool,
    /// Whether the end of the command or of the input closes the session. Apache's shell lets it
    /// expire, so that its ephemeral znodes remain until then.
    pub closes_session: bool,
    /// A properties file with TLS and SASL settings.
    pub client_configuration: Option<String>,
    /// A command to run instead of prompting.
    pub command: Vec<String>,
}

impl Startup {
    /// The defaults, for a caller with options of its own.
    pub fn at(server: String, command: Vec<String>) -> Self {
        Self {
            server,
            timeout: DEFAULT_TIMEOUT_MS,
            read_only: false,
            wait_for_connection: false,
            closes_session: true,
            client_configuration: None,
            command,
        }
    }

    pub fn new(arguments: &Arguments) -> Result<Self, UsageError> {
        let timeout = arguments.value("timeout").map_or(Ok(DEFAULT_TIMEOUT_MS), |text| {
            let invalid = |_| UsageError::invalid("-timeout", &text, "expected milliseconds");
            text.parse().map_err(invalid)
        })?;
        Ok(Self {
            server: arguments.value("server").unwrap_or_else(|| "localhost:2181".into()),
            timeout,
            read_only: arguments.has("read-only"),
            wait_for_connection: arguments.has("waitforconnection"),
            closes_session: false,
            client_configuration: arguments.value("client-configuration"),
            command: arguments.operands.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::{SUBCOMMAND, words};

    fn startup(line: &str) -> Result<Startup, UsageError> {
        Startup::new(&SUBCOMMAND.parse(&words::split(line))?)
    }

    #[test]
    fn options_end_where_the_command_begins() {
        let s = startup("-server h:1 -timeout 5 -r -x ls -R /").unwrap();
        assert_eq!((s.server.as_str(), s.timeout, s.read_only), ("h:1", 5, true));
        assert_eq!(s.command, ["ls", "-R", "/"]);
        assert_eq!(startup("").unwrap().server, "localhost:2181");
        assert_eq!(startup("-server a - -- --server=b").unwrap().server, "b");
        assert_eq!(startup("-server"), Err(UsageError::MissingValue("--server".into())));
        assert!(startup("-timeout x").is_err());
    }
}
