//! `saved.options`: Java's system properties that no file or variable supplies to IronKeeper.

use std::path::{Path, PathBuf};

use super::error::{Context, Result};
use crate::config::jvm::Properties;
use crate::config::jvm_options::argfile_line;
use crate::tools::durable;
use crate::tools::install::launcher;
use crate::tools::running::{self, Server, Setup};

pub fn path(directory: &Path) -> PathBuf {
    directory.join(launcher::DIR).join("saved.options")
}

fn line((name, value): (&String, &String)) -> String {
    argfile_line(&format!("-D{name}={value}"))
}

/// Only `uid` can read the file.
pub fn write(directory: &Path, uid: u32, properties: &Properties) -> Result<()> {
    let (file, text) = (path(directory), String::from_iter(properties.iter().map(line)));
    durable::replace(&file, 0o400, Some((uid, 0)), text.as_bytes()).at(&file)
}

/// Those of `properties` that the file has, with the same value.
pub fn among(directory: &Path, mut properties: Properties) -> Properties {
    let text = running::read_file(&path(directory)).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    properties.retain(|name, value| text.split_inclusive('\n').any(|it| it == line((name, value))));
    properties
}

/// The saved properties that the running server also got from its caller, such as a wrapper script.
/// They would stay in effect after the operator has removed them there.
pub fn redundant(directory: &Path, server: &Server) -> Result<Properties> {
    let Server { process, account, setup, .. } = server;
    let (file, mut variables) = (path(directory), setup.variables.clone());
    let is_other = |flag: &&str| flag.strip_prefix('@').is_none_or(|it| Path::new(it) != file);
    if let Some(flags) = variables.get_mut("SERVER_JVMFLAGS") {
        *flags = Vec::from_iter(flags.split_whitespace().filter(is_other)).join(" ");
    }
    let read =
        || Setup::of_ironkeeper(&process.arguments[2..], variables, setup.working_dir.clone());
    Ok(among(directory, account.act(read).at(&file)?.properties()))
}

pub fn remove(directory: &Path, properties: &Properties) -> Result<()> {
    let is_kept = |old: &&[u8]| properties.iter().all(|it| line(it).as_bytes() != *old);
    let edit = |text: &[u8]| {
        Vec::from_iter(text.split_inclusive(|byte| *byte == b'\n').filter(is_kept)).concat()
    };
    durable::edit(&path(directory), edit).map(drop).at(path(directory))
}
