//! Estimates the cost of a read before it is executed, so that long reads can run without the lock.

use super::{MAX_MULTI_REPLY, ReadView, Viewer, path, prefetch_parts};
use crate::tree::{DataTree, DbState};
use crate::wire::jute::Result as Decoded;
use crate::wire::proto::MultiHeader;
use crate::wire::{Reader, code};

/// Costs are in bytes of reply. Visiting a znode takes about as long as sending this many.
pub(crate) const ZNODE_COST: usize = 64;

/// The cost of looking up a path and encoding a stat.
const LOOKUP_COST: usize = 4 * ZNODE_COST;

/// Assumed if an estimate stops early: the most that clients accept by default.
const LONG_REPLY_BYTES: usize = 1 << 20;

impl ReadView<'_> {
    /// The cost of a read that may visit many znodes, and 0 for any other. The estimate stops
    /// soon after it exceeds `limit`, so that it is cheap itself. The cost of a multiRead is its
    /// [`Self::reply_size`].
    pub(crate) fn cost(&self, session: i64, op: i32, body: &[u8], limit: usize) -> usize {
        let (tree, r) = (self.tree(), &mut Reader::new(body));
        let mut znode = || tree.lookup(&path(r).ok()?);
        let most = limit / ZNODE_COST + 2;
        match op {
            code::GET_CHILDREN | code::GET_CHILDREN2 => {
                ZNODE_COST * znode().map_or(0, |id| tree.node(id).num_children())
            }
            code::GET_ALL_CHILDREN_NUMBER => {
                ZNODE_COST * znode().map_or(0, |id| tree.count_cost(id, most))
            }
            code::GET_EPHEMERALS => LOOKUP_COST * tree.ephemeral_count_of(session).min(most),
            _ => 0,
        }
    }

    /// Estimates the length of a reply, with no more effort than [`Self::cost`].
    pub(crate) fn reply_size(&self, session: i64, op: i32, body: &[u8], limit: usize) -> usize {
        let tree = self.tree();
        let znode = || tree.lookup(&path(&mut Reader::new(body)).ok()?);
        match op {
            code::GET_DATA => znode().map_or(0, |id| tree.node(id).data_len()),
            code::GET_CHILDREN | code::GET_CHILDREN2 => self.cost(session, op, body, limit),
            code::MULTI_READ => {
                let most = self.state.memory.limit().multi_read().min(MAX_MULTI_REPLY);
                multi_read_size(tree, body, limit).min(most)
            }
            code::GET_EPHEMERALS => match self.cost(session, op, body, limit) {
                cost if cost > limit => cost.max(LONG_REPLY_BYTES),
                cost => cost,
            },
            _ => 0,
        }
    }

    /// Sets the watch that a read asks for, if the read will succeed, and returns a frozen copy of
    /// the state on which to execute it. The copy discards watches.
    pub(crate) fn freeze_for(&self, viewer: &Viewer<'_>, op: i32, body: &[u8]) -> DbState {
        let lists = matches!(op, code::GET_CHILDREN | code::GET_CHILDREN2);
        let parent = lists.then(|| self.watch_children(viewer, &mut Reader::new(body)).ok());
        let ephemerals_of = (op == code::GET_EPHEMERALS).then_some(viewer.session);
        self.state.freeze_for_reads(ephemerals_of, parent.flatten().map(|(_, id)| id))
    }

    /// Whether the read lists children that are already encoded. That holds only for the tree as
    /// it is now, so [`Self::cost`] ignores it: the read may have to follow a write.
    pub(crate) fn is_cached(&self, op: i32, body: &[u8]) -> bool {
        let parent = || self.tree().lookup(&path(&mut Reader::new(body)).ok()?);
        matches!(op, code::GET_CHILDREN | code::GET_CHILDREN2)
            && parent().is_some_and(|id| self.tree().listings.contains(id))
    }
}

/// Looks up as many parts as `limit` allows, and assumes that the others are alike. The parts
/// before a malformed one count, since they are executed.
fn multi_read_size(tree: &DataTree, body: &[u8], limit: usize) -> usize {
    let (mut size, r) = (0, &mut Reader::new(body));
    for index in 0..=limit / LOOKUP_COST {
        prefetch_parts(tree, r, index);
        let Ok(Some(part)) = next_part_cost(tree, r) else { return size };
        size += part;
    }
    let examined = body.len() - r.rest().len();
    (size.saturating_mul(body.len()) / examined).max(LONG_REPLY_BYTES)
}

/// `None` at the end of the multiRead.
fn next_part_cost(tree: &DataTree, r: &mut Reader<'_>) -> Decoded<Option<usize>> {
    let header: MultiHeader = r.record()?;
    if header.done {
        return Ok(None);
    }
    let (path, _watch) = (path(r)?, r.bool()?);
    let payload = tree.lookup(&path).map(|id| tree.node(id)).map(|node| match header.op {
        code::GET_DATA => node.data_len(),
        _ => ZNODE_COST * node.num_children(),
    });
    Ok(Some(LOOKUP_COST + path.len() + payload.unwrap_or(0)))
}
