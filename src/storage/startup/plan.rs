//! Decides what startup and `recover` write. Pure: a plan gets what a survey has read, but no disk.
//!
//! A plan assumes that its steps succeed, and never reads back what they write. A dry run, which
//! discards writes, therefore gets the same verdict as a start.

mod accept_loss;
mod after_replay;
mod draft;
mod history;
mod invariants;
mod repairs;

pub(super) use self::accept_loss::accept_loss;
pub(super) use self::after_replay::after_replay;
use self::draft::Draft;
pub(super) use self::draft::Known;
pub(super) use self::repairs::repairs;
use super::obstacle::Obstacle;
use super::purpose::Purpose;
use super::step::Step;
use super::survey::Survey;

/// What to write, in this order, and what holds afterwards.
pub(super) struct Plan<T> {
    pub steps: Vec<Step>,
    pub result: T,
}

/// Whether to replay the logs.
pub(super) struct Verdict {
    /// Why the data must not be loaded.
    pub obstacle: Option<Obstacle>,
    pub known: Known,
}

/// Decides which history is current, and whether it may be loaded. There is no verdict if the steps
/// replace the logs and snapshots: a start then needs another survey.
pub(super) fn before_replay(mut survey: Survey, purpose: Purpose) -> Plan<Option<Verdict>> {
    let mut draft = Draft::new(&mut survey);
    if let Purpose::Start(_) = purpose {
        draft.steps.push(Step::CloseToOthers);
    }
    // This precedes every other rule, since it can cancel a set-aside.
    if purpose.discards_obsolete_state() {
        history::discard_obsolete_state(&mut draft, &mut survey);
    }
    if purpose == Purpose::Restore {
        return Plan { steps: draft.steps, result: None };
    }
    if survey.has_pending_set_aside {
        draft.discard_outdated_key();
        draft.steps.push(Step::FinishSetAside);
        return Plan { steps: draft.steps, result: None };
    }
    history::forget_wiped_logs(&mut draft, &mut survey);
    if purpose.accepts_import() {
        history::accept_import(&mut draft, &mut survey);
    }
    let obstacle = invariants::check(&mut draft, survey, purpose).err();
    Plan { steps: draft.steps, result: Some(Verdict { obstacle, known: draft.known }) }
}
