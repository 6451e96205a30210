//! Building blocks that every layer may use. They know nothing about ZooKeeper's protocols.

pub(crate) mod background;
pub mod backoff;
pub mod hash;
pub mod mailbox;
pub mod metrics;
pub mod sys;
