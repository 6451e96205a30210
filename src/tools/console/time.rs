//! Times and durations on the command line and in reports. A time is in ms since 1970.

use std::fmt;

use regex_lite::{Captures, Regex};

use super::output::progress;
use crate::base::calendar::{civil_from_days, days_from_civil};
use crate::base::duration::{DAY, HOUR, MINUTE, SECOND, parse_duration};
use crate::base::sys;

const WEEKDAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
#[rustfmt::skip]
const MONTHS: [&str; 12] = [
    "january", "february", "march", "april", "may", "june", "july", "august", "september",
    "october", "november", "december",
];

// The patterns match lowercase text with single spaces.
const WEEKDAY: &str = r"(?:(?<weekday>(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*),? )?";
const DATES: [&str; 7] = [
    r"(?<year>\d{4})[-/](?<month>\d\d?)[-/](?<day>\d\d?)",
    r"(?<year>\d{4})(?<month>\d\d)(?<day>\d\d)",
    r"(?<month>[a-z]+) (?<day>\d\d?)(?:,? (?<year>\d{4}))?",
    r"(?<day>\d\d?)[ /-](?<month>[a-z]+)(?:[ /-](?<year>\d{4}))?",
    r"(?<day>\d\d?)\.(?<month>\d\d?)\.(?<year>\d{4})",
    r"(?<month>\d\d?)(?<slash>/)(?<day>\d\d?)/(?<year>\d\d|\d{4})",
    r"today|(?<yesterday>yesterday)|",
];
const CLOCKS: [&str; 2] = [
    r"(?:(?<date>.*?)(?:,? |t|_| at ))??(?<hour>\d\d?):(?<minute>\d\d)(?::(?<second>\d\d))?",
    r"(?<date>\d{8})t(?<hour>\d\d)(?<minute>\d\d)(?<second>\d\d)",
];
const AFTER_CLOCK: &str = concat!(
    r"(?:[.,](?<fraction>\d+))?(?: ?(?<half>[ap]m))? ?",
    r"(?:(?:utc|gmt)?(?<sign>[+-])(?<zone_hour>[01]\d)(?::?(?<zone_minute>[0-5]\d))?",
    r"(?: [a-z]{3,})?|(?<zone>[a-z][a-z/_]*))?(?: (?<year>\d{4}))?",
);

/// Why a text names no time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeError {
    Syntax,
    /// A local time that a change of the UTC offset skips or repeats.
    Ambiguous,
    NoTimeOfDay,
    OutOfRange,
    DayOrMonth,
    Weekday,
    Zone,
    MisnamedZone,
}

impl fmt::Display for TimeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Syntax => {
                "expected a time such as 2026-12-19T12:41:02Z, '2026-12-19 13:41', @1797684062 or \
                 '5m ago'"
            }
            Self::NoTimeOfDay => "a date alone is ambiguous. Add the time of day",
            Self::OutOfRange => "there is no such date or time of day",
            Self::DayOrMonth => "the day or the month may come first. Write the date as 2026-12-19",
            Self::Weekday => "that date is on another day of the week",
            Self::Zone => {
                "zone names are ambiguous, except for UTC and the one that this host had at that \
                 time. Use a UTC offset such as +01:00"
            }
            Self::MisnamedZone => {
                "TZ gives that name to a local time that is not UTC. Use a UTC offset such as \
                 +00:00, or omit the name for local time"
            }
            Self::Ambiguous => {
                "daylight saving time skips or repeats this local time. Add a UTC offset"
            }
        })
    }
}

/// A parsed time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Time {
    pub ms: i64,
    /// It depends on when the command runs.
    pub is_relative: bool,
    /// It depends on the command's time zone.
    is_local: bool,
}

/// The offset from UTC and the abbreviation that a time zone has at a time.
type Zone = fn(i64) -> (i64, String);

/// The [`Zone`] of `date`, which the server's log has too.
fn local_zone(time: i64) -> (i64, String) {
    let local = sys::local_time(time.div_euclid(SECOND));
    local.map_or_else(Default::default, |local| (local.offset * SECOND, local.zone))
}

/// Reads the value of an option.
pub fn read(text: &str) -> Result<Time, TimeError> {
    parse(text, sys::wall_clock_ms(), local_zone).inspect(|time| name_zone(text, time))
}

/// Reads one end of a period, for which a date alone stands for `time_of_day` on that date.
pub fn read_bound(text: &str, time_of_day: &str) -> Result<Time, TimeError> {
    parse_bound(text, time_of_day, sys::wall_clock_ms(), local_zone)
        .inspect(|time| name_zone(text, time))
}

/// The text may have been copied from a host or a process with another zone.
fn name_zone(text: &str, time: &Time) {
    if let Some(local) = sys::local_time(time.ms.div_euclid(SECOND)).filter(|_| time.is_local) {
        let (zone, utc) = (local.describe_zone(), format(time.ms));
        progress(format_args!("Reading '{text}' in the time zone {zone}: {utc}"));
    }
}

