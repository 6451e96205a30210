//! Says what the record covers and what it lacks, as text and as JSON. Pure.

use super::coverage::{Coverage, Gap, Period, Span};
use crate::admin::Json;
use crate::storage::offline::point_in_time::Stamp;
use crate::tools::console::time;

pub(super) fn text(coverage: &Coverage, period: Period) -> String {
    let range = |span: Span| format!("from {} to {}", describe(span.first), describe(span.last));
    let missing = coverage.missing(period);
    let committed = coverage.committed();
    let mut lines = Vec::new();
    for gap in &missing {
        let place = match (gap.after.map(describe), gap.before.map(describe)) {
            (Some(after), Some(before)) => format!("between {after} and {before}"),
            (Some(after), None) => format!("after {after}"),
            (None, Some(before)) => format!("before {before}"),
            (None, None) => "for the whole period".to_owned(),
        };
        lines.push(format!("Incomplete: the record is missing {place}"));
    }
    if missing.is_empty() && period.since.is_none() && !coverage.has_origin {
        lines.push("The source does not reach back to the first transaction".to_owned());
    }
    let verb = if missing.is_empty() { "is complete" } else { "covers the time" };
    for span in &committed {
        if period.overlaps(span.first.time, span.last.time) || Some(span) == committed.last() {
            lines.push(format!("The record {verb} {}", range(*span)));
        }
    }
    for span in coverage.unconfirmed(period) {
        lines.push(format!(
            "Unconfirmed: the files do not show whether the transactions {} were committed. If \
             their server is running, add --server to confirm the latest ones",
            range(span)
        ));
    }
    if lines.is_empty() {
        return "The record is empty: the source has no logged transaction".to_owned();
    }
    lines.join("\n")
}

pub(super) fn json(coverage: &Coverage, period: Period) -> Vec<(&'static str, Json)> {
    let span = |it: Span| Json::object([("from", point(it.first)), ("until", point(it.last))]);
    let gap = |Gap { after, before }| {
        let [after, before] = [after, before].map(|it| Json::optional(it.map(point)));
        Json::object([("after", after), ("before", before)])
    };
    let latest = coverage.committed().pop();
    vec![
        ("complete_from", Json::optional(latest.map(|it| time::format(it.first.time)))),
        ("complete_until", Json::optional(latest.map(|it| time::format(it.last.time)))),
        ("covered", Json::list(coverage.committed().into_iter().map(span))),
        ("unconfirmed", Json::list(coverage.unconfirmed(period).into_iter().map(span))),
        ("missing", Json::list(coverage.missing(period).into_iter().map(gap))),
    ]
}

fn point(Stamp { zxid, time }: Stamp) -> Json {
    Json::object([("time", time::format(time).into()), ("zxid", format!("{zxid:#x}").into())])
}

fn describe(stamp: Stamp) -> String {
    format!("{} (zxid {:#x})", time::format(stamp.time), stamp.zxid)
}
