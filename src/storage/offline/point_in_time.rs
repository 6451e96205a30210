//! Reconstructs the tree as of a past zxid or time from snapshots and logs. It only reads, so the
//! files may belong to a running server. Unlike recovery, it never accepts a broken history.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use crate::storage::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::layout::{self, Layout};
use crate::storage::log_reader::{LogCursor, RawTxn, files_after, log_files};
use crate::storage::snap_store::{self, SnapshotFile};
use crate::storage::state::watermark::Watermark;
use crate::storage::{disk, recovery, set_aside, snapshot};
use crate::tree::{DataTree, TreeOptions};
use crate::wire::{DecodeError, Txn, TxnRecord, counter_of, epoch_of, follows, path, time_of};

/// Why the files do not yield a tree.
#[derive(Debug)]
pub(crate) enum HistoryError {
    Storage(StorageError),
    Snapshot(PathBuf, io::Error),
    Transaction(i64, DecodeError),
    /// Transactions between these two are missing.
    Gap {
        last: i64,
        next: i64,
    },
    /// Nothing shows whether `next`, which starts an epoch, came right after `last`.
    Unproven {
        last: i64,
        next: i64,
    },
    /// The tree differs from the leader's since this zxid.
    DigestMismatch(i64),
    /// The files do not hold the requested point.
    NotHeld,
}

impl From<StorageError> for HistoryError {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Gap { last, next, .. } => Self::Gap { last, next },
            error => Self::Storage(error),
        }
    }
}

impl fmt::Display for HistoryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Storage(error) => f.write_str(&error.finding()),
            Self::Snapshot(path, error) => {
                write!(f, "Cannot load snapshot {}: {error}", path.display())
            }
            Self::Transaction(zxid, error) => {
                write!(f, "Cannot decode transaction {zxid:#x}: {error}")
            }
            Self::Gap { last, next } => {
                write!(f, "Missing transactions between {last:#x} and {next:#x}")
            }
            Self::Unproven { last, next } => write!(
                f,
                "Transactions may be missing between {last:#x} and {next:#x}: no digest rules \
                 that out"
            ),
            Self::DigestMismatch(zxid) => write!(f, "Digest mismatch at zxid {zxid:#x}"),
            Self::NotHeld => f.write_str("The files do not hold the restore point"),
        }
    }
}

type Result<T> = std::result::Result<T, HistoryError>;

/// Whether the digests may be Java's, in a charset in which the tree cannot compute them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Charset {
    Undecided,
    /// The snapshot has non-ASCII paths, and its digest gives no sign of another charset.
    Known,
    /// The digests differ since the first one that depends on the charset.
    Unknown,
}

/// A tree, and what the transactions applied to it have shown.
pub(crate) struct Replay {
    pub tree: DataTree,
    /// The leader's clock at the last transaction, in ms since 1970.
    pub time: Option<i64>,
    /// The first digest mismatch since the last match. A fuzzy snapshot explains earlier ones.
    mismatch: Option<i64>,
    /// The last digest in the log was compared, and has matched.
    is_confirmed: bool,
    /// The zxids around each change of epoch that may hide a gap, since the last match.
    pub unproven: Vec<(i64, i64)>,
    charset: Charset,
}

impl Replay {
    pub fn new(mut tree: DataTree) -> Self {
        let mut charset = Charset::Undecided;
        if tree.has_non_ascii_paths() && !tree.is_fuzzy() {
            // Only a snapshot that Java has written can differ from its own digest.
            tree.end_replay();
            charset = if tree.digest_mismatches() > 0 { Charset::Unknown } else { Charset::Known };
            tree.forget_digest_mismatches();
        }
        Self {
            tree,
            time: None,
            mismatch: None,
            is_confirmed: false,
            unproven: Vec::new(),
            charset,
        }
    }

    fn charset_explains_mismatch(&self) -> bool {
        let is_contiguous = self.charset == Charset::Undecided && self.unproven.is_empty();
        (is_contiguous || self.charset == Charset::Unknown)
            && self.mismatch.is_none()
            && self.tree.may_have_unknown_charset()
    }

