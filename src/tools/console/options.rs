//! Parses the options that `top` and `du` share.

use crate::cli::program::{Arguments, UsageError};

const MAX_COUNT: usize = 1_000;

/// The value of an option such as `--limit`.
pub fn count(arguments: &Arguments, option: &str) -> Result<Option<usize>, UsageError> {
    let Some(text) = arguments.value(option) else { return Ok(None) };
    let count = text.parse().ok().filter(|count| (1..=MAX_COUNT).contains(count));
    let reason = format!("expected a number from 1 to {MAX_COUNT}");
    count.map(Some).ok_or_else(|| UsageError::invalid(&format!("--{option}"), &text, reason))
}

/// The value of `--sort`; by default the first key.
pub fn sort(arguments: &Arguments, keys: &[&'static str]) -> Result<&'static str, UsageError> {
    let Some(text) = arguments.value("sort") else { return Ok(keys[0]) };
    let invalid =
        || UsageError::invalid("--sort", &text, format!("expected {}", keys.join(" or ")));
    keys.iter().copied().find(|key| *key == text).ok_or_else(invalid)
}
