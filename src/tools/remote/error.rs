//! Why an operator command failed, and the exit code that follows from it.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::{fmt, io};

use crate::cli::program::{INVALID_INVOCATION, UsageError};
use crate::client;
use crate::client::error::{CONNECTION_LOSS, OPERATION_TIMEOUT};
use crate::wire::ErrorCode;

pub type Result<T> = std::result::Result<T, Error>;

const AUTHENTICATE: &str =
    "Authenticate as a superuser, with --user and --password-file or with --keystore";

/// Whether the command's password begins or ends with a space.
static IS_PASSWORD_PADDED: AtomicBool = AtomicBool::new(false);

/// Such a password is valid, so its spaces are mentioned only if a server denies a request.
pub(super) fn note_padded_password() {
    IS_PASSWORD_PADDED.store(true, Relaxed);
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Failed,
    /// An invalid command line, or an unusable file that it names.
    Usage,
    /// A precondition does not hold. Nothing has changed.
    Refused,
    /// The server lacks the AdminServer command: it is Java.
    Unsupported,
    NotAuthorized,
    /// No connection, no response, or no quorum.
    Unreachable,
    /// `--server` names an AdminServer, so a retry cannot succeed.
    WrongPort,
}

impl Kind {
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Failed => 1,
            Self::Usage => INVALID_INVOCATION,
            Self::Refused | Self::Unsupported => 3,
            Self::NotAuthorized => 4,
            Self::Unreachable | Self::WrongPort => 5,
        }
    }
}

/// How a change of the leader can have caused an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disruption {
    /// The server has rejected the request for lack of a leader. It may accept it shortly.
    NotServing,
    /// The server has gone, or has another role. The command must choose a server again.
    ServerChanged,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    pub kind: Kind,
    /// The HTTP status, if an AdminServer reported the error.
    pub status: Option<u16>,
    /// The server is busy, so the same request may succeed shortly.
    pub is_busy: bool,
    pub disruption: Option<Disruption>,
    message: String,
    /// The remedy depends on the credentials that were given, and is not part of `message`.
    needs_credentials: bool,
}

impl Error {
    pub fn new(kind: Kind, message: impl fmt::Display) -> Self {
        Self {
            kind,
            status: None,
            is_busy: false,
            disruption: None,
            message: message.to_string(),
            needs_credentials: false,
        }
    }

    pub fn failed(message: impl fmt::Display) -> Self {
        Self::new(Kind::Failed, message)
    }

    pub fn usage(message: impl fmt::Display) -> Self {
        Self::new(Kind::Usage, message)
    }

    pub fn refused(message: impl fmt::Display) -> Self {
        Self::new(Kind::Refused, message)
    }

    pub fn unreachable(message: impl fmt::Display) -> Self {
        Self::new(Kind::Unreachable, message)
    }

    pub(super) fn denied(cause: impl fmt::Display) -> Self {
        Self { needs_credentials: true, ..Self::new(Kind::NotAuthorized, cause) }
    }

    /// Replaces the advice to authenticate, which `user` has followed. The digest scheme accepts
    /// any password, so a server cannot tell a wrong one from a missing permission.
    pub fn for_user(self, user: &str) -> Self {
        if !self.needs_credentials {
            return self;
        }
        let cause = &self.message;
        let hint = match IS_PASSWORD_PADDED.load(Relaxed) {
            true => "The password begins or ends with a space, which counts as part of it. ",
            false => "",
        };
        let message = format!(
            "Wrong password for user {user}, or that user lacks the permission. {hint}{cause}"
        );
        Self { message, needs_credentials: false, ..self }
    }

    pub fn disrupted(self, disruption: Disruption) -> Self {
        Self { disruption: Some(disruption), ..self }
    }

    pub fn is_not_serving(&self) -> bool {
        self.disruption == Some(Disruption::NotServing)
    }

    pub fn with_remedy(self, remedy: &str) -> Self {
        Self { message: format!("{}. {remedy}", self.message), ..self }
    }

    /// Prefixes the message with what was being attempted.
    pub fn context(self, attempt: impl fmt::Display) -> Self {
        Self { message: format!("{attempt}: {}", self.message), ..self }
    }
}

/// Whether the server has accepted the connection, and then closed it.
pub(super) fn is_closed(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        if self.needs_credentials { write!(f, ". {AUTHENTICATE}") } else { Ok(()) }
    }
}

impl std::error::Error for Error {}

impl From<UsageError> for Error {
    fn from(error: UsageError) -> Self {
        Self::usage(error)
    }
}

impl From<client::Error> for Error {
    fn from(error: client::Error) -> Self {
        const AUTHENTICATION_REQUIRED: i32 = -124;
        let (client::Error::Code { code, .. } | client::Error::Multi { code, .. }) = error else {
            return Self::usage(error);
        };
        let is_denied = error.is(ErrorCode::NoAuth) || error.is(ErrorCode::AuthFailed);
        if code == AUTHENTICATION_REQUIRED {
            Self::denied(format!(
                "Not authorized: {error}. If the server requires SASL, name a JAAS file in \
                 CLIENT_JVMFLAGS, with -Djava.security.auth.login.config=FILE"
            ))
        } else if is_denied {
            Self::denied(format!("Not authorized: {error}"))
        } else if [CONNECTION_LOSS, OPERATION_TIMEOUT].contains(&code)
            || error.is(ErrorCode::SessionExpired)
        {
            let lost = Self::unreachable(format!("Lost the connection to the ensemble: {error}"));
            if code == OPERATION_TIMEOUT { lost } else { lost.disrupted(Disruption::ServerChanged) }
        } else {
            Self::failed(error)
        }
    }
}
