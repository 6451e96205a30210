//! How a client makes sure of a server, and a server of it: by TLS, by SASL, or both, as the
//! properties of Java's clients say. Java: `ZKClientConfig`, `ClientX509Util`,
//! `ZooKeeperSaslClient`.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{IpAddr, TcpStream};
use std::time::{Duration, Instant};
use std::{fmt, fs};

use super::conn::{Connection, invalid, resolve};
use crate::auth::base64;
use crate::auth::digest_md5::Answer;
use crate::auth::kerberos::login;
use crate::auth::sasl::SERVICE;
use crate::base::sys;
use crate::config::jvm::{JAAS_FILE, Jaas};
use crate::config::{Config, KerberosKeys, OwnLogin, TlsFamily, load, own_login, properties};
use crate::tls;
use crate::transport::dns;
use crate::transport::stream::Stream;
use crate::wire::{Put, code};

/// Environment variables that hold JVM options; the later counts.
const FLAG_VARIABLES: [&str; 2] = ["CLIENT_JVMFLAGS", "JVMFLAGS"];

/// See the module. By default servers are believed, and told nothing.
#[derive(Debug, Default)]
pub struct Security {
    tls: Option<tls::Client>,
    /// A server that is asked for by its address may have a certificate for the name of that.
    looks_up_names: bool,
    login: Option<Login>,
}

struct Login {
    own: OwnLogin,
    /// Where it is set, for messages.
    place: String,
    server: ServerPrincipal,
}

/// What Kerberos calls a server. Java: `SaslServerPrincipal`.
enum ServerPrincipal {
    Named(String),
    /// `service/host`. The canonical host is the name of its address, which an alias leads to.
    ByHost {
        service: String,
        is_canonical: bool,
    },
}

impl Security {
    /// As the environment says, and a file of properties, which counts for more. An error says
    /// what is wrong with them.
    pub fn from_environment(file: Option<&str>) -> Result<Self, String> {
        let mut all: BTreeMap<String, String> = environment()?.into_iter().collect();
        if let Some(file) = file {
            let text = fs::read(file).map_err(|e| format!("-client-configuration {file}: {e}"))?;
            let entries = properties::parse(&properties::latin1(&text));
            let entries = entries.map_err(|e| format!("{file}: {e}"))?;
            all.extend(entries.into_iter().map(|entry| (entry.key, entry.value)));
        }
        Self::new(all)
    }

    /// For questions by TLS, to which no login belongs. These properties count where the
    /// environment has no others.
    pub fn for_questions(mut properties: BTreeMap<String, String>) -> Result<Self, String> {
        properties.extend(environment()?);
        properties.insert("zookeeper.client.secure".into(), "true".into());
        properties.insert("zookeeper.sasl.client".into(), "false".into());
        Self::new(properties)
    }

    /// With these properties, by their full names.
    pub fn new(properties: BTreeMap<String, String>) -> Result<Self, String> {
        let config_path = "the client's properties".to_owned();
        let config = Config { config_path, properties, ..Config::defaults() };
        let mut security = Self::default();
        let mut jvm = load::client_jvm(&config.properties).map_err(|e| e.to_string())?;
        if is_on(&config, "zookeeper.client.secure", false) {
            if let Some(error) =
                jvm.tls_restrictions(&config, TlsFamily::Clients, &["client"]).first()
            {
                return Err(error.to_string());
            }
            let settings = config.tls_settings(TlsFamily::Clients).map_err(|e| e.to_string());
            security.looks_up_names =
                settings.as_ref().is_ok_and(|s| s.reverse_lookup == Some(true));
            let tls = settings.and_then(|settings| tls::Client::new(&settings));
            security.tls = Some(tls.map_err(|why| format!("zookeeper.client.secure=true: {why}"))?);
        }
        let setting = config.property(JAAS_FILE).map(|file| format!("-D{JAAS_FILE}={file}: "));
        let with_setting = |error| format!("{}{error}", setting.unwrap_or_default());
        if is_on(&config, "zookeeper.sasl.client", true)
            && let Some(jaas) = jvm.read_jaas(&|path| fs::read(path)).map_err(with_setting)?
        {
            security.login = Login::read(jaas, &config)?;
        }
        Ok(security)
    }

    pub fn is_by_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Connects to `host:port`.
    pub fn connect(&self, server: &str, patience: Duration) -> io::Result<Stream> {
        let mut result = Err(io::ErrorKind::NotFound.into());
        for address in resolve(server)? {
            result = TcpStream::connect_timeout(&address, patience)
                .and_then(|socket| self.secure(socket, server, patience));
            if result.is_ok() {
                break;
            }
        }
        result
    }

    fn secure(&self, socket: TcpStream, server: &str, patience: Duration) -> io::Result<Stream> {
        let address = socket.peer_addr()?.ip();
        let mut stream = Stream::from(socket);
        if let Some(tls) = &self.tls {
            let host = host_of(server);
            stream = stream.by_tls(tls.session(host)?);
            stream.shake_hands_until(Instant::now() + patience)?;
            if tls.checks_hosts() && !self.is_for(&stream, host, address) {
                return Err(invalid(format!(
                    "its certificate is not for {host}; connect by a name that it has, or set \
                     zookeeper.ssl.hostnameVerification=false"
                )));
            }
        }
        stream.set_read_timeout(patience)?;
        stream.set_write_timeout(patience)?;
        Ok(stream)
    }

    /// Whether the certificate is that of `host`, which was found at this address.
    fn is_for(&self, stream: &Stream, host: &str, address: IpAddr) -> bool {
        let may_ask = self.looks_up_names && host.parse() == Ok(address);
        stream.is_with(host)
            || stream.is_with(&address.to_string())
            || (may_ask && name_of(address).is_some_and(|name| stream.is_with(&name)))
    }