    /// Applies the next transaction. Returns `false` for a digest mismatch that is unexplained.
    pub fn apply(&mut self, RawTxn { zxid, bytes }: RawTxn<'_>) -> Result<bool> {
        let last = self.tree.last_zxid();
        if !follows(last, zxid) {
            return Err(HistoryError::Gap { last, next: zxid });
        }
        let record =
            TxnRecord::from_bytes(bytes).map_err(|error| HistoryError::Transaction(zxid, error))?;
        self.tree.apply(&record.header, &record.txn, &mut |_| {});
        self.time = Some(record.header.time);
        let Some(digest) = record.digest else { return Ok(true) };
        let agrees = self.tree.compare_digest(zxid, &digest);
        self.is_confirmed = self.tree.is_verified() && !self.tree.is_fuzzy();
        if !agrees && self.charset_explains_mismatch() {
            self.charset = Charset::Unknown;
            self.tree.forget_digest_mismatches();
            return Ok(true);
        }
        if !agrees {
            self.mismatch.get_or_insert(zxid);
        } else if self.is_confirmed {
            self.unproven.clear();
            self.forget_mismatches();
        }
        Ok(agrees)
    }

    /// Whether the tree has the digest that a server's tree had at the same zxid. That outweighs
    /// the digests in the log, which a Java leader may have predicted wrongly.
    pub fn confirm(&mut self, digest: i64) -> bool {
        let agrees = self.tree.digest() == digest;
        if agrees {
            self.forget_mismatches();
        }
        agrees
    }

    fn forget_mismatches(&mut self) {
        self.mismatch = None;
        self.tree.forget_digest_mismatches();
    }

    /// Whether the state is unverified because of the charset.
    pub fn has_unknown_charset(&self) -> bool {
        self.charset == Charset::Unknown && !self.is_confirmed
    }

    /// Checks the digests. Returns whether the tree is exactly the state at its zxid, which it is
    /// not while it holds parts of later transactions from a fuzzy Java snapshot.
    pub fn verify(&mut self) -> Result<bool> {
        self.tree.end_replay();
        let has_mismatch =
            self.tree.digest_mismatches() > 0 || self.tree.contradicts_its_snapshot();
        let is_exact =
            self.is_confirmed && !has_mismatch || !self.tree.is_fuzzy() && !self.is_ahead();
        if has_mismatch && is_exact {
            let zxid = self.mismatch.unwrap_or(self.tree.last_zxid());
            return Err(HistoryError::DigestMismatch(zxid));
        }
        Ok(is_exact)
    }

    fn is_ahead(&self) -> bool {
        let frozen = self.tree.freeze();
        let mut walk = frozen.walk();
        while let Some(node) = walk.next_node() {
            let changed = node.stat.mzxid.max(node.stat.pzxid);
            // The mzxid of the configuration is its version, which outlives a restore.
            if changed > frozen.last_zxid() && !node.path.starts_with(b"/zookeeper/") {
                return true;
            }
        }
        false
    }
}

/// A verified state of the database.
pub(crate) struct State {
    pub replay: Replay,
    /// See [`Replay::verify`].
    pub is_exact: bool,
}

/// The snapshots and logs of one history.
pub(crate) struct History {
    /// Newest first.
    snapshots: Vec<SnapshotFile>,
    logs: Vec<(i64, PathBuf)>,
    watermark: Watermark,
    /// Each log is known to continue the one before it.
    is_unbroken: bool,
    /// A zxid, and the digest that a server's tree had there.
    known_state: Option<(i64, i64)>,
}

impl History {
    /// A history that is known to have no gap. `logs` are in order, each with its first zxid.
    pub fn new(snapshot: SnapshotFile, logs: Vec<(i64, PathBuf)>) -> Self {
        Self {
            snapshots: vec![snapshot],
            logs,
            watermark: Watermark::default(),
            is_unbroken: true,
            known_state: None,
        }
    }

    /// Adds the digest that a server's tree had at `zxid`. See [`Replay::confirm`].
    pub fn with_known_state(self, zxid: i64, digest: i64) -> Self {
        Self { known_state: Some((zxid, digest)), ..self }
    }

    /// The history in two directories, which may be the same.
    pub fn in_directories(disk: &dyn Disk, snap_dir: &Path, log_dir: &Path) -> Result<Self> {
        if let Some(snapshot) = set_aside::pending_snapshot(disk, snap_dir)? {
            return Ok(Self::new(snapshot, Vec::new()));
        }
        // In this order, a running server's logs hold all that the other files claim.
        let watermark = match snap_dir.ends_with(layout::VERSION_DIR) {
            true => Watermark::load_for_replay(disk, &Layout::new(disk::parent(snap_dir), None)),
            false => Ok(Watermark::default()),
        };
        let snapshots = snap_store::snapshots(disk, snap_dir)?;
        Ok(Self {
            snapshots,
            logs: log_files(disk, log_dir)?,
            watermark: watermark?,
            is_unbroken: false,
            known_state: None,
        })
    }

