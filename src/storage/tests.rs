//! What the unit tests of storage share.

use super::data_dir::DataDir;
use super::{Disk, Layout, LogCommand, LogEvent, LogWorker, Recovered, RecoveryOptions, Result};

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
