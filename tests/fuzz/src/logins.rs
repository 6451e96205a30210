//! What clients and servers show to prove who they are: certificates, what is said of revoked ones,
//! and answers of SASL. The principal of a Kerberos ticket is text, too, and so are the rules that
//! make a user of it.

use std::fs;
use std::sync::LazyLock;

use ironkeeper::auth::digest_md5::{self, Answer, Service};
use ironkeeper::auth::kerberos::Names;
use ironkeeper::auth::kerberos::mechanism::{Acceptor, Context, Initiator, Step};
use ironkeeper::tls::certificate::Certificate;
use ironkeeper::tls::host;
use ironkeeper::tls::key_store::KeyStore;
use ironkeeper::tls::ocsp::Subject;
use ironkeeper::tls::revoked_list::RevokedList;
use ironkeeper::tls::signatures::Signatures;

use crate::golden::golden;

const SERVICE: Service = Service { protocol: "zookeeper", realm: "zk-sasl-md5" };
const USER: (&str, &str) = ("bob", "secret");

/// Who signs, and somebody who has been revoked.
static AUTHORITY: LazyLock<Vec<u8>> = LazyLock::new(|| said("authority"));
static REVOKED: LazyLock<Vec<u8>> = LazyLock::new(|| said("eve"));
static SIGNATURES: LazyLock<Signatures> = LazyLock::new(Signatures::default);

fn said(name: &str) -> Vec<u8> {
    fs::read(golden("revocation").join(name).with_extension("der")).unwrap()
}

pub fn run(bytes: &[u8]) {
    judge(bytes);
    exchange_tokens(bytes);
    if let Some(certificate) = Certificate::read(bytes) {
        let name = certificate.name();
        assert!(name.is_none_or(|name| !name.contains('\0')), "a name that ends early for others");
        host::is_for(&certificate, "zk1.example");
        host::is_for(&certificate, "127.0.0.1");
        let (lists, responder) = (certificate.lists(), certificate.responder());
        let is_line = |url: &&str| url.bytes().all(|c| c.is_ascii_graphic());
        assert!(lists.iter().chain(&responder).all(is_line), "it ends a line of a request");
    }
    let proved = digest_md5::prove(SERVICE, "nonce", bytes, |_| Some(USER.1.into()));
    if let Ok(proved) = proved {
        // Nobody finds the sum by chance: only the seed has it.
        assert_eq!(proved.user, USER.0);
    }
    if let Ok(answer) = Answer::new(SERVICE, bytes, USER, "own") {
        assert!(!answer.is_proved_by(bytes));
    }
    let text = String::from_utf8_lossy(bytes);
    let (rules, principal) = text.split_once('\n').unwrap_or((&text, "hbase/host@LAB"));
    if let Ok(names) = Names::new(rules, "LAB".into(), [true; 2])
        && let Ok(user) = names.user(principal)
        && principal.contains('@')
    {
        assert!(!user.contains(['/', '@']), "{principal} becomes {user}");
    }
}

/// Nobody finds a signature by chance.
fn judge(bytes: &[u8]) {
    const NOW: i64 = 2_000_000_000;
    let [authority, revoked] = [&AUTHORITY, &REVOKED].map(|one| Certificate::read(one).unwrap());
    if let Ok(list) = RevokedList::read(bytes, &authority, &SIGNATURES) {
        assert_ne!(list.is_revoked(&revoked, NOW), Ok(false));
    }
    let subject = Subject::new(&revoked, &authority);
    assert_ne!(subject.is_revoked(bytes, &authority, &SIGNATURES, NOW), Ok(false));
}

/// In place of the system's library: it seals nothing, and what begins with `!` is a ticket.
#[derive(Debug)]
struct Library;

impl Context for Library {
    fn step(&mut self, token: &[u8]) -> Result<(Vec<u8>, bool), String> {
        let rest = token.strip_prefix(b"!");
        Ok((rest.unwrap_or(token).to_vec(), rest.is_some()))
    }

    fn wrap(&self, message: &[u8]) -> Result<Vec<u8>, String> {
        Ok(message.to_vec())
    }

    fn unwrap(&self, sealed: &[u8]) -> Result<Vec<u8>, String> {
        Ok(sealed.to_vec())
    }

    fn peer(&self) -> Option<&str> {
        Some(USER.0)
    }
}

/// Each line is a token of GSSAPI. No side is done before it has seen a ticket.
fn exchange_tokens(bytes: &[u8]) {
    let mut acceptor = Acceptor::new(Box::new(Library));
    let mut initiator = Initiator::new(Box::new(Library));
    let mut had_ticket = false;
    for token in bytes.split(|byte| *byte == b'\n') {
        let is_accepted = matches!(acceptor.answer(token), Ok(Step::Done(_)));
        let is_done = initiator.answer(token).is_ok() && initiator.is_done();
        assert!(had_ticket || !(is_accepted || is_done));
        had_ticket |= token.starts_with(b"!");
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let stores = fs::read_dir(golden("stores")).unwrap();
    let read = |file: fs::DirEntry| {
        let store = KeyStore::read(&fs::read(file.path()).unwrap(), "secret").unwrap();
        store.keys.into_iter().flat_map(|(_, chain)| chain).map(|own| own.to_vec())
    };
    let mut seeds: Vec<Vec<u8>> = stores.flat_map(|file| read(file.unwrap())).collect();
    assert!(!seeds.is_empty());
    seeds.extend(["bob", "list", "answer"].map(said));
    let challenge = digest_md5::challenge(SERVICE, "nonce");
    let answer = Answer::new(SERVICE, challenge.as_bytes(), USER, "own").unwrap();
    seeds.extend([challenge.into(), answer.token.into_bytes()]);
    seeds.push(b"!ticket\n\n\x01\0\0\0".to_vec());
    let rules = "RULE:[2:$1@$0](hbase@.*LAB)s/.*/hbase-user/ RULE:[1:$1](a.*|b+)s/a/b/g DEFAULT";
    for principal in ["hbase/host@LAB", "anna@LAB", "bob"] {
        seeds.push(format!("{rules}\n{principal}").into());
    }
    seeds
}
