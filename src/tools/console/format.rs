//! Formats rates and sizes as the web page does.

/// One decimal below 10, unless it is 0.
pub fn number(value: f64) -> String {
    match value < 10.0 {
        true => format!("{value:.1}").trim_end_matches(".0").to_owned(),
        false => format!("{value:.0}"),
    }
}

pub fn bytes(mut value: f64) -> String {
    for unit in ["B", "kB", "MB", "GB"] {
        if value < 999.5 {
            return format!("{} {unit}", number(value));
        }
        value /= 1_000.0;
    }
    format!("{} TB", number(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_at_most_three_digits() {
        let sizes = [0.0, 0.3, 999.0, 999.7, 1_540.0, 9_990.0, 25e6, 3e12].map(bytes);
        assert_eq!(sizes, ["0 B", "0.3 B", "999 B", "1 kB", "1.5 kB", "10 kB", "25 MB", "3 TB"]);
    }
}
