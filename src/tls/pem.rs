//! Reads PEM files (RFC 7468). Text outside the blocks is ignored. Pure.

use super::der::{Der, OCTET_STRING, SEQUENCE};
use super::password;
use crate::auth::base64;
use crate::base::text_file::BYTE_ORDER_MARK;
use crate::base::whitespace::JavaTrim;

/// The DER contents of a block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Block {
    Certificate(Vec<u8>),
    /// PKCS#8, PKCS#1 and SEC1.
    PrivateKey(Vec<u8>),
    RsaKey(Vec<u8>),
    EcKey(Vec<u8>),
    Crl(Vec<u8>),
}

const BEGIN: &str = "-----BEGIN ";

/// Whether the bytes contain a `BEGIN` marker.
pub fn is_pem(bytes: &[u8]) -> bool {
    bytes.windows(BEGIN.len()).any(|window| window == BEGIN.as_bytes())
}

/// Returns the certificates, private keys and CRLs in file order. Other blocks, such as EC
/// parameters, are skipped.
pub fn read(bytes: &[u8], password: &str) -> Result<Vec<Block>, String> {
    // Concatenated files may each begin with a byte order mark, or lack their last newline.
    let text = String::from_utf8_lossy(bytes).replace(BYTE_ORDER_MARK, "").replace('\r', "\n");
    let text = text.replace("----------", "-----\n-----").replace("-----END ", "\n-----END ");
    let (mut lines, mut blocks) = (text.lines().map(str::java_trim), Vec::new());
    while let Some(line) = lines.next() {
        let Some((before, marker)) = line.split_once(BEGIN) else { continue };
        let Some(label) = marker.strip_suffix("-----") else { continue };
        let end = format!("-----END {label}-----");
        let body: Vec<&str> = lines.clone().take_while(|line| !line.starts_with(&end)).collect();
        // Text may precede a marker, but also mention it, or comment the whole block out.
        if !before.is_empty() && (before.starts_with('#') || decode(&body.concat()).is_none()) {
            continue;
        }
        lines.nth(body.len());
        let malformed = || format!("malformed PEM block {label}");
        if body.iter().any(|line| line.starts_with("Proc-Type:")) {
            return Err(format!(
                "unsupported legacy encryption in PEM block {label}; convert the key with \
                 openssl pkcs8 -topk8"
            ));
        }
        let data = || decode(&body.concat()).ok_or_else(malformed);
        blocks.push(match label {
            "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE" => {
                // Drops OpenSSL's trust settings, which follow a `TRUSTED CERTIFICATE`.
                let data = data()?;
                Block::Certificate(Der(&data).any().ok_or_else(malformed)?.whole.to_vec())
            }
            "PRIVATE KEY" => Block::PrivateKey(data()?),
            "RSA PRIVATE KEY" => Block::RsaKey(data()?),
            "EC PRIVATE KEY" => Block::EcKey(data()?),
            "X509 CRL" => Block::Crl(data()?),
            "ENCRYPTED PRIVATE KEY" => {
                let data = data()?;
                let mut key = Der(&data).inside(SEQUENCE).ok_or_else(malformed)?;
                let parts = key.body(SEQUENCE).zip(key.body(OCTET_STRING));
                let (algorithm, encrypted) = parts.ok_or_else(malformed)?;
                Block::PrivateKey(password::open(algorithm, encrypted, password)?)
            }
            _ => continue,
        });
    }
    Ok(blocks)
}

/// Decodes base64 that has exactly the padding it needs, as PEM requires.
fn decode(text: &str) -> Option<Vec<u8>> {
    base64::decode(text).filter(|_| text.len().is_multiple_of(4))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_must_be_padded_exactly() {
        for (text, bytes) in [
            ("", Some(&b""[..])),
            ("Zg==", Some(b"f")),
            ("Zm8=", Some(b"fo")),
            ("Zm9vYmFy", Some(b"foobar")),
            ("+/+/", Some(&[0xfb, 0xff, 0xbf])),
            ("Zg", None),
            ("Zm9v====", None),
            ("Zg=", None),
            ("Z===", None),
            ("Zm 8", None),
        ] {
            assert_eq!(decode(text).as_deref(), bytes, "{text}");
        }
    }

    #[test]
    fn text_around_blocks_is_ignored() {
        let text = "subject=x\r\n\
                    -----BEGIN CERTIFICATE-----\r\nMAA=\r\n-----END CERTIFICATE-----\r\n\
                    -----BEGIN EC PARAMETERS-----\nBgg=\n-----END EC PARAMETERS-----\n\
                    -----BEGIN PRIVATE KEY-----\n  Zm9v\nYmFy\n-----END PRIVATE KEY-----";
        let expected = [Block::Certificate(vec![0x30, 0]), Block::PrivateKey(b"foobar".to_vec())];
        assert_eq!(read(text.as_bytes(), ""), Ok(expected.to_vec()));
        assert!(is_pem(text.as_bytes()) && !is_pem(b"-----BEGI"));
        let malformed = text.replace("MAA=", "MAA");
        let why = read(malformed.as_bytes(), "").unwrap_err();
        assert_eq!(why, "malformed PEM block CERTIFICATE");
    }
}
