//! A minimal reader and writer for DER, the ASN.1 encoding of certificates, keys and PKCS12
//! keystores. Pure.

pub const BOOLEAN: u8 = 0x01;
pub const INTEGER: u8 = 0x02;
pub const BIT_STRING: u8 = 0x03;
pub const OCTET_STRING: u8 = 0x04;
pub const OID: u8 = 0x06;
pub const ENUMERATED: u8 = 0x0a;
pub const SEQUENCE: u8 = 0x30;
pub const SET: u8 = 0x31;

/// The tag of a constructed, context-specific value: `[0]`, `[1]` and so on.
pub const fn tagged(number: u8) -> u8 {
    0xa0 | number
}

/// A tag-length-value element.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Value<'a> {
    pub tag: u8,
    pub body: &'a [u8],
    /// The complete encoding, including tag and length.
    pub whole: &'a [u8],
}

/// A cursor over consecutive values. Its methods return `None` for malformed or unexpected input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Der<'a>(pub &'a [u8]);

impl<'a> Der<'a> {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads the next value, whatever its tag.
    pub fn any(&mut self) -> Option<Value<'a>> {
        let (&tag, rest) = self.0.split_first()?;
        let (&first, rest) = rest.split_first()?;
        let digits = if first < 0x80 { 0 } else { usize::from(first & 0x7f) };
        // Multi-byte tags, indefinite lengths and lengths above 32 bits are not supported.
        if tag & 0x1f == 0x1f || first == 0x80 || digits > 4 {
            return None;
        }
        let (length, rest) = rest.split_at_checked(digits)?;
        let length = match digits {
            0 => usize::from(first),
            _ => length.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)),
        };
        let (body, remaining) = rest.split_at_checked(length)?;
        let whole = &self.0[..self.0.len() - remaining.len()];
        self.0 = remaining;
        Some(Value { tag, body, whole })
    }

    /// Reads the body of the next value if it has this tag. Otherwise consumes nothing.
    pub fn body(&mut self, tag: u8) -> Option<&'a [u8]> {
        let mut ahead = *self;
        let value = ahead.any().filter(|value| value.tag == tag)?;
        *self = ahead;
        Some(value.body)
    }

    /// Like [`Self::body`], but returns a cursor over the nested values.
    pub fn inside(&mut self, tag: u8) -> Option<Der<'a>> {
        self.body(tag).map(Der)
    }

    /// Reads a non-negative `INTEGER` of at most 32 bits.
    pub fn number(&mut self) -> Option<u32> {
        let body = self.body(INTEGER)?;
        let digits = body.strip_prefix(&[0]).unwrap_or(body);
        let is_negative = body.first().is_none_or(|first| *first >= 0x80);
        (!is_negative && digits.len() <= 4)
            .then(|| digits.iter().fold(0, |number, byte| number << 8 | u32::from(*byte)))
    }

    /// Reads a `BIT STRING` that has no unused bits.
    pub fn bits(&mut self) -> Option<&'a [u8]> {
        self.body(BIT_STRING)?.strip_prefix(&[0])
    }
}

/// Encodes a value whose body is the concatenation of `parts`.
pub fn write(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut out = vec![tag];
    match u8::try_from(length) {
        Ok(short @ ..0x80) => out.push(short),
        _ => {
            let digits = length.to_be_bytes();
            let digits = &digits[length.leading_zeros() as usize / 8..];
            out.push(0x80 | digits.len() as u8);
            out.extend_from_slice(digits);
        }
    }
    parts.iter().for_each(|part| out.extend_from_slice(part));
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_round_trip() {
        for length in [0, 1, 127, 128, 255, 256, 70_000] {
            let body = vec![7; length];
            let written = write(OCTET_STRING, &[&body, b"."]);
            let mut der = Der(&written);
            let value = der.any().unwrap();
            assert_eq!((value.tag, value.body.len()), (OCTET_STRING, length + 1));
            assert!(der.is_empty() && value.whole == written);
            assert!((0..written.len()).all(|end| Der(&written[..end]).any().is_none()));
        }
    }

    #[test]
    fn integers_are_unsigned_and_fit_32_bits() {
        for (bytes, number) in [
            (&[2, 1, 5][..], Some(5)),
            (&[2, 2, 0, 200], Some(200)),
            (&[2, 5, 0, 255, 255, 255, 255], Some(u32::MAX)),
            (&[2, 5, 1, 0, 0, 0, 0], None),
            (&[2, 1, 200], None),
            (&[2, 0], None),
            (&[4, 1, 5], None),
        ] {
            assert_eq!(Der(bytes).number(), number, "{bytes:?}");
        }
    }
}
