//! Discards state files that describe a history which Java or an operator has since replaced. Each
//! rule updates the survey to what its steps leave.

use super::draft::Draft;
use crate::storage::startup::notice::Notice;
use crate::storage::startup::step::Step;
use crate::storage::startup::survey::{LastLog, Survey};
use crate::storage::state::last_log;
use crate::storage::state::member_state::{self, MemberState, Scope};
use crate::storage::state::watermark::{self, Watermark};
use crate::wire::data_report::Condition;

/// If another program has moved on, leaves the directory as if only that program had used it.
pub(super) fn discard_obsolete_state(draft: &mut Draft, survey: &mut Survey) {
    let (Ok(state), true) = (&mut survey.state, survey.other_program.since_member_state) else {
        return;
    };
    draft.steps.push(Step::CancelSetAside);
    survey.has_pending_set_aside = false;
    // Java starts despite a gap, and its snapshots then hide it from all but the digests.
    if state.condition == Condition::Damaged && !survey.is_sound {
        state.scope = Some(Scope::UNLIMITED);
        return draft.steps.push(Step::SaveState(state.clone()));
    }
    let data_dir = survey.layout.data_dir.clone();
    draft.log(Notice::ObsoleteState { condition: state.condition, data_dir });
    draft.forget_membership();
    (survey.state, survey.watermark) = (Ok(MemberState::default()), Ok(Watermark::default()));
    survey.present.retain(|name| ![member_state::FILE_NAME, watermark::FILE_NAME].contains(name));
}

/// Removes `lastLog` if a script that knows only Java's files has emptied both directories.
pub(super) fn forget_wiped_logs(draft: &mut Draft, survey: &mut Survey) {
    if survey.has(last_log::FILE_NAME) && !survey.footprint.has_history() {
        // The copy goes first: if a crash left it alone, it would look like a missing `dataDir`.
        draft.steps.push(Step::Remove(last_log::copy_path(&survey.layout)));
        draft.remove(last_log::FILE_NAME);
        survey.last_log = Ok(LastLog::default());
    }
}

/// If the operator has copied another history over a member's, the state files describe data that
/// is gone. The member counts as restored, so it never outvotes a peer that remembers it.
pub(super) fn accept_import(draft: &mut Draft, survey: &mut Survey) {
    let Some(mismatch) = survey.import().filter(|_| survey.is_sound) else { return };
    draft.log(Notice::Imported(mismatch.clone()));
    let watermark = std::mem::replace(&mut survey.watermark, Ok(Watermark::default()));
    let mut state = MemberState { condition: Condition::New, ..MemberState::default() };
    state.extend_to(survey.footprint.highest_epoch(&watermark.unwrap_or_default()));
    draft.discard_outdated_key();
    draft.steps.push(Step::SaveState(state.clone()));
    draft.remove_watermark();
    draft.steps.push(Step::ForgetLastLog);
    (survey.state, survey.last_log) = (Ok(state), Ok(LastLog::default()));
    survey.present.retain(|name| *name != watermark::FILE_NAME);
}
