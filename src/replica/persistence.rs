//! What the replica has on disk: its epochs, its snapshots, and here its transaction log.
//!
//! The log thread executes commands in order and reports a token once everything up to it is
//! durable. [`LogTracker`] issues the tokens and remembers what each one stands for.

mod admin_restore;
pub(super) mod epochs;
mod file_rewrite;
pub(super) mod snapshots;

use std::collections::VecDeque;
use std::sync::Arc;

use super::events::Inspection;
use super::outputs::{LogOrder, Outputs};
use crate::pipeline::throttle::LogBacklog;
use crate::quorum::failure_detector::DiskWrite;
use crate::storage::{LogCommand, Token};
use crate::tree::FrozenTree;
use crate::wire::time_of;

/// What has become durable when the log reports a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LogMark {
    /// A run of transactions of the same flush and the same time.
    Appended {
        /// The last of the run.
        zxid: i64,
        /// When the leader created the transactions, wall-clock ms.
        time: i64,
        count: usize,
        /// Their total size in bytes.
        len: usize,
    },
    AcceptedEpoch(i64),
    CurrentEpoch(i64),
    /// The change of the member state that joining an epoch has caused.
    Joined,
    MemberState,
    EnsembleId,
    SessionKey,
    /// The configuration with this version is stored as the committed one.
    Config(i64),
    /// The log was truncated, or replaced by the leader's snapshot.
    Rewritten,
    /// Everything that the previous role ordered.
    Drained,
    /// The log was replaced by a restored backup.
    Restored,
    /// A state file was rewritten with the value that it should already have had.
    Repair,
    /// The log was rolled. Nothing waits for that, but it shows a hung disk.
    Rolled,
    /// The watchdog's no-op.
    Probe,
}

/// Invariants:
/// - Tokens increase, and `pending` is sorted by token.
/// - Each append has a higher zxid than `last_zxid`.
/// - `backlog` counts exactly the [`LogMark::Appended`] entries of `pending`.
/// - If a mark waits for a token that has not been issued yet, `needs_flush` is set.
pub(super) struct LogTracker {
    last_zxid: i64,
    has_unlogged: bool,
    pending: VecDeque<(Token, LogMark)>,
    backlog: LogBacklog,
    next_token: Token,
    needs_flush: bool,
    /// Answered when the log reaches [`LogMark::Probe`].
    probe: Option<Inspection>,
    /// How many [`LogOrder::Reload`]s have not been answered.
    reloads: u32,
}

impl LogTracker {
    pub fn new(last_logged: i64, max_backlog: usize) -> Self {
        Self {
            last_zxid: last_logged,
            has_unlogged: false,
            pending: VecDeque::new(),
            backlog: LogBacklog::new(max_backlog),
            next_token: 1,
            needs_flush: false,
            probe: None,
            reloads: 0,
        }
    }

    /// The end of this server's history, durable or not. It includes unlogged transactions.
    pub fn last_zxid(&self) -> i64 {
        self.last_zxid
    }

    /// Whether memory holds transactions that the log lacks (observers with `syncEnabled=false`).
    pub fn has_unlogged(&self) -> bool {
        self.has_unlogged
    }

    /// Whether the appends that are not yet durable exceed the backlog limit.
    pub fn is_behind(&self) -> bool {
        self.backlog.is_behind()
    }

    pub fn backlog_bytes(&self) -> usize {
        self.backlog.bytes()
    }

    /// Whether no pending command changes anything but the end of the log.
    fn is_only_appending(&self) -> bool {
        self.marks()
            .all(|mark| matches!(mark, LogMark::Appended { .. } | LogMark::Rolled | LogMark::Probe))
    }

    /// The oldest pending command, unless its duration says nothing about the disk's latency.
    pub fn current_write(&self) -> Option<DiskWrite> {
        // The ensemble ID is skipped: it is written together with an epoch, whose duration counts.
        let oldest = self.pending.iter().find(|(_, mark)| *mark != LogMark::EnsembleId);
        let (token, mark) = oldest.filter(|_| !self.is_reloading())?;
        let syncs = match mark {
            LogMark::Appended { .. }
            | LogMark::AcceptedEpoch(_)
            | LogMark::CurrentEpoch(_)
            | LogMark::Repair => 1,
            LogMark::Config(_)
            | LogMark::Joined
            | LogMark::MemberState
            | LogMark::EnsembleId
            | LogMark::SessionKey
            | LogMark::Drained
            | LogMark::Rolled
            | LogMark::Probe => 0,
            LogMark::Rewritten | LogMark::Restored => return None,
        };
        Some(DiskWrite { token: *token, syncs })
    }

    pub fn is_pending(&self, mark: LogMark) -> bool {
        self.marks().any(|pending| *pending == mark)
    }

    pub fn is_reloading(&self) -> bool {
        self.reloads > 0
    }

    #[cfg(feature = "internals")]
    pub fn check_invariants(&self) {
        assert!(self.pending.iter().is_sorted_by_key(|(token, _)| token), "unordered log marks");
        let is_issued = self.pending.back().is_none_or(|(token, _)| *token < self.next_token);
        assert!(is_issued || self.needs_flush, "a log mark waits for a flush that never comes");
    }

    fn marks(&self) -> impl Iterator<Item = &LogMark> {
        self.pending.iter().map(|(_, mark)| mark)
    }

