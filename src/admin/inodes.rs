//! Detects a file system that is running out of inodes, for the health checks and for `check`.
//! The server creates a file for each log, snapshot and epoch, and exits if it cannot, however many
//! bytes are free.

use std::fmt;
use std::path::{Path, PathBuf};

use crate::base::sys;

/// The server needs few inodes. This leaves time to react to another program that leaks files.
const MIN_FREE: u64 = 10_000;

/// A directory whose file system has few free inodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LowInodes {
    dir: PathBuf,
    pub free: u64,
}

impl LowInodes {
    pub fn of(dir: &Path) -> Option<Self> {
        let (free, total) = sys::inodes(dir).ok()?;
        is_low(free, total).then(|| Self { dir: dir.into(), free })
    }
}

/// A small volume has fewer than [`MIN_FREE`] even when it is empty, and some report no inodes.
fn is_low(free: u64, total: u64) -> bool {
    free < MIN_FREE.min(total.div_ceil(10))
}

impl fmt::Display for LowInodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Low on inodes: {} free in {}. The server will exit if it cannot create a file. \
             Delete unneeded files on that file system ('du --inodes' finds them)",
            self.free,
            self.dir.display()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_threshold_suits_small_and_large_file_systems() {
        for (free, total, expected) in [
            (0, 0, false),
            (0, 5, true),
            (900, 1_000, false),
            (99, 1_000, true),
            (10_000, 1 << 30, false),
            (9_999, 1 << 30, true),
        ] {
            assert_eq!(is_low(free, total), expected, "{free} of {total}");
        }
    }
}
