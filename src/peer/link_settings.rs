//! The settings that the reader and the writer of a leader–learner link share.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use mio::Registry;

use crate::net::ServerView;
use crate::quorum::leader::LinkId;
use crate::storage::{Layout, SharedDisk};
use crate::tree::TreeOptions;

/// The first id of the links that learners open; the replica numbers links to a leader below it.
/// Ids are also poll tokens, so they must fit 32 bits on some platforms.
pub const FIRST_LEARNER_LINK: LinkId = 1 << 30;

/// The limit on bytes queued for all peers together. A single peer may use half of it.
pub const MAX_WAITING: usize = 512 << 20;

/// With fewer CPUs, a busy server has none to spare.
pub const MANY_CPUS: usize = 4;

/// The limits and resources of a link.
#[derive(Clone)]
pub struct LinkSettings {
    /// The largest packet that a learner may send, in bytes.
    pub max_packet: usize,
    /// [`MAX_WAITING`], except in tests.
    pub max_waiting: usize,
    /// Bytes currently queued on all links.
    pub waiting: Arc<AtomicUsize>,
    /// Whether the writer threads can run beside the commit thread without delaying other threads.
    pub has_spare_cpus: bool,
    pub write_timeout: Duration,
    pub disk: SharedDisk,
    pub layout: Layout,
    pub tree_options: TreeOptions,
    /// The commit thread's poll, which watches the sockets of synchronized links.
    pub poll: Arc<Registry>,
    /// Reports whether the transaction log is behind.
    pub view: Arc<ServerView>,
}

impl LinkSettings {
    /// Whether to stop reading a link: it comes from the leader and the transaction log is behind.
    pub fn holds_back(&self, id: LinkId) -> bool {
        id < FIRST_LEARNER_LINK && self.view.is_behind()
    }
}
