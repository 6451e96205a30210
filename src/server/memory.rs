//! Gives memory back to the system when nodes are gone. The C library would keep it for ever, since
//! something small always lies behind it. To give back all at once would hold up everybody who
//! needs memory meanwhile, so it happens in steps, as soon as there is enough for one.

use std::thread;
use std::time::Duration;

use crate::base::sys;

/// Bytes, at least. They take some ms.
const STEP: u32 = 32 << 20;
const CALM: Duration = Duration::from_secs(1);
/// While more and more is free.
const BUSY: Duration = Duration::from_millis(50);

/// Starts the thread, which ends with the process.
pub fn start() -> std::io::Result<()> {
    let watch = || {
        let mut kept = Kept(sys::free_memory());
        let mut pause = CALM;
        loop {
            thread::sleep(pause);
            let free = sys::free_memory();
            pause = if kept.has_grown(free, STEP / 2) { BUSY } else { CALM };
            if kept.has_grown(free, STEP) {
                sys::give_back_memory();
                kept = Kept(sys::free_memory());
            }
        }
    };
    thread::Builder::new().name("memory".into()).spawn(watch).map(drop)
}

/// How much was free when last all was given back, or less if some of it has been used since. What
/// is given back counts as free, too. Modulo 4 GB.
struct Kept(u32);

impl Kept {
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
    fn what_was_given_back_and_used_again_counts_anew() {
        let mut kept = Kept(100);
        assert!(!kept.has_grown(105, 10) && kept.has_grown(111, 10));
        assert!(!kept.has_grown(50, 10) && kept.has_grown(61, 10));
        let mut kept = Kept(u32::MAX - 2);
        assert!(!kept.has_grown(5, 10) && kept.has_grown(9, 10), "it goes on behind 4 GB");
    }
}
