//! The data tree: znodes, ACLs, quotas, digest, watches, ephemerals by session – all state that
//! transactions change, and the one function that changes it ([`DataTree::apply`]).
//! Pure: knows no files, no clock, no connections; who asks and whether they may is not its
//! business. Java: `DataTree`, `ZKDatabase`, `WatchManager`.

mod acl;
mod ancestors;
mod apply;
mod build;
mod bulk;
mod charsets;
mod chunk;
mod chunk_table;
mod data_tree;
mod db;
mod descent;
mod digest;
mod footprint;
mod frozen;
mod index;
mod listings;
mod node;
mod packed;
mod path_map;
mod prefetch;
mod quota;
mod sample;
mod segmented_map;
mod slab;
mod stand_in;
mod watches;

pub use crate::base::hash::Seed;
pub use acl::AclId;
pub(crate) use acl::acl_bytes;
pub use apply::{Applied, OnTrigger, Trigger};
pub(crate) use build::LoadOptions;
pub use build::{BuildError, TreeBuilder};
pub(crate) use data_tree::ContainerScan;
pub use data_tree::{CONFIG_NODE, DataTree, TreeOptions, split_path};
pub use db::{Db, DbState};
pub use descent::Descent;
pub(crate) use digest::digest_after_stat_change;
pub use digest::{DIGEST_VERSION, ZxidDigest, content_crc, digest_with_stat, node_digest};
pub(crate) use footprint::znode_bytes;
pub use frozen::{FrozenNode, FrozenTree, Walk};
pub(crate) use index::PREFETCH_GROUP;
pub(crate) use node::SharedValue;
pub use node::{
    CONTAINER_OWNER, EphemeralKind, MAX_TTL, NodeId, OwnerRules, Znode, ttl_of, ttl_owner,
};
pub use quota::{LIMITS, QUOTA_ROOT, QuotaBreach, STATS, StatsTrack, limits_path, stats_path};
pub(crate) use segmented_map::SegmentedMap;
pub(crate) use stand_in::Values;
pub(crate) use watches::{DetachedWatches, restore_watches};
pub use watches::{WatchKind, WatchSummary, WatcherId, Watches, set_watches};

#[doc(hidden)]
pub use crate::compat::tree::*;

#[cfg(test)]
mod tests;
