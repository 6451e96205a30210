//! The memory that each structure uses, for metrics and for the alert near the limit.

use std::cmp::Reverse;
use std::sync::atomic::Ordering::Relaxed;

use super::facts::AdminContext;
use crate::replica::Replica;

/// A session's entries in the tree, the session table and the expiry queue.
const SESSION_BYTES: usize = 128;

/// In bytes, by the server's own count. `other` is what it has measured beyond that.
pub(super) struct MemoryUse {
    /// The limit of the server and that of its znodes, unless they are disabled.
    pub limits: Option<(usize, usize)>,
    /// The znodes come first.
    pub structures: Vec<(&'static str, usize)>,
}

impl MemoryUse {
    /// `responds`: whether the commit thread has answered the last query.
    pub fn of(context: &AdminContext, responds: bool) -> Self {
        let replica = responds.then(|| context.status.inspect(Replica::memory));
        let replica = replica.flatten().unwrap_or_default();
        let limit = context.view.memory_limit();
        let db = context.db.read();
        let mut structures = vec![
            ("znodes", db.tree.memory_bytes()),
            ("outdated_znodes", db.tree.outdated_bytes()),
            ("sessions", db.tree.sessions().len() * SESSION_BYTES),
            ("watches", db.watches().memory_bytes()),
            ("child_listings", db.tree.listings.bytes()),
            ("client_buffers", context.clients.buffered_bytes()),
            ("recent_transactions", replica.recent_transactions),
            ("log_queue", replica.log_queue),
            ("peer_queues", context.view.peer_queues.load(Relaxed)),
        ];
        let counted: usize = structures.iter().map(|(_, bytes)| bytes).sum();
        let measured =
            limit.total().map_or(0, |total| total.saturating_sub(context.view.memory.free()));
        structures.push(("other", measured.saturating_sub(counted)));
        Self { limits: limit.total().map(|total| (total, limit.data())), structures }
    }

    /// Warns when the znodes reach 80 % of their limit, or all structures 7/8 of the server's.
    pub fn alert(mut self) -> Option<String> {
        let (total, data) = self.limits?;
        let znodes = self.structures[0].1;
        let used: usize = self.structures.iter().map(|(_, bytes)| bytes).sum();
        if znodes < data / 5 * 4 && used < total / 8 * 7 {
            return None;
        }
        self.structures.sort_by_key(|(_, bytes)| Reverse(*bytes));
        let describe = |(name, bytes): &(&str, usize)| format!("{name} {} MB", bytes >> 20);
        let largest: Vec<_> = self.structures.iter().take(3).map(describe).collect();
        Some(format!(
            "Memory is nearly full: the largest consumers are {}. The limit is {} MB. As leader, \
             this server refuses to grow the znodes beyond {} MB. Delete data ('ironkeeper du \
             / --sort memory' finds it), or add memory (see memoryLimitMb)",
            largest.join(", "),
            total >> 20,
            data >> 20
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_alert_names_the_largest_consumers() {
        let alert = |data: Option<usize>, znodes: usize, watches: usize| {
            let megabytes = [("znodes", znodes), ("a", 1), ("b", 2), ("watches", watches)];
            let structures = megabytes.map(|(name, mb)| (name, mb << 20)).into();
            MemoryUse { limits: data.map(|mb| (256 << 20, mb << 20)), structures }.alert()
        };
        assert_eq!([alert(Some(96), 76, 30), alert(None, 900, 900)], [None, None]);
        assert!(alert(Some(96), 77, 0).unwrap().contains("are znodes 77 MB, b 2 MB, a 1 MB. "));
        assert!(alert(Some(96), 50, 175).unwrap().contains("are watches 175 MB, znodes 50 MB, b"));
    }
}