fn parse_bound(text: &str, time_of_day: &str, now: i64, local: Zone) -> Result<Time, TimeError> {
    match parse(text, now, local) {
        Err(TimeError::NoTimeOfDay) => parse(&format!("{text} {time_of_day}"), now, local),
        time => time,
    }
}

/// Parses a time in any form that the product or common tools print. Without a zone it is local.
fn parse(text: &str, now: i64, local: Zone) -> Result<Time, TimeError> {
    // Java 20 and later put a narrow no-break space before AM and PM.
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if let Some(ago) = text.strip_suffix("ago") {
        let ago = parse_duration(ago).filter(|ago| *ago <= now).ok_or(TimeError::Syntax)?;
        return Ok(Time { ms: now - ago, is_relative: true, is_local: false });
    }
    let text = text.trim_matches(['[', ']', '(', ')', '"']).to_lowercase();
    let unix = r"(?<seconds>@\d{1,11}|1\d{9})(?:\.(?<fraction>\d+))?|@?(?<ms>\d{13})(?: ?ms)?";
    let clock = |clock| Fields::of(&format!("{clock}{AFTER_CLOCK}"), &text);
    if let Some(unix) = Fields::of(unix, &text) {
        let ms = unix.number("seconds") * SECOND + unix.fraction() + unix.number("ms");
        Ok(Time { ms, is_relative: false, is_local: false })
    } else if let Some(clock) = CLOCKS.into_iter().find_map(clock) {
        from_calendar(&clock, now, local)
    } else if !text.is_empty() && date_fields(&text).is_some() {
        Err(TimeError::NoTimeOfDay)
    } else {
        Err(TimeError::Syntax)
    }
}

fn from_calendar(clock: &Fields<'_>, now: i64, local: Zone) -> Result<Time, TimeError> {
    let offset = clock.number("zone_hour") * HOUR + clock.number("zone_minute") * MINUTE;
    let offset = match (clock.text("sign"), clock.text("zone")) {
        // With TZ=GMT+8, `date` prints local time as GMT.
        ("", name @ ("utc" | "gmt")) if has_offset_from(name, &local(now).1) => {
            return Err(TimeError::MisnamedZone);
        }
        ("+", _) | ("", "z" | "utc" | "gmt") => Some(offset),
        ("-", _) => Some(-offset),
        _ => None,
    };
    let hour = match (clock.text("half"), clock.number("hour")) {
        ("", hour @ 0..=23) => hour,
        ("am", hour @ 1..=12) => hour % 12,
        ("pm", hour @ 1..=12) => hour % 12 + 12,
        _ => return Err(TimeError::OutOfRange),
    };
    let (minute, second) = (clock.number("minute"), clock.number("second"));
    if minute.max(second) > 59 || clock.has("fraction") && !clock.has("second") {
        return Err(TimeError::OutOfRange);
    }
    let day = day_of(clock, (now + offset.unwrap_or_else(|| local(now).0)).div_euclid(DAY))?;
    let wall = day * DAY + hour * HOUR + minute * MINUTE + second * SECOND + clock.fraction();
    let ms = match offset {
        Some(offset) => wall - offset,
        None => from_local(wall, clock.text("zone"), local)?,
    };
    Ok(Time { ms, is_relative: false, is_local: offset.is_none() })
}

/// Whether a zone's abbreviation is `name` with an offset, such as GMT-08:00.
fn has_offset_from(name: &str, abbreviation: &str) -> bool {
    abbreviation.split_once(['+', '-']).is_some_and(|(base, _)| base.eq_ignore_ascii_case(name))
}

fn date_fields(text: &str) -> Option<Fields<'_>> {
    DATES.iter().find_map(|date| Fields::of(&format!("{WEEKDAY}(?:{date})"), text))
}

/// The date around a time of day, in days since 1970.
fn day_of(clock: &Fields<'_>, today: i64) -> Result<i64, TimeError> {
    let date = date_fields(clock.text("date")).ok_or(TimeError::Syntax)?;
    if clock.has("year") && (date.has("year") || !date.has("day")) {
        return Err(TimeError::Syntax);
    }
    if !date.has("day") {
        return Ok(today - i64::from(date.has("yesterday")));
    }
    let named = || Some(index_of(date.text("month"), &MONTHS)? + 1);
    let month = date.text("month").parse().ok().or_else(named).ok_or(TimeError::Syntax)?;
    let (day, (this_year, ..)) = (date.number("day"), civil_from_days(today));
    // zkTxnLogToolkit.sh prints the month first, a short year, and AM or PM.
    let has_short_year = date.text("year").len() == 2;
    if date.has("slash") && !(has_short_year && clock.has("half")) && (day <= 12 || has_short_year)
    {
        return Err(TimeError::DayOrMonth);
    }
    let year = match date.number("year") + clock.number("year") {
        year if has_short_year => 2000 + year,
        year if date.has("year") || clock.has("year") => year,
        // As in syslog: the last such day.
        _ => this_year - i64::from(days_from_civil(this_year, month, day) > today),
    };
    let days = days_from_civil(year, month, day);
    if civil_from_days(days) != (year, month, day) {
        return Err(TimeError::OutOfRange);
    }
    // 1970 began on a Thursday.
    let has_weekday = index_of(date.text("weekday"), &WEEKDAYS) == Some((days + 3).rem_euclid(7));
    if has_weekday || !date.has("weekday") { Ok(days) } else { Err(TimeError::Weekday) }
}

