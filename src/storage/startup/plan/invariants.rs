//! Finds damage in the state files, before the replay.
//!
//! # Invariants
//!
//! The writers keep these at every crash point, so files that violate one prove damage.
//!
//! 1. If `highWatermark` exists, so does `memberState`.
//! 2. If `memberState` lists voters, `highWatermark` and both epoch files exist.
//! 3. `currentEpoch` is at least the epoch in `highWatermark`.
//! 4. If `currentEpoch` is above 0, there is a snapshot or a log.
//! 5. `dataLogDir` has the log that `lastLog` names, unless a snapshot covers it or a leader has
//!    had it truncated. If it has `lastLog.copy`, `dataDir` has a snapshot.
//! 6. The logs reach the zxid in `highWatermark`. The replay checks this.
//!
//! Java and operators' scripts ignore our files. So the invariants apply only after `history.rs`
//! has discarded state that is obsolete or describes replaced data, and not to a wiped directory.
//! The loss of `ensembleId`, `epochFloor` or `restoreTarget` is never damage.

use super::draft::{Draft, Known};
use crate::storage::damage::{Damage, Problem};
use crate::storage::epoch::{ACCEPTED, CURRENT};
use crate::storage::error::Result;
use crate::storage::startup::notice::Notice;
use crate::storage::startup::obstacle::{Checked, Obstacle};
use crate::storage::startup::purpose::Purpose;
use crate::storage::startup::step::Step;
use crate::storage::startup::survey::{AbsentLog, Survey};
use crate::storage::state::last_log::Mismatch;
use crate::storage::state::{member_state, watermark};
use crate::wire::data_report::Condition;

/// Also gives the draft each state file that the replay and the next plan need.
pub(super) fn check(draft: &mut Draft, mut survey: Survey, purpose: Purpose) -> Checked {
    let last_log = std::mem::replace(&mut survey.last_log, Ok(Default::default()))?;
    draft.known.mismatch = last_log.mismatch;
    match purpose {
        Purpose::Start(start) if start.is_member => {
            let has_epochs = survey.has(CURRENT) || survey.has(ACCEPTED);
            if !has_epochs && last_log.is_standalone {
                check_only_copy(draft, last_log.absent_log)?;
            }
            if !has_epochs && survey.footprint.newest_log.is_none() {
                // A script that knows only Java's files has wiped or restored the directory.
                draft.steps.push(Step::ForgetLastLog);
                draft.forget_membership();
                return Ok(());
            }
            check_member(&mut draft.known, survey)
        }
        Purpose::Start(_) => {
            draft.known.state = survey.state?;
            if draft.known.state.condition == Condition::Damaged {
                return Err(Obstacle::Recovering);
            }
            check_only_copy(draft, last_log.absent_log)?;
            check_directories(&draft.known)?;
            draft.known.watermark = survey.watermark?;
            Ok(())
        }
        Purpose::Reload => {
            check_directories(&draft.known)?;
            draft.known.watermark = survey.watermark?;
            Ok(())
        }
        Purpose::Salvage | Purpose::Restore => {
            draft.known.watermark = survey.watermark.unwrap_or_default();
            Ok(())
        }
    }
}

fn check_member(known: &mut Known, survey: Survey) -> Checked {
    // The plan gets each of the two files that is readable, before an error in the other ends it.
    let watermark = survey.watermark.map(|it| known.watermark = it);
    let state = survey.state.map(|it| known.state = it);
    watermark.and(state)?;
    if known.state.condition == Condition::Damaged {
        // Data of ZooKeeper 3.4 may have no snapshot, so a start without `snapshot.trust.empty` has
        // marked it as damaged. That setting withdraws the mark.
        let is_upgrade =
            survey.trust_empty && known.state.voters.is_empty() && known.watermark.zxid == 0;
        if !is_upgrade || known.footprint.newest_snapshot.is_some() {
            return Err(Obstacle::Recovering);
        }
        known.state.condition = Condition::Intact;
    }
    check_existence(known, &survey.present)?;
    if let Some(current) = survey.current_epoch? {
        check_epoch(known, current)?;
    }
    check_directories(known)
}

/// Invariant 5, for data that no peer has.
fn check_only_copy(draft: &mut Draft, absent_log: Option<Result<AbsentLog>>) -> Checked {
    let Some(mismatch) = draft.known.mismatch.clone() else { return Ok(()) };
    match absent_log.transpose().map_err(Obstacle::Refusal)? {
        Some(AbsentLog::Superseded { is_identified }) => {
            draft.log(Notice::Superseded(mismatch));
            if !is_identified {
                draft.steps.push(Step::RecordAbsentLog);
            }
        }
        _ if mismatch.is_import() => draft.log(Notice::FilesReplaced(mismatch)),
        _ => return Err(Obstacle::Refusal(mismatch.as_refusal())),
    }
    Ok(())
}

/// Invariants 1 and 2.
fn check_existence(known: &Known, present: &[&str]) -> Checked {
    let required: &[&str] = match known.state.voters.is_empty() {
        false => &[watermark::FILE_NAME, CURRENT, ACCEPTED],
        true if known.has_watermark => &[member_state::FILE_NAME],
        true => &[],
    };
    match required.iter().find(|name| !present.contains(name)) {
        Some(name) => Err(Damage::MissingFile(known.layout.snap_dir().join(name)).into()),
        None => Ok(()),
    }
}

/// Invariants 3 and 4.
fn check_epoch(known: &Known, current: i64) -> Checked {
    let (dir, joined) = (known.layout.snap_dir(), known.watermark.current_epoch);
    if current < joined {
        return Err(Damage::EpochBehind { dir, current, joined }.into());
    }
    if current > 0 && !known.footprint.has_history() {
        return Err(Damage::EpochWithoutData { dir, current }.into());
    }
    Ok(())
}

/// Invariant 5, for a member. A missing log proves nothing, since a leader may have had it
/// truncated: invariant 6 decides that. An operator who deletes the watermark vouches for the logs.
fn check_directories(known: &Known) -> Checked {
    let is_damage = |mismatch: &&Mismatch| match mismatch.problem {
        Problem::MissingLog(_) => false,
        Problem::ForeignLog(_) => known.has_watermark,
        Problem::MissingSnapshots => known.footprint.newest_log > Some(0),
    };
    match known.mismatch.as_ref().filter(is_damage) {
        Some(mismatch) => Err(mismatch.as_damage().into()),
        None => Ok(()),
    }
}
