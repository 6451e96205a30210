//! `ironkeeper digest`: hashes passwords for digest ACLs and for the superuser, with the algorithm
//! that the server's system properties select. Java: `DigestAuthenticationProvider.main`.

use std::io::{self, BufRead, IsTerminal};
use std::process::ExitCode;

use crate::auth::digest::Algorithm;
use crate::base::text_file;
use crate::cli::err;
use crate::cli::program::{Arguments, INVALID_INVOCATION, Subcommand, UsageError};
use crate::config::load;
use crate::tools::console::input_files;
use crate::tools::console::password::prompt;
use crate::tools::console::stdout::print;

pub(crate) const SUBCOMMAND: Subcommand = Subcommand {
    name: "digest",
    summary: "hash a password for a digest ACL",
    forms: &["USER[:PASSWORD]..."],
    examples: &["ironkeeper digest super"],
    description: "\
Prints USER:HASH for use in a digest ACL or as the value of
DigestAuthenticationProvider.superDigest or admin.backupPasswordDigest.
A password that is omitted is read from
standard input, which keeps it out of the process list. The algorithm is SHA-1
unless SERVER_JVMFLAGS or JVMFLAGS sets
-Dzookeeper.DigestAuthenticationProvider.digestAlg.",
    run: execute,
    ..Subcommand::DEFAULT
};

fn execute(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    let users = &arguments.operands;
    if users.is_empty() || users.iter().any(|user| user.starts_with(':')) {
        return Err(UsageError::Missing("USER"));
    }
    match users.iter().find(|user| user.starts_with('-')) {
        Some(user) => Err(UsageError::UnexpectedOperand(user.clone())),
        None => Ok(print_digests(users)),
    }
}

fn print_digests(arguments: &[String]) -> ExitCode {
    let (options, errors) = load::server_options(&[]);
    if let Some(error) = errors.first() {
        err!("{error}");
        return ExitCode::from(INVALID_INVOCATION);
    }
    let defines = options.defines;
    let setting = "zookeeper.DigestAuthenticationProvider.digestAlg";
    let named = defines.iter().rfind(|(name, _)| name == setting);
    let algorithm = match named.map_or(Ok(Algorithm::Sha1), |(_, name)| Algorithm::by_name(name)) {
        Ok(algorithm) => algorithm,
        Err(error) => {
            err!("{error}");
            return ExitCode::from(INVALID_INVOCATION);
        }
    };
    // Nothing is printed unless every password is valid: scripts append the output to zoo.cfg.
    match all_credentials(arguments) {
        Ok(all) => {
            print(|out| all.iter().try_for_each(|it| writeln!(out, "{}", algorithm.digest(it))))
        }
        Err(error) => {
            err!("{error}");
            ExitCode::from(INVALID_INVOCATION)
        }
    }
}

fn all_credentials(arguments: &[String]) -> io::Result<Vec<String>> {
    // With several users, a skipped line would give one the password of the next.
    let skips_blank_lines = arguments.len() == 1;
    arguments.iter().map(|argument| credentials(argument, skips_blank_lines)).collect()
}

/// Reads no further than it must, since the writer may keep the pipe open.
fn piped_password(input: impl BufRead, skips_blank_lines: bool) -> io::Result<String> {
    const MAX_INPUT_BYTES: u64 = 16 << 20;
    let mut input = input.take(MAX_INPUT_BYTES);
    loop {
        let line = text_file::read_part(&mut input)?;
        let unusable = |error| io::Error::other(format!("Cannot use standard input: {error}"));
        let password = input_files::passwords_in(&line).map_err(unusable)?.into_iter().next();
        if password.is_some() || line.is_empty() || !skips_blank_lines {
            return Ok(password.unwrap_or_default());
        }
    }
}

/// `user:password` for an argument. A password on standard input stays out of the process list.
fn credentials(argument: &str, skips_blank_lines: bool) -> io::Result<String> {
    let (user, password) = match argument.split_once(':') {
        Some((user, password)) => (user, password.to_owned()),
        None if io::stdin().is_terminal() => (argument, prompt(argument)?),
        None => (argument, piped_password(io::stdin().lock(), skips_blank_lines)?),
    };
    match password.is_empty() {
        true => Err(io::Error::other(format!(
            "Empty password for user {user}. Type one, or pass it on standard input"
        ))),
        false => Ok(format!("{user}:{password}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piped_password_takes_only_its_own_line() {
        let mut input = &b"a\n\n\nc\nrest"[..];
        let passwords =
            [false, false, true].map(|skips| piped_password(&mut input, skips).unwrap());
        assert_eq!(passwords, ["a", "", "c"]);
        assert_eq!(input, b"rest");
    }

    #[test]
    fn the_hash_matches_the_example_in_apaches_manual() {
        assert_eq!(Algorithm::Sha1.digest("super:test"), "super:D/InIHSb7yEEbrWz8b9l71RjZJU=");
    }
}
