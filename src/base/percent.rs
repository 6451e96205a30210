//! Percent-encoding, as in URLs.

/// Percent-encodes a query parameter.
pub fn encode(text: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~/".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}

/// Undoes percent-encoding. A `%` without two hexadecimal digits stands for itself.
pub fn decode(text: &str) -> Vec<u8> {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let (byte, rest) = split_escape(part).unwrap_or((b'%', part));
        bytes.push(byte);
        bytes.extend(rest.bytes());
    }
    bytes
}

/// Whether two hexadecimal digits follow every `%`.
pub fn is_well_formed(text: &str) -> bool {
    text.split('%').skip(1).all(|part| split_escape(part).is_some())
}

fn split_escape(part: &str) -> Option<(u8, &str)> {
    let mut chars = part.chars();
    let high = chars.next()?.to_digit(16)?;
    let low = chars.next()?.to_digit(16)?;
    Some(((high * 16 + low) as u8, chars.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_malformed_escape_is_kept() {
        assert_eq!(decode("/a%20b%c3%bc%+1%"), "/a bü%+1%".as_bytes());
        assert!(is_well_formed("a%2Fb") && !is_well_formed("%+1") && !is_well_formed("%2"));
    }

    #[test]
    fn parameters_are_percent_encoded() {
        assert_eq!(encode("/a b&c=é+\r\n"), "/a%20b%26c%3D%C3%A9%2B%0D%0A");
    }
}
