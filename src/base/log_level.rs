//! The log level that an operator has set at run time. It replaces the configured one.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};

use log::{Level, LevelFilter};

/// A [`Level`] as its number, or 0.
static OVERRIDE: AtomicUsize = AtomicUsize::new(0);

pub fn get() -> Option<Level> {
    let number = OVERRIDE.load(Relaxed);
    Level::iter().find(|level| *level as usize == number)
}

/// `None` restores the configured level.
pub fn set(level: Option<Level>) {
    static CONFIGURED: Mutex<Option<LevelFilter>> = Mutex::new(None);
    let mut guard = CONFIGURED.lock().unwrap_or_else(PoisonError::into_inner);
    let configured = *guard.get_or_insert_with(log::max_level);
    OVERRIDE.store(level.map_or(0, |level| level as usize), Relaxed);
    // Audit records must still reach the logger.
    log::set_max_level(level.map_or(configured, |level| configured.max(level.to_level_filter())));
}
