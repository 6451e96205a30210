//! Repairs what a crash has left in the logs and snapshots, once the replay has accepted them.

use super::Plan;
use crate::storage::layout::Layout;
use crate::storage::log_reader::{End, FinishedFile};
use crate::storage::recovery::{Recovered, RecoveryOptions, Replayed};
use crate::storage::startup::notice::Notice;
use crate::storage::startup::step::Step;
use crate::tree::DataTree;

/// A database without a snapshot and transactions is new, or has lost its files. A new one gets a
/// first snapshot, and so does one that was built from logs alone, since the next start does not
/// trust logs without a snapshot.
pub(in crate::storage::startup) fn repairs(
    replayed: Replayed,
    layout: &Layout,
    options: &RecoveryOptions,
) -> Plan<Recovered> {
    let Replayed { mut recovered, corrupt_end, logs, logs_have_all, is_marked_empty } = replayed;
    let mut steps = Vec::from_iter(corrupt_end.map(Step::RepairSnapshotEnd));
    settle_logs(&mut steps, logs);
    let stats = recovered.stats;
    steps.push(Step::Log(Notice::Replayed { txns: stats.txns, ms: stats.replay_ms }));
    if recovered.snapshot.is_none() {
        if stats.txns > 0 || is_marked_empty || options.create_db {
            // A leader can truncate only after a snapshot, so the first one is empty if possible.
            let tree = match logs_have_all {
                true => DataTree::new(options.tree).freeze(),
                false => recovered.tree.freeze(),
            };
            steps.push(Step::SaveFirstSnapshot(Box::new(tree)));
        } else {
            steps.push(Step::Log(Notice::UnexpectedlyEmpty));
            recovered.last_zxid = -1;
            recovered.tree.set_last_zxid(-1);
        }
    }
    // Last, so that a crash before this point finds the marker again.
    if is_marked_empty {
        steps.extend([Step::Log(Notice::InitializeMarker), Step::Remove(layout.initialize())]);
    }
    Plan { steps, result: recovered }
}

/// Makes the end of the log what the replay has read, durably. A log without a record is deleted:
/// its name may be needed, and Java does not start with a headerless one (ZOOKEEPER-1621). A torn
/// write is truncated: once there are newer logs, Java would take it for corruption. The newest log
/// is synced, since it will be reported as logged although a killed process may not have synced it.
fn settle_logs(steps: &mut Vec<Step>, logs: Vec<FinishedFile>) {
    for FinishedFile { path, unmarked, .. } in &logs {
        steps.extend(unmarked.map(|offset| Step::MarkEndOfRecord { log: path.clone(), offset }));
    }
    for FinishedFile { path: log, records, position, end, .. } in logs.into_iter().rev() {
        if records == 0 {
            steps.push(Step::RemoveEmptyLog { log, end });
            continue;
        }
        if let End::Torn(why) = end {
            steps.push(Step::TruncateLog { log: log.clone(), offset: position, why });
        }
        steps.push(Step::SyncLog(log));
        break;
    }
    steps.push(Step::SyncLogDir);
}
