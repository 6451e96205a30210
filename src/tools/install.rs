//! Puts everything that belongs to the program into a directory: `ironkeeper install DIRECTORY`. So
//! `cargo install` brings it all, and `conf/package/build` packs it.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::ExitCode;

use super::INVALID_INVOCATION;
use crate::cli::{err, out};

const USAGE: &str = "Usage: ironkeeper install DIRECTORY";

macro_rules! files {
    ($($name:literal)*) => { &[$(($name, include_str!(concat!("../../", $name)))),*] };
}

/// Replaced when they are there.
const SCRIPTS: &[(&str, &str)] = files! {
    "bin/zkCleanup.sh"
    "bin/zkCli.sh"
    "bin/zkEnv.sh"
    "bin/zkServer-initialize.sh"
    "bin/zkServer.sh"
    "bin/zkSnapShotToolkit.sh"
    "bin/zkSnapshotComparer.sh"
    "bin/zkSnapshotRecursiveSummaryToolkit.sh"
    "bin/zkTxnLogToolkit.sh"
};
const TEXTS: &[(&str, &str)] = files! {
    "LICENSE"
    "conf/package/zookeeper.service"
    "conf/zoo_sample.cfg"
};
/// The manual: all of it comes into one folder, `docs`.
const PAGES: &[(&str, &str)] = files! {
    "conf/DIFFERENCES.md"
    "conf/MOVING.md"
    "conf/OPERATING.md"
    "conf/RECOVERY.md"
    "conf/README.md"
    "conf/SECURITY.md"
    "conf/SETTINGS.md"
    "conf/docker/README.md"
    "src/storage/FORMATS.md"
};
/// Whoever runs the server writes it.
const CONFIG: (&str, &str) = ("conf/zoo.cfg", include_str!("../../conf/zoo.cfg"));

/// Runs the command with the words that follow `install`.
pub fn run(arguments: &[String]) -> ExitCode {
    let [directory] = arguments else {
        err!("{USAGE}");
        return ExitCode::from(INVALID_INVOCATION);
    };
    match install(Path::new(directory)) {
        Ok(()) => {
            out!("To start a server: {directory}/bin/zkServer.sh start");
            out!("The manual: {directory}/docs/README.md");
            ExitCode::SUCCESS
        }
        Err(error) => {
            err!("nothing can be installed in {directory}: {error}");
            ExitCode::FAILURE
        }
    }
}

fn install(directory: &Path) -> io::Result<()> {
    for (name, text) in SCRIPTS {
        put(&directory.join(name), 0o755, |path| fs::write(path, text))?;
    }
    for (name, text) in TEXTS {
        put_text(&directory.join(name), text)?;
    }
    for (name, text) in PAGES {
        put_text(&directory.join(in_docs(name)), &text.replace("](../src/storage/", "]("))?;
    }
    let config = directory.join(CONFIG.0);
    if !config.exists() {
        put_text(&config, CONFIG.1)?;
    }
    let program = std::env::current_exe()?;
    put(&directory.join("bin/ironkeeper"), 0o755, |path| fs::copy(&program, path).map(drop))
}

fn in_docs(page: &str) -> String {
    format!("docs/{}", page.trim_start_matches("conf/").trim_start_matches("src/storage/"))
}

/// What is there already stays: systemd warns of a unit that was written again.
fn put_text(path: &Path, text: &str) -> io::Result<()> {
    if fs::read(path).is_ok_and(|there| there == text.as_bytes()) {
        return Ok(());
    }
    put(path, 0o644, |path| fs::write(path, text))
}

/// By a rename: the old file may be running.
fn put(path: &Path, mode: u32, write: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    let new = path.with_extension("new");
    write(&new)?;
    fs::set_permissions(&new, Permissions::from_mode(mode))?;
    fs::rename(&new, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_of_the_manual_lead_to_what_is_installed() {
        let dir = std::env::temp_dir().join(format!("ironkeeper-install-{}", std::process::id()));
        install(&dir).unwrap();
        let mut links = 0;
        for page in PAGES.iter().map(|(name, _)| dir.join(in_docs(name))) {
            let text = fs::read_to_string(&page).unwrap();
            let targets = text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
            for target in targets.filter(|it| !it.is_empty() && !it.starts_with("http")) {
                links += 1;
                assert!(page.parent().unwrap().join(target).exists(), "{page:?}: {target}");
            }
        }
        fs::remove_dir_all(&dir).unwrap();
        assert!(links > 10);
    }
}
