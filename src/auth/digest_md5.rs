//! SASL DIGEST-MD5 (RFC 2831), compatible with the JDK: one realm, and only `qop=auth`. Java:
//! `com.sun.security.sasl.digest`.

use std::borrow::Cow;

use super::md5::{hex, md5};

/// The maximum size of a digest response, in bytes.
const MAX_RESPONSE_BYTES: usize = 4096;

/// Identifies the server in an exchange. The digest URI is `protocol/realm`.
#[derive(Debug, Clone, Copy)]
pub struct Service {
    pub protocol: &'static str,
    pub realm: &'static str,
}

/// The result of a successful authentication.
#[derive(Debug, PartialEq, Eq)]
pub struct Proved {
    pub user: String,
    /// The `rspauth` token, which proves that the server knows the password too.
    pub answer: String,
}

/// The server's first token. `nonce` must be unique.
pub fn challenge(service: Service, nonce: &str) -> String {
    let realm = service.realm;
    format!("realm=\"{realm}\",nonce=\"{nonce}\",charset=utf-8,algorithm=md5-sess")
}

/// Verifies the client's response to a challenge. `password` looks up a user's password.
pub fn prove(
    service: Service,
    nonce: &str,
    answer: &[u8],
    password: impl Fn(&str) -> Option<String>,
) -> Result<Proved, String> {
    if answer.len() > MAX_RESPONSE_BYTES {
        return Err(format!("DIGEST-MD5 response too long: {} bytes", answer.len()));
    }
    let parsed = directives(answer)?;
    let find = |name: &str| parsed.iter().find(|(n, _)| n.eq_ignore_ascii_case(name.as_bytes()));
    let optional = |name: &str| find(name).map(|(_, value)| value.as_slice());
    let required =
        |name: &str| optional(name).ok_or_else(|| format!("DIGEST-MD5 response without {name}"));
    let is_utf8 = match optional("charset") {
        None => false,
        Some(b"utf-8") => true,
        Some(_) => return Err("unsupported DIGEST-MD5 charset; expected utf-8".into()),
    };
    let text = |bytes: &[u8]| match is_utf8 {
        true => String::from_utf8_lossy(bytes).into_owned(),
        false => bytes.iter().copied().map(char::from).collect(),
    };
    let (user, realm) = (text(required("username")?), text(required("realm")?));
    let uri = required("digest-uri")?;
    let expected_uri = format!("{}/{}", service.protocol, service.realm);
    if realm != service.realm || !uri.eq_ignore_ascii_case(expected_uri.as_bytes()) {
        return Err(format!("DIGEST-MD5 realm or digest-uri mismatch; expected {expected_uri}"));
    }
    if required("nonce")? != nonce.as_bytes() {
        return Err("DIGEST-MD5 nonce mismatch".into());
    }
    let qop = optional("qop").unwrap_or(b"auth");
    if qop != b"auth" {
        return Err("unsupported DIGEST-MD5 quality of protection; expected auth".into());
    }
    // An unknown user is hashed too, so that timing does not reveal which users exist.
    let known = password(&user);
    let secret = known.as_deref().unwrap_or_default();
    let nonces = [required("nonce")?, required("cnonce")?];
    let session = session_key([&user, &realm, secret], nonces, optional("authzid"));
    let inputs = DigestInputs { session, nonces, nonce_count: required("nc")?, uri };
    if !constant_time_eq(required("response")?, inputs.digest(b"AUTHENTICATE").as_bytes())
        || known.is_none()
    {
        return Err(format!("unknown user or wrong password for {user:?}"));
    }
    Ok(Proved { user, answer: format!("rspauth={}", inputs.digest(b"")) })
}

/// The client's response to a challenge.
#[derive(Debug)]
pub struct Answer {
    pub token: String,
    /// The expected `rspauth`, which only a server that knows the password can compute.
    proof: String,
}

