//! How servers log in to each other by SASL: before anything else is said on a link, and on one for
//! elections behind the name of who connects. By a password (DIGEST-MD5) or by Kerberos (GSSAPI).
//! Java: `SaslQuorumAuthServer`, `SaslQuorumAuthLearner`, `QuorumAuth`.

use std::io::{self, Read, Write};
use std::time::Instant;

use byteorder::{BE, ByteOrder, WriteBytesExt};

use super::hosts::MemberHosts;
use crate::auth::base64;
use crate::auth::digest_md5::{self, Answer, Service};
use crate::auth::kerberos::login;
use crate::auth::kerberos::mechanism::{Acceptor, Step};
use crate::auth::sasl::Method;
use crate::base::sys;
use crate::config::{Config, ConfigError, KerberosKeys, OwnLogin, SaslUsers, Users};
use crate::transport::stream::Stream;

const SERVICE: Service = Service { protocol: "zookeeper-quorum", realm: "zk-quorum-sasl-md5" };

/// What each packet of an exchange begins with. Nothing else between servers begins with its first
/// byte.
const MAGIC: u64 = 0x5f24_3501_3501_edcc;
/// A ticket may tell in which groups its owner is.
const TOKEN_MAX: usize = 64 << 10;
/// Packets that another server may need to log in.
const TRIES: usize = 5;

/// How an exchange stands.
const GOING_ON: i32 = 0;
const DONE: i32 = 1;
const FAILED: i32 = -1;

/// See the module.
#[derive(Debug)]
pub struct PeerLogin {
    known: Method,
    own: Option<OwnLogin>,
    /// Who does not log in is refused.
    is_required: bool,
    /// The Kerberos principal of other servers; `_HOST` stands for theirs.
    principal: String,
}

impl PeerLogin {
    pub fn new(config: &Config) -> Result<Option<Self>, ConfigError> {
        let Some(users) = &config.server_users else { return Ok(None) };
        let known = match &users.known {
            SaslUsers::Passwords(users) => Ok(Method::Passwords(users.clone(), sys::random)),
            SaslUsers::Kerberos(keys) => login::accept(keys),
        };
        Ok(Some(Self {
            known: known.map_err(ConfigError::other)?,
            own: users.own.clone(),
            is_required: config.quorum_server_require_sasl,
            principal: config.quorum_service_principal.clone(),
        }))
    }

    /// On a connection that this server has made to a host. It does not log in if it has no user of
    /// its own.
    pub fn log_in(&self, stream: &Stream, host: &str, deadline: Instant) -> io::Result<()> {
        match &self.own {
            None => Ok(()),
            Some(OwnLogin::Password { user, password }) => {
                log_in_by_password(stream, (user, password), deadline)
            }
            Some(OwnLogin::Kerberos(keys)) => {
                let principal = self.principal_of(host, keys);
                log_in_by_kerberos(stream, keys, &principal, deadline)
            }
        }
    }

    /// As Java makes it: of the realm of this server's own principal.
    fn principal_of(&self, host: &str, keys: &KerberosKeys) -> String {
        let host = host.to_lowercase();
        let service = self.principal.split_once("/_HOST").map(|(service, _)| service);
        let name = service.map_or(self.principal.clone(), |service| format!("{service}/{host}"));
        login::of_own_realm(&name, keys)
    }

    /// On a connection that another server has made.
    pub fn check(&self, stream: &Stream, hosts: &MemberHosts, deadline: Instant) -> io::Result<()> {
        if stream.peek_until(deadline)? != MAGIC.to_be_bytes()[0] {
            return match self.is_required {
                false => Ok(()),
                true => Err(io::Error::other(
                    "it does not log in by SASL, as quorum.auth.serverRequireSasl=true wants it",
                )),
            };
        }
        let proved = match &self.known {
            Method::Passwords(users, _) => check_password(stream, users, deadline),
            Method::Kerberos(begin) => {
                check_ticket(stream, Acceptor::new(begin()), hosts, deadline)
            }
        };
        match proved? {
            Ok(answer) => send(stream, DONE, answer.as_deref()),
            Err(why) => {
                send(stream, FAILED, None)?;
                Err(io::Error::other(format!("it cannot log in by SASL: {why}")))
            }
        }
    }
}