    pub fn logs(&self) -> &[(i64, PathBuf)] {
        &self.logs
    }

    /// The snapshot that [`Self::state_at`] tries first.
    pub fn snapshot_for(&self, zxid: Option<i64>) -> Option<&Path> {
        let file = self.snapshots.iter().find(|file| zxid.is_none_or(|zxid| file.zxid <= zxid));
        file.map(|file| file.path.as_path())
    }

    pub fn snapshot_zxids(&self) -> Vec<i64> {
        self.snapshots.iter().map(|file| file.zxid).collect()
    }

    pub fn has_snapshots(&self) -> bool {
        !self.snapshots.is_empty()
    }

    /// The last zxid that a file name or the watermark shows to have existed.
    pub fn known_zxid(&self) -> i64 {
        self.snapshots.first().map_or(0, |file| file.zxid).max(self.watermark.zxid)
    }

    /// The highest epoch that the files mention.
    pub fn highest_epoch(&self) -> i64 {
        epoch_of(self.logs.last().map_or(0, |(first, _)| *first).max(self.known_zxid()))
    }

    /// The state after the transaction `zxid`, or after the last one in the files, which may be
    /// before [`Self::known_zxid`]. `options` must have digests enabled.
    pub fn state_at(
        &self,
        disk: &dyn Disk,
        zxid: Option<i64>,
        options: TreeOptions,
    ) -> Result<State> {
        let mut state = self.replay_to(disk, zxid, options)?;
        for (last, next) in std::mem::take(&mut state.replay.unproven) {
            // Without digests, any election would otherwise make the later states unrestorable.
            let is_tolerated = next <= state.replay.tree.last_zxid() && !skips_epoch(&(last, next));
            match self.prove_adjacent(disk, (last, next), options) {
                Err(HistoryError::Unproven { .. }) if is_tolerated => {
                    state.replay.unproven.push((last, next))
                }
                proof => proof?,
            }
        }
        Ok(state)
    }

    /// Tries older snapshots if one is corrupt, or fuzzy beyond the target.
    fn replay_to(&self, disk: &dyn Disk, zxid: Option<i64>, options: TreeOptions) -> Result<State> {
        let mut first = None;
        let mut unreadable = 0;
        for file in self.snapshots.iter().filter(|file| zxid.is_none_or(|z| file.zxid <= z)) {
            let outcome = self.replay_from(disk, file, zxid, options);
            match &outcome {
                // The logs do not make up for a snapshot that was skipped.
                Ok(state) if state.replay.tree.last_zxid() < unreadable => break,
                Ok(state) if state.is_exact => return outcome,
                Ok(_) => {}
                Err(HistoryError::Snapshot(..)) => unreadable = unreadable.max(file.zxid),
                // An older snapshot would need the same transactions.
                Err(_) => return first.unwrap_or(outcome),
            }
            first.get_or_insert(outcome);
        }
        first.unwrap_or(Err(HistoryError::NotHeld))
    }

    fn replay_from(
        &self,
        disk: &dyn Disk,
        file: &SnapshotFile,
        target: Option<i64>,
        options: TreeOptions,
    ) -> Result<State> {
        let mut replay = Replay::new(load(disk, file, options)?);
        let mut cursor = self.cursor_after(file.zxid);
        let mut is_reached = target == Some(file.zxid);
        while !is_reached && cursor.advance(disk)? {
            let last = replay.tree.last_zxid();
            let next = cursor.record().zxid;
            if !self.is_adjacent(last, next)? {
                replay.unproven.push((last, next));
            }
            match target {
                // The zxid that starts an epoch is no transaction, but precedes one.
                Some(target) if next - 1 == target => {}
                Some(target) if next > target => return Err(HistoryError::NotHeld),
                _ => self.apply(&mut replay, cursor.record())?,
            }
            is_reached = target.is_some_and(|target| next >= target);
        }
        if !is_reached && target.is_some() {
            return Err(HistoryError::NotHeld);
        }
        // The logged digests cannot refute a state through which the log leads to the known one.
        if let Some((known, digest)) = self.known_state
            && replay.mismatch.is_some()
            && target.is_some_and(|target| target < known)
            && let Ok(later) = self.replay_from(disk, file, Some(known), options)
            && later.replay.tree.digest() == digest
        {
            replay.forget_mismatches();
        }
        Ok(State { is_exact: replay.verify()?, replay })
    }

    fn apply(&self, replay: &mut Replay, txn: RawTxn<'_>) -> Result<()> {
        replay.apply(txn)?;
        if let Some((_, digest)) = self.known_state.filter(|(zxid, _)| *zxid == txn.zxid) {
            replay.confirm(digest);
        }
        Ok(())
    }

