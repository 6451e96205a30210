//! Verifies a member's own certificate as its peers would if they had the same settings. Members
//! keep their connections for weeks, so a bad renewal would otherwise show only in an election.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustls::pki_types::{CertificateDer, UnixTime};

use super::certificate::Certificate;
use super::extensions::Usage;
use super::host::is_for;
use super::key_manager::KeyManager;
use super::member::OwnNames;
use super::stores::{self, Stores};
use super::trust::{Rejection, TrustStore};
use crate::config::{ClientAuth, TlsSettings};

/// What peers demand of one of this member's keystores.
#[derive(Debug)]
pub(super) struct SelfCheck {
    /// Each usage of the keystore, and the settings of the side that verifies it.
    usages: Vec<(Usage, TlsSettings)>,
    names: Arc<dyn OwnNames>,
    pub peers: Arc<Peers>,
}

/// The subjects of the peers whose last handshake used another truststore entry than the one for
/// this member's own certificate.
#[derive(Debug, Default)]
pub(super) struct Peers(Mutex<BTreeSet<Vec<u8>>>);

impl Peers {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<Vec<u8>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Compares a peer's chain with the one in `stores`, if both are valid for `usage`.
    pub fn observe(&self, chain: &[Vec<u8>], usage: Usage, stores: &Stores) {
        let chain: Vec<_> = chain.iter().map(|der| CertificateDer::from(&der[..])).collect();
        let own = presented(&stores.keys, usage, &stores.trust);
        if let [Ok(own), Ok(peer)] = [own, &chain].map(|it| validate(it, usage, &stores.trust)) {
            match own.last() == peer.last() {
                true => self.lock().remove(peer[0].subject),
                false => self.lock().insert(peer[0].subject.to_vec()),
            };
        }
    }
}

/// Why peers accept a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Acceptance {
    IssuedByCa,
    Pinned,
}

/// Why peers would reject a certificate.
#[derive(Debug)]
pub(super) enum Objection {
    Chain(Rejection),
    /// None of several CAs has issued it. Each member may have its own.
    OtherCa(Rejection),
    /// No CA is involved, so the truststore may list only the other members.
    NotPinned(Rejection),
    /// The string is the subject.
    Host(String),
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Chain(why @ Rejection::Usage(..)) => write!(
                f,
                "{why}. Reissue it with that usage, or put a separate certificate for outgoing \
                 connections in ssl.quorum.client.keyStore.location"
            ),
            Self::Chain(why) => write!(
                f,
                "{why}. Put a valid certificate and its intermediate CAs in the keystore, and its \
                 root CA in every member's truststore"
            ),
            Self::OtherCa(why) => write!(
                f,
                "{why}. Put its intermediate CAs in the keystore, and its root CA in every \
                 member's truststore, including this one's"
            ),
            Self::NotPinned(why) => write!(f, "{why}. Add it to every member's truststore"),
            Self::Host(name) => {
                write!(f, "'{name}' does not match this server's host. Reissue it, or check DNS")
            }
        }
    }
}

impl SelfCheck {
    /// For the keystore of `own`, which is `incoming` or `outgoing`.
    pub fn new(
        own: &TlsSettings,
        incoming: &TlsSettings,
        outgoing: &TlsSettings,
        names: &Arc<dyn OwnNames>,
        peers: &Arc<Peers>,
    ) -> Self {
        let mut usages = Vec::new();
        if own.key_store == incoming.key_store {
            usages.push((Usage::Server, outgoing.clone()));
        }
        if own.key_store == outgoing.key_store && incoming.client_auth != ClientAuth::None {
            usages.push((Usage::Client, incoming.clone()));
        }
        Self { usages, names: Arc::clone(names), peers: Arc::clone(peers) }
    }

    /// Whether the peers must be expected to share the objection. Unless all members use the same
    /// truststore entry, none needs to list its own.
    pub fn is_conclusive(&self, why: &Objection) -> bool {
        matches!(why, Objection::Chain(_) | Objection::Host(_)) || self.peers.lock().is_empty()
    }

    /// The settings whose truststores decide.
    pub fn settings(&self) -> impl Iterator<Item = &TlsSettings> {
        self.usages.iter().map(|(_, settings)| settings)
    }

    /// Loads the truststore of each usage.
    pub fn truststores(&self) -> Result<Vec<TrustStore>, String> {
        self.usages.iter().map(|(usage, settings)| stores::trust(settings, *usage)).collect()
    }

    /// Does not check revocation, so that a renewal never depends on another service.
    pub fn verify(
        &self,
        keys: &KeyManager,
        truststores: &[TrustStore],
    ) -> Result<Acceptance, Objection> {
        let mut acceptance = Acceptance::IssuedByCa;
        for ((usage, settings), trust) in self.usages.iter().zip(truststores) {
            let path = validate(presented(keys, *usage, trust), *usage, trust)?;
            let matches = &|host: &str| is_for(&path[0], host);
            let has_host = match usage {
                Usage::Server => !settings.checks_server_hosts || self.names.as_server(matches),
                Usage::Client => !settings.checks_client_hosts || self.names.as_client(matches),
            };
            if !has_host {
                return Err(Objection::Host(path[0].name().unwrap_or_default()));
            }
            if path.len() == 1 {
                acceptance = Acceptance::Pinned;
            }
        }
        Ok(acceptance)
    }
}

fn presented<'a>(
    keys: &'a KeyManager,
    usage: Usage,
    trust: &TrustStore,
) -> &'a [CertificateDer<'a>] {
    keys.preferred(usage, trust).map_or(&[], |key| &key.cert)
}

/// The path from the first certificate to an entry of the truststore.
fn validate<'a>(
    chain: &'a [CertificateDer<'a>],
    usage: Usage,
    trust: &'a TrustStore,
) -> Result<Vec<Certificate<'a>>, Objection> {
    let now = UnixTime::now().as_secs() as i64;
    let (leaf, intermediates) =
        chain.split_first().ok_or(Objection::Chain(Rejection::Malformed))?;
    trust.validate(leaf, intermediates, usage, now).map_err(|why| {
        let is_root = |it: Certificate<'_>| it.subject == it.issuer;
        let has_ca = trust.entries().any(|entry| entry.is_authority() || is_root(entry));
        let is_current =
            chain.iter().filter_map(|der| Certificate::read(der)).all(|it| it.is_valid_at(now));
        match why {
            _ if !has_ca || Certificate::read(leaf).is_some_and(is_root) => {
                Objection::NotPinned(why)
            }
            Rejection::Path(..) if is_current && trust.entries().count() > 1 => {
                Objection::OtherCa(why)
            }
            _ => Objection::Chain(why),
        }
    })
}
