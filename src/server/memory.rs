//! Finds the memory limit, measures the process against it, and keeps the heap compact.

pub(super) mod defragmentation;
pub(crate) mod detection;
pub(super) mod heap;
pub(super) mod monitor;
pub(super) mod trimming;
