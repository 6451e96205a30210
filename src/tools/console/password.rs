//! The password prompt.

use std::io;

use crate::base::sys::TerminalMode;
use crate::cli::err;

/// Reads a password from the terminal without echo.
pub fn prompt(user: &str) -> io::Result<String> {
    let original = TerminalMode::now()?;
    // In this mode Ctrl-C is a key, so the terminal is always restored.
    original.by_key().set()?;
    eprint!("Password for {user}: ");
    let password = read_keys(io::stdin().lock());
    original.set()?;
    err!("");
    password
}

/// Reads up to Enter, with Backspace, Ctrl-U, Ctrl-C and Ctrl-D.
fn read_keys(input: impl io::BufRead) -> io::Result<String> {
    let mut line: Vec<u8> = Vec::new();
    for key in input.bytes() {
        match key? {
            b'\n' | b'\r' | 0x04 => break,
            0x03 => return Err(io::Error::other("Interrupted")),
            0x15 => line.clear(),
            // Removes one UTF-8 character.
            0x08 | 0x7f => while line.pop().is_some_and(|byte| byte & 0xc0 == 0x80) {},
            byte => line.push(byte),
        }
    }
    String::from_utf8(line).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typed_password_can_be_edited() {
        let typed = |keys: &str| read_keys(keys.as_bytes()).ok();
        assert_eq!(typed("wrong\x15sä\x7fesame\nmore").as_deref(), Some("sesame"));
        assert_eq!(typed("ses\x03ame\n"), None);
    }
}