/// The position of a name, which may be shortened to three letters.
fn index_of(name: &str, names: &[&str]) -> Option<i64> {
    names.iter().position(|it| name.len() >= 3 && it.starts_with(name)).map(|index| index as i64)
}

/// The only time at which the local clock shows `wall`, and the zone `name` if there is one.
fn from_local(wall: i64, name: &str, local: Zone) -> Result<i64, TimeError> {
    let mut times = [wall - DAY, wall + DAY].map(|near| wall - local(near).0).to_vec();
    times.dedup();
    times.retain(|time| {
        let (offset, abbreviation) = local(*time);
        time + offset == wall && (name.is_empty() || abbreviation.eq_ignore_ascii_case(name))
    });
    match times[..] {
        [time] => Ok(time),
        [] if !name.is_empty() => Err(TimeError::Zone),
        _ => Err(TimeError::Ambiguous),
    }
}

/// The named groups of a pattern that matches a whole text. An absent one is empty, or 0.
struct Fields<'a>(Captures<'a>);

impl<'a> Fields<'a> {
    fn of(pattern: &str, text: &'a str) -> Option<Self> {
        Regex::new(&format!("^(?:{pattern})$")).ok()?.captures(text).map(Self)
    }

    fn text(&self, name: &str) -> &'a str {
        self.0.name(name).map_or("", |group| group.as_str())
    }

    fn has(&self, name: &str) -> bool {
        !self.text(name).is_empty()
    }

    fn number(&self, name: &str) -> i64 {
        self.text(name).trim_start_matches('@').parse().unwrap_or(0)
    }

    /// The fraction of a second, in ms.
    fn fraction(&self) -> i64 {
        format!("{:0<3.3}", self.text("fraction")).parse().unwrap_or(0)
    }
}

