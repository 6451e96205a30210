//! How a port does TLS. The keys are the same for all of them, behind `ssl.` for clients, behind
//! `ssl.quorum.` between servers. They are properties, so that they may
//! stand in zoo.cfg or behind `-Dzookeeper.`; the file counts for more. Pure.
//! Java: `X509Util`, `ClientX509Util`, `QuorumX509Util`.

use std::fmt;
use std::path::PathBuf;

use super::error::ConfigError;
use super::table::Config;

/// What the keys of a kind of port begin with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsFamily {
    Clients,
    Servers,
}

/// The keys without that beginning, and what they mean.
pub const TLS_KEYS: &[(&str, &str)] = &[
    (
        "keyStore.location",
        "Path of the keystore, which holds the private key and its certificate chain, in PEM, \
         PKCS12 or JKS format",
    ),
    ("keyStore.password", "Password of the keystore"),
    (
        "keyStore.passwordPath",
        "Path of a file that contains the keystore password. Takes precedence over \
         keyStore.password",
    ),
    (
        "keyStore.type",
        "Ignored, because the format is detected from the content. BCFKS is rejected",
    ),
    ("trustStore.location", "Path of the truststore, which holds the trusted CA certificates"),
    ("trustStore.password", "Password of the truststore"),
    (
        "trustStore.passwordPath",
        "Path of a file that contains the truststore password. Takes precedence over \
         trustStore.password",
    ),
    ("trustStore.type", "Ignored, like keyStore.type"),
    (
        "clientAuth",
        "Whether the connecting side must present a certificate (mutual TLS): need (the default), \
         want or none",
    ),
    ("protocol", "TLS version, TLSv1.2 or TLSv1.3. Both are enabled if not set"),
    (
        "enabledProtocols",
        "Comma-separated list of the enabled TLS versions. Takes precedence over protocol",
    ),
    (
        "ciphersuites",
        "Comma-separated list of the enabled cipher suites; all supported suites if not set",
    ),
    (
        "hostnameVerification",
        "Verifies that a server's certificate matches the hostname that was connected to. Enabled \
         by default, except for quorum connections while fips-mode is true",
    ),
    (
        "clientHostnameVerification",
        "Verifies that the certificate of the connecting side matches its host. Disabled by \
         default, except for quorum connections while fips-mode is false. \
         hostnameVerification=false disables both checks",
    ),
    (
        "allowReverseDnsLookup",
        "Lets hostname verification accept the name that a reverse DNS lookup returns for the \
         peer's address. If not set, only the addresses in server.N lines are looked up",
    ),
    (
        "crl",
        "Checks certificates against certificate revocation lists (CRLs). A certificate without a \
         CRL distribution point is rejected",
    ),
    (
        "ocsp",
        "Checks certificates for revocation with OCSP, and falls back to CRLs if no OCSP responder \
         answers",
    ),
];

/// A file of keys or certificates.
#[derive(Clone, PartialEq, Eq)]
pub struct StoreSettings {
    /// Where it is set and to what, for messages.
    pub setting: String,
    pub path: PathBuf,
    pub password: Password,
}

/// What opens a file.
#[derive(Clone, PartialEq, Eq)]
pub enum Password {
    Text(String),
    /// The first line of this file.
    File(PathBuf),
}

/// Without the password.
impl fmt::Debug for StoreSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.setting)
    }
}

/// Whether who connects must have a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ClientAuth {
    #[default]
    Need,
    Want,
    None,
}

/// Who tells whether a certificate has been revoked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RevocationMode {
    Lists,
    /// Of who is asked; lists only when there is none.
    Answers,
}

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsSettings {
    /// What the keys begin with.
    pub prefix: &'static str,
    pub key_store: Option<StoreSettings>,
    pub trust_store: Option<StoreSettings>,
    pub client_auth: ClientAuth,
    /// Whether certificates may have been revoked; `None` if nobody is to look.
    pub revocation: Option<RevocationMode>,
    /// Whether the certificate of who connects must be for the host that it comes from.
    pub checks_client_hosts: bool,
    /// Whether the certificate of who answers must be for the host that was looked for.
    pub checks_server_hosts: bool,
    /// Whether it may be for the name of an address instead; `None` if that is not set.
    pub reverse_lookup: Option<bool>,
    pub tls12: bool,
    pub tls13: bool,
    /// By their names in Java, by commas; `None` for all.
    pub cipher_suites: Option<String>,
}

impl TlsFamily {
    /// What a key of a kind of port begins with, and the rest of it.
    pub fn split(key: &str) -> Option<(&'static str, &str)> {
        // The longer one first.
        let prefixes = [Self::Servers, Self::Clients].map(Self::prefix);
        prefixes.into_iter().find_map(|prefix| Some((prefix, key.strip_prefix(prefix)?)))
    }

    pub fn prefix(self) -> &'static str {
        match self {
            Self::Clients => "ssl.",
            Self::Servers => "ssl.quorum.",
        }
    }
}

/// The settings of a kind of port, with what stands around them.
struct Reader<'a> {
    config: &'a Config,
    prefix: &'static str,
}