impl Answer {
    /// `cnonce` must be unique.
    pub fn new(
        service: Service,
        challenge: &[u8],
        (user, password): (&str, &str),
        cnonce: &str,
    ) -> Result<Self, String> {
        let parsed = directives(challenge)?;
        let find = |name: &[u8]| parsed.iter().find(|(n, _)| n.eq_ignore_ascii_case(name));
        let value = |name| find(name).map(|(_, value)| String::from_utf8_lossy(value));
        let nonce = value(b"nonce").ok_or("DIGEST-MD5 challenge without nonce")?;
        let realm = value(b"realm").unwrap_or(service.realm.into());
        let uri = format!("{}/{}", service.protocol, service.realm);
        let nonces = [nonce.as_bytes(), cnonce.as_bytes()];
        let session = session_key([user, &realm, password], nonces, None);
        let inputs =
            DigestInputs { session, nonces, nonce_count: b"00000001", uri: uri.as_bytes() };
        let quoted = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"");
        let token = format!(
            "charset=utf-8,username=\"{}\",realm=\"{}\",nonce=\"{}\",nc=00000001,\
             cnonce=\"{cnonce}\",digest-uri=\"{uri}\",maxbuf=65536,response={},qop=auth",
            quoted(user),
            quoted(&realm),
            quoted(&nonce),
            inputs.digest(b"AUTHENTICATE")
        );
        Ok(Self { token, proof: inputs.digest(b"") })
    }

    /// Whether the server's final token proves that it knows the password too.
    pub fn is_proved_by(&self, token: &[u8]) -> bool {
        let parsed = directives(token).unwrap_or_default();
        parsed.iter().any(|(name, value)| *name == b"rspauth" && value == self.proof.as_bytes())
    }
}

/// The inputs that `response` and `rspauth` share.
struct DigestInputs<'a> {
    session: String,
    nonces: [&'a [u8]; 2],
    nonce_count: &'a [u8],
    uri: &'a [u8],
}

impl DigestInputs<'_> {
    fn digest(&self, method: &[u8]) -> String {
        let a2_hash = hex(md5(&[method, b":", self.uri]));
        let counted =
            [self.nonces[0], b":", self.nonce_count, b":", self.nonces[1], b":auth:"].concat();
        hex(md5(&[self.session.as_bytes(), b":", &counted, a2_hash.as_bytes()]))
    }
}

/// `HEX(H(A1))` of RFC 2831.
fn session_key(secret: [&str; 3], nonces: [&[u8]; 2], authzid: Option<&[u8]>) -> String {
    let [user, realm, password] = secret.map(latin1_or_utf8);
    let mut parts =
        [&md5(&[&user, b":", &realm, b":", &password])[..], b":", nonces[0], b":", nonces[1]]
            .concat();
    if let Some(authzid) = authzid {
        parts.extend([b":", authzid].concat());
    }
    hex(md5(&[&parts]))
}

/// Text that fits Latin-1 is hashed in Latin-1, whatever the charset on the wire.
fn latin1_or_utf8(text: &str) -> Cow<'_, [u8]> {
    let latin1: Option<Vec<u8>> = text.chars().map(|c| u8::try_from(c).ok()).collect();
    latin1.map_or(Cow::Borrowed(text.as_bytes()), Cow::Owned)
}

/// The time does not depend on where the inputs differ.
pub(super) fn constant_time_eq(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && a.iter().zip(b).fold(0, |differs, (a, b)| differs | a ^ b) == 0
}

type Directive<'a> = (&'a [u8], Vec<u8>);

