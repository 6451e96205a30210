//! The files that a configuration refers to, as the pure code of this layer sees them.

use std::io;
use std::path::Path;

/// Reads a whole file.
pub(crate) type Read<'a> = &'a dyn Fn(&Path) -> io::Result<Vec<u8>>;

/// The contents of the files that accompany the configuration file; `None` for an absent file.
#[derive(Debug, Default, Clone)]
pub struct CompanionFiles {
    /// The file that `dynamicConfigFile` names.
    pub dynamic: Option<Vec<u8>>,
    /// `<config file>.dynamic.next`.
    pub next_dynamic: Option<Vec<u8>>,
    /// `dataDir/myid`.
    pub my_id: Option<String>,
    /// The JAAS file.
    pub jaas: Option<String>,
}
