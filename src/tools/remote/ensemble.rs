//! Connections to the members of a running ensemble: sessions, four-letter words and AdminServers.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use super::admin::{Admin, Credentials};
use super::credentials::{self, Digest};
use super::error::{Error, Kind, Result};
use super::local::LocalServer;
use super::options::{self, Url};
use super::probe::Probe;
use super::race::{self, Start};
use super::requests::Requests;
use super::server_stats::{Mode, ServerStats};
use super::session::{Session, describe};
use super::settings::{Settings, is_loopback, listed_client_address};
use crate::admin::Json;
use crate::cli::program::{Arguments, Grammar, Subcommand};
use crate::client::conn::{Connection, Hello, resolve};
use crate::client::diagnosis::{Cause, explain_request};
use crate::client::security::{OnStep, Step};
use crate::client::{cleartext, route, security};
use crate::config::{Address, Config, Hostnames, QuorumConfig, ServerSpec};
use crate::quorum::QuorumVerifier;
use crate::session::server_of;
use crate::tools::console::output::progress;
use crate::wire::code;
use crate::wire::identity::EnsembleId;

/// How often an AdminServer is asked whether its server has accepted a connection.
const ACCEPT_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The most servers that are contacted concurrently.
const MAX_CONCURRENCY: usize = 32;

/// The remedy if only a forwarded port can be reached.
pub const USE_VIA: &str = "From outside the ensemble's network, forward the AdminServer port of \
    any member, and pass it as --via, with a superuser's credentials";

/// A server of the ensemble. A standalone server is the only member, with id 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub id: i64,
    pub host: String,
    /// `None` for a standalone server.
    pub spec: Option<ServerSpec>,
    /// Another member has the same host, so default ports cannot be assumed.
    shares_host: bool,
    /// The client port of a member that is listed with a wildcard, or why it is unknown.
    located: Option<Result<Address>>,
}

impl Member {
    /// The members of a configuration, by id.
    pub fn all(config: &QuorumConfig) -> Vec<Self> {
        let member = |server: &ServerSpec| {
            let host = server.peer_host();
            let on_host = config
                .servers
                .values()
                .filter(|other| other.peer_host().eq_ignore_ascii_case(host));
            let shares_host = on_host.count() > 1;
            Self {
                id: server.id,
                host: host.to_owned(),
                spec: Some(server.clone()),
                shares_host,
                located: None,
            }
        };
        config.servers.values().map(member).collect()
    }
}

/// How to reach an ensemble, and as whom. Creating it connects only to the server in `--via`.
pub struct Remote {
    settings: Arc<Settings>,
    digest: Option<Digest>,
    requests: Requests,
    /// The server that has granted the last session.
    preferred: Mutex<Option<Address>>,
    /// Whether a session has been opened with the password.
    has_authenticated: AtomicBool,
    /// The AdminServers that have been found, by server id.
    identified: Mutex<BTreeMap<i64, Admin>>,
    /// The members at whose addresses another ensemble's server has answered.
    foreign: Mutex<BTreeMap<i64, Error>>,
    /// The id of the member in `--via`.
    pub via: Option<i64>,
}

impl Remote {
    /// Uses `--config`, or the installed configuration if no option names an address.
    pub fn new(arguments: &Arguments) -> Result<Self> {
        let is_named = arguments.has("config");
        if !is_named && Self::names_address(arguments) {
            return Self::with_settings(arguments, Settings::new(arguments, None, &[])?);
        }
        let Some(local) =
            LocalServer::find(arguments)?.filter(|local| is_named || local.path.exists())
        else {
            return Self::with_settings(arguments, Settings::new(arguments, None, &[])?);
        };
        // Errors such as an unreadable myid do not matter to a client.
        let (config, errors) = local.examine();
        let has_port = config.client_address.is_some() || config.secure_client_address.is_some();
        if let Some(error) = errors.first().filter(|_| !has_port) {
            return Err(Error::usage(error));
        }
        Self::with_settings(
            arguments,
            Settings::new(arguments, Some(&config), &local.client_properties)?,
        )
    }

