//! What a server does with its data before it has a replica. The simulator runs the same steps.

use std::fmt;

use super::boot::{self, Process, StorageSettings};
use super::{exit, preflight, snapshots};
use crate::config::Config;
use crate::quorum::stored_membership::MissingVoters;
use crate::replica::Boot;
use crate::storage::StorageError;
use crate::storage::recovery::RecoveryStats;
use crate::tree::DataTree;

/// Why a server does not start with its data.
#[derive(Debug)]
pub struct LoadError(Cause);

#[derive(Debug)]
enum Cause {
    Data(StorageError),
    Membership(MissingVoters),
    Snapshot(StorageError),
}

impl LoadError {
    pub fn exit_code(&self) -> u8 {
        match self.0 {
            Cause::Data(_) => exit::UNABLE_TO_ACCESS_DATADIR,
            Cause::Membership(_) => exit::INVALID_INVOCATION,
            Cause::Snapshot(_) => exit::TXNLOG_ERROR,
        }
    }
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Cause::Data(error) => write!(f, "Unable to load database on disk: {error}"),
            Cause::Membership(conflict) => conflict.fmt(f),
            Cause::Snapshot(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for LoadError {}

/// Opens the directory, compares the stored membership with the configured one, and writes an
/// overdue snapshot.
pub fn load(
    config: &Config,
    settings: &StorageSettings,
    process: Process,
) -> Result<(DataTree, Boot, RecoveryStats), LoadError> {
    let (tree, mut boot, stats) =
        boot::start(settings, process).map_err(|error| LoadError(Cause::Data(error)))?;
    preflight::check_membership(config, &tree, &boot.member_state)
        .map_err(|conflict| LoadError(Cause::Membership(conflict)))?;
    snapshots::catch_up(settings, &tree, &mut boot, stats.log_files)
        .map_err(|error| LoadError(Cause::Snapshot(error)))?;
    Ok((tree, boot, stats))
}
