//! What a password opens: private keys and key stores. PBES2 (RFC 8018) is what programs write
//! today; the rest is of RFC 7292, for PKCS12. Pure.

use std::num::NonZeroU32;

use ring::{digest, pbkdf2};

use super::der::{Der, OCTET_STRING, OID, SEQUENCE};
use super::libcrypto::Cipher;

const PBES2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 13];
const PBKDF2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 12];
const TRIPLE_DES: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 3, 7];
/// Behind it is the number of a hash function for HMAC.
const HMACS: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2];
/// Behind it is the number of AES with a mode and a length.
const AES: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 1];
/// Behind it is the number of a cipher with SHA-1.
const PKCS12_CIPHERS: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 1];

const UNKNOWN: &str = "it is encrypted in a way that is not supported; keytool and openssl write \
                       ones that are";
const WRONG: &str = "the password is wrong";

/// Java's limit, too. A damaged number of rounds would take hours.
pub const MAX_ROUNDS: u32 = 5_000_000;

/// The bytes of a password in old formats.
pub fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// Decrypts what `algorithm` says how it is encrypted (an `AlgorithmIdentifier` without tag and
/// length).
pub fn open(algorithm: &[u8], data: &[u8], password: &str) -> Result<Vec<u8>, &'static str> {
    let mut algorithm = Der(algorithm);
    let (id, parameters) = (algorithm.body(OID), algorithm.inside(SEQUENCE));
    let (Some(id), Some(parameters)) = (id, parameters) else { return Err(UNKNOWN) };
    let (cipher, key, iv) = match id.strip_prefix(PKCS12_CIPHERS) {
        Some(number) => of_pkcs12(number, parameters, password),
        None if id == PBES2 => of_pbes2(parameters, password),
        None => None,
    }
    .ok_or(UNKNOWN)?;
    cipher.decrypt(&key, &iv, data).ok_or(WRONG)
}

fn of_pbes2(mut parameters: Der<'_>, password: &str) -> Option<(Cipher, Vec<u8>, Vec<u8>)> {
    let (mut derivation, mut scheme) = (parameters.inside(SEQUENCE)?, parameters.inside(SEQUENCE)?);
    (derivation.body(OID)? == PBKDF2).then_some(())?;
    let mut derivation = derivation.inside(SEQUENCE)?;
    let (salt, rounds) = salt_and_rounds(&mut derivation)?;
    // The length of the key, which the cipher says, too.
    derivation.number();
    let function = match derivation.inside(SEQUENCE) {
        Some(mut function) => function.body(OID)?.strip_prefix(HMACS)?,
        None => &[7],
    };
    let function = match function {
        [7] => pbkdf2::PBKDF2_HMAC_SHA1,
        [9] => pbkdf2::PBKDF2_HMAC_SHA256,
        [10] => pbkdf2::PBKDF2_HMAC_SHA384,
        [11] => pbkdf2::PBKDF2_HMAC_SHA512,
        _ => return None,
    };
    let id = scheme.body(OID)?;
    let cipher = match id.strip_prefix(AES) {
        Some([2]) => Cipher::Aes128,
        Some([22]) => Cipher::Aes192,
        Some([42]) => Cipher::Aes256,
        None if id == TRIPLE_DES => Cipher::TripleDes,
        _ => return None,
    };
    let mut key = vec![0; cipher.key_len()];
    pbkdf2::derive(function, NonZeroU32::new(rounds)?, salt, password.as_bytes(), &mut key);
    Some((cipher, key, scheme.body(OCTET_STRING)?.to_vec()))
}

fn of_pkcs12(
    number: &[u8],
    mut parameters: Der<'_>,
    password: &str,
) -> Option<(Cipher, Vec<u8>, Vec<u8>)> {
    let cipher = match number {
        [3] => Cipher::TripleDes,
        [5] => Cipher::Rc2With128Bits,
        [6] => Cipher::Rc2With40Bits,
        _ => return None,
    };
    let (salt, rounds) = salt_and_rounds(&mut parameters)?;
    let derived = |purpose, length| {
        let hash = &digest::SHA1_FOR_LEGACY_USE_ONLY;
        derive(hash, purpose, password, salt, rounds, length)
    };
    Some((cipher, derived(Purpose::Key, cipher.key_len()), derived(Purpose::Iv, 8)))
}

/// `None`, too, if there are too many rounds.
pub fn salt_and_rounds<'a>(parameters: &mut Der<'a>) -> Option<(&'a [u8], u32)> {
    Some((parameters.body(OCTET_STRING)?, parameters.number().filter(|n| *n <= MAX_ROUNDS)?))
}

/// What bytes are derived from a password for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Key = 1,
    Iv = 2,
    Mac = 3,
}

/// Bytes for a purpose as PKCS12 derives them (RFC 7292, B.2).
pub fn derive(
    hash: &'static digest::Algorithm,
    purpose: Purpose,
    password: &str,
    salt: &[u8],
    rounds: u32,
    length: usize,
) -> Vec<u8> {
    let block = hash.block_len();
    let fill = |bytes: &[u8]| -> Vec<u8> {
        let length = bytes.len().next_multiple_of(block);
        bytes.iter().copied().cycle().take(length).collect()
    };
    let password = [utf16(password).as_slice(), &[0, 0]].concat();
    let mut input = [fill(salt), fill(&password)].concat();
    let mut out = Vec::new();
    while out.len() < length {
        let first = [&vec![purpose as u8; block], input.as_slice()].concat();
        let mut sum = digest::digest(hash, &first);
        for _ in 1..rounds {
            sum = digest::digest(hash, sum.as_ref());
        }
        out.extend_from_slice(sum.as_ref());
        // The sum and one more are added to each block of the input.
        for part in input.chunks_mut(block) {
            let mut carry = 1;
            for i in (0..block).rev() {
                let added = sum.as_ref()[i % sum.as_ref().len()];
                carry += u16::from(part[i]) + u16::from(added);
                part[i] = carry as u8;
                carry >>= 8;
            }
        }
    }
    out.truncate(length);
    out
}
