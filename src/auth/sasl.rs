//! Scheme `sasl`: a client authenticates before or between its requests, with a password
//! (DIGEST-MD5) or with Kerberos (GSSAPI). Java: `ZooKeeperSaslServer`,
//! `SaslServerCallbackHandler`, `SASLAuthenticationProvider`.

use std::fmt;
use std::net::IpAddr;

use super::base64::encode_into;
use super::digest_md5::{self, Proved, Service};
use super::kerberos::Names;
use super::kerberos::mechanism::{Acceptor, Context, Step};
use super::{AuthError, Counts, Provider};
use crate::config::Users;
use crate::wire::Id;

/// The DIGEST-MD5 service name that clients use.
pub const SERVICE: Service = Service { protocol: "zookeeper", realm: "zk-sasl-md5" };

/// The user that matches every entry of the scheme.
const SUPER: &str = "super";

/// The SASL mechanism that a server accepts.
pub enum Method {
    /// DIGEST-MD5, with a source of unique, unpredictable nonces.
    Passwords(Users, fn() -> [u8; 30]),
    /// GSSAPI, with a factory for the acceptor's security context.
    Kerberos(Box<dyn Fn() -> Box<dyn Context> + Send + Sync>),
}

impl fmt::Debug for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Passwords(users, _) => users.fmt(f),
            Self::Kerberos(_) => f.write_str("Kerberos"),
        }
    }
}

/// The server side of SASL, shared by all connections.
pub struct SaslServer {
    method: Method,
    names: Names,
    /// The users of `superUser` and `superUser.*`, who bypass all ACL checks.
    super_users: Vec<String>,
    /// `allowSaslFailedClients`: a client that fails stays connected, without a SASL identity.
    pub keeps_failed_clients: bool,
}

/// The state of one connection's exchange. Sharing it could give a client another's identity.
#[derive(Debug, Default)]
pub enum Exchange {
    #[default]
    New,
    Challenged {
        nonce: String,
    },
    Kerberos(Acceptor),
    Over,
}

/// The reply to a client's token.
#[derive(Debug, PartialEq, Eq)]
pub struct SaslReply {
    pub token: Option<Vec<u8>>,
    /// The authenticated identities; empty until the exchange completes.
    pub ids: Vec<Id>,
}

impl SaslServer {
    pub fn new(method: Method, names: Names, super_users: Vec<String>) -> Self {
        Self { method, names, super_users, keeps_failed_clients: false }
    }

    /// Processes the next token. An error ends the exchange.
    pub fn answer(&self, exchange: &mut Exchange, token: &[u8]) -> Result<SaslReply, String> {
        match (std::mem::replace(exchange, Exchange::Over), &self.method) {
            (Exchange::New, Method::Passwords(_, random)) => {
                let mut nonce = String::new();
                encode_into(&random(), &mut nonce);
                let token = digest_md5::challenge(SERVICE, &nonce);
                *exchange = Exchange::Challenged { nonce };
                Ok(SaslReply { token: Some(token.into()), ids: Vec::new() })
            }
            (Exchange::Challenged { nonce }, Method::Passwords(users, _)) => {
                let password = |user: &str| users.0.get(user).cloned();
                let Proved { user, answer } = digest_md5::prove(SERVICE, &nonce, token, password)?;
                Ok(SaslReply { token: Some(answer.into()), ids: self.ids(&user)? })
            }
            (Exchange::New, Method::Kerberos(new_context)) => {
                self.kerberos_step(exchange, Acceptor::new(new_context()), token)
            }
            (Exchange::Kerberos(acceptor), _) => self.kerberos_step(exchange, acceptor, token),
            _ => Err("the SASL exchange has already completed or failed".into()),
        }
    }

    fn kerberos_step(
        &self,
        exchange: &mut Exchange,
        mut acceptor: Acceptor,
        token: &[u8],
    ) -> Result<SaslReply, String> {
        match acceptor.answer(token)? {
            Step::Done(principal) => Ok(SaslReply { token: None, ids: self.ids(&principal)? }),
            Step::Token(token) => {
                *exchange = Exchange::Kerberos(acceptor);
                Ok(SaslReply { token: Some(token), ids: Vec::new() })
            }
        }
    }

