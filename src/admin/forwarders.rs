//! Detects that a launch script has lost the forwarder that `ironkeeper migrate` added to it.

use std::path::{Path, PathBuf};
use std::{env, fs};

/// Precedes the installation at the end of a forwarder.
pub(crate) const MARK: &str = " # Added by 'ironkeeper migrate' for ";
/// In an installation: the scripts that would start Java without their forwarder, one per line.
pub(crate) const REQUIRED: &str = "etc/required-forwarders";

/// The installation that a line of a script forwards to.
pub(crate) fn target_of(line: &[u8]) -> Option<PathBuf> {
    Some(str::from_utf8(line).ok()?.trim_end().rsplit_once(MARK)?.1.into())
}

/// The alert for the installation that this program belongs to.
pub(crate) fn alert() -> Option<String> {
    let program = env::current_exe().ok()?;
    let installation = program.parent()?.parent()?;
    let required = fs::read_to_string(installation.join(REQUIRED)).ok()?;
    let script = required.lines().find(|it| lacks_forwarder(it.as_ref(), installation))?;
    let installation = installation.display();
    Some(format!(
        "Forwarder missing: {script} has been replaced, so the next restart would run Java. Run \
         '{installation}/bin/ironkeeper migrate --directory {installation}' as root"
    ))
}

fn lacks_forwarder(script: &Path, installation: &Path) -> bool {
    let forwards = |text: &[u8]| {
        let targets = text.split(|byte| *byte == b'\n').filter_map(target_of);
        targets.flat_map(fs::canonicalize).any(|it| it == installation)
    };
    script.is_file() && fs::read(script).is_ok_and(|text| !forwards(&text))
}
