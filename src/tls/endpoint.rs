//! From settings to sessions. Java: `X509Util.createSSLContextAndOptions`.

use std::fs;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{self, kx_group};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::version::{TLS12, TLS13};
use rustls::{
    ClientConfig, ClientConnection, ServerConfig, ServerConnection, SupportedProtocolVersion,
};

use super::certificate::Certificate;
use super::identity;
use super::key_manager::KeyManager;
use super::key_store::KeyStore;
use super::p521::Secp521r1;
use super::reloaded::Reloaded;
use super::revocation::Revocation;
use super::session::Session;
use super::trust::TrustStore;
use super::verifier::Verifier;
use crate::config::{ClientAuth, Password, StoreSettings, TlsSettings};

const DAY: Duration = Duration::from_secs(86_400);
/// Days for which there are warnings.
const ENDS_SOON: i64 = 30;

/// What a server makes of its files.
#[derive(Debug, Clone)]
struct Made {
    config: Arc<ServerConfig>,
    /// For clients that offer only P-384 or P-521. In one list rustls would prefer those to X25519,
    /// which costs Java clients a round trip and doubles the CPU time of a handshake.
    fallback: Arc<ServerConfig>,
    /// If clients may have certificates.
    verifier: Option<Arc<Verifier>>,
}

/// Finds out whether a certificate is revoked. It waits for others.
pub type Examination = Box<dyn FnOnce() -> Result<(), String> + Send>;

/// Who accepts connections.
#[derive(Debug)]
pub struct Server {
    made: Reloaded<Made>,
    settings: TlsSettings,
    /// When certificates were looked at that may end.
    looked: Mutex<Instant>,
}

impl Server {
    /// Reads the files. An error names the setting that is wrong. A handshake may take a while,
    /// where others are asked whether a certificate is revoked.
    pub fn new(settings: &TlsSettings) -> Result<Self, String> {
        Self::with(settings, |settings| Self::make(settings, false))
    }

    /// For a thread that shakes hands with many: what takes a while is left to it, as an
    /// [`Examination`].
    pub fn for_many(settings: &TlsSettings) -> Result<Self, String> {
        Self::with(settings, |settings| Self::make(settings, true))
    }

    fn with(
        settings: &TlsSettings,
        make: fn(&TlsSettings) -> Result<Made, String>,
    ) -> Result<Self, String> {
        let made = Reloaded::new(settings, make)?;
        warn_of_ends(settings);
        Ok(Self { made, settings: settings.clone(), looked: Mutex::new(Instant::now()) })
    }

    fn make(settings: &TlsSettings, is_for_many: bool) -> Result<Made, String> {
        let provider = provider(settings)?;
        let missing = || format!("there is no key store: set {}keyStore.location", settings.prefix);
        let own = Arc::new(own_keys(settings)?.ok_or_else(missing)?);
        let verifier = match settings.client_auth {
            ClientAuth::None => None,
            wanted => Some(verifier(settings, wanted == ClientAuth::Need)?),
        };
        let verifier =
            verifier.map(|verifier| Arc::new(verifier.deferring_revocation(is_for_many)));
        let with_groups = |kx_groups| {
            let provider = Arc::new(CryptoProvider { kx_groups, ..provider.clone() });
            let config = ServerConfig::builder_with_provider(provider)
                .with_protocol_versions(&versions(settings))
                .map_err(|e| e.to_string())?;
            let config = match &verifier {
                None => config.with_no_client_auth(),
                Some(verifier) => config.with_client_cert_verifier(Arc::clone(verifier) as _),
            };
            let mut config = config.with_cert_resolver(Arc::clone(&own) as _);
            // A resumed session would outlive a change of the truststore.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
            Ok::<_, String>(Arc::new(config))
        };
        let config = with_groups(vec![kx_group::X25519, kx_group::SECP256R1])?;
        Ok(Made { config, fallback: with_groups(vec![kx_group::SECP384R1, &Secp521r1])?, verifier })
    }

    /// What is still to be found out about who has shown these certificates, if anything is. Only
    /// a server [for many](Self::for_many) leaves it.
    pub fn examination(&self, shown: Vec<Vec<u8>>) -> Option<Examination> {
        let verifier = self.made.get().verifier.filter(|verifier| verifier.defers_revocation())?;
        let shown: Vec<CertificateDer<'_>> = shown.into_iter().map(CertificateDer::from).collect();
        (!shown.is_empty()).then(|| -> Examination {
            Box::new(move || {
                let checked = verifier.check_client(&shown[0], &shown[1..], UnixTime::now());
                checked.map_err(|cause| cause.to_string())
            })
        })
    }

