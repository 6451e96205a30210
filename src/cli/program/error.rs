//! Errors in the command line of a subcommand.

use std::fmt;

use getopts::Fail;

/// An invalid command line. Option names include their dashes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum UsageError {
    UnknownCommand(String),
    UnknownOption(String),
    RepeatedOption(String),
    MissingValue(String),
    UnexpectedValue(String),
    /// A required option or operand.
    Missing(&'static str),
    UnexpectedOperand(String),
    InvalidValue {
        name: String,
        value: String,
        reason: String,
    },
    /// A rule of one command, with the complete message.
    Other(String),
}

impl UsageError {
    /// `name` is an option or the placeholder of an operand.
    pub fn invalid(name: &str, value: &str, reason: impl ToString) -> Self {
        Self::InvalidValue { name: name.into(), value: value.into(), reason: reason.to_string() }
    }
}

impl From<Fail> for UsageError {
    fn from(fail: Fail) -> Self {
        let dashed = |name: String| match name.chars().count() {
            1 => format!("-{name}"),
            _ => format!("--{name}"),
        };
        match fail {
            Fail::UnrecognizedOption(name) => Self::UnknownOption(dashed(name)),
            Fail::OptionDuplicated(name) => Self::RepeatedOption(dashed(name)),
            Fail::ArgumentMissing(name) => Self::MissingValue(dashed(name)),
            Fail::UnexpectedArgument(name) => Self::UnexpectedValue(dashed(name)),
            Fail::OptionMissing(name) => Self::Other(format!("missing {}", dashed(name))),
        }
    }
}

impl fmt::Display for UsageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownCommand(name) => write!(f, "unknown command '{name}'"),
            Self::UnknownOption(name) => write!(f, "unknown option '{name}'"),
            Self::RepeatedOption(name) => write!(f, "repeated option '{name}'"),
            Self::MissingValue(name) => write!(f, "missing value for option '{name}'"),
            Self::UnexpectedValue(name) => write!(f, "unexpected value for option '{name}'"),
            Self::Missing(name) => write!(f, "missing {name}"),
            Self::UnexpectedOperand(operand) => write!(f, "unexpected argument '{operand}'"),
            Self::InvalidValue { name, value, reason } => {
                write!(f, "invalid value '{value}' for {name}: {reason}")
            }
            Self::Other(message) => f.write_str(message),
        }
    }
}

impl std::error::Error for UsageError {}