    /// For a command without connection options: it has no password, and a short timeout.
    pub fn anonymous(config: &Config) -> Result<Self> {
        let command = Subcommand { grammar: Grammar::Operator, ..Subcommand::DEFAULT };
        let words = ["--config", &config.config_path, "--timeout", "2"].map(String::from);
        Ok(Self::direct(Settings::new(&command.parse(&words)?, Some(config), &[])?, None))
    }

    fn direct(settings: Settings, digest: Option<Digest>) -> Self {
        Self {
            requests: Requests::new(settings.timeout),
            settings: Arc::new(settings),
            digest,
            preferred: Mutex::default(),
            has_authenticated: AtomicBool::new(false),
            identified: Mutex::default(),
            foreign: Mutex::default(),
            via: None,
        }
    }

    fn with_settings(arguments: &Arguments, settings: Settings) -> Result<Self> {
        security::apply_system_properties();
        cleartext::warn_with(|warning| progress(warning));
        let remote = Self::direct(settings, credentials::read(arguments)?);
        match &options::admin_urls(arguments, "via", remote.is_tls())?[..] {
            [] => Ok(remote),
            [url] => remote.tunnel_through(arguments, url),
            _ => Err(Error::usage("--via takes one AdminServer")),
        }
    }

    pub fn names_address(arguments: &Arguments) -> bool {
        ["server", "admin", "via"].into_iter().any(|option| arguments.has(option))
    }

    fn tunnel_through(mut self, arguments: &Arguments, url: &Url) -> Result<Self> {
        let mut via = self.admin_at(url)?;
        via.security = Arc::new(self.settings.admin_security(url)?.without_tunnel());
        // The user has named this address, so the password is not withheld.
        via.credentials = self.digest.clone().map_or(via.credentials, Credentials::Password);
        let own =
            via.post("tunnel", &[], b"").map_err(|error| error.context("Cannot use --via"))?;
        let settings = Arc::get_mut(&mut self.settings).expect("no ping shares them yet");
        settings.start_at(arguments, url, &own)?;
        self.via = own.at("server_id").as_i64();
        route::set(Box::new(move |address| {
            via.tunnel(address).map_err(|error| match error.status {
                Some(503) => io::Error::new(route::TARGET_FAILED, error.to_string()),
                _ => io::Error::new(route::TUNNEL_FAILED, format!("--via failed: {error}")),
            })
        }));
        Ok(self)
    }

    pub fn timeout(&self) -> Duration {
        self.settings.timeout
    }

    /// Whether client ports are reached over TLS.
    pub fn is_tls(&self) -> bool {
        self.settings.is_tls
    }

    /// The client ports that the options name. With only `--admin`, the AdminServer is asked.
    pub fn servers(&self) -> Result<Vec<Address>> {
        if !self.settings.servers.is_empty() {
            return Ok(self.settings.servers.clone());
        }
        first_success(&self.settings.admins, |url| self.verified_client_port(&self.admin_at(url)?))
            .map(|address| vec![address])
    }

    /// A standalone server's client port, for display. It must not get credentials or writes.
    pub fn presumed_server(&self) -> Result<Address> {
        let reported = |url: &Url| self.client_port_of(&self.admin_at(url)?);
        let named = self.settings.servers.first().cloned();
        named.map_or_else(|| first_success(&self.settings.admins, reported), Ok)
    }

    /// Behind port forwarding, the port that an AdminServer reports may lead to another server. It
    /// is therefore used only if the AdminServer lists a connection that is made to it.
    fn verified_client_port(&self, admin: &Admin) -> Result<Address> {
        let address = self.client_port_of(admin)?;
        let failure = |reason: &dyn std::fmt::Display| {
            Error::unreachable(format!(
                "Client port needed, but {address} does not lead to the server of {}: {reason}. \
                 Pass --server. {USE_VIA}",
                admin.url
            ))
        };
        let security = Arc::new(self.settings.client_security()?);
        let name = address.to_string();
        let timeout = self.timeout();
        let io_failure = |error| failure(&explain_request(&name, &error));
        let connect = || {
            let security = Arc::clone(&security);
            let name = name.clone();
            self.requests
                .ask(&address, move |on_step| security.connect_in_steps(&name, timeout, on_step))
        };
        let stream = connect().map_err(io_failure)?;
        // The start of a session request: a unified port waits for it to rule out TLS.
        let sent = (&stream).write_all(&[0, 0, 0, 45, 0]);
        let source = sent.and(stream.local_socket_address()).map_err(io_failure)?;
        let started = Instant::now();
        while !admin.has_client(source, None)? {
            // NAT changes the source address, but not the ID of an unauthenticated session.
            let hello = Hello::new(self.timeout().as_millis() as i32);
            if let Ok(mut probe) = connect().and_then(|stream| Connection::begun(stream, &hello)) {
                let session = Some(probe.hello().session_id).filter(|id| *id != 0);
                let is_listed = admin.has_client(source, session);
                let _ = probe.call(code::CLOSE_SESSION, |_| {});
                return if is_listed? {
                    Ok(address)
                } else {
                    Err(failure(&"another server listens there"))
                };
            }
            if started.elapsed() >= self.timeout() {
                return Err(failure(&"it grants no session"));
            }
            race::pause(ACCEPT_POLL_INTERVAL).map_err(io_failure)?;
        }
        Ok(address)
    }

