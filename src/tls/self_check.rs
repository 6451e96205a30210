//! Verifies a member's own certificate as its peers would if they had the same settings. Members
//! keep their connections for weeks, so a bad renewal would otherwise show only in an election.

use std::fmt;
use std::sync::Arc;

use rustls::pki_types::UnixTime;

use super::certificate::Certificate;
use super::extensions::Usage;
use super::host::is_for;
use super::key_manager::KeyManager;
use super::member::OwnNames;
use super::stores;
use super::trust::{Rejection, TrustStore};
use crate::config::{ClientAuth, TlsSettings};

/// What peers demand of one of this member's keystores.
#[derive(Debug)]
pub(super) struct SelfCheck {
    /// Each usage of the keystore, and the settings of the side that verifies it.
    usages: Vec<(Usage, TlsSettings)>,
    names: Arc<dyn OwnNames>,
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
            Self::NotPinned(why) => write!(f, "{why}. Add it to every member's truststore"),
            Self::Host(name) => {
                write!(f, "'{name}' does not match this server's host. Reissue it for that host")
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
    ) -> Self {
        let mut usages = Vec::new();
        if own.key_store == incoming.key_store {
            usages.push((Usage::Server, outgoing.clone()));
        }
        if own.key_store == outgoing.key_store && incoming.client_auth != ClientAuth::None {
            usages.push((Usage::Client, incoming.clone()));
        }
        Self { usages, names: Arc::clone(names) }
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
            let path = validate(keys, *usage, trust)?;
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

/// The path from the presented certificate to an entry of the truststore.
fn validate<'a>(
    keys: &'a KeyManager,
    usage: Usage,
    trust: &'a TrustStore,
) -> Result<Vec<Certificate<'a>>, Objection> {
    let chain = keys.preferred(usage, trust).and_then(|key| key.cert.split_first());
    let (leaf, intermediates) = chain.ok_or(Objection::Chain(Rejection::Malformed))?;
    trust.validate(leaf, intermediates, usage, UnixTime::now().as_secs() as i64).map_err(|why| {
        let is_root = |it: Certificate<'_>| it.subject == it.issuer;
        let has_ca = trust.entries().any(|entry| entry.is_authority() || is_root(entry));
        match has_ca && !Certificate::read(leaf).is_some_and(is_root) {
            true => Objection::Chain(why),
            false => Objection::NotPinned(why),
        }
    })
}
