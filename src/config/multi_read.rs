//! The limits on one multiRead request, which Apache added in 3.9.7. They are not rows of the table
//! because a row adds a field to the public `Config`. Pure.

use super::error::Note;
use super::rule::{Place, Rule, Whole};
use super::table::Config;

/// The settings and their descriptions in the reference.
pub(super) const SETTINGS: [(&str, &str); 2] = [
    ("multiRead.maxOps", "Maximum number of operations in one multiRead request"),
    (
        "multiRead.maxResponseBytes",
        "Maximum total size, in bytes, of the data and child names that one multiRead returns",
    ),
];

/// A multiRead that exceeds one of these fails with BadArguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MultiReadLimits {
    pub(crate) max_ops: usize,
    pub(crate) max_response_bytes: usize,
}

impl MultiReadLimits {
    pub(crate) const NONE: Self = Self { max_ops: usize::MAX, max_response_bytes: usize::MAX };
}

impl Config {
    pub(crate) fn multi_read_limits(&self) -> MultiReadLimits {
        let [max_ops, max_response_bytes] = SETTINGS.map(|(name, _)| {
            let limit = self.property(&format!("zookeeper.{name}")).and_then(number);
            let limit = limit.and_then(|limit| usize::try_from(limit).ok());
            limit.filter(|limit| *limit > 0).unwrap_or(usize::MAX)
        });
        MultiReadLimits { max_ops, max_response_bytes }
    }
}

/// A warning for each limit that is not a number.
pub(super) fn warnings(config: &Config) -> Vec<Note> {
    let warning = |(name, _): (&str, &str)| {
        let value = config.property(&format!("zookeeper.{name}"))?;
        number(value).is_none().then(|| {
            let place = config.place_of(name);
            Note::warning(format!("Invalid limit {name}={value} at {place}. Set an integer"))
        })
    };
    SETTINGS.into_iter().filter_map(warning).collect()
}

fn number(text: &str) -> Option<i64> {
    Whole(i64::MIN..=i64::MAX).read(text.trim(), Place::Property)
}
