//! Reads what the plans need to know. It changes no file.

use std::io::ErrorKind;

use super::purpose::{Purpose, Start};
use crate::storage::damage::Problem;
use crate::storage::data_dir::DataDir;
use crate::storage::disk::Disk;
use crate::storage::epoch::{self, ACCEPTED, CURRENT, EpochFiles};
use crate::storage::error::{Result, StorageError};
use crate::storage::layout::{self, Layout};
use crate::storage::offline::accept_loss::Salvage;
use crate::storage::recovery::{self, Recovered, RecoveryStats};
use crate::storage::set_aside;
use crate::storage::state::last_log::{self, LogId, Mismatch, Records, Truncation};
use crate::storage::state::member_state::{self, MemberState};
use crate::storage::state::other_program::{Footprint, OtherProgram, OwnFiles};
use crate::storage::state::session_key::KeyFiles;
use crate::storage::state::watermark::{self, Watermark};
use crate::storage::state::{epoch_floor, standalone_run};
use crate::wire::data_report::Condition;
use crate::wire::epoch_of;
use crate::wire::session_key::SessionKey;

/// The files whose existence matters.
const NAMES: [&str; 5] =
    [member_state::FILE_NAME, watermark::FILE_NAME, CURRENT, ACCEPTED, last_log::FILE_NAME];

/// Whether a server has left a transaction or an epoch in the snapshot directory of `layout`. Names
/// decide, since a link may lead to a volume that is not mounted. A standalone server that has had
/// no client leaves only the snapshot of zxid 0.
pub(crate) fn has_data(disk: &dyn Disk, layout: &Layout) -> Result<bool> {
    let is_data = |name: &String| {
        layout::log_zxid(name).is_some()
            || layout::snapshot_zxid(name).is_some_and(|zxid| zxid != 0)
            || [CURRENT, ACCEPTED].contains(&name.as_str())
    };
    match disk.names(&layout.snap_dir()) {
        Ok(names) => Ok(names.iter().any(is_data)),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(false),
        Err(e) => Err(StorageError::io("listing", &layout.snap_dir())(e)),
    }
}

/// The directories before the replay. An error counts only if a rule needs that file.
pub(super) struct Survey {
    pub layout: Layout,
    /// The setting `snapshot.trust.empty`.
    pub trust_empty: bool,
    /// A subset of [`NAMES`].
    pub present: Vec<&'static str>,
    pub footprint: Footprint,
    pub other_program: OtherProgram,
    /// A crash has interrupted a set-aside after its commit point.
    pub has_pending_set_aside: bool,
    /// As stored, even if it is obsolete.
    pub state: Result<MemberState>,
    pub watermark: Result<Watermark>,
    /// `currentEpoch`, if both epoch files are valid or absent.
    pub current_epoch: Result<Option<i64>>,
    pub last_log: Result<LastLog>,
    pub session_key: Option<SessionKey>,
    /// Whether a replay shows that the snapshots and logs agree with each other, whatever the state
    /// files say. False unless [`Survey::needs_trial_replay`].
    pub is_sound: bool,
}

/// What `lastLog` shows. The default is that of a missing file.
#[derive(Default)]
pub(super) struct LastLog {
    pub is_standalone: bool,
    pub mismatch: Option<Mismatch>,
    /// Read only for a start that has a mismatch.
    pub absent_log: Option<Result<AbsentLog>>,
}

/// Whether a server can do without the log that `lastLog` names.
#[derive(Clone, Copy)]
pub(super) enum AbsentLog {
    Needed,
    /// The snapshot of a clean stop covers that log. `is_identified`: `lastLog.absent` names the
    /// newest of the logs that are present.
    Superseded {
        is_identified: bool,
    },
}

impl Survey {
    pub fn take(dir: &DataDir<'_>, purpose: Purpose) -> Result<Self> {
        let DataDir { disk, layout, options, clock } = *dir;
        let footprint = Footprint::read(disk, layout)?;
        let is_missing = |name: &str| {
            disk.open(&layout.snap_dir().join(name)).is_err_and(|e| e.kind() == ErrorKind::NotFound)
        };
        let present = Vec::from_iter(NAMES.into_iter().filter(|name| !is_missing(name)));
        let (state, watermark) = (MemberState::read(disk, layout), Watermark::load(disk, layout));
        let takes_key = matches!(purpose, Purpose::Start(start) if start.takes_session_key);
        let key = takes_key.then(|| KeyFiles::read(disk, layout)).flatten();
        let own_files = OwnFiles {
            state: state.as_ref().ok(),
            watermark: watermark.as_ref().ok(),
            recorded_log: LogId::recorded_in(disk, &layout.snap_dir()),
            key: key.as_ref(),
        };
        let other_program = OtherProgram::infer(&footprint, &own_files);
        let epoch = |name| epoch::read_valid(disk, &layout.snap_dir(), name);
        let mut survey = Self {
            layout: layout.clone(),
            trust_empty: options.trust_empty,
            present,
            footprint,
            other_program,
            has_pending_set_aside: set_aside::is_pending(disk, layout)?,
            state,
            watermark,
            current_epoch: epoch(CURRENT).and_then(|current| epoch(ACCEPTED).and(Ok(current))),
            last_log: LastLog::read(dir, purpose, &footprint, other_program),
            session_key: key.map(|files| files.key),
            is_sound: false,
        };
        if survey.needs_trial_replay(purpose) {
            let replayed = recovery::replay(disk, layout, options, clock, &Watermark::default());
            survey.is_sound = replayed.is_ok_and(|it| is_sound(&it.recovered));
        }
        Ok(survey)
    }

