//! Session passwords that only the servers can compute: the entries of `sessionSecretFile`. Pure.
//!
//! The first entry issues passwords, and all are accepted. A client gets its password again with
//! every connection, so it moves to the first entry by reconnecting.

use std::collections::BTreeSet;
use std::{fmt, io};

use super::digest_md5::constant_time_eq;
use super::md5::hex;
use super::sha::sha2;
use crate::config::properties;
use crate::session::generate_password;

/// The entry, and the fingerprint, that stand for Java's passwords.
pub(crate) const JAVA: &str = "java";
pub(crate) const MAX_FILE_BYTES: u64 = 4_096;
/// A wrong password costs the commit thread one HMAC for each entry.
const MAX_ENTRIES: usize = 4;
/// 128 bits in hexadecimal. Any client can test guesses offline against its own password.
const MIN_SECRET_LENGTH: usize = 32;
/// So many characters in a row do not occur twice in a random secret.
const REPETITION_LENGTH: usize = 8;
const FINGERPRINT_LENGTH: usize = 8;

/// Deliberately not `Debug`.
#[derive(Clone)]
enum Entry {
    Java,
    Secret(Box<[u8]>),
}

/// Has at least one entry.
#[derive(Clone)]
pub struct SessionSecrets(Vec<Entry>);

/// Which entry a password is from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Current,
    /// From another entry than the first.
    Old,
    Wrong,
}

/// Why a file is unusable. Numbers are line numbers; the content is never quoted.
#[derive(Debug)]
pub(crate) enum SecretFileError {
    Unreadable(io::Error),
    NotASmallFile,
    EntryCount,
    Malformed(usize),
    Short(usize),
    Repetitive(usize),
}

impl fmt::Display for SecretFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(error) => {
                return write!(f, "{error}. Name a file that the server's user can read");
            }
            Self::NotASmallFile => write!(f, "it is not a file of up to {MAX_FILE_BYTES} bytes"),
            Self::EntryCount => write!(f, "it must have 1 to {MAX_ENTRIES} entries"),
            Self::Malformed(line) => write!(f, "line {line} is not hexadecimal or Base64"),
            Self::Short(line) => {
                write!(f, "line {line} has fewer than {MIN_SECRET_LENGTH} characters")
            }
            Self::Repetitive(line) => write!(f, "line {line} repeats itself, so it is not random"),
        }?;
        write!(f, ". Each line must be '{JAVA}' or a secret, as from 'openssl rand -hex 32'")
    }
}

impl std::error::Error for SecretFileError {}

impl Entry {
    fn parse(line: usize, text: &str) -> Result<Self, SecretFileError> {
        let bytes = text.as_bytes();
        let mut seen = BTreeSet::new();
        if text.eq_ignore_ascii_case(JAVA) {
            Ok(Self::Java)
        } else if !bytes.iter().all(|it| it.is_ascii_alphanumeric() || b"+/=-_".contains(it)) {
            Err(SecretFileError::Malformed(line))
        } else if bytes.len() < MIN_SECRET_LENGTH {
            Err(SecretFileError::Short(line))
        } else if !bytes.windows(REPETITION_LENGTH).all(|part| seen.insert(part)) {
            Err(SecretFileError::Repetitive(line))
        } else {
            Ok(Self::Secret(bytes.into()))
        }
    }

    fn password(&self, session: i64) -> [u8; 16] {
        match self {
            Self::Java => generate_password(session),
            Self::Secret(key) => password_from(key, session),
        }
    }

    fn fingerprint(&self) -> String {
        match self {
            Self::Java => JAVA.to_owned(),
            // The message is longer than a session ID, so this is part of no password.
            Self::Secret(key) => hex(hmac(key, b"fingerprint"))[..FINGERPRINT_LENGTH].to_owned(),
        }
    }
}

impl Default for SessionSecrets {
    fn default() -> Self {
        Self(vec![Entry::Java])
    }
}

impl SessionSecrets {
    pub(crate) fn parse(file: &[u8]) -> Result<Self, SecretFileError> {
        let text = properties::decode(file).replace("\r\n", "\n");
        let lines = (1..).zip(text.split(['\r', '\n']).map(str::trim_ascii));
        let entries = lines
            .filter(|(_, text)| !text.is_empty())
            .map(|(line, text)| Entry::parse(line, text))
            .collect::<Result<Vec<_>, _>>()?;
        match entries.len() {
            1..=MAX_ENTRIES => Ok(Self(entries)),
            _ => Err(SecretFileError::EntryCount),
        }
    }

