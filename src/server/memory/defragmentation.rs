//! Deleted znodes leave gaps in the heap that larger ones cannot use. While memory is short, the
//! commit thread moves znodes: the allocator fills the smallest gaps first, so the others merge.

use std::time::{Duration, Instant};

use super::heap;
use crate::base::memory_gauge::MemoryGauge;
use crate::base::sys;
use crate::tree::Db;

const MAX_STEP_BYTES: usize = 8 << 20;
/// The time between two passes, as a multiple of the work of one.
const SPACING: u32 = 20;

#[derive(Default)]
pub(in crate::server) struct Defragmentation {
    position: usize,
    /// The tree's zxid at the last step. Only writes need the memory.
    zxid: i64,
    work: Duration,
    next_pass: Option<Instant>,
}

impl Defragmentation {
    /// Call with each batch.
    pub fn step(&mut self, db: &Db, memory: &MemoryGauge) {
        if self.position == 0 && !memory.is_short() || heap::is_trimming() {
            return;
        }
        let started = Instant::now();
        let zxid = db.read().tree.last_zxid();
        if zxid == self.zxid || self.next_pass.is_some_and(|at| started < at) {
            return;
        }
        self.zxid = zxid;
        let bytes = (memory.limit().margin().min(memory.free()) / 2).clamp(1, MAX_STEP_BYTES);
        let next = db.write().tree.reallocate(self.position, bytes);
        // The gaps that were filled may have been returned before, so a step can add to the use.
        if heap::may_trim_at_once(memory.limit(), memory.free()) {
            sys::give_back_memory();
        }
        self.work += started.elapsed();
        self.position = next.unwrap_or(0);
        if next.is_none() {
            self.next_pass = Some(started + std::mem::take(&mut self.work) * SPACING);
        }
    }
}
