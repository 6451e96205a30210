//! What the JKS and PKCS12 readers return. Pure.

/// An entry of a JKS or PKCS12 file.
#[derive(Debug)]
pub enum Entry {
    /// A PKCS#8 private key, and unordered certificates that should include its own.
    Key(Vec<u8>, Vec<Vec<u8>>),
    Trusted(Vec<u8>),
}

/// The error for a failed integrity check, which cannot distinguish the two causes.
pub const WRONG_PASSWORD: &str = "the password is wrong, or the file is corrupt";
