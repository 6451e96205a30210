//! Base64 (RFC 4648), for ACL digests, SASL nonces, PEM files and znode data in the tools.

use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};

/// As in Java's decoder, padding is optional, and the unused bits of the last digit are ignored.
const ENGINE: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// Appends the base64 form of `bytes`.
pub fn encode_into(bytes: &[u8], out: &mut String) {
    ENGINE.encode_string(bytes, out);
}

/// Returns `None` if `text` is not base64. Padding is optional, but must be complete. Whitespace is
/// rejected.
pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    let is_partly_padded = text.ends_with('=') && !text.len().is_multiple_of(4);
    ENGINE.decode(text).ok().filter(|_| !is_partly_padded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_is_optional_but_never_partial() {
        for text in ["Zg==", "Zg", "Zh"] {
            assert_eq!(decode(text).as_deref(), Some(&b"f"[..]), "{text}");
        }
        for invalid in ["Z", "Zg=", "Z===", "Z!==", "=====", "Zm 8", "Zg==Zg=="] {
            assert_eq!(decode(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn the_standard_alphabet_is_used_with_padding() {
        let mut out = String::from(":");
        encode_into(&[0xfb, 0xff, 0xbf, b'f'], &mut out);
        assert_eq!(out, ":+/+/Zg==");
    }
}
