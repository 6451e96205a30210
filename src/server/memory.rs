//! Returns memory to the operating system after znodes are deleted. glibc would keep it
//! indefinitely, because small live allocations pin the top of the heap. Trimming blocks every
//! thread that allocates, so it runs in small steps, as soon as enough memory is free.

use std::thread;
use std::time::Duration;

use crate::base::sys;

/// The minimum number of bytes per trim, which takes a few milliseconds.
const TRIM_BYTES: u32 = 32 << 20;
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The polling interval while free memory is growing.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);

/// Starts the thread, which runs until the process exits.
pub fn start() -> std::io::Result<()> {
    let watch = || {
        let mut baseline = Baseline(sys::free_memory());
        let mut pause = IDLE_INTERVAL;
        loop {
            thread::sleep(pause);
            let free = sys::free_memory();
            pause = if baseline.has_grown(free, TRIM_BYTES / 2) {
                BUSY_INTERVAL
            } else {
                IDLE_INTERVAL
            };
            if baseline.has_grown(free, TRIM_BYTES) {
                sys::give_back_memory();
                baseline = Baseline(sys::free_memory());
            }
        }
    };
    thread::Builder::new().name("memory".into()).spawn(watch).map(drop)
}

/// The lowest amount of free heap since the last trim, modulo 4 GB. Trimmed memory still counts as
/// free.
struct Baseline(u32);

impl Baseline {
    fn has_grown(&mut self, free: u32, by: u32) -> bool {
        let more = free.wrapping_sub(self.0) as i32;
        if more < 0 {
            self.0 = free;
        }
        more > by as i32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reusing_trimmed_memory_lowers_the_baseline() {
        let mut baseline = Baseline(100);
        assert!(!baseline.has_grown(105, 10) && baseline.has_grown(111, 10));
        assert!(!baseline.has_grown(50, 10) && baseline.has_grown(61, 10));
        let mut baseline = Baseline(u32::MAX - 2);
        assert!(
            !baseline.has_grown(5, 10) && baseline.has_grown(9, 10),
            "the counter wraps at 4 GB"
        );
    }
}
