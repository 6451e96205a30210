//! Hides secrets in the settings that the AdminServer shows.

use crate::base::whitespace::JavaTrim;
use crate::config::properties::{self, Entry};

const HIDDEN: &str = "********";
const BLANKS: [char; 3] = [' ', '\t', '\x0c'];
const SEPARATORS: [char; 5] = ['=', ':', ' ', '\t', '\x0c'];
const LINE_ENDS: [char; 2] = ['\r', '\n'];

fn is_secret(key: &str) -> bool {
    let key = key.java_trim().to_lowercase();
    let has = |parts: &[&str]| parts.iter().any(|part| key.contains(part));
    (has(&["password", "passwd", "passphrase", "superdigest"]) && !key.ends_with("path"))
        || ["secret", "storepass", "keypass"].iter().any(|end| key.ends_with(end))
}

/// The value of a setting, with secrets masked.
pub fn value(key: &str, value: &str) -> String {
    if is_secret(key) { HIDDEN.to_owned() } else { mask_lines(value) }
}

/// A configuration file, with secrets masked. It uses the configuration parser to find them, so
/// every syntax that sets a password is covered.
pub fn file(text: &str) -> String {
    let (entries, _) = properties::parse_lines(text);
    let (mut shown, mut done) = (String::new(), 0);
    for entry in entries.iter().filter(|entry| is_secret(&entry.key)) {
        shown += &mask_lines(&text[done..entry.span.start]);
        shown += &mask_entry(entry, &text[entry.span.clone()]);
        done = entry.span.end;
    }
    shown + &mask_lines(&text[done..])
}

/// Replaces the `lines` of an entry with one masked line, keeping the separator if the key has no
/// escapes.
fn mask_entry(entry: &Entry, lines: &str) -> String {
    let after_key = lines.trim_start_matches(BLANKS).strip_prefix(&entry.key);
    match after_key.filter(|rest| rest.starts_with(SEPARATORS)) {
        Some(rest) => mask_from(lines, lines.len() - skip_separator(rest).len()),
        None => format!("{}={}", entry.key, mask_from(lines, 0)),
    }
}

/// Hides what follows a secret key where it sets nothing: in a comment, or inside another value.
fn mask_lines(text: &str) -> String {
    let (mut shown, mut continues_secret) = (String::new(), false);
    for line in text.split_inclusive('\n') {
        let secret = if continues_secret { Some(0) } else { find_secret(line) };
        shown += &secret.map_or_else(|| line.to_owned(), |start| mask_from(line, start));
        continues_secret = secret.is_some() && line.trim_end_matches(LINE_ENDS).ends_with('\\');
    }
    shown
}

/// The offset of the value after the first word of a line that is a secret key.
fn find_secret(line: &str) -> Option<usize> {
    let mut rest = line;
    while let Some(end) = rest.find(SEPARATORS) {
        if is_secret(&rest[..end]) {
            return Some(line.len() - skip_separator(&rest[end..]).len());
        }
        rest = &rest[end + 1..];
    }
    None
}

fn skip_separator(text: &str) -> &str {
    let text = text.trim_start_matches(BLANKS);
    text.strip_prefix(['=', ':']).unwrap_or(text).trim_start_matches(BLANKS)
}

/// Replaces everything from `start` to the final line end.
fn mask_from(text: &str, start: usize) -> String {
    let end = text.trim_end_matches(LINE_ENDS).len().max(start);
    format!("{}{HIDDEN}{}", &text[..start], &text[end..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_syntax_that_sets_a_password_hides_it() {
        for (text, expected) in [
            ("a.password=hunter2\nb=1\n", "a.password=********\nb=1\n"),
            ("  a.Password : hunter2\r\nb=1", "  a.Password : ********\r\nb=1"),
            ("a.password hunter2\n", "a.password ********\n"),
            ("a.password\thun=ter:2", "a.password\t********"),
            ("a.password==hunter2", "a.password=********"),
            ("a.password=hun\\\n  ter\\\r\n 2\nb=1\n", "a.password=********\nb=1\n"),
            ("a.password\\\n  =hunter2\n", "a.password=********\n"),
            ("a.pass\\\n  word=hunter2\n", "a.password=********\n"),
            ("a.pass\\u0077ord=hunter2 password x\n", "a.password=********\n"),
            ("b=1\ra.password=hunter2\rc=2", "b=1\ra.password=********\rc=2"),
            ("a.password=1\na.password=2\n", "a.password=********\na.password=********\n"),
            ("x.superDigest super:AAAA=\n", "x.superDigest ********\n"),
            ("#a.password=hunter2\nb=1\n", "#a.password=********\nb=1\n"),
            ("! a.password hun\\\n!  ter2\nb=1\n", "! a.password ********\n********\nb=1\n"),
            ("b=1\\\na.password=hunter2\n", "b=1\\\na.password=********\n"),
        ] {
            assert_eq!(file(text), expected);
        }
    }

    #[test]
    fn other_settings_are_shown_as_they_are() {
        let text = "# é\n\na.passwordPath = /run/password\nserver.1 h:1:2;\\\n  3\nb=/secret/x";
        assert_eq!(file(text), text);
        assert_eq!(value("a.passwordPath", "/run/password"), "/run/password");
    }

    #[test]
    fn properties_hide_secrets_in_keys_and_values() {
        assert_eq!(value("javax.net.ssl.keyStorePassword", "hunter2"), HIDDEN);
        assert_eq!(value("url", "db://h?user=a&password=b"), "db://h?user=a&password=********");
    }
}
