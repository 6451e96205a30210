//! `saved.options`: Java's system properties that no file or variable supplies to IronKeeper.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::status;
use crate::cli::out;
use crate::config::jvm::Properties;
use crate::config::jvm_options::argfile_line;
use crate::tools::host::durable;
use crate::tools::host::owner::Account;
use crate::tools::host::running::{self, Server, Setup};
use crate::tools::operations::installation::launcher;
use crate::tools::operations::migration::error::{Context, Result};
use crate::tools::operations::migration::record::Record;
use crate::tools::operations::migration::release::CREATE2;

pub fn path(directory: &Path) -> PathBuf {
    directory.join(launcher::DIR).join("saved.options")
}

fn line((name, value): (&String, &String)) -> String {
    argfile_line(&format!("-D{name}={value}"))
}

/// The lines that the operator has added to the file and deleted from it.
#[derive(Default)]
pub struct Edits {
    added: Vec<u8>,
    deleted: Properties,
}

impl Edits {
    /// Compares the file with the properties that the recorded migration had to preserve.
    pub fn since(record: &Record, directory: &Path) -> Result<Self> {
        let file = path(directory);
        let text = match running::read_file(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            text => text.at(&file)?,
        };
        let mut original = record.facts.saved(record.java.properties()?);
        if record.java_drops_create2 {
            original.insert(CREATE2.into(), "false".into());
        }
        let added = without(&text, &original);
        let kept = among(directory, original.clone());
        original.retain(|name, _| !kept.contains_key(name));
        Ok(Self { added, deleted: original })
    }

    pub fn deletes(&self, property: (&String, &String)) -> bool {
        self.deleted.get(property.0) == Some(property.1)
    }

    pub fn adds_lines(&self) -> bool {
        !self.added.is_empty()
    }

    /// The added lines come last, and so take precedence.
    fn apply(&self, text: &[u8]) -> Vec<u8> {
        [without(text, &self.deleted), self.added.clone()].concat()
    }
}

/// Only the server's user can read a new file. The operator may have given an old one to root.
pub fn write(
    directory: &Path,
    account: &Account,
    properties: &Properties,
    edits: &Edits,
) -> Result<()> {
    let file = path(directory);
    let text = edits.apply(String::from_iter(properties.iter().map(line)).as_bytes());
    let is_private = |it: fs::Metadata| it.mode() & 0o007 == 0;
    let is_usable = || File::open(&file).and_then(|file| file.metadata()).is_ok_and(is_private);
    if !file.is_symlink() && account.act(is_usable).at(&file)? {
        durable::edit(&file, |_| text).map(drop).at(&file)
    } else {
        durable::replace(&file, 0o400, Some((account.uid, 0)), text.as_slice()).at(&file)
    }
}

/// Those of `properties` that the file has, with the same value.
pub fn among(directory: &Path, mut properties: Properties) -> Properties {
    let text = running::read_file(&path(directory)).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    properties
        .retain(|name, value| text.split_inclusive('\n').any(|saved| saved == line((name, value))));
    properties
}

/// The saved properties that the running server also got from its caller, such as a wrapper script.
/// They would stay in effect after the operator has removed them there.
pub fn redundant(directory: &Path, server: &Server) -> Result<Properties> {
    let Server { process, account, setup, .. } = server;
    let file = path(directory);
    let mut variables = setup.variables.clone();
    let is_other =
        |flag: &&str| flag.strip_prefix('@').is_none_or(|named| Path::new(named) != file);
    if let Some(flags) = variables.get_mut("SERVER_JVMFLAGS") {
        *flags = Vec::from_iter(flags.split_ascii_whitespace().filter(is_other)).join(" ");
    }
    let read =
        || Setup::of_ironkeeper(&process.arguments[2..], variables, setup.working_dir.clone());
    Ok(among(directory, account.act(read).at(&file)?.properties()))
}

/// Undoes the one edit with which another member would lose transactions.
pub fn protect_older_members(directory: &Path, server: &Server) -> Result<()> {
    let setting = Properties::from([(CREATE2.into(), "false".into())]);
    if among(directory, setting.clone()).is_empty() && status::has_peer_without_create2(server)? {
        out!("Restoring {CREATE2}=false: another member may run a Java release that needs it");
        let line = String::from_iter(setting.iter().map(line));
        let append = |text: &[u8]| [text.trim_ascii_end(), b"\n", line.as_bytes()].concat();
        durable::edit(&path(directory), append).at(path(directory))?;
    }
    Ok(())
}

pub fn remove(directory: &Path, properties: &Properties) -> Result<()> {
    durable::edit(&path(directory), |text| without(text, properties)).map(drop).at(path(directory))
}

fn without(text: &[u8], properties: &Properties) -> Vec<u8> {
    let is_kept = |old: &&[u8]| properties.iter().all(|property| line(property).as_bytes() != *old);
    Vec::from_iter(text.split_inclusive(|byte| *byte == b'\n').filter(is_kept)).concat()
}
