//! Operations that several commands use.

pub mod backups;
pub mod installation;
pub mod inventory;
pub mod members;
pub mod migration;
pub mod reference;
pub mod repair;
pub mod subtree;
