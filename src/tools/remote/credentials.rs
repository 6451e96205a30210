//! The user and password of an operator command. A password never comes from the command line,
//! which other users can see in the process list.

use std::io::{self, IsTerminal};

use super::error::{Error, Result, note_padded_password};
use crate::cli::program::{Arguments, PASSWORD_VARIABLE};
use crate::config::load;
use crate::tools::console::input_files::{password_file, password_in};
use crate::tools::console::password;

/// `user:password`, as the digest scheme takes it. Deliberately not `Debug`.
#[derive(Clone)]
pub(super) struct Digest(pub String);

/// A login without a secret, for a session that needs no permission. A server that requires logins
/// accepts any password, but logs an error for a request without one, and lets the session expire.
/// No session may have both this login and the user's: an `auth` ACL would then name both.
pub(super) const GUEST: &str = "ironkeeper-guest:";

/// How a session logs in with the digest scheme.
#[derive(Clone, Copy)]
pub(super) enum Login<'a> {
    None,
    Guest,
    User(&'a Digest),
}

/// `None` without `--user`.
pub(super) fn read(arguments: &Arguments) -> Result<Option<Digest>> {
    let file = arguments.value("password-file");
    let Some(user) = arguments.value("user") else {
        let file = file.filter(|_| arguments.is_on_command_line("password-file"));
        return file.map_or(Ok(None), |_| Err(Error::usage("--password-file requires --user")));
    };
    let origin = arguments.origin("user");
    let variable = load::variable(PASSWORD_VARIABLE);
    if user.is_empty() || user.contains(|c: char| c == ':' || c.is_control()) {
        return Err(Error::usage(format!(
            "{origin} takes only a name. Pass the password with --password-file"
        )));
    }
    let password = match file {
        Some(file) => password_file(&file)
            .map_err(|error| Error::usage(format!("cannot use password file {file}: {error}")))?,
        None if !variable.is_empty() => password_in(variable.as_bytes())
            .map_err(|error| Error::usage(format!("cannot use {PASSWORD_VARIABLE}: {error}")))?,
        None if io::stdin().is_terminal() => password::prompt(&user)
            .and_then(|typed| password_in(typed.as_bytes()))
            .map_err(|error| Error::usage(format!("cannot read the password: {error}")))?,
        None => {
            return Err(Error::usage(format!(
                "{origin} requires --password-file, {PASSWORD_VARIABLE}, or a terminal for a prompt"
            )));
        }
    };
    if password.trim() != password {
        note_padded_password();
    }
    Ok(Some(Digest(format!("{user}:{password}"))))
}
