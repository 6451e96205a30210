//! Refuses writes that would grow the data tree beyond its share of the memory limit. The refusal
//! is a transaction like any other error, so replicas with other limits cannot diverge.

use crate::base::memory_limit::MemoryLimit;
use crate::tree::DataTree;
use crate::wire::ErrorCode;

/// In bytes of [`DataTree::memory_bytes`].
#[derive(Debug, Clone, Copy)]
pub(super) struct GrowthLimit {
    pub(super) clients: usize,
    /// For ACLs and `/zookeeper`, which operators change to stop the growth or to replace a member.
    pub(super) operators: usize,
    pub(super) error: ErrorCode,
    /// The process is about to be killed, so a large tree must not grow, whatever its count.
    pub(super) is_critical: bool,
}

impl GrowthLimit {
    pub(super) fn new(limit: MemoryLimit, tree: &DataTree) -> Self {
        let clients = limit.data();
        let operators = clients.max(tree.memory_bytes()).saturating_add(clients / 512);
        // QuotaExceeded crashes clients before 3.7, so it is sent only on request, as in Java.
        let error =
            if limit.is_configured() { ErrorCode::QuotaExceeded } else { ErrorCode::SystemError };
        Self { clients, operators, error, is_critical: false }
    }

    pub(super) fn at(self, path: &str) -> usize {
        if path.starts_with("/zookeeper/") {
            self.operators
        } else if self.is_critical {
            self.clients / 2
        } else {
            self.clients
        }
    }
}