    /// Opens a session with any of [`Self::servers`].
    pub fn session(&self) -> Result<Session> {
        self.session_with(&self.servers()?)
    }

    /// `servers` must come from the options or from the ensemble, since they get the password.
    pub fn session_with(&self, servers: &[Address]) -> Result<Session> {
        self.connect(servers, self.digest.as_ref())
    }

    fn connect(&self, servers: &[Address], digest: Option<&Digest>) -> Result<Session> {
        let preferred = || self.preferred.lock().unwrap_or_else(PoisonError::into_inner);
        let mut servers = servers.to_vec();
        let first = preferred().clone();
        servers.sort_by_key(|server| Some(server) != first.as_ref());
        let session = Session::open(&self.settings, &self.requests, &servers, digest)?;
        *preferred() = Some(session.server.clone());
        self.has_authenticated.fetch_or(digest.is_some(), Relaxed);
        Ok(session)
    }

    /// Starts a write through `server`. It gets the password only if the command's own session has
    /// had it: otherwise the address may come from a source that is not trusted with it.
    pub fn probe(&self, server: &Address) -> Result<Probe> {
        let security = Arc::new(self.settings.client_security()?);
        let digest = self.digest.clone().filter(|_| self.has_authenticated.load(Relaxed));
        Ok(Probe::start(security, server, digest, self.timeout()))
    }

    /// Names the members that the command will contact. Once a quorum of them has responded, the
    /// others are not waited for long.
    pub fn expect(&self, membership: &QuorumConfig, members: &[Member]) {
        let verifier = QuorumVerifier::new(Arc::new(membership.clone()));
        let ids = membership.servers.keys().copied().collect();
        self.requests.deadlines().set_members(ids, verifier);
        // A wildcard would stand for this host.
        for member in members.iter().filter(|it| !Address::new(&it.host, 0).is_wildcard()) {
            let client = self.known_client_address(member).or_else(|| self.assumed_address(member));
            let admin = self.default_url(&member.host);
            let own_admin = Some(&admin.address).filter(|_| !member.shares_host);
            for address in client.iter().chain(own_admin) {
                self.requests.deadlines().set_owner(address, member.id);
            }
            self.add_pings(client, [admin]);
        }
    }

    fn add_pings(
        &self,
        clients: impl IntoIterator<Item = Address>,
        admins: impl IntoIterator<Item = Url>,
    ) {
        for address in clients {
            let settings = Arc::clone(&self.settings);
            let name = address.to_string();
            self.requests.add_ping(&address, move |on_step| {
                let security = settings.client_security().map_err(io::Error::other)?;
                security.ask_in_steps(&name, b"srvr", settings.timeout, on_step).map(drop)
            });
        }
        for url in admins {
            let settings = Arc::clone(&self.settings);
            self.requests.add_ping(&url.address.clone(), move |on_step| {
                let security = settings.admin_security(&url).map_err(io::Error::other)?;
                Admin::anonymous(url, security, settings.timeout).ping(on_step)
            });
        }
    }

    /// The members of the committed configuration. This needs a quorum.
    pub fn members(&self) -> Result<Vec<Member>> {
        if let Some(membership) = self.membership()? {
            let members = self.members_of(&membership);
            self.identify_ensemble(&membership, &members);
            return Ok(members);
        }
        let host = self.presumed_server()?.host;
        Ok(vec![Member { id: 0, host, spec: None, shares_host: false, located: None }])
    }

