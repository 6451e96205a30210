//! The results of a benchmark, as a table or as one line of JSON. Pure.

use std::fmt::Write;

use super::histogram::Histogram;
use crate::admin::{Json, Value};

/// Percentiles that are shown.
const SHARES: [(&str, f64); 3] = [("p50", 0.5), ("p99", 0.99), ("p999", 0.999)];

/// Named figures in insertion order, followed by latencies.
#[derive(Debug, Default)]
pub struct Report {
    figures: Vec<(String, f64)>,
    latencies: Vec<(&'static str, Histogram)>,
}

impl Report {
    pub fn figure(&mut self, name: impl Into<String>, value: f64) {
        self.figures.push((name.into(), value));
    }

    /// Adds a row of latencies unless it is empty.
    pub fn latency(&mut self, name: &'static str, histogram: Histogram) {
        if histogram.count() > 0 {
            self.latencies.push((name, histogram));
        }
    }

    pub fn to_json(&self) -> String {
        let row = |h: &Histogram| {
            let columns = [("count", h.count() as f64)].into_iter().chain(columns(h));
            Json::object(columns.map(|(label, value)| (label, number(value))))
        };
        let latencies = Json::object(self.latencies.iter().map(|(name, h)| (name, row(h))));
        let figures = self.figures.iter().map(|(name, value)| (&name[..], number(round(*value))));
        Json::object(figures.chain([("latency_us", latencies)])).to_line()
    }

    pub fn to_text(&self) -> String {
        let mut out = String::new();
        for (name, value) in &self.figures {
            let _ = writeln!(out, "{name:<24} {:>14}", round(*value));
        }
        if let Some((_, first)) = self.latencies.first() {
            let _ = write!(out, "{:<10} {:>12}", "latency µs", "count");
            for (label, _) in columns(first) {
                let _ = write!(out, " {label:>10}");
            }
            out.push('\n');
        }
        for (name, h) in &self.latencies {
            let _ = write!(out, "{name:<10} {:>12}", h.count());
            for (_, us) in columns(h) {
                let _ = write!(out, " {us:>10}");
            }
            out.push('\n');
        }
        out
    }
}

fn columns(h: &Histogram) -> Vec<(&'static str, f64)> {
    let us = |ns: u64| round(ns as f64 / 1000.0);
    let mut columns: Vec<_> = SHARES.iter().map(|&(l, s)| (l, us(h.percentile(s)))).collect();
    columns.extend([("max", us(h.max())), ("mean", us(h.mean()))]);
    columns
}

/// A count has no decimal point.
fn number(value: f64) -> Json {
    if value.fract() == 0.0 { Value::Whole(value as i64) } else { Value::Real(value) }.into()
}

/// Rounds to three decimal places.
fn round(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_formatted_as_json_and_as_text() {
        let mut report = Report::default();
        report.figure("ops_per_s", 99_000.123_45);
        let mut h = Histogram::default();
        h.record(1500);
        report.latency("read", h);
        report.latency("set", Histogram::default());
        assert_eq!(
            report.to_json(),
            "{\"ops_per_s\":99000.123,\"latency_us\":{\"read\":{\"count\":1,\"p50\":1.5,\
             \"p99\":1.5,\"p999\":1.5,\"max\":1.5,\"mean\":1.5}}}"
        );
        let text = report.to_text();
        assert_eq!(text.lines().count(), 3, "{text}");
        assert!(text.starts_with("ops_per_s                     99000.123\n"), "{text}");
    }
}
