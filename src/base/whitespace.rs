//! Whitespace as Java defines it, for text that a Java server or shell also reads.
//!
//! Rust's definition is Unicode's. It includes the ideographic and the no-break space, and U+0085
//! and U+00A0, in which many UTF-8 characters end when a properties file is read as Latin-1.

/// Java's `\s`.
pub(crate) fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t'..='\r')
}

pub(crate) trait JavaTrim {
    /// Java's `String.trim`: removes spaces and ASCII control characters from both ends.
    fn java_trim(&self) -> &str;
}

impl JavaTrim for str {
    fn java_trim(&self) -> &str {
        self.trim_matches(|c| c <= ' ')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ascii_is_whitespace() {
        assert!(" \t\n\x0b\x0c\r".chars().all(is_space));
        assert!(!"\x1f\u{85}\u{a0}\u{3000}".contains(is_space));
        assert_eq!("\0\x1f \u{3000}a\u{a0}\t".java_trim(), "\u{3000}a\u{a0}");
    }
}