    /// The ID of the ensemble that has `membership`, if one of `members` reports it. A server with
    /// another ID gets no further requests, so its member counts as down.
    pub fn identify_ensemble(
        &self,
        membership: &QuorumConfig,
        members: &[Member],
    ) -> Option<EnsembleId> {
        let text = membership.to_string();
        let reports = Self::for_each(members, |member| {
            let status = self.admin(member).ok()?.query("member_status").ok()?;
            let id: EnsembleId = status.at("ensemble_id").as_str()?.parse().ok()?;
            Some((member.id, id, status.at("membership").as_str() == Some(&text)))
        });
        let reports: Vec<_> = reports.into_iter().flatten().collect();
        let support = |id: EnsembleId| reports.iter().filter(|(_, other, _)| *other == id).count();
        let (_, own, _) = reports.iter().max_by_key(|(_, id, agrees)| (*agrees, support(*id)))?;
        for (sid, id, _) in reports.iter().filter(|(_, id, _)| id != own) {
            let error = Error::unreachable(format!(
                "Ensemble ID mismatch: the server at the address of server {sid} belongs to \
                 ensemble {id}, not to {own}. Correct that address, or remove the member"
            ));
            self.foreign.lock().unwrap_or_else(PoisonError::into_inner).insert(*sid, error);
        }
        Some(*own)
    }

    /// Fails if [`Self::identify_ensemble`] has found another ensemble at the member's address.
    pub fn check_ensemble(&self, member: &Member) -> Result<()> {
        let foreign = self.foreign.lock().unwrap_or_else(PoisonError::into_inner);
        foreign.get(&member.id).cloned().map_or(Ok(()), Err)
    }

    /// The members of a configuration that a server has sent. A server may list itself with a
    /// wildcard, which stands for its host and not for this one.
    pub fn members_of(&self, membership: &QuorumConfig) -> Vec<Member> {
        let is_wildcard = |host: &str| Address::new(host, 0).is_wildcard();
        let listed = membership.servers.values().filter(|server| is_wildcard(server.peer_host()));
        let located: BTreeMap<_, _> =
            listed.map(|server| (server.id, self.locate(server.id))).collect();
        // Several wildcards work only if these servers share a host.
        let host = located.values().flatten().next().map(|address| &address.host);
        let mut resolved = membership.clone();
        for address in resolved.servers.values_mut().flat_map(|server| &mut server.addresses) {
            if let Some(host) = host.filter(|_| is_wildcard(&address.host)) {
                address.host.clone_from(host);
            }
        }
        let mut members = Member::all(&resolved);
        for member in &mut members {
            member.located =
                located.get(&member.id).filter(|found| found.is_ok() || host.is_none()).cloned();
        }
        self.expect(membership, &members);
        members
    }

    /// The client port of server `id`, among those that the options lead to.
    fn locate(&self, id: i64) -> Result<Address> {
        let identity = |admin: &Admin| {
            admin.identity().ok().filter(|identity| identity.at("server_id").as_i64() == Some(id))
        };
        let admins = Vec::from_iter(self.sole_admins());
        if self.via.is_none()
            && let Some(admin) =
                first_found(&admins, |admin| identity(admin).map(|_| admin.clone()))
        {
            return self.verified_client_port(&admin);
        }
        let has_id = |address: &Address| {
            let Ok(stats) = self.server_stats(address) else { return false };
            if stats.mode.is_some()
                && let Ok(byte) = self.id_byte_at(address)
            {
                return byte == id & 0xff;
            }
            // It grants no session, as without a quorum.
            let admin = self.admin_at(&self.default_url(&address.host)).ok();
            let identity = admin.as_ref().and_then(identity);
            identity
                .is_some_and(|identity| has_client_port(&identity, &[address.port], self.is_tls()))
        };
        let named = self.named_servers();
        let found = first_found(named, |address| has_id(address).then(|| address.clone()));
        // In this host's own configuration, the wildcard does stand for this host.
        let local = named.iter().find(|address| address.is_wildcard());
        found.or(local.cloned()).ok_or_else(|| {
            Error::unreachable(format!(
                "Address unknown: server {id} is listed with a wildcard. Add it to --server"
            ))
        })
    }