    fn ids(&self, principal: &str) -> Result<Vec<Id>, String> {
        let user =
            self.names.identity(principal).map_err(|error| format!("{principal}: {error}"))?;
        let mut ids = vec![Id::new("sasl", &user)];
        if self.super_users.contains(&user) {
            ids.push(Id::new("super", ""));
        }
        Ok(ids)
    }
}

/// Validates and matches `sasl` ACL entries.
#[derive(Debug)]
pub struct SaslProvider {
    /// `letAnySaslUserDoX`: an ACL ID that matches every SASL user.
    anyone: Option<String>,
}

impl SaslProvider {
    pub fn new(anyone: Option<&str>) -> Self {
        Self { anyone: anyone.map(str::to_owned) }
    }
}

impl Provider for SaslProvider {
    fn scheme(&self) -> &'static str {
        "sasl"
    }

    /// SASL has its own request type, so an auth packet always fails.
    fn authenticate(&self, _: IpAddr, _: &[u8], _: &mut Counts) -> Result<Vec<Id>, AuthError> {
        Err(AuthError::Failed)
    }

    /// `service`, `service@realm` or `service/host@realm`.
    fn is_valid(&self, id: &str) -> bool {
        match id.split_once('@') {
            None => true,
            Some((name, realm)) => !realm.contains(['/', '@']) && name.matches('/').count() <= 1,
        }
    }

    fn matches(&self, id: &str, acl_expr: &str) -> bool {
        id == SUPER || id == acl_expr || self.anyone.as_deref() == Some(acl_expr)
    }

    fn is_authenticated(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Recorded from an exchange with a Java client.
    const NONCE: &str = "0tO2Biaoq9povDJyz+HhVkisWq3zLbGutin43Jb9";
    const RESPONSE: &[u8] = b"charset=utf-8,username=\"bob\",realm=\"zk-sasl-md5\",\
        nonce=\"0tO2Biaoq9povDJyz+HhVkisWq3zLbGutin43Jb9\",nc=00000001,\
        cnonce=\"RkToKFVbTOkkqdOXKw8+A4TU/cZ4wb1qrHYwBVaj\",digest-uri=\"zookeeper/zk-sasl-md5\",\
        maxbuf=65536,response=f4c3f4b6be2535e23c8fe65238b473ec,qop=auth,authzid=\"bob\"";

    fn server(super_users: &[&str]) -> SaslServer {
        let users = Users(BTreeMap::from([("bob".into(), "bobsecret".into())]));
        let super_users = super_users.iter().map(|user| (*user).to_owned()).collect();
        SaslServer::new(Method::Passwords(users, || [0; 30]), Names::default(), super_users)
    }

    #[test]
    fn two_tokens_authenticate_a_client() {
        let mut exchange = Exchange::default();
        let server = server(&[]);
        let challenge = server.answer(&mut exchange, b"").unwrap();
        assert!(
            challenge.ids.is_empty()
                && String::from_utf8(challenge.token.unwrap()).unwrap().contains(&"A".repeat(40))
        );
        let mut exchange = Exchange::Challenged { nonce: NONCE.into() };
        let done = server.answer(&mut exchange, RESPONSE).unwrap();
        assert_eq!(done.ids, [Id::new("sasl", "bob")]);
        assert!(server.answer(&mut exchange, RESPONSE).is_err(), "a third token");
        assert!(server.answer(&mut Exchange::Over, b"").is_err());
    }

    #[test]
    fn superusers_get_the_super_identity() {
        let mut exchange = Exchange::Challenged { nonce: NONCE.into() };
        let done = server(&["bob"]).answer(&mut exchange, RESPONSE).unwrap();
        assert_eq!(done.ids, [Id::new("sasl", "bob"), Id::new("super", "")]);
    }

    #[test]
    fn acl_ids_are_validated_and_matched() {
        let provider = SaslProvider::new(Some("anyone"));
        for (id, valid) in [
            ("bob", true),
            ("bob/h", true),
            ("bob@R", true),
            ("bob/h@R", true),
            ("bob/h/i@R", false),
            ("bob@R@S", false),
            ("bob@R/S", false),
        ] {
            assert_eq!(provider.is_valid(id), valid, "{id}");
        }
        for (id, entry, expected) in [
            ("bob", "bob", true),
            ("bob", "eve", false),
            ("super", "bob", true),
            ("bob", "anyone", true),
        ] {
            assert_eq!(provider.matches(id, entry), expected, "{id} {entry}");
        }
    }
}
