//! What a command is, and how one ends.
//! Java: `cli.CliCommand`, `cli.CliException`, `cli.CliWrapperException`.

use super::args::{self, Args, Group, Opt};
use crate::client::error::CONNECTION_LOSS;
use crate::client::{Client, Error};
use crate::wire::ErrorCode;

/// Why a command failed: what to print, and the exit code when it was the only one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub text: String,
    pub exit_code: u8,
    /// There was no connection.
    pub is_unconnected: bool,
}

impl Failure {
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), exit_code: 1, is_unconnected: false }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let is_unconnected = matches!(error, Error::Code { code: CONNECTION_LOSS, .. })
            || error.is(ErrorCode::AuthFailed);
        Self { is_unconnected, ..Self::new(wording(&error)) }
    }
}

pub type Outcome = Result<(), Failure>;

/// The shell's words for an error.
fn wording(error: &Error) -> String {
    let Error::Code { code, path } = error else { return error.to_string() };
    let path = path.as_deref().unwrap_or("null");
    const WORDS: [(ErrorCode, &str); 10] = [
        (ErrorCode::NoNode, "Node does not exist: "),
        (ErrorCode::NoChildrenForEphemerals, "Ephemerals cannot have children: "),
        (ErrorCode::NodeExists, "Node already exists: "),
        (ErrorCode::NotEmpty, "Node not empty: "),
        (ErrorCode::NotReadOnly, "Not a read-only call: "),
        (ErrorCode::InvalidAcl, "Acl is not valid : "),
        (ErrorCode::NoAuth, "Insufficient permission : "),
        (ErrorCode::BadArguments, "Arguments are not valid : "),
        (ErrorCode::BadVersion, "version No is not valid : "),
        (ErrorCode::QuotaExceeded, "Quota has exceeded : "),
    ];
    if *code == ErrorCode::ReconfigInProgress.code() {
        return "Another reconfiguration is in progress -- concurrent reconfigs not supported \
                (yet)"
            .into();
    }
    if *code == ErrorCode::NewConfigNoQuorum.code() {
        return "No quorum of new config is connected and up-to-date with the leader of last \
                commmitted config - try invoking reconfiguration after new servers are connected \
                and synced"
            .into();
    }
    match WORDS.iter().find(|(known, _)| known.code() == *code) {
        Some((_, words)) => format!("{words}{path}"),
        None => error.to_string(),
    }
}

/// One command that needs a session.
pub struct Command {
    pub name: &'static str,
    /// Options and operands, as the help shows them.
    pub synopsis: &'static str,
    pub options: &'static [Opt],
    pub group: Group,
    /// Words that must be there, the name included.
    pub words: usize,
    /// The usage has a table of the options.
    pub explains: bool,
    /// `name path watch` of old stands for `-w`.
    pub old_watch: Option<&'static str>,
    pub run: fn(&Client, &Args) -> Outcome,
}

impl Command {
    /// The common case: options in any combination, no table, one operand.
    pub const fn new(
        name: &'static str,
        synopsis: &'static str,
        run: fn(&Client, &Args) -> Outcome,
    ) -> Self {
        let (options, group, words, explains, old_watch) = (&[], Group::Free, 2, false, None);
        Self { name, synopsis, options, group, words, explains, old_watch, run }
    }

    pub fn usage(&self) -> String {
        let table = if self.explains { args::table(self.options) } else { String::new() };
        let line_end = if self.explains { "\n" } else { "" };
        format!("{} {}{line_end}{table}", self.name, self.synopsis)
    }

    /// Understands the words of the command; `warn` gets advice.
    pub fn parse(&self, words: &[String], warn: impl FnOnce(String)) -> Result<Args, Failure> {
        let parse =
            |words: &[String]| args::parse(self.options, self.group, words).map_err(Failure::new);
        let mut parsed = parse(words)?;
        if let Some(instead) = self.old_watch
            && parsed.words.len() > 2
        {
            // As Java does it: whatever word stands there.
            let mut words = words.to_vec();
            words[2] = "-w".into();
            let name = self.name;
            warn(format!(
                "'{name} path [watch]' has been deprecated. Please use '{instead}' instead."
            ));
            parsed = parse(&words)?;
        }
        if parsed.words.len() < self.words {
            return Err(Failure::new(self.usage()));
        }
        Ok(parsed)
    }
}

/// One of several commands.
pub fn find<'a>(commands: &'a [Command], name: &str) -> Option<&'a Command> {
    commands.iter().find(|command| command.name == name)
}

/// A number given with an option, or the default.
pub fn number<T: std::str::FromStr>(text: Option<&str>, default: T) -> Result<T, Failure> {
    match text {
        None => Ok(default),
        Some(text) => {
            text.parse().map_err(|_| Failure::new(format!("For input string: \"{text}\"")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_worded_for_people() {
        let word = |code: i32| wording(&Error::new(code, "/a"));
        assert_eq!(word(-101), "Node does not exist: /a");
        assert_eq!(word(-103), "version No is not valid : /a");
        assert_eq!(word(-121), "KeeperErrorCode = No such watcher for /a");
        assert!(word(-14).starts_with("Another reconfiguration"));
        let no_path = Error::Code { code: -114, path: None };
        assert_eq!(wording(&no_path), "Acl is not valid : null");
        assert_eq!(wording(&Error::Argument("x".into())), "x");
    }
}