    // ---- tokens ----------------------------------------------------------------------------

    fn take_token(&mut self) -> Token {
        self.next_token += 1;
        self.next_token - 1
    }

    #[cfg(test)]
    pub fn last_token(&self) -> Token {
        self.next_token - 1
    }

    /// Submits a command that reports its own token.
    pub fn submit(
        &mut self,
        mark: LogMark,
        command: impl FnOnce(Token) -> LogCommand,
        out: &mut Outputs,
    ) {
        let token = self.take_token();
        self.pending.push_back((token, mark));
        out.log.push(LogOrder::Do(command(token)));
    }

    /// Sets a mark that is reached once everything submitted so far is durable. It shares the next
    /// token, which is that of the batch's flush unless another command comes first.
    pub fn mark_next_flush(&mut self, mark: LogMark) {
        self.pending.push_back((self.next_token, mark));
        self.needs_flush = true;
    }

    /// Orders the flush that ends a batch, if a mark needs it. Returns whether it did.
    pub fn flush_if_needed(&mut self, out: &mut Outputs) -> bool {
        let is_needed = std::mem::take(&mut self.needs_flush);
        if is_needed {
            self.flush(out);
        }
        is_needed
    }

    fn flush(&mut self, out: &mut Outputs) {
        let token = self.take_token();
        out.log.push(LogOrder::Do(LogCommand::Flush(token)));
    }

    /// Removes the oldest mark if the reported `token` covers it.
    pub fn pop_durable(&mut self, token: Token) -> Option<LogMark> {
        self.pending.front().filter(|(needed, _)| *needed <= token)?;
        let (_, mark) = self.pending.pop_front()?;
        if let LogMark::Appended { count, len, .. } = mark {
            self.backlog.durable(count, len);
        }
        Some(mark)
    }

    // ---- the history -----------------------------------------------------------------------

    pub fn append(&mut self, zxid: i64, txn: Arc<[u8]>, out: &mut Outputs) {
        assert!(zxid > self.last_zxid, "{zxid:#x} to be logged after {:#x}", self.last_zxid);
        self.last_zxid = zxid;
        let (time, len) = (time_of(&txn).unwrap_or_default(), txn.len());
        out.log.push(LogOrder::Do(LogCommand::Append { zxid, txn }));
        self.backlog.ordered(len);
        match self.pending.back_mut() {
            Some((token, LogMark::Appended { zxid: last, time: run_time, count, len: total }))
                if *token == self.next_token && *run_time == time =>
            {
                (*last, *count, *total) = (zxid, *count + 1, *total + len);
            }
            _ => self.mark_next_flush(LogMark::Appended { zxid, time, count: 1, len }),
        }
    }

    /// Extends the history by a transaction that stays in memory only.
    pub fn append_unlogged(&mut self, zxid: i64) {
        (self.last_zxid, self.has_unlogged) = (zxid, true);
    }

    /// Discards everything after `zxid`. The caller reloads the tree if it has any of that.
    pub fn truncate(&mut self, zxid: i64, out: &mut Outputs) {
        self.last_zxid = zxid;
        self.submit(LogMark::Rewritten, |token| LogCommand::Truncate { zxid, token }, out);
    }

    /// Replaces the history with a leader's snapshot. With `set_aside`, the old files are kept.
    pub fn install_snapshot(&mut self, tree: FrozenTree, set_aside: bool, out: &mut Outputs) {
        self.reset_to(tree.last_zxid());
        let tree = Box::new(tree);
        let command = |token| match set_aside {
            true => LogCommand::ReplaceHistory { tree, token },
            false => LogCommand::InstallSnapshot { tree, token },
        };
        self.submit(LogMark::Rewritten, command, out);
    }

    /// Replaces the history with a backup, and sets the old files aside.
    pub fn restore(&mut self, tree: FrozenTree, out: &mut Outputs) {
        self.last_zxid = tree.last_zxid();
        let tree = Box::new(tree);
        self.submit(LogMark::Restored, |token| LogCommand::ReplaceHistory { tree, token }, out);
    }

    /// Records that the history ends at `zxid`, both in memory and on disk.
    pub fn reset_to(&mut self, zxid: i64) {
        (self.last_zxid, self.has_unlogged) = (zxid, false);
    }

    /// Orders a reload of the tree. It flushes first, since appends reach the disk only then.
    pub fn reload(&mut self, out: &mut Outputs) {
        self.reloads += 1;
        self.flush(out);
        out.log.push(LogOrder::Reload);
    }

    /// Records a finished reload. Its tree is outdated if [`Self::is_reloading`] still holds.
    pub fn reload_done(&mut self) {
        self.reloads -= 1;
    }

    // ---- the watchdog ----------------------------------------------------------------------

    /// Queues a liveness probe. Returns it for an immediate answer if the log is busy with a
    /// command whose duration depends on the amount of data.
    pub fn queue_probe(&mut self, probe: Inspection) -> Option<Inspection> {
        let is_slow = |mark: &LogMark| matches!(mark, LogMark::Rewritten | LogMark::Restored);
        if self.is_reloading() || self.marks().any(is_slow) {
            return Some(probe);
        }
        self.probe = Some(probe);
        self.mark_next_flush(LogMark::Probe);
        None
    }

    pub fn take_probe(&mut self) -> Option<Inspection> {
        self.probe.take()
    }
}