    /// The committed membership; `None` for a standalone server.
    pub fn membership(&self) -> Result<Option<QuorumConfig>> {
        self.add_pings(self.settings.servers.clone(), self.named_urls());
        // The members get the password, so a plaintext response must not name them.
        let admins = self.sole_admins().filter(|admin| admin.url.is_tls || !self.is_tls());
        let served = |admin: &Admin| Some((served_membership(admin)?, admin.clone()));
        if let Some((known, admin)) = first_found(&Vec::from_iter(admins), served) {
            let id = || admin.identity().ok()?.at("server_id").as_i64();
            return Ok(
                known.map(|address| self.seen_from_here(address, id, &admin.url.address.host))
            );
        }
        let servers = self.servers()?;
        let (published, id, server) = self.read(&servers, |session| {
            Ok((session.membership()?, server_of(session.session_id()), session.server.clone()))
        })?;
        // A standalone server that was restored from an ensemble's data still lists that ensemble.
        if self.server_stats(&server).is_ok_and(|stats| stats.mode == Some(Mode::Standalone)) {
            return Ok(None);
        }
        if !published.servers.is_empty() {
            return Ok(Some(self.seen_from_here(published, || Some(id), &server.host)));
        }
        // A Java follower's /zookeeper/config can be empty until it leads or receives a snapshot.
        let parse =
            |text: String| QuorumConfig::parse(text.split_once("membership:")?.1, true).ok();
        let configured = |it: &Address| parse(self.four_letter_word(it, "conf").ok()?);
        first_found(&servers, configured).map(Some).ok_or_else(|| {
            Error::unreachable(
                "The server does not publish its membership. Name another in --server",
            )
        })
    }

    /// Behind NAT, a server with a static membership lists itself by a private address. If it was
    /// reached at `host`, and another member lists it there too, that member's line is used.
    fn seen_from_here(
        &self,
        mut membership: QuorumConfig,
        source_id: impl FnOnce() -> Option<i64>,
        host: &str,
    ) -> QuorumConfig {
        let members = Member::all(&membership);
        let is_listed = members.iter().any(|it| it.host.eq_ignore_ascii_case(host));
        if membership.version != 0 || is_listed || is_loopback(host) || self.via.is_some() {
            return membership;
        }
        let byte = source_id().map(|id| id & 0xff);
        let (source, others): (Vec<_>, Vec<_>) =
            members.iter().cloned().partition(|it| Some(it.id & 0xff) == byte);
        let [source] = &source[..] else { return membership };
        self.expect(&membership, &members);
        if membership.wildcard().is_some() || self.is_same_host(&source.host, host) {
            return membership;
        }
        let line = first_found(&others, |other| {
            let address = self.client_address(other).ok()?;
            self.server_stats(&address).ok()?.mode?;
            self.read(&[address], Session::membership).ok()?.servers.remove(&source.id)
        });
        let line = line.filter(|spec| self.is_same_host(spec.peer_host(), host));
        membership.servers.extend(line.map(|spec| (source.id, spec)));
        membership
    }

