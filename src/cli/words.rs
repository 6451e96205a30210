//! Splits a typed line into words. Pure. Java: `ZooKeeperMain.MyCommandOptions`.

use crate::base::whitespace::is_space;

/// Splits a typed line at ASCII whitespace; quotes hold words together and go away. A quote that is
/// never closed is dropped.
pub fn split(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start_matches(is_space);
    while !rest.is_empty() {
        match first(rest) {
            Some((word, behind)) => {
                words.push(word.to_owned());
                rest = behind.trim_start_matches(is_space);
            }
            None => rest = &rest[1..],
        }
    }
    words
}

/// The first word of a line that begins with one, and what is behind it. `None`: a quote is open.
fn first(line: &str) -> Option<(&str, &str)> {
    match line.chars().next()? {
        quote @ ('"' | '\'') => line[1..].split_once(quote),
        _ => Some(line.split_at(line.find(is_space).unwrap_or(line.len()))),
    }
}

/// Where the word begins that would grow if more was typed.
pub fn last(line: &str) -> usize {
    let mut rest = line.trim_start_matches(is_space);
    while let Some((_, behind)) = first(rest).filter(|(word, _)| word.len() < rest.len()) {
        rest = behind.trim_start_matches(is_space);
    }
    line.len() - rest.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_split_as_java_does() {
        for (line, words) in [
            ("ls  /a ", &["ls", "/a"][..]),
            ("  set /a 'b c' \"d  e\"", &["set", "/a", "b c", "d  e"]),
            ("a\"b c", &["a\"b", "c"]),
            ("\"a\"b", &["a", "b"]),
            ("'a b", &["a", "b"]),
            ("x \"\"", &["x", ""]),
            ("   ", &[]),
            ("deleteall\x0b/team\u{3000}old", &["deleteall", "/team\u{3000}old"]),
            ("set /a \u{a0}1\u{a0}", &["set", "/a", "\u{a0}1\u{a0}"]),
        ] {
            assert_eq!(split(line), words, "{line}");
        }
    }
    #[test]
    fn the_last_word_may_grow() {
        for (line, last) in [
            ("", ""),
            ("ls", "ls"),
            ("ls ", ""),
            ("ls  /a", "/a"),
            ("ls '/a b", "'/a b"),
            ("ls '/a b'", ""),
        ] {
            assert_eq!(&line[super::last(line)..], last, "{line}");
        }
    }
}