    /// The subject of a chain from another port's handshake, if a port with these settings would
    /// accept it too. Reads the truststore, and may wait for revocation checks.
    pub(crate) fn trusted_subject(settings: &TlsSettings, chain: &[Vec<u8>]) -> Option<String> {
        let chain: Vec<_> = chain.iter().map(|der| CertificateDer::from(&der[..])).collect();
        let (leaf, intermediates) = chain.split_first()?;
        let verifier = verifier(settings, true).ok()?;
        let checked = verifier.check_client(leaf, intermediates, UnixTime::now());
        checked.inspect_err(|why| log::info!("Failed to trust certificate: {why}")).ok()?;
        Certificate::read(leaf)?.name()
    }

    /// Whose certificate a server with these settings shows, and when it ends: seconds since 1970.
    pub fn own_certificate(settings: &TlsSettings) -> Option<(String, i64)> {
        let own = own_keys(settings).ok().flatten()?;
        let read = Certificate::read(own.preferred()?.cert.first()?)?;
        Some((read.name().unwrap_or_default(), read.valid.1))
    }

    /// Whether who connects must have a certificate for the host that it comes from: see
    /// [`Session::is_with`].
    pub fn checks_hosts(&self) -> bool {
        self.settings.checks_client_hosts
    }

    /// Whether that may be the name of its address.
    pub fn looks_up_names(&self) -> bool {
        self.settings.reverse_lookup == Some(true)
    }

    /// For a connection that has been accepted.
    pub fn session(&self) -> io::Result<Session> {
        self.remind();
        let Made { config, fallback, .. } = self.made.get();
        let connection = ServerConnection::new(config).map_err(io::Error::other)?;
        Ok(Session::new(connection.into()).with_fallback(fallback))
    }
}

impl Server {
    /// Once a day.
    fn remind(&self) {
        let mut looked = self.looked.lock().unwrap_or_else(PoisonError::into_inner);
        if looked.elapsed() >= DAY {
            *looked = Instant::now();
            drop(looked);
            warn_of_ends(&self.settings);
        }
    }
}

/// Who connects.
#[derive(Debug)]
pub struct Client {
    config: Reloaded<Arc<ClientConfig>>,
    checks_hosts: bool,
}

impl Client {
    /// Reads the files. An error names the setting that is wrong.
    pub fn new(settings: &TlsSettings) -> Result<Self, String> {
        let config = Reloaded::new(settings, Self::config)?;
        Ok(Self { config, checks_hosts: settings.checks_server_hosts })
    }

    fn config(settings: &TlsSettings) -> Result<Arc<ClientConfig>, String> {
        let provider = Arc::new(provider(settings)?);
        let verifier = Arc::new(verifier(settings, true)?);
        let config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions(settings))
            .map_err(|e| e.to_string())?;
        let config = config.dangerous().with_custom_certificate_verifier(verifier);
        let mut config = match own_keys(settings)? {
            Some(own) => config.with_client_cert_resolver(Arc::new(own)),
            None => config.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }

    /// Whether who answers must have a certificate for the host that was looked for: see
    /// [`Session::is_with`].
    pub fn checks_hosts(&self) -> bool {
        self.checks_hosts
    }

    /// For a connection to a host, which is a name or an address as text.
    pub fn session(&self, host: &str) -> io::Result<Session> {
        // A name that is none can still be known to the system.
        let nobody = || ServerName::try_from("invalid");
        let name = ServerName::try_from(host).or_else(|_| nobody()).map_err(io::Error::other)?;
        let connection = ClientConnection::new(self.config.get(), name.to_owned());
        Ok(Session::new(connection.map_err(io::Error::other)?.into()))
    }
}

