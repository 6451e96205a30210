//! Verifies a member's own certificate as its peers would if they had the same settings. Members
//! keep their connections for weeks, so a bad renewal would otherwise show only in an election.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustls::pki_types::{CertificateDer, UnixTime};

use super::certificate::Certificate;
use super::extensions::Usage;
use super::host::{hosts, is_for, label};
use super::key_manager::KeyManager;
use super::member::OwnNames;
use super::signatures;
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

/// What the last handshake of each peer has shown, by the subject of its certificate.
#[derive(Debug, Default)]
pub(super) struct Peers(Mutex<BTreeMap<Vec<u8>, Peer>>);

#[derive(Debug)]
struct Peer {
    /// It has used the same truststore entry as this member's own certificate does.
    shares_trust: bool,
    hosts: Vec<String>,
}

impl Peers {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Vec<u8>, Peer>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Compares a peer's chain with the one in `stores`, if both are valid for `usage`.
    pub fn observe(&self, chain: &[Vec<u8>], usage: Usage, stores: &Stores) {
        let chain: Vec<_> = chain.iter().map(|der| CertificateDer::from(&der[..])).collect();
        let own = presented(&stores.keys, usage, &stores.trust);
        if let [Ok(own), Ok(peer)] = [own, &chain].map(|it| validate(it, usage, &stores.trust)) {
            let seen = Peer { shares_trust: own.last() == peer.last(), hosts: hosts(&peer[0]) };
            self.lock().insert(peer[0].subject.to_vec(), seen);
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
    /// The string names the certificate. Peers may know this server by another host.
    Host(String, Usage),
    /// The named client certificate lacks these hosts of the server certificate.
    FewerHosts(String, Vec<String>),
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
            Self::Host(name, Usage::Server) => write!(
                f,
                "'{name}' does not match this server's host. Unless its peers know it by another \
                 address, reissue the certificate, check DNS, or set \
                 ssl.quorum.hostnameVerification=false on every member"
            ),
            Self::Host(name, Usage::Client) => write!(
                f,
                "'{name}' does not match this server's host, or the address that it connects \
                 from. Unless its peers know it by another address, reissue the certificate, \
                 check DNS, or set ssl.quorum.clientHostnameVerification=false on every member"
            ),
            Self::FewerHosts(name, missing) => write!(
                f,
                "'{name}' lacks these hosts of the server certificate: {}. Unless it has the host \
                 in the other members' lines for this server, reissue it, or set \
                 ssl.quorum.clientHostnameVerification=false on every member",
                missing.join(", ")
            ),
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

    /// Whether all members use the same truststore entry. Otherwise none needs to list its own.
    pub fn shares_trust(&self) -> bool {
        self.peers.lock().values().all(|peer| peer.shares_trust)
    }

    pub fn has_peers(&self) -> bool {
        self.names.has_peers()
    }

    /// The settings whose truststores decide.
    pub fn settings(&self) -> impl Iterator<Item = &TlsSettings> {
        self.usages.iter().map(|(_, settings)| settings)
    }

    /// Loads the truststore of each usage.
    pub fn truststores(&self) -> Result<Vec<TrustStore>, String> {
        self.usages.iter().map(|(usage, settings)| stores::trust(settings, *usage)).collect()
    }

    /// Checks the hosts last, because any other objection is more certain.
    pub fn verify(&self, keys: &KeyManager, truststores: &[TrustStore]) -> Result<(), Objection> {
        self.verify_chains(keys, truststores)?;
        self.verify_hosts(keys, truststores)
    }

    pub fn verify_hosts(
        &self,
        keys: &KeyManager,
        truststores: &[TrustStore],
    ) -> Result<(), Objection> {
        for (usage, leaf) in self.host_checks(keys, truststores) {
            let matches = &|host: &str| is_for(&leaf, host);
            let has_host = match usage {
                Usage::Server => self.names.as_server(matches),
                Usage::Client => self.names.as_client(matches, self.usages.len() == 1),
            };
            if !has_host {
                return Err(Objection::Host(label(&leaf), usage));
            }
        }
        Ok(())
    }

    /// Revises an objection to the host of a separate client certificate, if this member's own line
    /// does not show what its peers call it. The one in `server` does, since they verify it.
    pub fn compare_hosts(
        &self,
        objection: Objection,
        client: &Stores,
        server: &Stores,
    ) -> Option<Objection> {
        let (Objection::Host(name, Usage::Client), Some(client), Some(server)) =
            (&objection, leaf(client, Usage::Client), leaf(server, Usage::Server))
        else {
            return Some(objection);
        };
        if !self.names.has_wildcard() && self.names.as_server(&|host| is_for(&server, host)) {
            return Some(objection);
        }
        let usable = |certificate| {
            hosts(certificate).into_iter().filter(|host| self.names.may_include(host, false))
        };
        let (shared, missing): (Vec<_>, Vec<_>) =
            usable(&server).partition(|host| is_for(&client, host));
        if missing.is_empty() {
            return shared.is_empty().then_some(objection);
        }
        // A pattern can cover one of its hosts, and any hostname can resolve to an address.
        let may_match = !shared.is_empty()
            || usable(&client).any(|host| is_for(&server, &host))
            || missing.iter().all(|host| host.parse::<IpAddr>().is_ok());
        Some(if may_match { Objection::FewerHosts(name.clone(), missing) } else { objection })
    }

    /// Does not check revocation, so that a renewal never depends on another service.
    pub fn verify_chains(
        &self,
        keys: &KeyManager,
        truststores: &[TrustStore],
    ) -> Result<Acceptance, Objection> {
        let mut acceptance = Acceptance::IssuedByCa;
        for ((usage, _), trust) in self.usages.iter().zip(truststores) {
            if validate(presented(keys, *usage, trust), *usage, trust)?.len() == 1 {
                acceptance = Acceptance::Pinned;
            }
        }
        Ok(acceptance)
    }

    /// The hosts of the certificates whose host peers verify.
    pub fn hosts(&self, keys: &KeyManager, truststores: &[TrustStore]) -> Vec<String> {
        self.host_checks(keys, truststores).flat_map(|(_, leaf)| hosts(&leaf)).collect()
    }

    /// Whether those certificates are valid for one of `hosts` that peers may be using.
    pub fn keeps_host(
        &self,
        keys: &KeyManager,
        truststores: &[TrustStore],
        hosts: &[String],
    ) -> bool {
        let is_shared = |host| self.peers.lock().values().any(|peer| peer.hosts.contains(host));
        let usable = hosts.iter().filter(|host| self.names.may_include(host, is_shared(*host)));
        let usable = Vec::from_iter(usable);
        self.host_checks(keys, truststores)
            .all(|(_, leaf)| usable.iter().any(|host| is_for(&leaf, host)))
    }

    /// Each usage for which peers verify the host, with its certificate.
    fn host_checks<'a>(
        &'a self,
        keys: &'a KeyManager,
        truststores: &'a [TrustStore],
    ) -> impl Iterator<Item = (Usage, Certificate<'a>)> {
        self.usages.iter().zip(truststores).filter_map(move |((usage, settings), trust)| {
            let is_checked = match usage {
                Usage::Server => settings.checks_server_hosts,
                Usage::Client => settings.checks_client_hosts,
            };
            let leaf = Certificate::read(presented(keys, *usage, trust).first()?)?;
            is_checked.then_some((*usage, leaf))
        })
    }
}

fn presented<'a>(
    keys: &'a KeyManager,
    usage: Usage,
    trust: &TrustStore,
) -> &'a [CertificateDer<'a>] {
    keys.preferred(usage, trust).map_or(&[], |key| &key.cert)
}

fn leaf(stores: &Stores, usage: Usage) -> Option<Certificate<'_>> {
    Certificate::read(presented(&stores.keys, usage, &stores.trust).first()?)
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
                // No CA makes a weak signature acceptable.
                match Certificate::read(leaf).filter(|it| !signatures::is_strong(&it.signed)) {
                    Some(weak) => Objection::Chain(Rejection::WeakSignature(label(&weak))),
                    None => Objection::OtherCa(why),
                }
            }
            _ => Objection::Chain(why),
        }
    })
}
