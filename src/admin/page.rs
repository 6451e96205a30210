//! The built-in web page: its embedded static files and the JSON that they fetch. It shows only
//! what this server knows about the other members.

mod elections;
mod node;
pub(super) mod readiness;
mod resources;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

use super::facts::{AdminContext, State};
use super::http::{Request, Response};
use super::json::Json;
use super::last_seen::LastSeen;
use super::usage::load::{Load, RecentLoad};
use super::usage::viewer::Viewer;
use super::{access, full_version, health, monitor};
use crate::base::disk_calls;
use crate::config::{Address, Config, PeerRole, QuorumConfig, ServerSpec};
use crate::net::{ConnInfo, Serving};
use crate::quorum::QuorumVerifier;
use crate::quorum::leader::Contact;
use crate::replica::{Replica, ReplicaReport};

/// The path, content type and content of each static file.
const FILES: [(&str, &str, &str); 7] = [
    ("/", HTML, include_str!("page/page.html")),
    ("/chart.js", SCRIPT, include_str!("page/chart.js")),
    ("/page.css", "text/css;charset=utf-8", include_str!("page/page.css")),
    ("/page.js", SCRIPT, include_str!("page/page.js")),
    ("/parts.js", SCRIPT, include_str!("page/parts.js")),
    ("/tree", HTML, include_str!("page/tree.html")),
    ("/tree.js", SCRIPT, include_str!("page/tree.js")),
];
const HTML: &str = "text/html;charset=utf-8";
const SCRIPT: &str = "text/javascript;charset=utf-8";

/// Clients control znode names and data, so the browser may load and run only our own files.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'";

/// The number of client addresses and of paths shown.
const TOP_ROWS: usize = 10;

/// Returns `None` for an unknown path.
pub fn handle(context: &AdminContext, request: &Request) -> Option<Response> {
    let json = |status, json: Json| Response::text(status, "application/json", json.to_string());
    let mut response = match request.path.as_str() {
        "/tree" | "/node" if !context.config.admin_tree_enabled => {
            Response::error(404, "The znode browser is disabled. Set admin.tree.enabled=true")
        }
        "/overview" => json(200, overview(context, request)),
        "/ready" => readiness::probe(context),
        "/node" => match node::read(context, request) {
            Ok(node) => json(200, node),
            Err((status, message)) => json(status, Json::object([("error", message.into())])),
        },
        path => {
            let (_, kind, text) = FILES.iter().find(|(route, ..)| *route == path)?;
            Response::text(200, kind, *text)
        }
    };
    response.headers = vec![
        ("Content-Security-Policy", CONTENT_SECURITY_POLICY.to_owned()),
        ("X-Content-Type-Options", "nosniff".to_owned()),
        ("Referrer-Policy", "no-referrer".to_owned()),
        ("Cache-Control", "no-store".to_owned()),
    ];
    Some(response)
}

fn overview(context: &AdminContext, request: &Request) -> Json {
    let state = context.state();
    let config = &context.config;
    if let Some(node) = &state.node {
        context.history().last_seen.record(node, state.now);
    }
    let last_seen = context.history().last_seen.clone();
    let view = EnsembleView::new(config, &state, last_seen);
    let (level, headline) = view.headline();
    let ids = access::reader_ids(context, request);
    let mut viewer = ids.as_ref().map_or(Viewer::nobody(), |ids| Viewer::of(context, ids));
    let [mut alerts, notices] = health::alert_messages(context, state.node.as_ref(), &mut viewer);
    let learners = view.node.and_then(|_| context.status.inspect(Replica::learner_alerts));
    alerts.extend(learners.iter().flatten().map(|(id, text)| format!("Server {id}: {text}")));
    let load = RecentLoad::of(context);
    let paths = load.by_path(&context.db, &mut viewer);
    let leader = state.node.as_ref().and_then(|node| node.leader);
    let leader_page = leader.and_then(|leader| view.page_of(leader));
    let level = if level == "good" && !alerts.is_empty() { "poor" } else { level };
    let history = context.history().json();
    let count = |n: usize| Json::from(n);
    Json::object([
        ("level", Json::from(level)),
        ("headline", headline.into()),
        ("id", config.server_id.map_or(Json::Null, Json::from)),
        ("version", full_version().split(',').next().unwrap_or_default().into()),
        ("uptime_ms", state.uptime_ms.into()),
        ("troubles", Json::list(alerts.into_iter().chain(notices.clone()))),
        ("notices", Json::list(notices)),
        ("members", Json::List(view.members())),
        ("leader_page", Json::optional(leader_page)),
        ("sessions", count(state.tree.sessions)),
        ("connections", state.net.connections.into()),
        ("watches", count(state.tree.watches)),
        ("nodes", count(state.tree.nodes)),
        ("ephemerals", count(state.tree.ephemerals)),
        ("data_bytes", state.tree.data_size.into()),
        ("resources", resources::current(context)),
        ("waiting", state.net.outstanding.into()),
        ("clients", clients(&context.connections(), &load)),
        ("paths", load.paths_json(paths.rows.into_iter().take(TOP_ROWS))),
        ("hidden_paths", load.json([], paths.hidden)),
        ("elections", elections::recent(context)),
        ("history", history),
        ("has_tree", config.admin_tree_enabled.into()),
    ])
}

