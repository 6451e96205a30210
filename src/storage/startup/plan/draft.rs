//! A plan under construction, and the sequences of steps that several rules share.

use crate::storage::layout::Layout;
use crate::storage::startup::notice::Notice;
use crate::storage::startup::step::Step;
use crate::storage::startup::survey::Survey;
use crate::storage::state::ensemble_id;
use crate::storage::state::last_log::Mismatch;
use crate::storage::state::member_state::{self, MemberState};
use crate::storage::state::other_program::Footprint;
use crate::storage::state::watermark::{self, Watermark};
use crate::wire::session_key::SessionKey;

/// What the directories hold once the steps so far have been executed.
pub(in crate::storage::startup) struct Known {
    pub(super) layout: Layout,
    pub(super) footprint: Footprint,
    pub mismatch: Option<Mismatch>,
    /// This and `state` are the default unless a rule has needed the file, and could read it.
    pub watermark: Watermark,
    pub(super) state: MemberState,
    pub(super) has_watermark: bool,
    pub(super) session_key: Option<SessionKey>,
    is_key_outdated: bool,
}

impl Known {
    pub fn misplaced_log(&self) -> Option<&Mismatch> {
        self.mismatch.as_ref().filter(|mismatch| mismatch.is_misplaced)
    }

    pub fn damage_notices(&self, finding: String) -> impl Iterator<Item = Notice> + use<> {
        let damaged = Notice::Damaged { data_dir: self.layout.data_dir.clone(), finding };
        [damaged].into_iter().chain(self.misplaced_log().cloned().map(Notice::MisplacedLog))
    }
}

pub(super) struct Draft {
    pub steps: Vec<Step>,
    pub known: Known,
}

impl Draft {
    pub fn new(survey: &mut Survey) -> Self {
        if let Ok(watermark) = &mut survey.watermark
            && survey.other_program.since_watermark
        {
            watermark.forget_boundaries();
        }
        let known = Known {
            layout: survey.layout.clone(),
            footprint: survey.footprint,
            mismatch: None,
            watermark: Watermark::default(),
            state: MemberState::default(),
            has_watermark: survey.has(watermark::FILE_NAME),
            session_key: survey.session_key.take(),
            is_key_outdated: survey.other_program.since_session_key,
        };
        Self { steps: Vec::new(), known }
    }

    pub fn log(&mut self, notice: Notice) {
        self.steps.push(Step::Log(notice));
    }

    /// Removes a file of the snapshot directory.
    pub fn remove(&mut self, name: &str) {
        self.steps.push(Step::Remove(self.known.layout.snap_dir().join(name)));
    }

    pub fn remove_watermark(&mut self) {
        self.remove(watermark::FILE_NAME);
        self.known.has_watermark = false;
    }

    /// Removes the files of a member.
    pub fn forget_membership(&mut self) {
        self.remove(ensemble_id::FILE_NAME);
        self.forget_peers();
    }

    /// Removes the member state and the watermark, ordered so that a crash cannot look like damage.
    pub fn forget_peers(&mut self) {
        if self.known.has_watermark {
            self.steps.push(Step::SaveState(MemberState::default()));
            self.remove_watermark();
        }
        self.remove(member_state::FILE_NAME);
    }

    /// Call before a step that changes `lastLog`, which may be the only trace of another program.
    /// A start that is refused before such a step keeps the key, since a missing log disk also
    /// looks like another program.
    pub fn discard_outdated_key(&mut self) {
        if self.known.is_key_outdated && self.known.session_key.take().is_some() {
            self.steps.push(Step::DiscardSessionKey);
        }
    }
}
