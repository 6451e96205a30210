//! Base64 (RFC 4648), for ACL digests, SASL nonces, PEM files and znode data in the tools.

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// Appends the base64 form of `bytes`.
pub fn encode_into(bytes: &[u8], out: &mut String) {
    for chunk in bytes.chunks(3) {
        let byte = |i: usize| u32::from(chunk.get(i).copied().unwrap_or(0));
        let bits = byte(0) << 16 | byte(1) << 8 | byte(2);
        for i in 0..4 {
            if i <= chunk.len() {
                out.push(ALPHABET[(bits >> (18 - 6 * i) & 0x3f) as usize] as char);
            } else {
                out.push('=');
            }
        }
    }
}

/// Returns `None` if `text` is not base64. Padding is optional, but padded text must be a multiple
/// of four characters long. Whitespace is rejected.
pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    let digits = text.trim_end_matches('=');
    let is_padded = digits.len() < text.len();
    if digits.len() % 4 == 1 || (is_padded && !text.len().is_multiple_of(4)) {
        return None;
    }
    let (mut out, mut bits, mut count) = (Vec::with_capacity(digits.len() / 4 * 3 + 2), 0u32, 0);
    for digit in digits.bytes() {
        let value = match digit {
            b'A'..=b'Z' => digit - b'A',
            b'a'..=b'z' => digit - b'a' + 26,
            b'0'..=b'9' => digit - b'0' + 52,
            b'+' => 62,
            b'/' => 63,
            _ => return None,
        };
        (bits, count) = (bits << 6 | u32::from(value), count + 6);
        if count >= 8 {
            count -= 8;
            out.push((bits >> count) as u8);
        }
    }
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_is_optional_but_never_partial() {
        for text in ["Zg==", "Zg"] {
            assert_eq!(decode(text).as_deref(), Some(&b"f"[..]), "{text}");
        }
        for invalid in ["Z", "Zg=", "Z===", "Z!==", "=====", "Zm 8", "Zg==Zg=="] {
            assert_eq!(decode(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn rfc_4648_examples() {
        let table = [
            ("", ""),
            ("f", "Zg=="),
            ("fo", "Zm8="),
            ("foo", "Zm9v"),
            ("foob", "Zm9vYg=="),
            ("fooba", "Zm9vYmE="),
            ("foobar", "Zm9vYmFy"),
        ];
        for (given, want) in table {
            let mut out = String::new();
            encode_into(given.as_bytes(), &mut out);
            assert_eq!(out, want);
            assert_eq!(decode(want).as_deref(), Some(given.as_bytes()));
        }
        let mut out = String::new();
        encode_into(&[0xfb, 0xff, 0xbf], &mut out);
        assert_eq!(out, "+/+/");
    }
}
