//! Decodes terminal input into editing keys, with Emacs key bindings. Pure.

const ESCAPE: u8 = 0x1b;
const PASTE_END: &[u8] = b"\x1b[201~";

/// An editing command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Key {
    /// Typed or pasted text. Pasted text may have several lines.
    Text(String),
    Enter,
    Complete,
    Left,
    Right,
    WordLeft,
    WordRight,
    Home,
    End,
    Older,
    Newer,
    Oldest,
    Newest,
    /// Starts or continues a reverse search of the history.
    Search,
    Abort,
    Backspace,
    Delete,
    /// Deletes a character, or ends the input if the line is empty.
    DeleteOrExit,
    CutToEnd,
    CutToStart,
    /// Cuts back to the previous whitespace.
    CutWord,
    /// Cuts back to the previous character that is not alphanumeric.
    CutWordLeft,
    CutWordRight,
    Paste,
    Transpose,
    ClearScreen,
    Interrupt,
    /// Suspends the process, as Ctrl-Z does.
    Suspend,
    Unknown,
}

/// A decoder that buffers input, since the bytes of one key may arrive in separate reads.
#[derive(Debug, Default)]
pub struct Keys {
    bytes: Vec<u8>,
}

impl Keys {
    pub fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }
}

impl Iterator for Keys {
    type Item = Key;

    /// Returns `None` if more bytes are needed.
    fn next(&mut self) -> Option<Key> {
        let (key, len) = first(&self.bytes)?;
        self.bytes.drain(..len);
        Some(key)
    }
}

/// The first key and its length in bytes.
fn first(bytes: &[u8]) -> Option<(Key, usize)> {
    match *bytes {
        [] | [ESCAPE] | [ESCAPE, b'O'] => None,
        [ESCAPE, b'[', ..] => sequence(bytes),
        [ESCAPE, b'O', letter, ..] => Some((special(&[], letter), 3)),
        [ESCAPE, letter, ..] => Some((with_alt(letter), 2)),
        [byte, ..] if byte.is_ascii_control() => Some((with_control(byte), 1)),
        _ => character(bytes),
    }
}

/// Decodes a CSI sequence: `ESC [`, parameters and a final byte.
fn sequence(bytes: &[u8]) -> Option<(Key, usize)> {
    let end = 2 + bytes[2..].iter().position(|byte| !(0x20..0x40).contains(byte))?;
    let (parameters, len) = (&bytes[2..end], end + 1);
    if (parameters, bytes[end]) != (b"200", b'~') {
        return Some((special(parameters, bytes[end]), len));
    }
    let pasted = &bytes[len..];
    let pasted_len = pasted.windows(PASTE_END.len()).position(|bytes| bytes == PASTE_END)?;
    let text = String::from_utf8_lossy(&pasted[..pasted_len]);
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    Some((Key::Text(text), len + pasted_len + PASTE_END.len()))
}

fn special(parameters: &[u8], letter: u8) -> Key {
    // With Control or Alt held down there is a second parameter.
    match (letter, parameters.contains(&b';')) {
        (b'A', _) => Key::Older,
        (b'B', _) => Key::Newer,
        (b'C', false) => Key::Right,
        (b'C', true) => Key::WordRight,
        (b'D', false) => Key::Left,
        (b'D', true) => Key::WordLeft,
        (b'F', _) => Key::End,
        (b'H', _) => Key::Home,
        (b'~', _) => match parameters {
            b"1" | b"7" => Key::Home,
            b"4" | b"8" => Key::End,
            b"3" => Key::Delete,
            _ => Key::Unknown,
        },
        _ => Key::Unknown,
    }
}

fn with_alt(letter: u8) -> Key {
    match letter.to_ascii_lowercase() {
        b'b' => Key::WordLeft,
        b'f' => Key::WordRight,
        b'd' => Key::CutWordRight,
        b'<' => Key::Oldest,
        b'>' => Key::Newest,
        0x08 | 0x7f => Key::CutWordLeft,
        _ => Key::Unknown,
    }
}

