//! Formats distinguished names as Java does (RFC 2253). ACLs compare these strings, so every
//! character matters. Pure. Java: `X500Principal.getName`.

use super::der::{Der, OID, SEQUENCE, SET};

/// The attribute types that are printed as a keyword, with their encoded OIDs.
const KEYWORDS: [(&str, &[u8]); 9] = [
    ("CN", &[0x55, 4, 3]),
    ("C", &[0x55, 4, 6]),
    ("L", &[0x55, 4, 7]),
    ("ST", &[0x55, 4, 8]),
    ("STREET", &[0x55, 4, 9]),
    ("O", &[0x55, 4, 10]),
    ("OU", &[0x55, 4, 11]),
    ("DC", &[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 25]),
    ("UID", &[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 1]),
];
/// UTF8String, PrintableString, TeletexString, IA5String, GeneralString, UniversalString,
/// BMPString.
const STRINGS: [u8; 7] = [12, 19, 20, 22, 27, 28, 30];
const ESCAPED: &str = ",=+<>#;\"\\";

/// Formats the body of an encoded `Name`. Returns `None` if it is malformed.
pub fn text(name: &[u8]) -> Option<String> {
    let (mut der, mut parts) = (Der(name), Vec::new());
    while !der.is_empty() {
        let (mut set, mut attributes) = (der.inside(SET)?, Vec::new());
        while !set.is_empty() {
            attributes.push(attribute(set.inside(SEQUENCE)?)?);
        }
        parts.push(attributes.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

/// The last common name, which Java prints first.
pub fn common_name(name: &[u8]) -> Option<String> {
    let (mut sets, mut found) = (Der(name), None);
    while let Some(mut set) = sets.inside(SET) {
        while let Some(mut attribute) = set.inside(SEQUENCE) {
            if attribute.body(OID) == Some(KEYWORDS[0].1) {
                found = attribute.any();
            }
        }
    }
    found.map(|value| String::from_utf8_lossy(value.body).into_owned())
}

fn attribute(mut der: Der<'_>) -> Option<String> {
    let (oid, value) = (der.body(OID)?, der.any()?);
    // Java reads every type of string as UTF-8, and gives all invalid bytes the same character.
    // Such a value is printed in hex here, so that distinct names stay distinct identities.
    let text = std::str::from_utf8(value.body).ok().filter(|_| STRINGS.contains(&value.tag));
    match (KEYWORDS.iter().find(|(_, known)| *known == oid), text) {
        (Some((keyword, _)), Some(text)) => Some(format!("{keyword}={}", escaped(text))),
        (known, _) => {
            let oid = known.map_or_else(|| dotted(oid), |(keyword, _)| (*keyword).to_owned());
            let hex: String = value.whole.iter().map(|byte| format!("{byte:02x}")).collect();
            Some(format!("{oid}=#{hex}"))
        }
    }
}

fn escaped(value: &str) -> String {
    let is_blank = |c: char| matches!(c, ' ' | '\r');
    let start = value.len() - value.trim_start_matches(is_blank).len();
    let end = value.trim_end_matches(is_blank).len();
    let mut out = String::with_capacity(value.len());
    for (at, c) in value.char_indices() {
        match c {
            '\0' => out.push_str("\\00"),
            _ => {
                if ESCAPED.contains(c) || at < start || at >= end {
                    out.push('\\');
                }
                out.push(c);
            }
        }
    }
    out
}

fn dotted(oid: &[u8]) -> String {
    let (mut numbers, mut number) = (Vec::new(), 0u64);
    for byte in oid {
        number = number << 7 | u64::from(byte & 0x7f);
        if byte & 0x80 == 0 {
            // The first two arcs are encoded as one number.
            if numbers.is_empty() {
                let first = (number / 40).min(2);
                numbers.push(first.to_string());
                number -= first * 40;
            }
            numbers.push(number.to_string());
            number = 0;
        }
    }
    numbers.join(".")
}

#[cfg(test)]
mod tests {
    use super::super::der::write;
    use super::*;

    const UTF8: u8 = 12;

    fn rdn(attributes: &[(&[u8], u8, &[u8])]) -> Vec<u8> {
        let attributes: Vec<Vec<u8>> = attributes
            .iter()
            .map(|(oid, tag, value)| {
                write(SEQUENCE, &[&write(OID, &[oid]), &write(*tag, &[value])])
            })
            .collect();
        write(SET, &attributes.iter().map(Vec::as_slice).collect::<Vec<_>>())
    }

    #[test]
    fn names_are_printed_as_java_prints_them() {
        const CN: &[u8] = &[0x55, 4, 3];
        const EMAIL: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 1];
        let one = |value: &str| rdn(&[(CN, UTF8, value.as_bytes())]);
        for (name, printed) in [
            (one("bob"), "CN=bob"),
            (one("a,b=c+d<e>f#g;h\"i\\j"), r#"CN=a\,b\=c\+d\<e\>f\#g\;h\"i\\j"#),
            (one("  a b "), r"CN=\ \ a b\ "),
            (one(" "), r"CN=\ "),
            (one("a\0b"), r"CN=a\00b"),
            (one("jürg"), "CN=jürg"),
            (rdn(&[(CN, 30, &[0, b'a', 0, b'b'])]), r"CN=\00a\00b"),
            (rdn(&[(CN, 20, b"j\xfcrg")]), "CN=#14046afc7267"),
            (rdn(&[(EMAIL, 22, b"bob@x")]), "1.2.840.113549.1.9.1=#1605626f624078"),
            (rdn(&[(CN, 2, &[5])]), "CN=#020105"),
            (rdn(&[(CN, 19, b"a"), (&[0x55, 4, 10], 19, b"b")]), "CN=a+O=b"),
            ([rdn(&[(&[0x55, 4, 6], 19, b"CH")]), one("bob")].concat(), "CN=bob,C=CH"),
            (Vec::new(), ""),
        ] {
            assert_eq!(text(&name).as_deref(), Some(printed));
        }
        assert_eq!(text(b"no name"), None);
    }
}
