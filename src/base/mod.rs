//! Building blocks that every layer may use. They know nothing about ZooKeeper's protocols.

pub(crate) mod background;
pub mod backoff;
pub(crate) mod buffer_pool;
pub(crate) mod busy_clock;
pub(crate) mod cache;
pub(crate) mod disk_calls;
pub(crate) mod duration;
#[cfg(feature = "internals")]
pub mod fuzzing;
pub(crate) mod handoff;
pub mod hash;
pub(crate) mod http;
pub(crate) mod large_snapshot;
pub(crate) mod listing;
pub(crate) mod log_level;
pub(crate) mod log_limiter;
pub mod mailbox;
pub(crate) mod memory_gauge;
pub mod memory_limit;
pub mod metrics;
pub(crate) mod percent;
pub(crate) mod random;
pub(crate) mod request_buffers;
pub mod sys;
pub(crate) mod text;
pub(crate) mod whitespace;