    /// Skips the last log of an epoch if the watermark shows that `zxid` ends it.
    fn cursor_after(&self, zxid: i64) -> LogCursor {
        let mut logs = files_after(&self.logs, zxid);
        if let [_, (next, _), ..] = logs
            && counter_of(*next) == 1
            && self.watermark.has_gap(zxid, *next) == Some(false)
            && logs[0].0 <= zxid
        {
            logs = &logs[1..];
        }
        LogCursor::over(logs, Some(zxid))
    }

    fn snapshots_between(&self, last: i64, next: i64) -> impl Iterator<Item = &SnapshotFile> {
        self.snapshots.iter().filter(move |file| last < file.zxid && file.zxid < next)
    }

    /// Whether zxids, file names and the watermark prove that `next` came right after `last`.
    /// Fails if they prove a gap.
    pub fn is_adjacent(&self, last: i64, next: i64) -> Result<bool> {
        if last.checked_add(1) == Some(next) {
            return Ok(true);
        }
        let has_gap = self.watermark.has_gap(last, next);
        if !follows(last, next)
            || has_gap == Some(true)
            || self.snapshots_between(last, next).any(|file| counter_of(file.zxid) > 0)
        {
            return Err(HistoryError::Gap { last, next });
        }
        Ok(self.is_unbroken || has_gap.is_some() || last == 0 && recovery::is_first(next))
    }

    /// Proves that no znode changed between the transactions `last` and `next`.
    pub fn prove_adjacent(
        &self,
        disk: &dyn Disk,
        (last, next): (i64, i64),
        options: TreeOptions,
    ) -> Result<()> {
        if self.is_adjacent(last, next)? {
            return Ok(());
        }
        let mut replay = self.replay_to(disk, Some(last), options)?.replay;
        let verdict = |is_same: bool| is_same.then_some(()).ok_or(HistoryError::Gap { last, next });
        // A new leader's snapshot is better evidence than a digest after `next`, which may
        // overwrite what the missing transactions wrote.
        if let Some(file) = self.snapshots_between(last, next).next() {
            return verdict(load(disk, file, options)?.digest() == replay.tree.digest());
        }
        let mut cursor = self.cursor_after(last);
        replay.is_confirmed = false;
        while cursor.advance(disk)? && epoch_of(cursor.record().zxid) == epoch_of(next) {
            let record = TxnRecord::from_bytes(cursor.record().bytes);
            let is_evidence = record.is_ok_and(|it| hides_nothing(&replay.tree, &it.txn));
            verdict(replay.apply(cursor.record())?)?;
            if !is_evidence {
                break;
            }
            if replay.is_confirmed {
                return Ok(());
            }
        }
        Err(HistoryError::Unproven { last, next })
    }

    /// The last zxid up to `zxid`, and the first one after it, whose states can be verified.
    pub fn nearest(&self, disk: &dyn Disk, zxid: i64, options: TreeOptions) -> [Option<i64>; 2] {
        let is_exact =
            |zxid: &i64| self.state_at(disk, Some(*zxid), options).is_ok_and(|it| it.is_exact);
        let reached = |file| self.reached_from(disk, file, options).into_iter().flatten();
        let (newer, older) =
            self.snapshots.split_at(self.snapshots.partition_point(|file| file.zxid > zxid));
        let last = |file| reached(file).take_while(|it| *it <= zxid).last().filter(is_exact);
        let first = |file| reached(file).find(|it| *it > zxid).filter(is_exact);
        let later = [older.first().and_then(first), newer.iter().rev().find_map(first)];
        [older.iter().find_map(last), later.into_iter().flatten().min()]
    }

    /// The zxids that a replay from a snapshot passes without a sign of a wrong state.
    fn reached_from(
        &self,
        disk: &dyn Disk,
        file: &SnapshotFile,
        options: TreeOptions,
    ) -> Option<impl Iterator<Item = i64>> {
        let mut replay = Replay::new(load(disk, file, options).ok()?);
        let mut cursor = self.cursor_after(file.zxid);
        let own = (!replay.tree.is_fuzzy() && !replay.is_ahead()).then_some(file.zxid);
        let logged = std::iter::from_fn(move || {
            cursor.advance(disk).ok()?.then_some(())?;
            let zxid = cursor.record().zxid;
            if !self.is_adjacent(replay.tree.last_zxid(), zxid).ok()? {
                replay.unproven.push((replay.tree.last_zxid(), zxid));
            }
            self.apply(&mut replay, cursor.record()).ok()?;
            let is_suspect = replay.mismatch.is_some() || replay.unproven.iter().any(skips_epoch);
            Some((!is_suspect && !replay.tree.is_fuzzy()).then_some(zxid))
        });
        Some(own.into_iter().chain(logged.flatten()))
    }