/// Parses comma-separated `name=value` pairs. In a quoted value, `\` escapes the next byte.
fn directives(mut rest: &[u8]) -> Result<Vec<Directive<'_>>, String> {
    let mut found = Vec::new();
    let is_separator = |byte: &u8| byte.is_ascii_whitespace() || *byte == b',';
    loop {
        rest = &rest[rest.iter().take_while(|byte| is_separator(byte)).count()..];
        if rest.is_empty() {
            return Ok(found);
        }
        let at =
            rest.iter().position(|byte| *byte == b'=').ok_or("truncated DIGEST-MD5 directive")?;
        let name = rest[..at].trim_ascii();
        rest = rest[at + 1..].trim_ascii_start();
        let mut value = Vec::new();
        if let Some(quoted) = rest.strip_prefix(b"\"") {
            let mut bytes = quoted.iter();
            loop {
                match bytes.next().ok_or("unterminated quote in DIGEST-MD5 token")? {
                    b'"' => break,
                    b'\\' => {
                        value.push(*bytes.next().ok_or("unterminated quote in DIGEST-MD5 token")?)
                    }
                    byte => value.push(*byte),
                }
            }
            rest = bytes.as_slice();
        } else {
            let end = rest.iter().position(is_separator).unwrap_or(rest.len());
            value.extend_from_slice(&rest[..end]);
            rest = &rest[end..];
        }
        found.push((name, value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENTS: Service = Service { protocol: "zookeeper", realm: "zk-sasl-md5" };

    fn response_token(user: &str, nonce: &str, cnonce: &str, response: &str) -> String {
        format!(
            "charset=utf-8,username=\"{user}\",realm=\"zk-sasl-md5\",nonce=\"{nonce}\",\
             nc=00000001,cnonce=\"{cnonce}\",digest-uri=\"zookeeper/zk-sasl-md5\",maxbuf=65536,\
             response={response},qop=auth,authzid=\"{user}\""
        )
    }

    /// User, password, nonce, cnonce and response, recorded between Java's client and server.
    const RECORDED: [[&str; 5]; 3] = [
        [
            "bob",
            "bobsecret",
            "0tO2Biaoq9povDJyz+HhVkisWq3zLbGutin43Jb9",
            "RkToKFVbTOkkqdOXKw8+A4TU/cZ4wb1qrHYwBVaj",
            "f4c3f4b6be2535e23c8fe65238b473ec",
        ],
        [
            "jürg",
            "päss",
            "LpqWjt8b+umOT5Jw+Q7KgQ6G7n9ecXzBTzlBp0mQ",
            "7laym09lLxEmacl196vMzfO7YJbaspdP4384ktA1",
            "c61514f4c00e25b879d82ed1b53788eb",
        ],
        [
            "Ω",
            "Ωpw",
            "7hPsG7pXi7Ag0rPiZSU2hgNn5508kY/2DErDrcOf",
            "0jlN2UFjkyPcvA0/fy0352ewKh0KEBnlkTCHQROL",
            "51b30e5758a37421177c961188503e2d",
        ],
    ];

    #[test]
    fn recorded_java_responses_are_accepted() {
        for [user, password, nonce, cnonce, response] in RECORDED {
            let sent = response_token(user, nonce, cnonce, response);
            let lookup = |name: &str| (name == user).then(|| password.to_owned());
            let proved = prove(CLIENTS, nonce, sent.as_bytes(), lookup).unwrap();
            assert_eq!(proved.user, user);
            if user == "bob" {
                assert_eq!(proved.answer, "rspauth=81074083b2d117864229ccd5b29a1f81");
            }
            for wrong in [None, Some(String::new()), Some("x".into())] {
                let rejected = prove(CLIENTS, nonce, sent.as_bytes(), |_| wrong.clone());
                assert!(rejected.unwrap_err().contains("unknown user or wrong password"));
            }
        }
    }

    #[test]
    fn client_and_server_authenticate_each_other() {
        for [user, password, nonce, cnonce, _] in RECORDED {
            let challenge_token = challenge(CLIENTS, nonce);
            let sent =
                Answer::new(CLIENTS, challenge_token.as_bytes(), (user, password), cnonce).unwrap();
            let lookup = |_: &str| Some(password.to_owned());
            let proved = prove(CLIENTS, nonce, sent.token.as_bytes(), lookup).unwrap();
            assert_eq!(proved.user, user);
            assert!(sent.is_proved_by(proved.answer.as_bytes()));
            assert!(!sent.is_proved_by(b"rspauth=81074083b2d117864229ccd5b29a1f81"));
        }
        assert!(Answer::new(CLIENTS, b"realm=x", ("bob", ""), "").is_err());
    }

    #[test]
    fn invalid_responses_are_rejected() {
        let [user, password, nonce, cnonce, response] = RECORDED[0];
        let sent = response_token(user, nonce, cnonce, response);
        let try_with = |from: &str, to: &str| {
            let changed = sent.replace(from, to);
            assert_ne!(changed, sent);
            prove(CLIENTS, nonce, changed.as_bytes(), |_| Some(password.into())).map(|p| p.user)
        };
        assert_eq!(try_with("qop=auth,", "other=\"a, \\\"b\\\"\" , ").as_deref(), Ok("bob"));
        for (from, to, why) in [
            ("qop=auth", "qop=auth-int", "quality"),
            ("realm=\"zk-sasl-md5\"", "realm=\"x\"", "digest-uri mismatch"),
            ("zookeeper/zk-sasl-md5", "zookeeper/x", "digest-uri mismatch"),
            ("nonce=\"0tO", "nonce=\"1tO", "nonce mismatch"),
            ("utf-8", "latin1", "charset"),
            ("username=\"bob\",", "", "without username"),
            ("response=f", "response=e", "wrong password"),
            ("nc=00000001", "nc=00000002", "wrong password"),
            ("authzid=\"bob\"", "authzid=\"bob", "unterminated quote"),
            ("zookeeper/zk", "ZooKeeper/ZK", "wrong password"),
        ] {
            let rejected = try_with(from, to).unwrap_err();
            assert!(rejected.contains(why), "{to}: {rejected}");
        }
        let long = vec![b' '; MAX_RESPONSE_BYTES + 1];
        assert!(prove(CLIENTS, nonce, &long, |_| None).unwrap_err().contains("4097 bytes"));
    }
}