    /// What a server answers to a four-letter word, or to whatever else it is sent.
    pub fn ask(&self, server: &str, question: &[u8], patience: Duration) -> io::Result<Vec<u8>> {
        let stream = self.connect(server, patience)?;
        (&stream).write_all(question)?;
        let mut answer = Vec::new();
        match (&stream).read_to_end(&mut answer) {
            // However the connection ends, the answer is there.
            Err(e) if answer.is_empty() => Err(e),
            _ => Ok(answer),
        }
    }

    /// Logs in on a new connection to `host:port`, if there is somebody to log in as.
    pub fn log_in(&self, connection: &mut Connection, server: &str) -> io::Result<()> {
        let Some(login) = &self.login else { return Ok(()) };
        match &login.own {
            OwnLogin::Password { user, password } => login.by_password(connection, user, password),
            OwnLogin::Kerberos(keys) => login.by_kerberos(connection, server, keys),
        }
    }
}

fn is_on(config: &Config, name: &str, by_default: bool) -> bool {
    config.property(name).map_or(by_default, |value| value.eq_ignore_ascii_case("true"))
}

fn host_of(server: &str) -> &str {
    server.rsplit_once(':').map_or(server, |(host, _)| host).trim_matches(['[', ']'])
}

fn name_of(address: IpAddr) -> Option<String> {
    dns::confirmed_name(address).ok().flatten()
}

/// Without the password.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} of {}", self.own, self.place)
    }
}

/// See [`login::heed_flags`].
pub fn heed_flags() {
    login::heed_flags(&environment().unwrap_or_default());
}

/// The properties that the environment sets.
fn environment() -> Result<Vec<(String, String)>, String> {
    let (options, errors) = load::options(&[], &FLAG_VARIABLES);
    errors.first().map_or(Ok(options.defines), |error| Err(error.to_string()))
}

impl Login {
    /// `None`: the file is only for servers.
    fn read(Jaas { files: file, sections }: Jaas, config: &Config) -> Result<Option<Self>, String> {
        let at = |why: String| format!("{file}: {why}");
        let named = config.property("zookeeper.sasl.clientconfig");
        let section = named.unwrap_or("Client");
        if named.is_none() && !sections.contains_key(section) {
            return Ok(None);
        }
        let own = own_login(&sections, section).map_err(at)?;
        let server = ServerPrincipal::new(config);
        Ok(Some(Self { own, place: format!("section {section} of {file}"), server }))
    }

    fn by_kerberos(
        &self,
        connection: &mut Connection,
        server: &str,
        keys: &KerberosKeys,
    ) -> io::Result<()> {
        let named = self.server.of(host_of(server), connection.stream().peer_address()?);
        let to = login::of_own_realm(&named, keys);
        let refused = |why: String| {
            let text = format!(
                "no login by Kerberos as {} says: {why}; the server is taken for {to}, and \
                 -Dzookeeper.server.principal= names another",
                self.place
            );
            io::Error::new(io::ErrorKind::PermissionDenied, text)
        };
        let mut initiator = login::connect(keys, &to).map_err(refused)?;
        let mut token = Vec::new();
        while !initiator.is_done() {
            let answer = initiator.answer(&token).map_err(refused)?;
            token = exchange(connection, &answer).map_err(|e| refused(e.to_string()))?;
        }
        Ok(())
    }

    fn by_password(
        &self,
        connection: &mut Connection,
        user: &str,
        password: &str,
    ) -> io::Result<()> {
        let place = &self.place;
        let refused = |why| io::Error::new(io::ErrorKind::PermissionDenied, why);
        let mut own = String::new();
        base64::encode_into(&sys::random::<30>(), &mut own);
        let challenge = exchange(connection, b"")?;
        if challenge.is_empty() {
            return Err(refused(format!(
                "the server has no users for SASL, as {place} wants it; \
                 -Dzookeeper.sasl.client=false connects without"
            )));
        }
        let answer = Answer::new(SERVICE, &challenge, (user, password), &own).map_err(invalid)?;
        let proof = exchange(connection, answer.token.as_bytes());
        match proof.is_ok_and(|proof| answer.is_proved_by(&proof)) {
            true => Ok(()),
            false => Err(refused(format!(
                "user {user} is refused; check the password in {place}, and the server's users"
            ))),
        }
    }
}

impl ServerPrincipal {
    fn new(config: &Config) -> Self {
        if let Some(principal) = config.property("zookeeper.server.principal") {
            return Self::Named(principal.into());
        }
        let service = config.property("zookeeper.sasl.client.username").unwrap_or("zookeeper");
        let is_canonical = is_on(config, "zookeeper.sasl.client.canonicalize.hostname", true);
        Self::ByHost { service: service.into(), is_canonical }
    }

    /// Of `host`, which was found at this address.
    fn of(&self, host: &str, address: IpAddr) -> String {
        match self {
            Self::Named(principal) => principal.clone(),
            Self::ByHost { service, is_canonical } => {
                let needs_name = *is_canonical || host.parse() == Ok(address);
                let name = needs_name.then(|| name_of(address)).flatten();
                format!("{service}/{}", name.as_deref().unwrap_or(host).to_lowercase())
            }
        }
    }
}

/// Sends a token of SASL; gives that of the answer.
fn exchange(connection: &mut Connection, token: &[u8]) -> io::Result<Vec<u8>> {
    let (header, mut body) = connection.call(code::SASL, |out| out.put_buffer(Some(token)))?;
    match header.err {
        0 => Ok(body.buffer().map_err(invalid)?.unwrap_or_default().to_vec()),
        err => Err(invalid(format!("error {err}"))),
    }
}
