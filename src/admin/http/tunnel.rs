//! The limit on tunnels. It is separate from that on HTTP connections: a tunnel is never idle, and
//! must not keep a health check out.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

static OPEN: AtomicUsize = AtomicUsize::new(0);

/// The right to keep one tunnel open.
pub struct TunnelSlot(());

impl TunnelSlot {
    pub const LIMIT: usize = 64;

    /// `None` at the limit.
    pub fn take() -> Option<Self> {
        let is_free = OPEN.fetch_add(1, Relaxed) < Self::LIMIT;
        let slot = Self(());
        is_free.then_some(slot)
    }
}

impl Drop for TunnelSlot {
    fn drop(&mut self) {
        OPEN.fetch_sub(1, Relaxed);
    }
}
