//! Keeps epochs, and so zxids, increasing when an operator rolls history back.
//!
//! The discarded history may have used epochs that no remaining file mentions, so the next leader
//! skips [`JUMP`] epochs. `epochFloor` records the last jump. It is outside `version-2`, which a
//! restore replaces, so that a second restore of the same backup jumps further.

use crate::storage::disk::Disk;
use crate::storage::epoch;
use crate::storage::layout::Layout;

const FILE_NAME: &str = "epochFloor";
pub(super) const JUMP: i64 = 1 << 16;

/// An epoch beyond the discarded history. `known` is the highest epoch in the remaining files.
pub(in crate::storage) fn after_rollback(disk: &dyn Disk, layout: &Layout, known: i64) -> i64 {
    beyond(known, recorded(disk, layout))
}

/// As [`after_rollback`], with the `recorded` floor.
pub(in crate::storage) fn beyond(known: i64, recorded: i64) -> i64 {
    known.max(recorded).saturating_add(JUMP)
}

/// Records an accepted epoch. Writes only once per [`JUMP`] epochs.
pub(in crate::storage) fn record(disk: &dyn Disk, layout: &Layout, accepted: i64) {
    if accepted >= JUMP
        && accepted / JUMP > recorded(disk, layout) / JUMP
        // Only `version-2` is required to be writable.
        && let Err(error) = epoch::write(disk, &layout.data_dir, FILE_NAME, accepted)
    {
        log::warn!("Failed to record the epoch floor: {error}. Another restore may reuse zxids");
    }
}

pub(in crate::storage) fn recorded(disk: &dyn Disk, layout: &Layout) -> i64 {
    epoch::read(disk, &layout.data_dir, FILE_NAME).ok().flatten().unwrap_or(0)
}