    fn is_same_host(&self, one: &str, other: &str) -> bool {
        let resolved = |host| {
            let address = Address::new(host, 1);
            let name = address.to_string();
            let look_up = move |on_step: OnStep<'_>| {
                on_step(Step::Resolving);
                resolve(&name)
            };
            self.requests.ask(&address, look_up).unwrap_or_default()
        };
        let others = resolved(other);
        resolved(one).iter().any(|address| others.contains(address))
    }

    /// The AdminServers in `--admin`, if no client port is named, or the one in `--via`. Behind
    /// port forwarding, their client ports may be unreachable, or belong to other servers.
    pub fn sole_admins(&self) -> impl Iterator<Item = Admin> {
        let applies = self.settings.servers.is_empty() || self.via.is_some();
        let urls = self.settings.admins.iter().filter(move |_| applies);
        urls.filter_map(|url| self.admin_at(url).ok())
    }

    /// The leader according to [`Self::sole_admins`].
    pub fn reported_leader(&self) -> Option<i64> {
        let ask = |admin: &Admin| admin.query("leader").ok()?.at("leader_id").as_i64();
        first_found(&Vec::from_iter(self.sole_admins()), |admin| ask(admin).filter(|id| *id >= 0))
    }

    /// The client ports that the options or the configuration name.
    pub fn named_servers(&self) -> &[Address] {
        &self.settings.servers
    }

    /// The low byte of the id of the server at `address`, which its session ids contain.
    pub fn id_byte_at(&self, address: &Address) -> Result<i64> {
        self.read(std::slice::from_ref(address), |session| Ok(server_of(session.session_id())))
    }

    /// A read rarely needs the password, which a plaintext client port would expose although
    /// the AdminServers use TLS.
    fn read<T>(&self, servers: &[Address], read: fn(&Session) -> Result<T>) -> Result<T> {
        if self.digest.is_some() && self.settings.admin_template.is_tls && !self.is_tls() {
            match self.connect(servers, None).and_then(|session| read(&session)) {
                Err(error) if error.kind == Kind::NotAuthorized => {}
                result => return result,
            }
        }
        read(&self.session_with(servers)?)
    }

    /// A member's client port: from its `server.N` line, or else from its AdminServer, or else the
    /// port in `--server`.
    pub fn client_address(&self, member: &Member) -> Result<Address> {
        self.check_ensemble(member)?;
        if let Some(located) = &member.located {
            return located.clone();
        }
        if let Some(address) = self.known_client_address(member) {
            return Ok(address);
        }
        match self.admin(member).and_then(|admin| self.client_port_of(&admin)) {
            Ok(reported) => Ok(Address::new(&member.host, reported.port)),
            Err(error) => self.assumed_address(member).ok_or(error),
        }
    }

    fn known_client_address(&self, member: &Member) -> Option<Address> {
        let listed =
            member.spec.as_ref().and_then(|spec| listed_client_address(spec, self.is_tls()));
        let is_on_host =
            |it: &&Address| it.host.eq_ignore_ascii_case(&member.host) && !member.shares_host;
        listed.or_else(|| self.settings.servers.iter().find(is_on_host).cloned())
    }

    fn assumed_address(&self, member: &Member) -> Option<Address> {
        let model = self.settings.servers.first().filter(|_| !member.shares_host)?;
        Some(Address::new(&member.host, model.port))
    }

    fn client_port_of(&self, admin: &Admin) -> Result<Address> {
        let key = if self.is_tls() { "secure_client_port" } else { "client_port" };
        let port = admin.identity()?.at(key).as_i64().and_then(|port| u16::try_from(port).ok());
        let missing = || format!("AdminServer {} reports no {key}. Pass --server", admin.url);
        Ok(Address::new(&admin.url.address.host, port.ok_or_else(|| Error::refused(missing()))?))
    }

    /// Sends a four-letter word. The response may say that the server is not serving requests.
    pub fn four_letter_word(&self, server: &Address, word: &str) -> Result<String> {
        let security = self.settings.client_security()?;
        let failure = |reason: &dyn std::fmt::Display| {
            Error::unreachable(format!("Failed to send {word} to {server}: {reason}"))
        };
        let name = server.to_string();
        let request = word.to_owned();
        let timeout = self.timeout();
        let response = self.requests.ask(server, move |on_step| {
            security.ask_in_steps(&name, request.as_bytes(), timeout, on_step)
        });
        let response =
            response.map_err(|error| failure(&explain_request(&server.to_string(), &error)))?;
        match String::from_utf8_lossy(&response) {
            text if text.is_empty() => Err(failure(&"closed without a response")),
            text if text.starts_with('\u{15}') => Err(failure(&"the port requires TLS")),
            text if text.contains("is not in the whitelist") => Err(Error::refused(format!(
                "{server} does not allow {word}. Add it to 4lw.commands.whitelist"
            ))),
            text => Ok(text.into_owned()),
        }
    }

    pub fn server_stats(&self, server: &Address) -> Result<ServerStats> {
        Ok(ServerStats::parse(&self.four_letter_word(server, "srvr")?))
    }

    /// Whether a client port is gone. A frozen server or a failed tunnel does not show that.
    pub fn is_gone(&self, server: &Address) -> bool {
        let Ok(security) = self.settings.client_security() else { return false };
        match security.ask(&server.to_string(), b"srvr", self.timeout()) {
            Ok(response) => response.is_empty(),
            Err(error) => !matches!(error.kind(), io::ErrorKind::WouldBlock | route::TUNNEL_FAILED),
        }
    }

    /// The AdminServers in `--admin`, or else on the hosts in `--server`.
    fn named_urls(&self) -> Vec<Url> {
        let mut urls = self.settings.admins.clone();
        if !self.settings.names_admins {
            urls.extend(self.settings.servers.iter().map(|server| self.default_url(&server.host)));
            urls.dedup();
        }
        urls
    }

    /// All AdminServers in `--admin` or on the hosts in `--server`. None has been contacted, so
    /// each must pass [`Self::check_named`] before it gets credentials.
    pub fn named_admins(&self) -> Result<Vec<Admin>> {
        self.named_urls().iter().map(|url| self.admin_at(url)).collect()
    }

    /// Verifies that one of [`Self::named_admins`] belongs to a server that the options name.
    pub fn check_named(&self, admin: &Admin) -> Result<()> {
        self.check_guess(admin, &admin.identity()?, None)
    }

    /// The first AdminServer that responds, of those in `--admin` or on the hosts in `--server`.
    /// One that is ready, and whose disk has not stalled, is preferred.
    pub fn any_admin(&self) -> Result<Admin> {
        let urls = self.named_urls();
        self.add_pings(self.settings.servers.clone(), urls.clone());
        let fallback = Mutex::new(None);
        let attempt = |url: &Url| {
            let admin = self.admin_at(url)?;
            let serves = admin.query("ruok");
            match &serves {
                Err(error) if error.status.is_none() => return Err(error.clone()),
                Err(_) => drop(admin.query("get_trace_mask")?),
                Ok(_) => {}
            }
            // Java reports its ports only while it is serving.
            if let Ok(identity) = admin.identity() {
                self.check_guess(&admin, &identity, None)?;
            }
            let is_fit =
                serves.and_then(|_| if urls.len() > 1 { admin.check_fitness() } else { Ok(()) });
            if is_fit.is_err() {
                fallback
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .get_or_insert(admin.clone());
            }
            is_fit.map(|()| admin)
        };
        let found = first_success(&urls, attempt);
        found.or_else(|error| {
            fallback.into_inner().unwrap_or_else(PoisonError::into_inner).ok_or(error)
        })
    }

    /// A member's AdminServer: the one in `--admin` that reports the member's id, or else the one
    /// on the member's host. No credentials are sent before the id has matched.
    pub fn admin(&self, member: &Member) -> Result<Admin> {
        self.check_ensemble(member)?;
        let identified = || self.identified.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(admin) = identified().get(&member.id) {
            return Ok(admin.clone());
        }
        let default = self.default_url(&member.host);
        let mut urls = self.settings.admins.clone();
        urls.extend(Some(default.clone()).filter(|url| !urls.contains(url)));
        // The errors are ranked: those of this member's own AdminServer come first.
        let attempt = |url: &Url| {
            let admin = self.admin_at(url).map_err(|error| Some((0, error)))?;
            match admin.identity() {
                Ok(identity) if identity.at("server_id").as_i64() == Some(member.id) => {
                    let checked = self.check_guess(&admin, &identity, member.spec.as_ref());
                    checked.map(|()| admin).map_err(|error| Some((0, error)))
                }
                Ok(_) => Err(None),
                Err(error) if error.status.is_none() && self.is_unlisted(url) => {
                    Err(Some((1, Error::new(error.kind, format!("{error}. {USE_VIA}")))))
                }
                Err(error) if !url.address.host.eq_ignore_ascii_case(&member.host) => {
                    Err(Some((3, error)))
                }
                // Of several on that host, a guessed one is the least likely.
                Err(error) => {
                    Err(Some((if self.settings.admins.contains(url) { 1 } else { 2 }, error)))
                }
            }
        };
        let admin = race::first_success(&urls, Start::AtOnce, attempt).map_err(|failures| {
            let failure = failures.into_iter().flatten().min_by_key(|(rank, _)| *rank);
            failure.map(|(_, error)| error).unwrap_or_else(|| {
                Error::unreachable(format!(
                    "Cannot find the AdminServer of server {}: {default} belongs to another \
                     server. List every member's AdminServer in --admin",
                    member.id
                ))
            })
        })?;
        identified().insert(member.id, admin.clone());
        Ok(admin)
    }

    fn is_unlisted(&self, url: &Url) -> bool {
        self.settings.servers.is_empty() && !self.settings.admins.contains(url)
    }

    /// A host may run servers of several ensembles, with the same id. An AdminServer that no option
    /// leads to must therefore report a client port that is known to be the ensemble's.
    fn check_guess(&self, admin: &Admin, identity: &Json, spec: Option<&ServerSpec>) -> Result<()> {
        let listed = spec.and_then(|spec| listed_client_address(spec, self.is_tls()));
        let known: Vec<_> =
            self.settings.servers.iter().chain(&listed).map(|address| address.port).collect();
        if !self.settings.admins.is_empty() || has_client_port(identity, &known, self.is_tls()) {
            return Ok(());
        }
        if admin.url.address.is_among(&self.settings.servers) {
            return Err(Error::refused(describe(&admin.url.address.to_string(), &Cause::HttpPort)));
        }
        Err(Error::refused(format!(
            "AdminServer {} may belong to another ensemble: its server has a different client \
             port. Name the AdminServers with --admin",
            admin.url
        )))
    }

    /// Runs `query` for all members concurrently, and returns the results in their order.
    pub fn for_each<I: Sync, T: Send>(members: &[I], query: impl Fn(&I) -> T + Sync) -> Vec<T> {
        let run = |batch: &[I]| {
            thread::scope(|scope| {
                let threads: Vec<_> =
                    batch.iter().map(|item| scope.spawn(|| query(item))).collect();
                let results = threads.into_iter().map(|thread| thread.join());
                results
                    .map(|joined| joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
                    .collect::<Vec<_>>()
            })
        };
        members.chunks(MAX_CONCURRENCY).flat_map(run).collect()
    }

    /// The status of whichever server runs on `host`. The request carries no credentials.
    pub fn member_status_on(&self, host: &str) -> Result<Json> {
        self.admin_at(&self.default_url(host))?.query("member_status")
    }

    fn default_url(&self, host: &str) -> Url {
        let template = &self.settings.admin_template;
        Url { address: Address::new(host, template.address.port), ..template.clone() }
    }

    fn admin_at(&self, url: &Url) -> Result<Admin> {
        let settings = &self.settings;
        let credentials = match &self.digest {
            Some(digest) if settings.may_send_password(url) => {
                Credentials::Password(digest.clone())
            }
            Some(_) => Credentials::Withheld,
            None if url.is_tls && settings.has_admin_certificate() => Credentials::Certificate,
            None => Credentials::Address,
        };
        let anonymous =
            Admin::anonymous(url.clone(), settings.admin_security(url)?, self.timeout());
        Ok(Admin { credentials, requests: Some(self.requests.clone()), ..anonymous })
    }
}

