//! How much of a log is known to be committed. The format has no commit marker: a member logs a
//! proposal first, and keeps a discarded one if it crashes or resyncs from a snapshot.

use crate::wire::{epoch_of, epoch_start};

/// The zxid up to which consecutive transactions that end at `last` are committed. `known` is any
/// zxid that the caller knows to be committed.
pub(crate) fn up_to(last: i64, snapshots: &[i64], known: Option<i64>) -> i64 {
    let epoch = epoch_of(last);
    if epoch == 0 {
        // Only a standalone server uses this epoch, and it commits whatever it logs.
        return last;
    }
    // A snapshot at the very end proves nothing: it may be from a start without a quorum.
    let committed = snapshots.iter().copied().filter(|zxid| *zxid != last).chain(known);
    // A leader commits in order, and commits the earlier epochs before it proposes anything.
    let in_epoch = committed.filter(|zxid| epoch_of(*zxid) == epoch);
    in_epoch.fold(epoch_start(epoch), i64::max).min(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_zxid_of_the_same_epoch_confirms_the_end_of_a_log() {
        let z = |epoch, counter| epoch_start(epoch) + counter;
        for (snapshots, known, expected) in [
            ([z(1, 7), z(3, 1)], Some(z(3, 5)), z(2, 0)),
            ([z(2, 4), z(2, 9)], None, z(2, 4)),
            ([z(2, 4), z(2, 20)], None, z(2, 9)),
            ([z(1, 7), z(2, 4)], Some(z(2, 9)), z(2, 9)),
        ] {
            assert_eq!(up_to(z(2, 9), &snapshots, known), expected, "{snapshots:x?}");
        }
        assert_eq!(up_to(9, &[], None), 9);
    }
}
