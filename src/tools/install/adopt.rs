//! `install --adopt`: links an installation to the configuration and logs of a Java server. The
//! scripts use `etc/zookeeper` if there is no `conf`, so they then need no environment variable.

use std::os::unix::fs as unix;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::CONFIG;
use crate::cli::out;
use crate::config::Config;
use crate::tools::environment::Environment;
use crate::tools::{data_dirs, owner};

const CONFIG_LINK: &str = "etc/zookeeper";

pub(super) fn is_adopted(directory: &Path) -> bool {
    directory.join(CONFIG_LINK).is_symlink() && !directory.join("conf").exists()
}

/// `java` is an installation, or its configuration directory.
pub(super) fn run(java: &Path, directory: &Path) -> io::Result<()> {
    let java = std::path::absolute(java)?;
    let config_dir = Some(java.join("conf")).filter(|it| it.is_dir()).unwrap_or(java.clone());
    let environment = Environment::of(config_dir.clone())?;
    if !config_dir.is_dir() || !environment.config.is_file() {
        return Err(io::Error::other(format!(
            "no zoo.cfg in {}. Give --adopt the Java installation, or its configuration directory",
            config_dir.display()
        )));
    }
    let config = environment.load(&[environment.config.display().to_string()]).config;
    let default_dir = directory.join("conf");
    let is_default = fs::read(directory.join(CONFIG.0)).is_ok_and(|it| it == CONFIG.1.as_bytes());
    if default_dir.exists() && !is_default {
        let dir = default_dir.display();
        return Err(io::Error::other(format!(
            "{dir} has its own configuration. Move it away first"
        )));
    }
    link(&directory.join(CONFIG_LINK), &config_dir)?;
    owner::with_file(&default_dir, set_aside)?;
    out!("Adopted configuration: {}", environment.config.display());
    adopt_logs(&java, &config, &directory.join("logs"))
}

fn adopt_logs(java: &Path, config: &Config, logs: &Path) -> io::Result<()> {
    let in_use = data_dirs::running_server(config).and_then(|server| {
        let named = server.properties().filter(|(name, _)| *name == "zookeeper.log.dir").last();
        named.map(|(_, dir)| PathBuf::from(dir)).filter(|dir| dir.is_absolute())
    });
    let user = data_dirs::service_user(config);
    let named = in_use.unwrap_or_else(|| java.join("logs"));
    match named.canonicalize() {
        Ok(resolved) => {
            // Another user's link must not become one that root trusts.
            let existing =
                if owner::Resolved::new(&named)?.has_foreign_link() { named } else { resolved };
            out!("Adopted log directory: {}", existing.display());
            link(logs, &existing)
        }
        Err(_) => owner::with_file(logs, |logs| {
            fs::create_dir_all(logs)?;
            user.map_or(Ok(()), |user| unix::lchown(logs, Some(user.uid), None))
        }),
    }
}

fn link(path: &Path, target: &Path) -> io::Result<()> {
    if path.canonicalize().ok() == Some(target.canonicalize()?) {
        return Ok(());
    }
    owner::with_file(path, |path| {
        fs::create_dir_all(crate::storage::disk::parent(path))?;
        set_aside(path)?;
        unix::symlink(target, path)
    })
}

fn set_aside(path: &Path) -> io::Result<()> {
    match fs::rename(path, path.with_extension("before-adopt")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        renamed => renamed,
    }
}
