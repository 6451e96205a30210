//! Durations on the command line.

use std::time::Duration;

pub(crate) const SECOND: i64 = 1_000;
pub(crate) const MINUTE: i64 = 60 * SECOND;
pub(crate) const HOUR: i64 = 60 * MINUTE;
pub(crate) const DAY: i64 = 24 * HOUR;

/// Parses a number of seconds, which may have a fraction, or a duration with units.
pub(crate) fn parse_seconds(text: &str) -> Option<Duration> {
    match text.strip_suffix('s').unwrap_or(text).parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => parse_duration(text).map(|ms| Duration::from_millis(ms.unsigned_abs())),
    }
}

/// Parses a duration such as `90s`, `7 days` or `1h 30min` into milliseconds.
pub(crate) fn parse_duration(text: &str) -> Option<i64> {
    let (mut rest, mut total) = (text, 0_i64);
    loop {
        let (count, tail) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
        let unit;
        (unit, rest) = tail.split_at(tail.find(|c: char| c.is_ascii_digit()).unwrap_or(tail.len()));
        total = total.checked_add(count.parse::<i64>().ok()?.checked_mul(parse_unit(unit)?)?)?;
        if rest.is_empty() {
            return Some(total);
        }
    }
}

fn parse_unit(text: &str) -> Option<i64> {
    Some(match text.trim() {
        "s" | "sec" | "secs" | "second" | "seconds" => SECOND,
        "m" | "min" | "mins" | "minute" | "minutes" => MINUTE,
        "h" | "hour" | "hours" => HOUR,
        "d" | "day" | "days" => DAY,
        "w" | "week" | "weeks" => 7 * DAY,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_are_the_default_unit() {
        for (text, ms) in [("5", 5_000), ("0.5s", 500), ("5m", 300_000), ("1m 30s", 90_000)] {
            assert_eq!(parse_seconds(text), Some(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", "-1", "nan", "inf", "5ms", "m"] {
            assert_eq!(parse_seconds(text), None, "{text}");
        }
    }
}
