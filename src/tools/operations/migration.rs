//! What `migrate` observes and leaves on a host: its record, the drop-in of a systemd unit, and
//! the forwarders. Other commands ask how a migrated server is started.

pub mod debian;
pub mod drop_in;
pub mod error;
pub mod facts;
pub mod forwarder;
pub mod invocation;
pub mod record;
pub mod release;
pub mod systemd;
pub mod unit;
pub mod unit_file;

use std::path::{Path, PathBuf};

use record::{Record, Supervisor};

pub const DEFAULT_DIRECTORY: &str = "/opt/ironkeeper";

/// The systemd unit that was switched to the installation in `directory`, and the server's user.
pub fn unit_of(directory: &Path) -> Option<(String, u32)> {
    let record = Record::load(directory).ok()??;
    let Supervisor::Systemd { unit, .. } = record.supervisor else { return None };
    Some((unit, record.java.account.uid))
}

/// The installation that has replaced the Java installation `java`.
pub fn replacement_of(java: &Path) -> Option<PathBuf> {
    let bin = java.join("bin").canonicalize().ok()?;
    forwarder::target(&bin.join("zkServer.sh")).or_else(|| {
        // An upgrade of Java may have removed the forwarder.
        let record = Record::load(DEFAULT_DIRECTORY.as_ref()).ok()??;
        let scripts = forwarder::find(&record.java).ok()?;
        scripts.iter().any(|it| it.starts_with(&bin)).then(|| DEFAULT_DIRECTORY.into())
    })
}
