//! Collects the warnings that the replica of a test logs.

use std::cell::RefCell;
use std::sync::Once;

thread_local! {
    static WARNINGS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// Keeps each thread's messages apart, since all unit tests share it.
struct Collector;

impl log::Log for Collector {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        WARNINGS.with_borrow_mut(|warnings| warnings.push(record.args().to_string()));
    }

    fn flush(&self) {}
}

/// Call before the events whose warnings [`take`] is to return.
pub(super) fn collect() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        log::set_logger(&Collector).expect("no other unit test sets a logger");
        log::set_max_level(log::LevelFilter::Warn);
    });
    take();
}

pub(super) fn take() -> Vec<String> {
    WARNINGS.take()
}
