//! The warnings of a command. Each is printed at once, and repeated in the JSON report.

use std::cell::RefCell;
use std::fmt::Display;

use super::output::{Report, progress};
use crate::admin::Json;

thread_local! {
    static WARNINGS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

pub fn warn(message: impl Display) {
    progress(format_args!("Warning: {message}"));
    WARNINGS.with_borrow_mut(|warnings| warnings.push(message.to_string()));
}

pub fn take() -> Json {
    Json::list(WARNINGS.take())
}

/// Adds the warnings of this thread to the JSON of a report.
pub fn attach(mut report: Report) -> Report {
    if let Json::Object(fields) = &mut report.json {
        fields.push(("warnings".into(), take()));
    }
    report
}
