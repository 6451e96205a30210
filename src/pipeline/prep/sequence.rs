//! The numbers of sequential znodes whose parent's counter has ended.
//!
//! A counter stops at `i32::MAX`, and Java gives that number to every further child, so two clients
//! can hold one lock. The counter must stay there, because Java followers store it and digests hash
//! it. Only the names go on, up to what ten digits allow.
//!
//! Invariant: a new number is higher than that of every child that exists or is outstanding. A new
//! leader can establish that from the tree, so nothing is stored.

use std::collections::BTreeMap;

use super::changes::Changes;
use crate::tree::DataTree;
use crate::wire::path::sequence_number;

/// Where a counter stops. It is also the first number that is chosen here.
pub(super) const COUNTER_END: i32 = i32::MAX;
const LAST_NUMBER: u64 = 9_999_999_999;

/// An entry takes 2³¹ creates, so none is ever removed. Nor is one rolled back: a failed multi only
/// leaves a gap.
#[derive(Debug, Default)]
pub(super) struct EndedCounters {
    /// By the parent's czxid and path, which a parent that is created again does not share.
    next: BTreeMap<(i64, String), u64>,
}

impl EndedCounters {
    /// Visits the children only the first time that it sees this parent.
    pub fn of(&mut self, tree: &DataTree, changes: &Changes, path: &str, czxid: i64) -> Next<'_> {
        Next(self.next.entry((czxid, path.to_owned())).or_insert_with(|| {
            let stored = tree.lookup(path).into_iter().flat_map(|id| tree.children(id));
            // A child whose deletion is outstanding counts, since a multi can still be undone.
            let numbers = stored.chain(changes.names_below(path)).filter_map(sequence_number);
            numbers.map(|number| number + 1).fold(COUNTER_END as u64, u64::max)
        }))
    }
}

/// The next number of one parent.
pub(super) struct Next<'a>(&'a mut u64);

impl Next<'_> {
    /// `None` if ten digits allow no more.
    pub fn number(&self) -> Option<u64> {
        Some(*self.0).filter(|number| *number <= LAST_NUMBER)
    }

    /// Every new child counts: a restored item of a queue is not created as a sequential znode.
    pub fn pass(&mut self, child: &str) {
        *self.0 = sequence_number(child).map_or(0, |number| number + 1).max(*self.0);
    }
}
