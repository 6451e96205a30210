//! Access to this host: its processes, users, memory, environment and data directories.

pub mod data_dirs;
pub mod dry_run_disk;
pub mod durable;
pub mod environment;
pub mod memory_guard;
pub mod owner;
pub mod processes;
pub mod running;
