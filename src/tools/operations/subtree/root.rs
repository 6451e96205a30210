//! `"/$APP"` with an empty variable is `/`, and must not cost other applications their data.

use crate::cli::program::{Arguments, Opt};
use crate::tools::remote::{Error, Result};

pub(crate) const ALLOW_ROOT: Opt =
    Opt::flag("", "allow-root", "confirm that PATH is meant to be /");

/// `path` is as the user has passed it, so the root of a chroot counts too.
pub(crate) fn is_unconfirmed(arguments: &Arguments, path: &str) -> bool {
    path == "/" && !arguments.has(ALLOW_ROOT.long)
}

/// For a command that would `verb` existing znodes in `path`.
pub(crate) fn check(arguments: &Arguments, path: &str, verb: &str) -> Result<()> {
    if is_unconfirmed(arguments, path) {
        return Err(Error::refused(format!(
            "Refusing to {verb} znodes in all of /. Check PATH for an empty variable. If the root \
             is meant, pass --allow-root"
        )));
    }
    Ok(())
}
