//! The time zone of the commands that replace a Java program. Java: `TimeZone.getDefault`.

use std::path::Path;

use super::print::err;
use crate::base::sys;
use crate::config::load;

const DATABASE: &str = "/usr/share/zoneinfo";

/// Applies `user.timezone`, or else Java's reading of `TZ`. Call it before any thread starts.
pub(crate) fn apply(arguments: &[String], flag_variables: &[&str]) {
    let defines = load::options(arguments, flag_variables).0.defines;
    let property = defines.iter().rfind(|(name, _)| name == "user.timezone").map(|(_, id)| id);
    let rule = property.filter(|id| !id.is_empty()).and_then(|id| {
        let rule = fixed_offset(id).or_else(|| named(id));
        if rule.is_none() {
            err!(
                "Ignoring unknown time zone: user.timezone={id}. Use an offset such as GMT+8, or \
                 the name of a file in {DATABASE}, which the package tzdata installs"
            );
        }
        rule
    });
    if let Some(rule) = rule.or_else(|| fixed_offset(&load::variable("TZ"))) {
        sys::set_variable("TZ", &rule);
    }
}

fn named(id: &str) -> Option<String> {
    if ["UTC", "GMT"].contains(&id) {
        return Some(format!("{id}0"));
    }
    let file = Path::new(DATABASE).join(id);
    (!id.starts_with('/') && file.is_file()).then(|| format!(":{}", file.display()))
}

/// The POSIX rule for `GMT+8`, `GMT+0530` or `GMT-03:00`. POSIX has the opposite sign.
fn fixed_offset(id: &str) -> Option<String> {
    let (sign, offset) = id.strip_prefix("GMT")?.split_at_checked(1)?;
    let opposite = match sign {
        "+" => '-',
        "-" => '+',
        _ => return None,
    };
    let (hours, minutes) = match offset.split_once(':') {
        Some(parts) => parts,
        None if offset.len() > 2 => offset.split_at_checked(offset.len() - 2)?,
        None => (offset, "00"),
    };
    let number = |digits: &str, limit: u8| {
        let is_plain = digits.bytes().all(|byte| byte.is_ascii_digit());
        digits.parse::<u8>().ok().filter(|number| is_plain && *number < limit)
    };
    let (hours, minutes) = (number(hours, 24)?, number(minutes, 60)?);
    Some(format!("<GMT{sign}{hours:02}{minutes:02}>{opposite}{hours}:{minutes:02}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_have_javas_sign() {
        for (id, rule) in [
            ("GMT+8", "<GMT+0800>-8:00"),
            ("GMT+0530", "<GMT+0530>-5:30"),
            ("GMT-03:00", "<GMT-0300>+3:00"),
        ] {
            assert_eq!(fixed_offset(id).as_deref(), Some(rule));
        }
        for id in ["GMT", "GMT0", "UTC+8", "GMT+24", "GMT++8", "GMT+0BST", "Etc/GMT+8"] {
            assert_eq!(fixed_offset(id), None, "{id}");
        }
    }
}