    pub fn has(&self, name: &str) -> bool {
        self.present.contains(&name)
    }

    /// The mismatch of a member over whose history the operator has copied another.
    pub fn import(&self) -> Option<&Mismatch> {
        let mismatch = self.last_log.as_ref().ok()?.mismatch.as_ref();
        mismatch.filter(|it| it.is_import() && self.has(watermark::FILE_NAME))
    }

    /// Whether a rule will ask for [`Survey::is_sound`], which doubles the time of a start.
    fn needs_trial_replay(&self, purpose: Purpose) -> bool {
        if purpose.discards_obsolete_state() && self.other_program.since_member_state {
            return self.state.as_ref().is_ok_and(|state| state.condition == Condition::Damaged);
        }
        purpose.accepts_import() && !self.has_pending_set_aside && self.import().is_some()
    }
}

/// A directory without data agrees with itself, but does not show that a loss was repaired.
fn is_sound(Recovered { snapshot, stats, .. }: &Recovered) -> bool {
    stats.flaw.is_none() && (snapshot.is_some() || stats.txns > 0)
}

impl LastLog {
    fn read(
        dir: &DataDir<'_>,
        purpose: Purpose,
        footprint: &Footprint,
        other_program: OtherProgram,
    ) -> Result<Self> {
        let DataDir { disk, layout, options, .. } = *dir;
        // The replay then reports the missing snapshots, with Java's message.
        let needs_snapshot = !options.trust_empty && footprint.newest_log > Some(0);
        let mismatch = last_log::check(disk, layout, other_program.since_last_log)?
            .filter(|it| !(needs_snapshot && it.problem == Problem::MissingSnapshots));
        let read_absent_log = || match last_log::is_superseded(disk, layout, options.tree)? {
            true => last_log::has_absent_log_returned(disk, layout)
                .map(|is_identified| AbsentLog::Superseded { is_identified }),
            false => Ok(AbsentLog::Needed),
        };
        let is_start = matches!(purpose, Purpose::Start(_));
        Ok(Self {
            is_standalone: last_log::record_is_standalone(disk, layout)?,
            absent_log: (is_start && mismatch.is_some()).then(read_absent_log),
            mismatch,
        })
    }
}

/// What can be known only after the replay and its repairs.
pub(super) struct Settled {
    pub last_zxid: i64,
    pub stats: RecoveryStats,
    pub footprint: Footprint,
    pub records: Records,
    /// Read only for a standalone server.
    pub truncation: Option<Truncation>,
    /// Read only for a member.
    pub member: Option<SettledMember>,
}

pub(super) struct SettledMember {
    pub epochs: Result<EpochFiles>,
    /// The content of `epochFloor`, or 0.
    pub epoch_floor: i64,
    /// A standalone server wrote the newest log, and its clients may have written.
    pub has_standalone_writes: bool,
}

impl Settled {
    pub fn take(dir: &DataDir<'_>, recovered: &Recovered, start: Start) -> Result<Self> {
        let DataDir { disk, layout, .. } = *dir;
        let (last_zxid, snap_dir) = (recovered.last_zxid, layout.snap_dir());
        let snapshot = recovered.snapshot.as_ref().filter(|_| !start.is_member);
        let was_standalone =
            || last_log::newest_log_is_standalone(disk, &snap_dir, &layout.log_dir());
        Ok(Self {
            last_zxid,
            stats: recovered.stats,
            footprint: Footprint::read(disk, layout)?,
            records: Records::read(disk, layout)?,
            truncation: snapshot.and_then(|file| Truncation::find(disk, layout, file)),
            member: start.is_member.then(|| SettledMember {
                epochs: EpochFiles::read(disk, &snap_dir),
                epoch_floor: epoch_floor::recorded(disk, layout),
                has_standalone_writes: was_standalone()
                    && !standalone_run::has_only_read(disk, layout, last_zxid),
            }),
        })
    }
}

/// What `ironkeeper recover` can keep, and the files as its replay has left them.
pub(super) struct Salvaged {
    pub salvage: Salvage,
    pub footprint: Footprint,
    /// The highest epoch that the salvaged tree or any file mentions.
    pub highest_epoch: i64,
    /// The content of `epochFloor`, or 0.
    pub recorded_floor: i64,
    /// The member state until the command has finished.
    pub interim_state: MemberState,
}

impl Salvaged {
    pub fn take(dir: &DataDir<'_>, salvage: Salvage) -> Result<Self> {
        let highest_epoch = dir.highest_epoch()?.max(epoch_of(salvage.tree.last_zxid()));
        Ok(Self {
            salvage,
            footprint: Footprint::read(dir.disk, dir.layout)?,
            highest_epoch,
            recorded_floor: epoch_floor::recorded(dir.disk, dir.layout),
            interim_state: dir.state_during_replacement(highest_epoch)?,
        })
    }
}