/// The ensemble as this server sees it.
struct EnsembleView<'a> {
    me: i64,
    mode: &'static str,
    serving: Serving,
    waits_for_disk: bool,
    /// `None` if the commit thread does not respond.
    node: Option<&'a ReplicaReport>,
    /// `None` for a standalone server.
    membership: Option<&'a QuorumConfig>,
    has_observer_masters: bool,
    /// The URL scheme and the port of this page.
    page: (&'static str, u16),
    /// The page listens on a loopback address, and so presumably do those of the other members.
    is_page_local: bool,
    zxid: i64,
    last_seen: LastSeen,
    now: i64,
}

impl<'a> EnsembleView<'a> {
    fn new(config: &Config, state: &'a State, last_seen: LastSeen) -> Self {
        let scheme = if config.admin_force_https { "https" } else { "http" };
        Self {
            me: config.server_id.unwrap_or(-1),
            mode: monitor::mode(state),
            serving: state.serving,
            waits_for_disk: disk_calls::blocks_requests(),
            node: state.node.as_ref(),
            membership: state.node.as_ref().and_then(|node| node.membership.as_deref()),
            has_observer_masters: config.observer_master_port > 0,
            page: (scheme, config.admin_server_port),
            is_page_local: is_loopback(&config.admin_server_address),
            zxid: state.tree.last_zxid,
            last_seen,
            now: state.now,
        }
    }

    /// The health level and a one-line summary.
    fn headline(&self) -> (&'static str, String) {
        let Some(node) = self.node else {
            return ("bad", "Server is too busy to report its state".to_owned());
        };
        let Some(membership) = self.membership else {
            return match self.serving {
                Serving::No => ("bad", "Not serving requests yet".to_owned()),
                _ => ("good", "Standalone server".to_owned()),
            };
        };
        let voters: Vec<i64> = membership.participants().map(|server| server.id).collect();
        let is_up = |id: i64| match self.mode {
            "leader" => id == self.me || node.contacts.iter().any(|c| c.sid == id && c.is_synced),
            _ => !node.is_silent(id),
        };
        let up = voters.iter().filter(|id| is_up(**id)).count();
        let kind = if voters.len() == membership.servers.len() { "servers" } else { "voters" };
        let count = format!("{up} of {} {kind}", voters.len());
        let all = up == voters.len();
        let level = if all { "good" } else { "poor" };
        match (self.mode, node.leader) {
            ("leader", _) => {
                let quorums = QuorumVerifier::new(membership.clone().into());
                let tolerates = |failed: i64| quorums.is_quorum(|id| id != failed && is_up(id));
                let is_safe = all || voters.iter().all(|id| tolerates(*id));
                let warning = if is_safe { "" } else { ". One more failure can lose the quorum" };
                (level, format!("Leader: {count} in sync{warning}"))
            }
            ("follower" | "observer", Some(leader)) => {
                (level, format!("{count} reachable; server {leader} is the leader"))
            }
            ("read-only", _) => ("bad", format!("No leader, read-only mode: {count} reachable")),
            _ if self.waits_for_disk => ("bad", format!("Waiting for its disk: {count} reachable")),
            (_, Some(leader)) if leader != self.me && !node.contacts.is_empty() => {
                ("bad", format!("Syncing: {count} reachable; server {leader} is the leader"))
            }
            _ => ("bad", format!("No leader: {count} reachable")),
        }
    }

    fn members(&self) -> Vec<Json> {
        let servers = self.membership.iter().flat_map(|members| members.servers.values());
        servers.map(|server| self.member(server)).collect()
    }

