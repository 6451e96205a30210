//! Converts BER to DER. Bouncy Castle and some Windows tools write PKCS12 files with indefinite
//! lengths and with strings in several chunks. Pure.

use super::der::{Der, OCTET_STRING, write};

const CONSTRUCTED: u8 = 0x20;
const INDEFINITE: u8 = 0x80;
const END_OF_CONTENTS: [u8; 2] = [0, 0];
const MAX_DEPTH: usize = 32;

/// Converts the first value. The contents of strings stay as they are.
pub(super) fn to_der(mut ber: &[u8]) -> Option<Vec<u8>> {
    convert(&mut ber, 0)
}

/// Joins the contents of consecutive octet strings.
pub(super) fn join(mut chunks: Der<'_>) -> Option<Vec<u8>> {
    let mut joined = Vec::new();
    while !chunks.is_empty() {
        joined.extend_from_slice(chunks.body(OCTET_STRING)?);
    }
    Some(joined)
}

fn convert(input: &mut &[u8], depth: usize) -> Option<Vec<u8>> {
    let (&[tag, length], rest) = input.split_first_chunk().filter(|_| depth < MAX_DEPTH)?;
    let mut contents = Vec::new();
    if tag & CONSTRUCTED != 0 && length == INDEFINITE {
        *input = rest;
        while !input.starts_with(&END_OF_CONTENTS) {
            contents.extend(convert(input, depth + 1)?);
        }
        *input = &input[END_OF_CONTENTS.len()..];
    } else {
        let mut der = Der(input);
        let mut body = der.any()?.body;
        *input = der.0;
        if tag & CONSTRUCTED == 0 {
            return Some(write(tag, &[body]));
        }
        while !body.is_empty() {
            contents.extend(convert(&mut body, depth + 1)?);
        }
    }
    match tag ^ CONSTRUCTED {
        OCTET_STRING => Some(write(OCTET_STRING, &[&join(Der(&contents))?])),
        _ => Some(write(tag, &[&contents])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indefinite_lengths_and_chunks_become_der() {
        let ber = [0x30, 0x80, 0x24, 0x80, 4, 1, b'a', 4, 0x81, 1, b'b', 0, 0, 2, 1, 7, 0, 0];
        let der = [0x30, 7, 4, 2, b'a', b'b', 2, 1, 7];
        assert_eq!(to_der(&ber).unwrap(), der);
        assert_eq!(to_der(&der).unwrap(), der);
        assert!((0..ber.len()).all(|end| to_der(&ber[..end]).is_none()));
    }

    #[test]
    fn nesting_is_bounded() {
        let nested = |depth| [[0x30, 0x80].repeat(depth), [0, 0].repeat(depth)].concat();
        assert!(to_der(&nested(MAX_DEPTH)).is_some());
        assert!(to_der(&nested(100_000)).is_none());
    }
}