fn log_in_by_password(
    stream: &Stream,
    own: (&String, &String),
    deadline: Instant,
) -> io::Result<()> {
    send(stream, GOING_ON, Some(b""))?;
    let challenge = receive(stream, GOING_ON, deadline)?;
    let answer = Answer::new(SERVICE, &challenge, (own.0, own.1), &random_text());
    let answer = answer.map_err(io::Error::other)?;
    send(stream, GOING_ON, Some(answer.token.as_bytes()))?;
    match answer.is_proved_by(&receive(stream, DONE, deadline)?) {
        true => Ok(()),
        false => Err(io::Error::other("it does not know the password of its own user")),
    }
}

fn log_in_by_kerberos(
    stream: &Stream,
    keys: &KerberosKeys,
    to: &str,
    deadline: Instant,
) -> io::Result<()> {
    let mut initiator = login::connect(keys, to).map_err(io::Error::other)?;
    let mut token = Vec::new();
    loop {
        token = initiator.answer(&token).map_err(io::Error::other)?;
        send(stream, GOING_ON, Some(&token))?;
        let expected = if initiator.is_done() { DONE } else { GOING_ON };
        token = receive(stream, expected, deadline)?;
        if initiator.is_done() {
            return Ok(());
        }
    }
}

/// What proves that this server knows the password, too, or why the other one is not believed.
type Judgement = Result<Option<Vec<u8>>, String>;

fn check_password(stream: &Stream, users: &Users, deadline: Instant) -> io::Result<Judgement> {
    receive(stream, GOING_ON, deadline)?;
    let nonce = random_text();
    send(stream, GOING_ON, Some(digest_md5::challenge(SERVICE, &nonce).as_bytes()))?;
    let answer = receive(stream, GOING_ON, deadline)?;
    let proved = digest_md5::prove(SERVICE, &nonce, &answer, |user| users.0.get(user).cloned());
    Ok(proved.map(|proved| Some(proved.answer.into())))
}

fn check_ticket(
    stream: &Stream,
    mut acceptor: Acceptor,
    hosts: &MemberHosts,
    deadline: Instant,
) -> io::Result<Judgement> {
    for _ in 0..TRIES {
        let token = receive(stream, GOING_ON, deadline)?;
        match acceptor.answer(&token) {
            Ok(Step::Token(answer)) => send(stream, GOING_ON, Some(&answer))?,
            Ok(Step::Done(principal)) => {
                // Others of the realm have tickets, too.
                let host = principal.split(['/', '@']).nth(1).unwrap_or_default();
                let is_member = principal.contains('/') && hosts.contains(host);
                let why = || format!("the host of {principal} is in no server.N line");
                return Ok(is_member.then_some(None).ok_or_else(why));
            }
            Err(why) => return Ok(Err(why)),
        }
    }
    Ok(Err("it takes too many packets".into()))
}

fn random_text() -> String {
    let mut text = String::new();
    base64::encode_into(&sys::random::<30>(), &mut text);
    text
}

fn send(mut stream: &Stream, status: i32, token: Option<&[u8]>) -> io::Result<()> {
    let mut packet = Vec::new();
    packet.write_u64::<BE>(MAGIC)?;
    packet.write_i32::<BE>(status)?;
    packet.write_i32::<BE>(token.map_or(-1, |token| token.len() as i32))?;
    packet.extend_from_slice(token.unwrap_or_default());
    stream.write_all(&packet)
}

/// The token of a packet, if the exchange stands as it should.
fn receive(stream: &Stream, expected: i32, deadline: Instant) -> io::Result<Vec<u8>> {
    let mut stream = stream.until(deadline);
    let mut head = [0; 16];
    stream.read_exact(&mut head)?;
    let (magic, status, length) =
        (BE::read_u64(&head), BE::read_i32(&head[8..]), BE::read_i32(&head[12..]));
    let length = usize::try_from(length.max(0)).unwrap_or_default();
    if magic != MAGIC || length > TOKEN_MAX {
        return Err(io::Error::other("its answer is no SASL"));
    }
    let mut token = vec![0; length];
    stream.read_exact(&mut token)?;
    match status {
        FAILED => Err(io::Error::other("it refuses the login of this server")),
        status if status == expected => Ok(token),
        _ => Err(io::Error::other("it ends the login too early, or too late")),
    }
}