    /// The time of a transaction, if the logs hold it.
    pub fn time_at(&self, disk: &dyn Disk, zxid: i64) -> Option<i64> {
        let log = files_after(&self.logs, zxid.saturating_sub(1)).get(..1)?;
        stamps(disk, log).find(|it| it.zxid == zxid).map(|it| it.time)
    }
}

fn skips_epoch((last, next): &(i64, i64)) -> bool {
    epoch_of(*next) > epoch_of(*last) + 1
}

/// Whether a digest after `txn` proves the state before it. It does not if `txn` can overwrite or
/// delete what missing transactions have written.
fn hides_nothing(tree: &DataTree, txn: &Txn) -> bool {
    let stat = |path: &str| tree.lookup(path).map(|id| tree.node(id).persisted());
    let is_next = |old: i32, new: i32| old.wrapping_add(1) == new;
    match txn {
        Txn::Error(_) | Txn::CreateSession(_) => true,
        Txn::CloseSession(Some(close)) => close.paths.as_ref().is_some_and(Vec::is_empty),
        Txn::SetData(set) => stat(&set.path).is_some_and(|it| is_next(it.version, set.version)),
        Txn::SetAcl(set) => stat(&set.path).is_some_and(|it| is_next(it.aversion, set.version)),
        Txn::Create(create) | Txn::Create2(create) => path::split(&create.path)
            .and_then(|(parent, _)| stat(if parent.is_empty() { "/" } else { parent }))
            .is_some_and(|it| is_next(it.cversion, create.parent_cversion)),
        _ => false,
    }
}

fn load(disk: &dyn Disk, file: &SnapshotFile, options: TreeOptions) -> Result<DataTree> {
    snap_store::load(disk, file, options)
        .map_err(|error| HistoryError::Snapshot(file.path.clone(), error))
}

/// A transaction, and its leader's clock in ms since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub zxid: i64,
    pub time: i64,
}

/// The transactions of each log, up to the first one that cannot be read.
pub(crate) fn stamps(disk: &dyn Disk, logs: &[(i64, PathBuf)]) -> impl Iterator<Item = Stamp> {
    logs.chunks(1).flat_map(move |log| {
        let mut cursor = LogCursor::over(log, None);
        std::iter::from_fn(move || {
            cursor.advance(disk).ok()?.then_some(())?;
            Some(Stamp { zxid: cursor.record().zxid, time: time_of(cursor.record().bytes)? })
        })
    })
}

/// A time, relative to the readable transactions. Others may be missing between them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Position {
    /// The transaction that precedes `after`, or else the last one.
    pub before: Option<Stamp>,
    /// The first transaction with a later time.
    pub after: Option<Stamp>,
    /// If a clock went back across the time: the last transaction up to it.
    pub again: Option<Stamp>,
}

impl Position {
    /// Reads all logs, because a clock can go back anywhere in them.
    pub fn of(disk: &dyn Disk, logs: &[(i64, PathBuf)], time: i64) -> Self {
        let mut position = Self::default();
        let mut highest = -1;
        for stamp in stamps(disk, logs) {
            match (stamp.time > time, position.after) {
                // Java can log a transaction twice.
                _ if stamp.zxid <= highest => continue,
                (false, None) => position.before = Some(stamp),
                (true, None) => position.after = Some(stamp),
                (false, Some(_)) => position.again = Some(stamp),
                (true, Some(_)) => {}
            }
            highest = stamp.zxid;
        }
        position
    }
}

/// Loads a single snapshot. If its name has no zxid, its trailer must have one.
pub(crate) fn load_snapshot(disk: &dyn Disk, path: &Path, options: TreeOptions) -> Result<State> {
    let zxid = path.file_name().and_then(|name| layout::snapshot_zxid(name.to_str()?));
    let file = SnapshotFile { zxid: 0, path: path.into(), size: 0 };
    let tree = snap_store::unpacked(disk, &file)
        .and_then(|input| snapshot::read_file(input, zxid, options));
    let mut replay = Replay::new(tree.map_err(|error| HistoryError::Snapshot(file.path, error))?);
    Ok(State { is_exact: replay.verify()?, replay })
}

#[cfg(test)]
#[path = "point_in_time_tests.rs"]
mod tests;