impl Reader<'_> {
    /// The value of a key, if it has one.
    fn value(&self, key: &str) -> Option<&str> {
        let value = self.config.property(&format!("zookeeper.{}{key}", self.prefix))?.trim();
        (!value.is_empty()).then_some(value)
    }

    fn flag(&self, key: &str) -> Option<bool> {
        self.value(key).map(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Where a key is set and to what.
    fn setting(&self, key: &str, value: &str) -> String {
        let name = format!("{}{key}", self.prefix);
        format!("{}: {name}={value}", self.config.place_of(&name))
    }

    fn refuse(&self, key: &str, value: &str, why: &str) -> ConfigError {
        ConfigError::other(format!("{}: {why}", self.setting(key, value)))
    }

    fn store(&self, kind: &str) -> Result<Option<StoreSettings>, ConfigError> {
        let location = format!("{kind}.location");
        let Some(path) = self.value(&location) else { return Ok(None) };
        let is_bcfks = |text: &str| text.to_ascii_lowercase().ends_with("bcfks");
        if is_bcfks(path) || self.value(&format!("{kind}.type")).is_some_and(is_bcfks) {
            let stem = path.rsplit_once('.').map_or(path, |(stem, _)| stem);
            let why = format!(
                "BCFKS key stores are not supported; convert it: keytool -importkeystore \
                 -srckeystore {path} -srcstoretype BCFKS -destkeystore {stem}.p12 -deststoretype \
                 PKCS12"
            );
            return Err(self.refuse(&location, path, &why));
        }
        let password = match self.value(&format!("{kind}.passwordPath")) {
            Some(file) => Password::File(file.into()),
            None => {
                Password::Text(self.value(&format!("{kind}.password")).unwrap_or_default().into())
            }
        };
        Ok(Some(StoreSettings {
            setting: self.setting(&location, path),
            path: path.into(),
            password,
        }))
    }

    /// Whether TLS 1.2 and 1.3 are spoken.
    fn versions(&self) -> Result<(bool, bool), ConfigError> {
        let key =
            ["enabledProtocols", "protocol"].into_iter().find(|key| self.value(key).is_some());
        let Some((key, value)) = key.and_then(|key| Some((key, self.value(key)?))) else {
            return Ok((true, true));
        };
        let has = |version: &str| {
            let mut names = value.split(',').map(str::trim);
            names.any(|name| name.eq_ignore_ascii_case(version) || name == "TLS")
        };
        match (has("TLSv1.2"), has("TLSv1.3")) {
            (false, false) => Err(self.refuse(
                key,
                value,
                "there are only TLSv1.2 and TLSv1.3; older ones can be \
                                             broken",
            )),
            versions => Ok(versions),
        }
    }

    fn client_auth(&self) -> Result<ClientAuth, ConfigError> {
        match self.value("clientAuth").map(str::to_ascii_lowercase).as_deref() {
            None | Some("need") => Ok(ClientAuth::Need),
            Some("want") => Ok(ClientAuth::Want),
            Some("none") => Ok(ClientAuth::None),
            Some(other) => Err(self.refuse("clientAuth", other, "allowed: 'need', 'want', 'none'")),
        }
    }
}

impl Config {
    /// How ports of that kind do TLS, if they do.
    pub fn tls(&self, family: TlsFamily) -> Result<TlsSettings, ConfigError> {
        let settings = self.tls_settings(family)?;
        let missing = |key: &str, why: &str| {
            let file = &self.config_path;
            Err(ConfigError::other(format!("{file}: {}{key} is not set: {why}", settings.prefix)))
        };
        if settings.key_store.is_none() {
            return missing("keyStore.location", "TLS needs the server's private key");
        }
        if settings.trust_store.is_none() && settings.client_auth != ClientAuth::None {
            let why = format!(
                "it tells whose certificates to believe; {}clientAuth=none asks for none",
                settings.prefix
            );
            return missing("trustStore.location", &why);
        }
        Ok(settings)
    }

    /// What is set, which may be too little for a server.
    pub fn tls_settings(&self, family: TlsFamily) -> Result<TlsSettings, ConfigError> {
        let reader = Reader { config: self, prefix: family.prefix() };
        let client_auth = reader.client_auth()?;
        self.tls_with(reader, client_auth)
    }

    /// The same of commands by HTTP, if they may come by TLS. They use the files of servers.
    pub fn https(&self) -> Result<Option<TlsSettings>, ConfigError> {
        if !self.admin_enable_server || !(self.admin_force_https || self.admin_port_unification) {
            return Ok(None);
        }
        let reader = Reader { config: self, prefix: TlsFamily::Servers.prefix() };
        let wanted = if self.admin_need_client_auth { ClientAuth::Need } else { ClientAuth::None };
        self.tls_with(reader, wanted).map(Some)
    }

    fn tls_with(
        &self,
        reader: Reader<'_>,
        client_auth: ClientAuth,
    ) -> Result<TlsSettings, ConfigError> {
        let (tls12, tls13) = reader.versions()?;
        // Between servers Java checks no host names by default, since `fips-mode` is on.
        let by_default = match reader.prefix == TlsFamily::Clients.prefix() {
            true => [false, true],
            false => [!self.fips_mode; 2],
        };
        // Java's one setting for both sides.
        let any_hosts = reader.flag("hostnameVerification").unwrap_or(true);
        Ok(TlsSettings {
            prefix: reader.prefix,
            key_store: reader.store("keyStore")?,
            trust_store: reader.store("trustStore")?,
            client_auth,
            revocation: match (reader.flag("crl"), reader.flag("ocsp")) {
                (_, Some(true)) => Some(RevocationMode::Answers),
                (Some(true), _) => Some(RevocationMode::Lists),
                _ => None,
            },
            checks_client_hosts: any_hosts
                && reader.flag("clientHostnameVerification").unwrap_or(by_default[0]),
            checks_server_hosts: reader.flag("hostnameVerification").unwrap_or(by_default[1]),
            reverse_lookup: reader.flag("allowReverseDnsLookup"),
            tls12,
            tls13,
            cipher_suites: reader.value("ciphersuites").map(str::to_owned),
        })
    }
}
