//! The server's one memory limit, and the thresholds that derive from it. Pure.
//!
//! Only the data tree has a share. Everything else may use whatever is measured to be free, down
//! to a number of *margins* that is lower the more harm it does to give way.

const MB: usize = 1 << 20;
/// For the program, its stacks and its fixed buffers.
const RESERVED: usize = 16 * MB;
/// Bytes of transactions that may wait for this server's own log before it is behind.
pub const LOG_BACKLOG: usize = 128 * MB;

/// All sizes are in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryLimit {
    total: usize,
    is_configured: bool,
}

impl MemoryLimit {
    /// Leaves only the upper bounds of the queues.
    pub const NONE: Self = Self::configured(usize::MAX);

    /// A limit that the operator has set.
    pub(crate) const fn configured(total: usize) -> Self {
        Self { total, is_configured: true }
    }

    /// The limit of the cgroup or the host.
    pub fn detected(total: usize) -> Self {
        Self { total, is_configured: false }
    }

    pub(crate) fn total(self) -> Option<usize> {
        (self != Self::NONE).then_some(self.total)
    }

    pub(crate) fn is_configured(self) -> bool {
        self.is_configured
    }

    /// The size up to which a leader lets the data tree grow.
    pub(crate) fn data(self) -> usize {
        self.total().map_or(usize::MAX, |total| (total - RESERVED.min(total / 2)) / 5 * 4)
    }

    /// An eighth of what a full tree leaves. No structure is made to shrink below this size.
    pub(crate) fn margin(self) -> usize {
        self.total().map_or(usize::MAX, |total| total - self.data()) / 8
    }

    /// Whether to drop caches, to delay background work, and to slow writes for frozen views.
    pub(crate) fn is_short(self, free: usize) -> bool {
        free < 4 * self.margin()
    }

    /// Whether to abort background work.
    pub(crate) fn is_exhausted(self, free: usize) -> bool {
        free < 2 * self.margin()
    }

    /// The part of `free` that is left until background work is aborted.
    pub(crate) fn for_views(self, free: usize) -> usize {
        free.saturating_sub(2 * self.margin())
    }

    /// The part of `free` that watches may take. They stay, so they leave enough for other work.
    pub(crate) fn for_watches(self, free: usize) -> usize {
        free.saturating_sub(4 * self.margin())
    }

    /// The part of `free` that client buffers may take. The rest is for the gaps between them.
    pub(crate) fn for_buffers(self, free: usize) -> usize {
        free.saturating_sub(self.margin()) / 5 * 4
    }

    /// The largest data tree that is kept whole while its replacement is loaded.
    pub fn outgoing_data(self) -> usize {
        3 * self.margin()
    }

    /// The largest reply to a multiRead.
    pub(crate) fn multi_read(self) -> usize {
        self.total / 8
    }

    /// The largest reply that fits beside a data tree of this size.
    pub(crate) fn reply(self, data: usize) -> usize {
        (self.total - RESERVED.min(self.total / 2)).saturating_sub(data).max(self.margin())
    }

    /// Outstanding requests. A leader holds several copies of those of every server.
    pub(crate) fn requests(self) -> usize {
        (self.total / 256).min(128 * MB)
    }

    /// Transactions that wait for the log.
    pub(crate) fn log_queue(self) -> usize {
        (self.total / 64).min(LOG_BACKLOG)
    }

    /// The encoded children of large znodes.
    pub(crate) fn listings(self) -> usize {
        (self.total / 128).min(64 * MB)
    }

    pub(crate) fn recent_transactions(self) -> usize {
        (self.total / 32).min(64 * MB)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_tree_leaves_memory_to_work() {
        for (total, data) in [(10, 4), (256, 192), (1024, 806)] {
            let limit = MemoryLimit::detected(total * MB);
            assert_eq!(limit.data() / MB, data);
            let caches = limit.recent_transactions() + limit.listings();
            assert!(!limit.is_short(total * MB - limit.data() - caches));
        }
        assert!(!MemoryLimit::NONE.is_short(usize::MAX));
    }
}