/// Formats a time in RFC 3339, in UTC.
pub fn format(time: i64) -> String {
    let ((year, month, day), ms) = (civil_from_days(time.div_euclid(DAY)), time.rem_euclid(DAY));
    let (hour, minute, second) = (ms / HOUR, ms % HOUR / MINUTE, ms % MINUTE / SECOND);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{:03}Z", ms % SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-12-19T12:41:02Z.
    const NOW: i64 = 1_797_684_062_000;

    /// Central European Time in 2026.
    fn berlin(time: i64) -> (i64, String) {
        let is_summer = (1_774_746_000_000..1_792_890_000_000).contains(&time);
        if is_summer { (2 * HOUR, "CEST".into()) } else { (HOUR, "CET".into()) }
    }

    fn parsed(text: &str) -> Result<String, TimeError> {
        parse(text, NOW, berlin).map(|time| format(time.ms))
    }

    #[test]
    fn accepts_the_usual_spellings() {
        for (text, expected) in [
            ("2026-12-19T12:41:02Z", "2026-12-19T12:41:02.000Z"),
            ("2026-12-19t12:41:02.5z", "2026-12-19T12:41:02.500Z"),
            ("2026-12-19T12:41:02.123999999+05:30", "2026-12-19T07:11:02.123Z"),
            ("2026-12-31 23:30 -0100", "2027-01-01T00:30:00.000Z"),
            ("2024-02-29 00:00:00 UTC", "2024-02-29T00:00:00.000Z"),
            ("2026-12-19 13:41:02,250", "2026-12-19T12:41:02.250Z"),
            ("2026-07-01 12:00", "2026-07-01T10:00:00.000Z"),
            ("2026-10-25 03:00", "2026-10-25T02:00:00.000Z"),
            ("0:30", "2026-12-18T23:30:00.000Z"),
            ("@1797684062.25", "2026-12-19T12:41:02.250Z"),
            ("Sun Oct 25 02:30:00 CEST 2026", "2026-10-25T00:30:00.000Z"),
            ("Sun Oct 25 02:30:00 CET 2026", "2026-10-25T01:30:00.000Z"),
            ("1/2/26, 12:05:00 AM UTC", "2026-01-02T00:05:00.000Z"),
            ("Oct  5 10:00:00", "2026-10-05T08:00:00.000Z"),
            ("Dec 31 10:00:00", "2025-12-31T09:00:00.000Z"),
            ("yesterday 1:00pm", "2026-12-18T12:00:00.000Z"),
            ("1h 30min ago", "2026-12-19T11:11:02.000Z"),
            ("90s ago", "2026-12-19T12:39:32.000Z"),
            ("2 days ago", "2026-12-17T12:41:02.000Z"),
        ] {
            assert_eq!(parsed(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn accepts_what_tools_print() {
        for text in [
            "Sat Dec 19 13:41:02 CET 2026",
            "Sat Dec 19 09:41:02 -03 2026",
            "Sat Dec 19 18:11:02 GMT+05:30 2026",
            "Sat Dec 19 01:41:02 PM CET 2026",
            "Sat Dec 19 13:41:02 2026",
            "Sat 19 Dec 13:41:02 CET 2026",
            "Sat 19 Dec 2026 12:41:02 PM UTC",
            "Sat, 19 Dec 2026 12:41:02 GMT",
            "Sat 2026-12-19 13:41:02 CET",
            "12/19/26, 1:41:02 PM CET",
            "12/19/26 1:41:02\u{202f}PM CET",
            "12/19/2026, 1:41:02 PM",
            "Dec 19, 2026, 1:41:02 PM",
            "Saturday, December 19, 2026 at 1:41:02 PM",
            "[2026-12-19 13:41:02,000]",
            "2026-12-19 13:41:02 +0100 CET",
            "2026/12/19 13:41:02",
            "19.12.2026 13:41:02",
            "20261219T134102",
            "20261219T124102Z",
            "today 13:41:02",
            "1797684062",
            "1797684062000",
            "@1797684062000",
        ] {
            assert_eq!(parsed(text), Ok(format(NOW)), "{text}");
        }
    }

    #[test]
    fn rejects_what_names_no_single_time() {
        let rejects = |error, texts: &[&str]| {
            texts.iter().for_each(|text| assert_eq!(parsed(text), Err(error), "{text}"));
        };
        rejects(
            TimeError::Syntax,
            &[
                "",
                "noon",
                "202612191241",
                "-5m ago",
                "1M ago",
                "1h30 ago",
                "99999999999999999 days ago",
                "Ju 1 10:00",
                "10:00 0100",
                "2026-12-19 10:00 0100",
                "10:00 +01 pm",
            ],
        );
        rejects(TimeError::NoTimeOfDay, &["2026-12-19", "yesterday"]);
        rejects(
            TimeError::OutOfRange,
            &[
                "2026-02-29 10:00",
                "2026-13-01 10:00",
                "2026-12-19 24:00",
                "10:60",
                "10:30.5",
                "13:00 PM",
            ],
        );
        rejects(TimeError::DayOrMonth, &["01/02/2026 10:00", "1/2/26 10:00"]);
        rejects(TimeError::Weekday, &["Fri 2026-12-19 10:00"]);
        rejects(
            TimeError::Zone,
            &["2026-12-19 10:00 IST", "2026-12-19 10:00 CEST", "10:00 Asia/Tokyo"],
        );
        rejects(TimeError::Ambiguous, &["2026-03-29 02:30", "2026-10-25 02:30"]);
    }

    #[test]
    fn a_name_that_tz_has_redefined_is_ambiguous() {
        let west = |_| (-8 * HOUR, "GMT-08:00".to_owned());
        let parsed = |text| parse(text, NOW, west).map(|time| (time.ms, time.is_local));
        assert_eq!(parsed("Sat Dec 19 04:41:02 GMT 2026"), Err(TimeError::MisnamedZone));
        assert_eq!(parsed("Sat Dec 19 04:41:02 GMT-08:00 2026"), Ok((NOW, false)));
        assert_eq!(parsed("12:41:02 UTC"), Ok((NOW, false)));
        assert_eq!(parsed("04:41:02"), Ok((NOW, true)));
    }

    #[test]
    fn a_date_can_bound_a_period() {
        for (text, time_of_day, expected) in [
            ("today", "00:00", "2026-12-18T23:00:00.000Z"),
            ("yesterday", "23:59:59.999", "2026-12-18T22:59:59.999Z"),
            ("2026-07-01", "00:00", "2026-06-30T22:00:00.000Z"),
            ("today 13:00", "00:00", "2026-12-19T12:00:00.000Z"),
        ] {
            let bound = parse_bound(text, time_of_day, NOW, berlin).map(|time| format(time.ms));
            assert_eq!(bound.as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn every_day_converts_back() {
        for days in -800..60_000 {
            let (year, month, day) = civil_from_days(days);
            assert!((1..=31).contains(&day));
            assert_eq!(days_from_civil(year, month, day), days);
        }
    }
}
