//! What `recover` and a whole `restore` do before they change the files of a stopped server.

use std::io;

use crate::config::{Config, QuorumConfig};
use crate::quorum::stored_membership::{self, Configured};
use crate::server::boot::{self, Lock, StorageSettings};
use crate::storage::StorageError;
use crate::tools::host::processes;
use crate::transport::listener;

/// Call this before the member state is replaced.
pub fn membership_to_keep(storage: &StorageSettings, config: &Config) -> QuorumConfig {
    let Some(files) = Configured::of(config) else { return config.quorum.clone() };
    stored_membership::after_repair(files, &storage.data_dir(&|| 0).state_before_repair())
}

/// Locks the data directories. Returns `false` if a server is running.
pub fn try_lock(storage: &StorageSettings, config: &Config) -> Result<bool, StorageError> {
    loop {
        match boot::try_lock_directories(storage, config.client_address.as_ref())? {
            Lock::Acquired => return Ok(!is_java_running(storage, config)),
            Lock::Held(_) => return Ok(false),
            Lock::Released => {}
        }
    }
}

/// A Java server does not lock its directories.
pub fn is_java_running(storage: &StorageSettings, config: &Config) -> bool {
    let is_bound = |a| listener::bind(a, -1).is_err_and(|e| e.kind() == io::ErrorKind::AddrInUse);
    config.client_address.iter().chain(&config.secure_client_address).any(is_bound)
        || processes::working_on(&storage.layout.log_dir(), &processes::pid_file(config)).is_some()
}