/// The result of [`Remote::membership`], if this is an IronKeeper server that is serving.
fn served_membership(admin: &Admin) -> Option<Option<QuorumConfig>> {
    match admin.server_stats().ok()?.mode? {
        Mode::Standalone => Some(None),
        Mode::Leader | Mode::Follower | Mode::Observer => {
            let status = admin.query("member_status").ok()?;
            QuorumConfig::parse(status.at("membership").as_str()?, true).ok().map(Some)
        }
        Mode::Other(_) => None,
    }
}

/// Java does not report its secure client port, which is then assumed to match.
fn has_client_port(identity: &Json, ports: &[u16], is_tls: bool) -> bool {
    let matches = |key| ports.iter().any(|port| identity.at(key).as_i64() == Some((*port).into()));
    matches("client_port")
        || matches("secure_client_port")
        || (is_tls && identity.get("secure_client_port").is_none())
}

/// If every attempt fails, prefers the first error that a server reported.
fn first_success<T: Send>(urls: &[Url], attempt: impl Fn(&Url) -> Result<T> + Sync) -> Result<T> {
    race::first_success(urls, Start::IfNeeded, attempt).map_err(|errors| {
        let error = errors.into_iter().min_by_key(|error| error.status.is_none());
        error.unwrap_or_else(|| Error::usage("no server address is known. Pass --server"))
    })
}

fn first_found<I: Sync, T: Send>(items: &[I], find: impl Fn(&I) -> Option<T> + Sync) -> Option<T> {
    race::first_success(items, Start::IfNeeded, |item| find(item).ok_or(())).ok()
}
