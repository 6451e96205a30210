//! Opens a data directory: [`survey`] reads, [`plan`] decides, and [`execute`] writes.
//!
//! ```text
//! Survey   -> plan::before_replay -> steps, and a Verdict: replay, refuse or resync
//! Replayed -> plan::repairs       -> steps that repair what a crash has left
//! Settled  -> plan::after_replay  -> steps that update the state files, and what to start with
//! Salvaged -> plan::accept_loss   -> steps with which `recover` ends, in place of the previous row
//! ```
//!
//! Invariants: damage is recorded in `memberState` before the member talks to a peer, and the logs
//! and snapshots of a damaged member are not modified until they are set aside. A crash between
//! any two writes leaves files from which the next start loads the same data.

mod execute;
mod notice;
mod obstacle;
mod plan;
mod purpose;
mod step;
mod survey;
#[cfg(test)]
mod tests;

use self::obstacle::{Checked, Obstacle};
use self::plan::{Plan, Verdict};
use self::purpose::Purpose;
pub(crate) use self::purpose::Start;
pub(crate) use self::survey::has_data;
use self::survey::{Salvaged, Settled, Survey};
use super::data_dir::DataDir;
use super::epoch::Epochs;
use super::error::Result;
use super::recovery::{self, Recovered};
use super::state::last_log::Mismatch;
use super::state::member_state::MemberState;
use super::state::watermark::Watermark;
use crate::config::QuorumConfig;
use crate::wire::session_key::SessionKey;

/// What a server starts with.
pub(crate) struct Opened {
    /// A damaged member has an empty tree at zxid −1.
    pub recovered: Recovered,
    pub epochs: Epochs,
    pub state: MemberState,
    pub session_key: Option<SessionKey>,
}

impl DataDir<'_> {
    /// Opens the directory of a server that starts. Damage is an error only for a standalone
    /// server, which has no peer to resync from.
    pub(crate) fn open(&self, start: Start) -> Result<Opened> {
        let Verdict { obstacle, known } = self.begin(Purpose::Start(start))?;
        let (recovered, settled) = match self.replay(obstacle, &known.watermark) {
            Ok(recovered) => {
                let settled = Settled::take(self, &recovered, start)?;
                (Some(recovered), Ok(settled))
            }
            Err(obstacle) => (None, Err(obstacle)),
        };
        let outcome = self.carry_out(plan::after_replay(known, settled, start))??;
        let recovered = recovered.filter(|_| outcome.has_data);
        Ok(Opened {
            recovered: recovered.unwrap_or_else(|| Recovered::lost(self.options.tree)),
            epochs: outcome.epochs,
            state: outcome.state,
            session_key: outcome.session_key,
        })
    }

    /// Loads the database; fails if a transaction is known to be missing.
    pub fn load(&self) -> Result<Recovered> {
        let Verdict { obstacle, known } = self.begin(Purpose::Reload)?;
        self.replay(obstacle, &known.watermark).map_err(|obstacle| obstacle.into_error(self.layout))
    }

    /// As [`Self::load`], for a running member. Damaged files give a tree at zxid −1.
    pub(crate) fn reload(&self) -> Result<Recovered> {
        let Verdict { obstacle, known } = self.begin(Purpose::Reload)?;
        match self.replay(obstacle, &known.watermark) {
            Err(Obstacle::Damage(error)) => {
                known.damage_notices(error.finding()).for_each(|notice| notice.log());
                Ok(Recovered::lost(self.options.tree))
            }
            loaded => loaded.map_err(|obstacle| obstacle.into_error(self.layout)),
        }
    }

    /// Says where the newest log belongs, if it was moved beside `version-2`. Like a start, it
    /// prepares the directories.
    pub(crate) fn misplaced_log(&self) -> Option<Mismatch> {
        self.prepare().ok()?;
        let survey = Survey::take(self, Purpose::Reload).ok()?;
        plan::before_replay(survey, Purpose::Reload).result?.known.misplaced_log().cloned()
    }

    /// Decides which history is current, as a start does. Returns what `ironkeeper recover` has to
    /// compare it with.
    pub(super) fn begin_salvage(&self) -> Result<(Option<Mismatch>, Watermark)> {
        let Verdict { obstacle, known } = self.begin(Purpose::Salvage)?;
        match obstacle {
            Some(obstacle) => Err(obstacle.into_error(self.layout)),
            None => Ok((known.mismatch, known.watermark)),
        }
    }

    /// Makes the salvaged tree the server's data, and sets damaged files aside. `membership` is
    /// recorded as the committed configuration.
    pub(crate) fn accept_loss(
        &self,
        is_member: bool,
        membership: Option<&QuorumConfig>,
    ) -> Result<()> {
        let salvaged = Salvaged::take(self, self.salvage()?)?;
        let steps = plan::accept_loss(salvaged, self.layout, is_member, membership);
        execute::run(self, steps).map(drop)
    }

    /// If another program has moved on, leaves the directory as if only that program had used it.
    pub(super) fn discard_obsolete_state(&self) -> Result<()> {
        let survey = Survey::take(self, Purpose::Restore)?;
        self.carry_out(plan::before_replay(survey, Purpose::Restore)).map(drop)
    }

    /// Replays the logs, and repairs what a crash has left. A missing transaction is an error.
    pub(super) fn load_with(&self, watermark: &Watermark) -> Result<Recovered> {
        let replayed =
            recovery::replay(self.disk, self.layout, self.options, self.clock, watermark);
        let Plan { steps, result: mut recovered } =
            plan::repairs(replayed?, self.layout, self.options);
        if let Some(first_snapshot) = execute::run(self, steps)? {
            recovered.snapshot = Some(first_snapshot);
        }
        Ok(recovered)
    }

    /// Loads the data, unless the plan has found an obstacle.
    fn replay(&self, obstacle: Option<Obstacle>, watermark: &Watermark) -> Checked<Recovered> {
        obstacle.map_or(Ok(()), Err)?;
        self.load_with(watermark).map_err(|error| match self.is_damage(&error) {
            true => Obstacle::Damage(error),
            false => Obstacle::Refusal(error),
        })
    }

    /// Does everything that precedes the replay.
    fn begin(&self, purpose: Purpose) -> Result<Verdict> {
        self.prepare()?;
        loop {
            let survey = Survey::take(self, purpose)?;
            if let Some(verdict) = self.carry_out(plan::before_replay(survey, purpose))? {
                return Ok(verdict);
            }
        }
    }

    fn prepare(&self) -> Result<()> {
        self.layout.prepare(self.disk, self.options.create_dirs)
    }

    fn carry_out<T>(&self, plan: Plan<T>) -> Result<T> {
        execute::run(self, plan.steps)?;
        Ok(plan.result)
    }
}
