//! What the unit tests of storage share.

use super::MemberState;
use super::data_dir::DataDir;
use super::epoch::Epochs;
use super::startup::Start;
use super::{Disk, Layout, LogCommand, LogEvent, LogWorker, Recovered, RecoveryOptions, Result};

impl DataDir<'_> {
    pub(super) fn open_standalone(&self) -> Result<Recovered> {
        let start = Start { is_member: false, force_sync: true, takes_session_key: false };
        Ok(self.open(start)?.recovered)
    }

    pub(super) fn open_member(&self, force_sync: bool) -> Result<(Recovered, Epochs, MemberState)> {
        let opened = self.open(Start { is_member: true, force_sync, takes_session_key: false })?;
        Ok((opened.recovered, opened.epochs, opened.state))
    }
}

pub fn load(disk: &dyn Disk, layout: &Layout, options: &RecoveryOptions) -> Result<Recovered> {
    DataDir { disk, layout, options, clock: &|| 0 }.load()
}

pub fn run_batch(
    worker: &mut LogWorker,
    commands: impl IntoIterator<Item = LogCommand>,
    events: &mut Vec<LogEvent>,
) -> Result<()> {
    commands.into_iter().try_for_each(|command| worker.submit(command, events))?;
    worker.end_batch(events)
}
