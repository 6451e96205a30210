//! Parses the fields of an X.509 certificate (RFC 5280) that are needed outside AWS-LC's path
//! validation: for identities, handshake signatures, revocation and the JDK's rules. Pure.

use super::der::{Der, INTEGER, SEQUENCE, tagged};
use super::name;
use crate::base::calendar::days_from_civil;

/// The encoding of version 3, the only version that has extensions.
const VERSION_3: u32 = 2;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;

/// A signed structure: a certificate, a CRL or an OCSP response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Signed<'a> {
    /// The signed bytes, including tag and length.
    pub content: &'a [u8],
    /// The `AlgorithmIdentifier` without tag and length, as rustls compares it.
    pub algorithm: &'a [u8],
    pub signature: &'a [u8],
}

impl<'a> Signed<'a> {
    pub fn read(der: &mut Der<'a>) -> Option<Self> {
        let content = der.any()?.whole;
        Some(Self { content, algorithm: der.body(SEQUENCE)?, signature: der.bits()? })
    }
}

/// A parsed certificate that borrows its DER encoding. Parsing does not validate it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Certificate<'a> {
    pub signed: Signed<'a>,
    /// 1 to 3.
    pub version: u32,
    /// The serial number.
    pub serial: &'a [u8],
    pub issuer: &'a [u8],
    pub subject: &'a [u8],
    /// `notBefore` and `notAfter` in seconds since 1970, both inclusive.
    pub valid: (i64, i64),
    /// The `SubjectPublicKeyInfo`, including tag and length.
    pub key_info: &'a [u8],
    pub key_algorithm: &'a [u8],
    pub key: &'a [u8],
    /// Parsed on demand by `extensions.rs`.
    pub extensions: Der<'a>,
}

impl<'a> Certificate<'a> {
    pub fn read(bytes: &'a [u8]) -> Option<Self> {
        let signed = Signed::read(&mut Der(bytes).inside(SEQUENCE)?)?;
        let mut der = Der(signed.content).inside(SEQUENCE)?;
        let version = match der.inside(tagged(0)) {
            Some(mut version) => version.number().filter(|version| *version <= VERSION_3)?,
            None => 0,
        };
        let serial = der.body(INTEGER)?;
        let algorithm = der.body(SEQUENCE)?;
        let issuer = der.body(SEQUENCE)?;
        let mut validity = der.inside(SEQUENCE)?;
        let valid = (time(&mut validity)?, time(&mut validity)?);
        let subject = der.body(SEQUENCE)?;
        let key_info = der.any()?;
        let mut key = Der(key_info.whole).inside(SEQUENCE)?;
        let key_algorithm = key.body(SEQUENCE)?;
        // Skips the obsolete `issuerUniqueID` and `subjectUniqueID`.
        let extensions = std::iter::from_fn(|| der.any()).find(|value| value.tag == tagged(3));
        let extensions = match extensions {
            Some(extensions) if version == VERSION_3 => Der(extensions.body).inside(SEQUENCE)?,
            _ => Der(&[]),
        };
        // The unsigned copy of the algorithm must match the signed one, to prevent substitution.
        (algorithm == signed.algorithm).then_some(())?;
        Some(Self {
            signed,
            version: version + 1,
            serial,
            issuer,
            subject,
            valid,
            key_info: key_info.whole,
            key_algorithm,
            key: key.bits()?,
            extensions,
        })
    }

    /// The subject, formatted like Java's `getSubjectX500Principal().getName()`. May be empty.
    pub fn name(&self) -> Option<String> {
        name::text(self.subject)
    }

    pub fn is_valid_at(&self, seconds: i64) -> bool {
        (self.valid.0..=self.valid.1).contains(&seconds)
    }
}

/// Reads a `UTCTime` or `GeneralizedTime` as seconds since 1970. Only the forms of RFC 5280 are
/// accepted: with seconds, without fractions, ending in `Z`.
pub fn time(der: &mut Der<'_>) -> Option<i64> {
    let value = der.any()?;
    let digits = value.body.strip_suffix(b"Z")?;
    digits.iter().all(u8::is_ascii_digit).then_some(())?;
    let number = |part: &[u8]| part.iter().fold(0, |n, digit| n * 10 + i64::from(digit - b'0'));
    let (year, rest) = match value.tag {
        UTC_TIME => {
            let (year, rest) = digits.split_at_checked(2)?;
            let year = number(year);
            (if year < 50 { 2000 + year } else { 1900 + year }, rest)
        }
        GENERALIZED_TIME => {
            let (year, rest) = digits.split_at_checked(4)?;
            (number(year), rest)
        }
        _ => return None,
    };
    let parts: &[u8; 10] = rest.try_into().ok()?;
    let part = |i: usize| number(&parts[2 * i..2 * i + 2]);
    let [month, day, hour, minute, second] = [0, 1, 2, 3, 4].map(part);
    Some(((days_from_civil(year, month, day) * 24 + hour) * 60 + minute) * 60 + second)
}

#[cfg(test)]
mod tests {
    use super::super::der::write;
    use super::*;

    #[test]
    fn times_are_seconds_since_1970() {
        for (tag, text, seconds) in [
            (UTC_TIME, "700101000000Z", Some(0)),
            (UTC_TIME, "491231235959Z", Some(2_524_607_999)),
            (UTC_TIME, "500101000000Z", Some(-631_152_000)),
            (GENERALIZED_TIME, "20000229120001Z", Some(951_825_601)),
            (GENERALIZED_TIME, "20240301000000Z", Some(1_709_251_200)),
            (UTC_TIME, "20240301000000Z", None),
            (UTC_TIME, "700101000000", None),
            (UTC_TIME, "7001010000x0Z", None),
            (SEQUENCE, "700101000000Z", None),
        ] {
            let value = write(tag, &[text.as_bytes()]);
            assert_eq!(time(&mut Der(&value)), seconds, "{text}");
        }
    }
}
