//! Answers whether another program, such as Java's server, has used the directories.
//!
//! Another program advances Java's files and ignores ours. Each of our files records how far
//! Java's reached when it was written, so a [`Footprint`] beyond that record is another program's.
//!
//! There is one answer for each file, because the files tolerate opposite errors:
//!
//! - `sessionKey` is discarded on a suspicion, since an outdated key ends sessions. A power failure
//!   that leaves `lastLog` behind the newest log suffices, and so does a lost run marker.
//! - `memberState` is discarded only on proof. With the key's answer, a damaged member could count
//!   as intact after such a power failure. With this answer for the key, a standalone server, which
//!   has no epochs, would reject the sessions that Java has opened.
//! - `highWatermark` and `lastLog` stay in use. Each loses one claim, and only if Java's files have
//!   passed that file's own record.
//!
//! A survey calls [`OtherProgram::infer`] once, and the plans only read the result. A start takes a
//! second survey only after it has finished a set-aside, which replaces the files in question.

use std::io::ErrorKind;
use std::path::Path;

use super::last_log::LogId;
use super::member_state::MemberState;
use super::session_key::KeyFiles;
use super::watermark::Watermark;
use crate::storage::disk::Disk;
use crate::storage::epoch;
use crate::storage::error::{Result, StorageError};
use crate::storage::layout::{self, Layout};
use crate::wire::data_report::Condition;
use crate::wire::epoch_of;

/// How far the files reach that every program writes.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::storage) struct Footprint {
    /// The first zxid of the newest log.
    pub newest_log: Option<i64>,
    pub newest_snapshot: Option<i64>,
    /// Each epoch is `None` if its file is missing or unreadable.
    pub current_epoch: Option<i64>,
    pub accepted_epoch: Option<i64>,
}

impl Footprint {
    /// A missing directory counts as empty.
    pub fn read(disk: &dyn Disk, layout: &Layout) -> Result<Self> {
        let newest = |dir: &Path, zxid_of: fn(&str) -> Option<i64>| match disk.list(dir) {
            Ok(files) => Ok(files.iter().filter_map(|file| zxid_of(&file.name)).max()),
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
            Err(e) => Err(StorageError::io("listing", dir)(e)),
        };
        let epoch = |name| epoch::read(disk, &layout.snap_dir(), name).ok().flatten();
        Ok(Self {
            newest_log: newest(&layout.log_dir(), layout::log_zxid)?,
            newest_snapshot: newest(&layout.snap_dir(), layout::snapshot_zxid)?,
            current_epoch: epoch(epoch::CURRENT),
            accepted_epoch: epoch(epoch::ACCEPTED),
        })
    }

    /// Whether there is a snapshot or a log.
    pub fn has_history(&self) -> bool {
        self.newest_log.or(self.newest_snapshot).is_some()
    }

    /// The highest epoch that these files or `mark` mention.
    pub fn highest_epoch(&self, mark: &Watermark) -> i64 {
        let zxids = [self.newest_log, self.newest_snapshot, Some(mark.zxid)].into_iter().flatten();
        zxids.map(epoch_of).fold(epoch::valid_or_zero(self.accepted_epoch), i64::max)
    }

    /// Whether another program has joined `epoch`, since that leaves the watermark behind.
    pub fn is_foreign_epoch(&self, epoch: i64, mark: &Watermark) -> bool {
        epoch > mark.current_epoch && self.newest_log.unwrap_or(0) > mark.zxid
    }

    /// Whether another program has joined a later epoch, or has continued the log. A recovery order
    /// is also obsolete if the files have been replaced with others.
    fn is_beyond_state(&self, state: &MemberState) -> bool {
        let Some(scope) = state.scope else { return false };
        let is_later = |epoch: Option<i64>| epoch > Some(scope.epoch);
        // Both files must agree, since a high value in one of them may be corruption.
        is_later(self.current_epoch) && is_later(self.accepted_epoch)
            || state.has_order() && self.accepted_epoch.is_some_and(|epoch| epoch < scope.epoch)
            || self.newest_log > Some(scope.zxid)
            || state.has_order() && self.newest_snapshot > Some(scope.zxid)
    }

    /// Whether a log begins in an epoch that the watermark does not know.
    fn is_beyond_watermark(&self, mark: &Watermark) -> bool {
        self.newest_log.map(epoch_of) > Some(mark.newest_epoch())
    }

    /// `recorded` is the log that `lastLog` names.
    fn is_beyond_key(&self, key: &KeyFiles, recorded: Option<LogId>) -> bool {
        if let Some(mark) = &key.stop_mark {
            return *mark != layout::log_name(self.newest_log.unwrap_or(0)).as_bytes();
        }
        // After a crash, 0.9.0 removes the run marker, and Java leaves `lastLog` behind its log.
        let is_behind = recorded.zip(key.newest_log).is_some_and(|(ours, newest)| ours != newest);
        !key.has_run_marker || is_behind
    }
}

/// The files with which startup compares the [`Footprint`]. Each is `None` if it is unreadable.
pub(in crate::storage) struct OwnFiles<'a> {
    pub state: Option<&'a MemberState>,
    pub watermark: Option<&'a Watermark>,
    pub recorded_log: Option<LogId>,
    pub key: Option<&'a KeyFiles>,
}

/// Since which of our files another program has run.
#[derive(Debug, Clone, Copy)]
pub(in crate::storage) struct OtherProgram {
    /// The condition in `memberState` is obsolete.
    pub since_member_state: bool,
    /// The history may have been replaced, so the boundaries in `highWatermark` do not count.
    pub since_watermark: bool,
    /// There is a later log than the one in `lastLog`, which a purge may therefore have deleted.
    pub since_last_log: bool,
    /// The list of exempt sessions in `sessionKey` may be incomplete.
    pub since_session_key: bool,
}

impl OtherProgram {
    pub fn infer(footprint: &Footprint, own: &OwnFiles<'_>) -> Self {
        let OwnFiles { state, watermark, recorded_log, key } = *own;
        Self {
            since_member_state: state.is_some_and(|state| footprint.is_beyond_state(state)),
            since_watermark: watermark.is_some_and(|mark| footprint.is_beyond_watermark(mark)),
            since_last_log: recorded_log.is_some_and(|log| footprint.newest_log > Some(log.zxid())),
            since_session_key: key
                .is_some_and(|key| key.is_in_use() && footprint.is_beyond_key(key, recorded_log)),
        }
    }
}

/// For commands and a running server, which read this file without a start.
impl MemberState {
    /// Reads the state. A missing or obsolete file yields the default.
    pub(crate) fn load(disk: &dyn Disk, layout: &Layout) -> Result<Self> {
        let state = Self::read(disk, layout)?;
        let is_obsolete = state.scope.is_some()
            && Footprint::read(disk, layout).is_ok_and(|it| it.is_beyond_state(&state));
        Ok(if is_obsolete { Self::default() } else { state })
    }

    /// Whether the member is damaged, so that `ironkeeper recover` may need any of its files.
    pub(crate) fn forbids_purge(disk: &dyn Disk, layout: &Layout) -> bool {
        Self::load(disk, layout).is_ok_and(|state| state.condition == Condition::Damaged)
    }
}

impl Watermark {
    /// Reads the watermark for a command that replays a stopped server's logs without a start.
    pub fn load_for_replay(disk: &dyn Disk, layout: &Layout) -> Result<Self> {
        let mut mark = Self::load(disk, layout)?;
        if Footprint::read(disk, layout).is_ok_and(|it| it.is_beyond_watermark(&mark)) {
            mark.forget_boundaries();
        }
        Ok(mark)
    }
}
