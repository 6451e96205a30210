//! Waits for two independent writes at once, so that their fsyncs overlap.

use super::disk;

#[derive(Clone, Default)]
pub(crate) enum Overlap {
    /// One after the other, which keeps any [`disk::Disk`] deterministic.
    #[default]
    None,
    Threads,
    #[cfg(feature = "internals")]
    Simulated(super::mem_disk::MemDisk),
}

impl Overlap {
    /// Runs both tasks. A crash can interrupt them in any order.
    pub fn run<T, E: Send>(
        &self,
        mut first: impl FnMut() -> Result<T, E>,
        mut second: impl FnMut() -> Result<(), E> + Send,
    ) -> Result<T, E> {
        let (mut value, mut other) = (None, None);
        let mut first = || value = Some(first());
        let mut second = || other = Some(second());
        match self {
            Self::None => {
                first();
                second();
            }
            Self::Threads => disk::run_both(first, second),
            #[cfg(feature = "internals")]
            Self::Simulated(disk) => disk.run_both([&mut first, &mut second]),
        }
        let (value, other) = value.zip(other).expect("both tasks have run");
        value.and_then(|value| other.map(|()| value))
    }
}
