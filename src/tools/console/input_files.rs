//! The readers of password files and settings files.

use std::fs::{self, File};
use std::io::{self, Read};

use crate::base::text_file;
use crate::config::properties::{self, Entry};

/// A longer file is not a password, and would not fit in an HTTP header.
const MAX_PASSWORD_BYTES: usize = 4_096;

/// The text and the entries of a file with the syntax of `zoo.cfg`.
pub fn settings_file(path: &str) -> io::Result<(String, Vec<Entry>)> {
    let text = text_file::with_line_feeds(&properties::decode(&fs::read(path)?));
    if text.contains('\0') {
        return Err(io::Error::other("it has NUL bytes. Save it as UTF-8"));
    }
    let entries = properties::parse(&text).map_err(|error| io::Error::other(error.to_string()))?;
    Ok((text, entries))
}

pub fn password_file(path: &str) -> io::Result<String> {
    password_in(File::open(path)?)
}

/// The only password in the input.
pub fn password_in(input: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    if input.take(MAX_PASSWORD_BYTES as u64 + 1).read_to_end(&mut bytes)? > MAX_PASSWORD_BYTES {
        return Err(io::Error::other("it is too long to be a password"));
    }
    match passwords_in(&bytes)?.as_slice() {
        [] => Err(io::Error::other("it is empty")),
        [password] if !password.contains(char::is_control) => Ok(password.clone()),
        _ => Err(io::Error::other("it has several lines or a control character")),
    }
}

/// The lines that are not blank. Spaces belong to a password; a byte order mark does not.
pub fn passwords_in(bytes: &[u8]) -> io::Result<Vec<String>> {
    let text = text_file::utf8(bytes).ok().filter(|text| !text.contains('\0'));
    let text = text.ok_or_else(|| io::Error::other("it is not UTF-8 text"))?;
    let lines = text.split(['\r', '\n']).filter(|line| !line.trim().is_empty());
    Ok(lines.map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_keeps_its_spaces_but_nothing_that_editors_add() {
        for text in ["sé: x ", "sé: x \n", "\u{feff}sé: x \r\n", "\nsé: x \n \n"] {
            assert_eq!(password_in(text.as_bytes()).unwrap(), "sé: x ");
        }
        assert_eq!(password_in(&b"\xff\xfea\0\r\0\n\0"[..]).unwrap(), "a");
    }

    #[test]
    fn other_content_is_rejected() {
        for bytes in [&b""[..], b"\r\n", b"a\nb", b"a\rb", b"a\0b\0", b"\xe9", &[b'a'; 5_000]] {
            assert!(password_in(bytes).is_err(), "{bytes:?}");
        }
    }
}
