//! The warnings of a command. Each is printed at once, and repeated in the JSON report.

use std::cell::RefCell;
use std::fmt::Display;

use crate::admin::Json;
use crate::tools::remote::{Report, progress};

thread_local! {
    static WARNINGS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

pub(in crate::tools) fn warn(message: impl Display) {
    progress(format_args!("Warning: {message}"));
    WARNINGS.with_borrow_mut(|warnings| warnings.push(message.to_string()));
}

pub(in crate::tools) fn take() -> Json {
    Json::list(WARNINGS.take())
}

/// Adds the warnings of this thread to the JSON of a report.
pub(super) fn attach(mut report: Report) -> Report {
    if let Json::Object(fields) = &mut report.json {
        fields.push(("warnings".into(), take()));
    }
    report
}
