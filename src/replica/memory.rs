//! The replica's part of the memory limit: it sizes the caches, reports their use, and replaces a
//! tree that does not fit into memory twice.
//!
//! A large tree loses its data while a SNAP or a reload builds its replacement. A sample of its
//! stats stays, which is all that divergence detection and the AdminServer's access checks read.
//! The files are not touched, so a failed SNAP ends in a reload, before this server votes again.

use super::{Cx, Outputs, Replica, Role};
use crate::base::memory_limit::MemoryLimit;
use crate::tree::DataTree;

/// In bytes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ReplicaMemory {
    pub recent_transactions: usize,
    pub log_queue: usize,
}

impl Replica {
    pub(super) fn on_memory(&mut self, limit: MemoryLimit, free: usize, tree: &DataTree) {
        let divisor = if limit.is_short(free) { 8 } else { 1 };
        self.commits.limit_recent(limit.recent_transactions() / divisor);
        tree.listings.set_limit(limit.listings() / divisor);
        let is_new = limit != self.memory_limit;
        self.memory_limit = limit;
        self.max_outgoing_bytes = limit.outgoing_data();
        let sequencer = match &mut self.role {
            Role::Standalone(sequencer) => Some(&mut **sequencer),
            Role::Leading(leading) => leading.authority.as_mut(),
            _ => None,
        };
        if let Some(sequencer) = sequencer {
            if is_new {
                sequencer.prep.limit_memory(limit, tree);
            }
            sequencer.prep.set_memory_critical(free < limit.margin());
        }
    }

    pub(crate) fn memory(&self) -> ReplicaMemory {
        ReplicaMemory {
            recent_transactions: self.commits.recent().bytes(),
            log_queue: self.log.backlog_bytes(),
        }
    }

    /// When this server, in its current role, last refused a write at the memory limit.
    pub(crate) fn refused_write_at(&self) -> Option<i64> {
        match &self.role {
            Role::Standalone(sequencer) => sequencer.prep.refused_at(),
            Role::Leading(leading) => leading.authority.as_ref()?.prep.refused_at(),
            _ => None,
        }
    }

    /// Bytes are arriving from the leader. Before DIFF or TRUNC, they can only be a snapshot.
    pub(super) fn on_leader_progress(&mut self, cx: Cx<'_>, out: &mut Outputs) {
        // With damaged files, memory has this server's only copy.
        let gives_up = self.is_too_large_to_keep(&cx.db.tree) && !self.snapshots.has_damage();
        let Some(core) = &mut self.role.following().core else { return };
        core.progress(cx.now.mono);
        if gives_up && core.give_up_tree() {
            self.abandon_hold_with_tree("the leader is sending a snapshot", out);
        }
    }

    /// Whether the tree will be replaced before it is changed, served or saved again.
    pub(super) fn awaits_tree(&self) -> bool {
        let core = if let Role::Following(f) = &self.role { f.core.as_ref() } else { None };
        (self.log.is_reloading() || core.is_some_and(|core| core.has_given_up_tree()))
            && !self.has_ready()
    }

    pub(super) fn is_too_large_to_keep(&self, tree: &DataTree) -> bool {
        tree.has_data() && tree.memory_bytes() > self.max_outgoing_bytes
    }
}