    fn member(&self, server: &ServerSpec) -> Json {
        let contacts = self.node.iter().flat_map(|node| &node.contacts);
        let contact = contacts.copied().find(|contact| contact.sid == server.id);
        let is_me = server.id == self.me;
        let (is_healthy, state) = self.member_state(server, contact);
        let (zxid, lag) = contact.and_then(|contact| contact.log).unzip();
        let zxid = if is_me { Some(self.zxid) } else { zxid };
        let is_lost = !is_me && is_healthy == Some(false);
        let last_seen = self.last_seen.get(server.id).filter(|_| is_lost);
        let heard = contact.map(|it| it.heard).or(last_seen).map(|at| (self.now - at).max(0));
        let or_null = |value: Option<i64>| value.map_or(Json::Null, Json::from);
        let host = server.addresses.first().map_or("", |address| &address.host);
        Json::object([
            ("id", Json::from(server.id)),
            ("is_me", is_me.into()),
            ("host", host.into()),
            ("page", Json::optional(self.page_of(server.id))),
            ("is_well", is_healthy.map_or(Json::Null, Json::from)),
            ("does", state.into()),
            ("zxid", zxid.map_or(Json::Null, |zxid| format!("0x{zxid:x}").into())),
            ("behind", or_null(lag)),
            ("heard_ms", or_null(heard)),
        ])
    }

    /// Whether a member is healthy, and its state, as far as this server knows.
    fn member_state(
        &self,
        server: &ServerSpec,
        contact: Option<Contact>,
    ) -> (Option<bool>, &'static str) {
        let is_observer = server.role == PeerRole::Observer;
        let role = if is_observer { "observer" } else { "follower" };
        let Some(node) = self.node else { return (None, "unknown") };
        if server.id == self.me {
            return match self.mode {
                "leader" => (Some(true), "leader"),
                "follower" | "observer" => (Some(true), role),
                "read-only" => (Some(false), "read-only"),
                _ => (Some(false), "looking"),
            };
        }
        match contact {
            _ if node.leader == Some(server.id) => (Some(true), "leader"),
            Some(contact) if contact.is_synced => (Some(true), role),
            Some(_) => (Some(false), "syncing"),
            None if node.is_silent(server.id) => (Some(false), "unreachable"),
            None if node.observers.contains(&server.id) => (Some(true), role),
            // It may be connected to an observer master.
            None if is_observer && self.has_observer_masters => (None, "unknown"),
            None if self.mode == "leader" => (Some(false), "not following"),
            None if is_observer => (None, "unknown"),
            None => (Some(true), "reachable"),
        }
    }

    /// The URL of another member's page, assuming that it uses the same AdminServer port. That
    /// cannot hold for members that share a host.
    fn page_of(&self, id: i64) -> Option<String> {
        let (scheme, port) = self.page;
        let servers = &self.membership?.servers;
        let host_of = |server: &'a ServerSpec| Some(server.addresses.first()?.host.as_str());
        let host = host_of(servers.get(&id)?)?;
        let is_alone = servers.values().all(|other| other.id == id || host_of(other) != Some(host));
        let is_reachable = !self.is_page_local || is_loopback(host);
        (id != self.me && is_alone && is_reachable)
            .then(|| format!("{scheme}://{}/", Address::new(host, port)))
    }
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

/// The client addresses with the highest current request rates.
fn clients(connections: &[ConnInfo], recent: &RecentLoad) -> Json {
    #[derive(Default)]
    struct Client {
        load: Load,
        connections: usize,
        requests: u64,
        outstanding: usize,
        max_latency_ms: i64,
    }
    let active = recent.by_address().into_iter();
    let mut by_address: BTreeMap<IpAddr, Client> =
        active.map(|(address, load)| (address, Client { load, ..Client::default() })).collect();
    for c in connections {
        let client = by_address.entry(c.peer.ip()).or_default();
        client.connections += 1;
        client.requests += c.received;
        client.outstanding += c.queued;
        client.max_latency_ms = client.max_latency_ms.max(c.max_latency);
    }
    let addresses = by_address.len();
    let mut top: Vec<_> = by_address.into_iter().collect();
    top.sort_by_key(|(_, client)| Reverse((client.load.requests(), client.connections)));
    let client = |(address, client): (IpAddr, Client)| {
        let fields = [
            ("address", Json::from(address.to_string())),
            ("connections", client.connections.into()),
            ("requests", (client.requests as i64).into()),
            ("waiting", client.outstanding.into()),
            ("slowest_ms", client.max_latency_ms.into()),
        ];
        recent.json(fields, client.load)
    };
    let top = top.into_iter().take(TOP_ROWS).map(client).collect();
    Json::object([("addresses", addresses.into()), ("biggest", Json::List(top))])
}

#[cfg(test)]
mod tests;
