//! Turns the bytes of an operator's file into text. The format decides between UTF-8 and Latin-1,
//! and only a byte order mark selects UTF-16. Nothing is guessed from the content.

use std::borrow::Cow;
use std::io::{self, BufRead};

/// What some editors write at the start of a file.
pub(crate) const BYTE_ORDER_MARK: &str = "\u{feff}";

/// Whether the bytes begin with a byte order mark of UTF-16.
pub(crate) fn is_utf16(bytes: &[u8]) -> bool {
    matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
}

/// Removes a byte order mark. After one of UTF-16, converts to UTF-8.
pub(crate) fn without_bom(bytes: &[u8]) -> Cow<'_, [u8]> {
    if !is_utf16(bytes) {
        return bytes.strip_prefix(BYTE_ORDER_MARK.as_bytes()).unwrap_or(bytes).into();
    }
    let unit = if bytes[0] == 0xff { u16::from_le_bytes } else { u16::from_be_bytes };
    let units: Vec<u16> = bytes[2..].as_chunks().0.iter().copied().map(unit).collect();
    String::from_utf16_lossy(&units).into_bytes().into()
}

/// The text of a file in Latin-1, where every byte is one character.
pub(crate) fn latin1(bytes: &[u8]) -> String {
    without_bom(bytes).iter().map(|&byte| char::from(byte)).collect()
}

/// The text of a file in UTF-8.
pub(crate) fn utf8(bytes: &[u8]) -> Result<Cow<'_, str>, NotUtf8> {
    let not_utf8 = |valid: &[u8]| NotUtf8 { line: valid.split(|it| *it == b'\n').count() };
    match without_bom(bytes) {
        Cow::Borrowed(bytes) => match str::from_utf8(bytes) {
            Ok(text) => Ok(text.into()),
            Err(error) => Err(not_utf8(&bytes[..error.valid_up_to()])),
        },
        Cow::Owned(converted) => Ok(String::from_utf8_lossy(&converted).into_owned().into()),
    }
}

/// As [`utf8`], for a file in which a JVM replaces invalid bytes.
pub(crate) fn utf8_lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&without_bom(bytes)).into_owned()
}

/// The first line, from 1, that is not UTF-8.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct NotUtf8 {
    pub line: usize,
}

/// Replaces CRLF and CR with LF.
pub(crate) fn with_line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Reads the least that can be decoded by itself: a line, or all of a stream in UTF-16, where the
/// byte of a line feed may be half of another character. Empty at the end of the input.
pub(crate) fn read_part(input: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.read_until(b'\n', &mut bytes)?;
    if is_utf16(&bytes) {
        input.read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_changes_no_text() {
        // The low byte of 上 in UTF-16 is that of a line feed.
        let marked = "\u{feff}a上é\n";
        for bytes in [
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            marked.as_bytes().to_vec(),
        ] {
            assert_eq!(utf8(&read_part(&mut &bytes[..]).unwrap()).as_deref(), Ok("a上é\n"));
            assert_eq!(latin1(&bytes), latin1("a上é\n".as_bytes()));
        }
    }

    #[test]
    fn the_content_does_not_select_the_encoding() {
        assert_eq!(utf8(b"a\n\xe9\n"), Err(NotUtf8 { line: 2 }));
        assert_eq!(latin1("é".as_bytes()), "Ã©");
    }
}