/// The algorithms.
fn provider(settings: &TlsSettings) -> Result<CryptoProvider, String> {
    let mut provider = aws_lc_rs::default_provider();
    provider.kx_groups =
        vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1, &Secp521r1];
    if let Some(wanted) = &settings.cipher_suites {
        let java_name = |suite: &rustls::SupportedCipherSuite| {
            suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
        };
        let setting = format!("{}ciphersuites={wanted}", settings.prefix);
        let wanted: Vec<&str> = wanted.split(',').map(str::trim).collect();
        let known: Vec<String> = provider.cipher_suites.iter().map(java_name).collect();
        let others: Vec<&str> =
            wanted.iter().copied().filter(|name| !known.iter().any(|k| k == name)).collect();
        if others.len() == wanted.len() {
            return Err(format!("{setting}: none of them is known; allowed: {}", known.join(",")));
        }
        if !others.is_empty() {
            log::warn!("{setting}: ignored, as they are not known here: {}", others.join(","));
        }
        provider.cipher_suites.retain(|suite| wanted.contains(&java_name(suite).as_str()));
    }
    Ok(provider)
}

fn versions(settings: &TlsSettings) -> Vec<&'static SupportedProtocolVersion> {
    let all = [(settings.tls13, &TLS13), (settings.tls12, &TLS12)];
    all.into_iter().filter_map(|(wanted, version)| wanted.then_some(version)).collect()
}

fn read(store: &StoreSettings) -> Result<KeyStore, String> {
    let at = |why: String| format!("{}: {why}", store.setting);
    let password = match &store.password {
        Password::Text(text) => text.clone(),
        Password::File(path) => {
            let unread = |e| at(format!("its password in {} cannot be read: {e}", path.display()));
            let text = fs::read_to_string(path).map_err(unread)?;
            let text = text.strip_suffix('\n').unwrap_or(&text);
            text.strip_suffix('\r').unwrap_or(text).to_owned()
        }
    };
    let bytes = fs::read(&store.path).map_err(|e| at(format!("it cannot be read: {e}")))?;
    KeyStore::read(&bytes, &password).map_err(at)
}

/// Says which certificates end soon, or have ended and are believed all the same.
fn warn_of_ends(settings: &TlsSettings) {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let days_left = |certificate: &CertificateDer<'_>| {
        let read = Certificate::read(certificate)?;
        let days = (read.valid.1 - now.as_secs() as i64).div_euclid(DAY.as_secs() as i64);
        Some((read.name().unwrap_or_default(), days))
    };
    // What cannot be read has been told already.
    let own = own_keys(settings).ok().flatten();
    let own = own.and_then(|own| days_left(own.preferred()?.cert.first()?));
    let own = own.filter(|(_, days)| *days < ENDS_SOON);
    if let (Some((name, days)), Some(store)) = (own, &settings.key_store) {
        let (end, when) = match days {
            ..0 => ("has ended".to_owned(), "now"),
            days => (format!("ends in {days} days"), "before"),
        };
        log::warn!(
            "{}: the certificate of {name} {end}; replace the file {when}, and the next connection \
             gets the new one",
            store.setting
        );
    }
    let trusted = settings.trust_store.iter().filter_map(|store| Some((store, read(store).ok()?)));
    for (store, found) in trusted {
        for (name, _) in found.trusted.iter().filter_map(days_left).filter(|(_, days)| *days < 0) {
            log::warn!(
                "{}: the certificate of {name} has ended. It is believed all the same, since it \
                 stands there: remove it if it should not be",
                store.setting
            );
        }
    }
}

/// The usable keys of this side, if it has a keystore.
fn own_keys(settings: &TlsSettings) -> Result<Option<KeyManager>, String> {
    let Some(store) = &settings.key_store else { return Ok(None) };
    let (mut keys, mut why) = (Vec::new(), "there is no private key in it");
    for key in read(store)?.keys {
        match identity::certify(key) {
            Ok(key) => keys.push(Arc::new(key)),
            Err(unusable) => why = unusable,
        }
    }
    match keys.is_empty() {
        true => Err(format!("{}: {why}", store.setting)),
        false => Ok(Some(KeyManager(keys))),
    }
}

fn verifier(settings: &TlsSettings, mandatory: bool) -> Result<Verifier, String> {
    let missing = || {
        let prefix = settings.prefix;
        format!("{prefix}trustStore.location is not set: it tells whose certificates to believe")
    };
    let store = settings.trust_store.as_ref().ok_or_else(missing)?;
    let trust = TrustStore::new(read(store)?.trusted);
    if trust.entries().next().is_none() {
        return Err(format!("{}: there is no certificate in it to trust", store.setting));
    }
    Ok(Verifier::new(trust, mandatory, settings.revocation.map(Revocation::new)))
}