fn with_control(byte: u8) -> Key {
    match byte {
        b'\r' | b'\n' => Key::Enter,
        0x08 | 0x7f => Key::Backspace,
        _ => match byte | 0x40 {
            b'A' => Key::Home,
            b'B' => Key::Left,
            b'C' => Key::Interrupt,
            b'D' => Key::DeleteOrExit,
            b'E' => Key::End,
            b'F' => Key::Right,
            b'G' => Key::Abort,
            b'I' => Key::Complete,
            b'K' => Key::CutToEnd,
            b'L' => Key::ClearScreen,
            b'N' => Key::Newer,
            b'P' => Key::Older,
            b'R' => Key::Search,
            b'T' => Key::Transpose,
            b'U' => Key::CutToStart,
            b'W' => Key::CutWord,
            b'Y' => Key::Paste,
            b'Z' => Key::Suspend,
            _ => Key::Unknown,
        },
    }
}

/// Decodes one UTF-8 character. Invalid bytes become U+FFFD.
fn character(bytes: &[u8]) -> Option<(Key, usize)> {
    let len = match bytes[0] {
        0xc0..0xe0 => 2,
        0xe0..0xf0 => 3,
        0xf0..0xf8 => 4,
        _ => 1,
    };
    let available =
        bytes.iter().take(len).skip(1).take_while(|byte| **byte & 0xc0 == 0x80).count() + 1;
    if available < len && available == bytes.len() {
        return None;
    }
    Some((Key::Text(String::from_utf8_lossy(&bytes[..available]).into_owned()), available))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(bytes: &[u8]) -> Vec<Key> {
        let mut keys = Keys::default();
        // The keys must not depend on how the input is split.
        for byte in bytes {
            keys.push(&[*byte]);
        }
        let whole: Vec<Key> = keys.collect();
        let (mut keys, mut by_bytes) = (Keys::default(), Vec::new());
        for byte in bytes {
            keys.push(&[*byte]);
            by_bytes.extend(keys.by_ref());
        }
        assert_eq!(by_bytes, whole);
        whole
    }

    fn text(text: &str) -> Key {
        Key::Text(text.into())
    }

    #[test]
    fn common_escape_sequences_are_decoded() {
        for (bytes, key) in [
            (&b"\x1b[A"[..], Key::Older),
            (b"\x1bOA", Key::Older),
            (b"\x1b[1;5D", Key::WordLeft),
            (b"\x1bb", Key::WordLeft),
            (b"\x1b[H", Key::Home),
            (b"\x1b[1~", Key::Home),
            (b"\x01", Key::Home),
            (b"\x1b[3~", Key::Delete),
            (b"\x12", Key::Search),
            (b"\x7f", Key::Backspace),
            (b"\x1b\x7f", Key::CutWordLeft),
            (b"\x1b[24~", Key::Unknown),
            (b"\x00", Key::Unknown),
            (b"\r", Key::Enter),
        ] {
            assert_eq!(keys(bytes), [key], "{bytes:?}");
        }
    }

    #[test]
    fn text_is_decoded_by_character() {
        assert_eq!(keys("aü好".as_bytes()), [text("a"), text("ü"), text("好")]);
        // Latin-1 bytes followed by a key.
        assert_eq!(keys(b"\xfc\xe4\r"), [text("\u{fffd}"), text("\u{fffd}"), Key::Enter]);
    }

    #[test]
    fn a_paste_is_a_single_key() {
        let pasted = keys(b"\x1b[200~ls\t/\r\n\x03x\rg\x1b[201~\x1b[C");
        assert_eq!(pasted, [text("ls\t/\n\x03x\ng"), Key::Right]);
        assert_eq!(keys(b"\x1b[200~ls"), []);
    }
}