    pub(crate) fn issue(&self, session: i64) -> [u8; 16] {
        self.0[0].password(session)
    }

    pub(crate) fn verify(&self, session: i64, password: &[u8]) -> Verdict {
        match self.0.iter().position(|it| constant_time_eq(&it.password(session), password)) {
            Some(0) => Verdict::Current,
            Some(_) => Verdict::Old,
            None => Verdict::Wrong,
        }
    }

    pub(crate) fn has_secret(&self) -> bool {
        self.0.iter().any(|entry| matches!(entry, Entry::Secret(_)))
    }

    pub(crate) fn accepts_java(&self) -> bool {
        self.0.iter().any(|entry| matches!(entry, Entry::Java))
    }

    /// Names for the entries that are safe to publish.
    pub(crate) fn fingerprints(&self) -> Vec<String> {
        self.0.iter().map(Entry::fingerprint).collect()
    }
}

pub(super) fn password_from(secret: &[u8], session: i64) -> [u8; 16] {
    hmac(secret, &session.to_be_bytes())
}

/// HMAC-SHA-256 (RFC 2104), truncated to 128 bits.
fn hmac(key: &[u8], message: &[u8]) -> [u8; 16] {
    const BLOCK_BYTES: usize = 64;
    let mut key = if key.len() > BLOCK_BYTES { sha2(256, key) } else { key.to_vec() };
    key.resize(BLOCK_BYTES, 0);
    let hash = |pad: u8, text: &[u8]| {
        let padded = key.iter().map(|byte| byte ^ pad);
        sha2(256, &Vec::from_iter(padded.chain(text.iter().copied())))
    };
    let mac = hash(0x5c, &hash(0x36, message));
    std::array::from_fn(|i| mac[i])
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "3f9c1e7a5b20d846c7e1a9035fb2486d";

    fn parse(text: &str) -> SessionSecrets {
        SessionSecrets::parse(text.as_bytes()).unwrap()
    }

    #[test]
    fn hmac_matches_rfc_4231() {
        let long = b"Test Using Larger Than Block-Size Key - Hash Key First";
        let cases: [(&[u8], &[u8], &str); 5] = [
            (&[0x0b; 20], b"Hi There", "b0344c61d8db38535ca8afceaf0bf12b"),
            (b"Jefe", b"what do ya want for nothing?", "5bdcc146bf60754e6a042426089575c7"),
            (&[0xaa; 20], &[0xdd; 50], "773ea91e36800e46854db8ebd09181a7"),
            (&[0x0c; 20], b"Test With Truncation", "a3b6167473100ee06e0c796c2955552b"),
            (&[0xaa; 131], long, "60e431591ee0b67f0d8a26aacbf5b77f"),
        ];
        for (key, message, expected) in cases {
            assert_eq!(hex(hmac(key, message)), expected);
        }
    }

    #[test]
    fn the_first_entry_issues_and_all_are_accepted() {
        let both = parse(&format!("{SECRET}\njava"));
        assert_eq!(both.verify(7, &parse(SECRET).issue(7)), Verdict::Current);
        assert_eq!(both.verify(7, &generate_password(7)), Verdict::Old);
        assert_eq!(parse(SECRET).verify(7, &generate_password(7)), Verdict::Wrong);
        assert_eq!(parse(&format!("java\n{SECRET}")).issue(7), generate_password(7));
    }

    #[test]
    fn every_bit_of_the_id_and_of_the_password_counts() {
        let secrets = parse(SECRET);
        let password = secrets.issue(7);
        for bit in 0..128 {
            let flipped = (u128::from_be_bytes(password) ^ (1 << bit)).to_be_bytes();
            assert_eq!(secrets.verify(7, &flipped), Verdict::Wrong);
            assert_eq!(secrets.verify(7 ^ (1 << (bit % 64)), &password), Verdict::Wrong);
        }
    }

    #[test]
    fn what_editors_add_is_ignored() {
        let expected = parse(&format!("{SECRET}\njava")).fingerprints();
        for text in ["\u{feff}@\r\njava\r\n", "\n @\t\n\nJava \n", "@\rjava\r"] {
            assert_eq!(parse(&text.replace('@', SECRET)).fingerprints(), expected, "{text:?}");
        }
        let text = format!("\u{feff}{SECRET}\r\njava\r\n");
        let utf16 = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        assert_eq!(SessionSecrets::parse(&utf16).unwrap().fingerprints(), expected);
    }
}
