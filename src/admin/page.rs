//! The server's own pages, for who has no dashboard: files that are part of the program, and the
//! facts that they ask for. What a server does not know of the others is left out.

mod node;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

use super::facts::{Insight, State};
use super::http::{Request, Response};
use super::json::Json;
use super::{full_version, health, monitor};
use crate::config::{Address, Config, PeerRole, QuorumConfig, ServerSpec, WILDCARD};
use crate::net::{ConnInfo, Serving};
use crate::quorum::QuorumVerifier;
use crate::quorum::leader::Contact;
use crate::replica::NodeReport;

/// Path, media type and text.
const FILES: [(&str, &str, &str); 6] = [
    ("/", HTML, include_str!("page/page.html")),
    ("/page.css", "text/css;charset=utf-8", include_str!("page/page.css")),
    ("/page.js", SCRIPT, include_str!("page/page.js")),
    ("/parts.js", SCRIPT, include_str!("page/parts.js")),
    ("/tree", HTML, include_str!("page/tree.html")),
    ("/tree.js", SCRIPT, include_str!("page/tree.js")),
];
const HTML: &str = "text/html;charset=utf-8";
const SCRIPT: &str = "text/javascript;charset=utf-8";

/// Whatever clients may have written into names: a browser runs and loads nothing but our files.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'";

/// Clients that are shown, by address.
const CLIENTS: usize = 10;

/// `None` if nothing is at this path.
pub fn answer(insight: &Insight, request: &Request) -> Option<Response> {
    let json = |status, json: Json| Response::text(status, "application/json", json.to_string());
    let mut response = match request.path.as_str() {
        "/tree" | "/node" if !insight.config.admin_tree_enabled => {
            Response::refusal(404, "nobody can look into the nodes here: admin.tree.enabled=false")
        }
        "/overview" => json(200, overview(insight)),
        "/node" => match node::read(insight, request) {
            Ok(node) => json(200, node),
            Err((status, why)) => json(status, Json::object([("error", why.into())])),
        },
        path => {
            let (_, kind, text) = FILES.iter().find(|(own, ..)| *own == path)?;
            Response::text(200, kind, *text)
        }
    };
    response.headers = vec![
        ("Content-Security-Policy", POLICY.to_owned()),
        ("X-Content-Type-Options", "nosniff".to_owned()),
        ("Referrer-Policy", "no-referrer".to_owned()),
        ("Cache-Control", "no-store".to_owned()),
    ];
    Some(response)
}

fn overview(insight: &Insight) -> Json {
    let state = insight.state();
    let config = &insight.config;
    let view = View::new(config, &state);
    let (level, headline) = view.headline();
    let troubles = health::sentences(insight, state.node.as_ref());
    let level = if level == "good" && !troubles.is_empty() { "poor" } else { level };
    let history = insight.history().json();
    let count = |n: usize| Json::from(n);
    Json::object([
        ("level", Json::from(level)),
        ("headline", headline.into()),
        ("id", config.server_id.map_or(Json::Null, Json::from)),
        ("version", full_version().split(',').next().unwrap_or_default().into()),
        ("uptime_ms", state.uptime_ms.into()),
        ("troubles", Json::list(troubles)),
        ("members", Json::List(view.members())),
        ("leader_page", view.leader_page(config).map_or(Json::Null, Json::from)),
        ("sessions", count(state.tree.sessions)),
        ("connections", state.net.connections.into()),
        ("watches", count(state.tree.watches)),
        ("nodes", count(state.tree.nodes)),
        ("ephemerals", count(state.tree.ephemerals)),
        ("data_bytes", state.tree.data_size.into()),
        ("waiting", state.net.outstanding.into()),
        ("clients", clients(&insight.connections())),
        ("history", history),
        ("has_tree", config.admin_tree_enabled.into()),
    ])
}

/// The ensemble as this server sees it.
struct View<'a> {
    me: i64,
    mode: &'static str,
    serving: Serving,
    /// `None` while the commit thread does not answer.
    node: Option<&'a NodeReport>,
    /// `None` for a standalone server.
    membership: Option<&'a QuorumConfig>,
    has_observer_masters: bool,
    zxid: i64,
    now: i64,
}

impl<'a> View<'a> {
    fn new(config: &Config, state: &'a State) -> Self {
        Self {
            me: config.server_id.unwrap_or(-1),
            mode: monitor::mode(state),
            serving: state.serving,
            node: state.node.as_ref(),
            membership: state.node.as_ref().and_then(|node| node.membership.as_deref()),
            has_observer_masters: config.observer_master_port > 0,
            zxid: state.tree.last_zxid,
            now: state.now,
        }
    }

    /// How good things are, and what they are, in a line.
    fn headline(&self) -> (&'static str, String) {
        let Some(node) = self.node else {
            return ("bad", "This server is too busy to tell its state".to_owned());
        };
        let Some(membership) = self.membership else {
            return match self.serving {
                Serving::No => ("bad", "This server does not serve yet".to_owned()),
                _ => ("good", "This server works alone".to_owned()),
            };
        };
        let voters: Vec<i64> = membership.participants().map(|server| server.id).collect();
        let is_here = |id: i64| match self.mode {
            "leader" => id == self.me || node.contacts.iter().any(|c| c.sid == id && c.is_synced),
            _ => !node.is_silent(id),
        };
        let here = voters.iter().filter(|id| is_here(**id)).count();
        let kind = if voters.len() == membership.servers.len() { "servers" } else { "voters" };
        let (count, all) = (format!("{here} of {} {kind}", voters.len()), here == voters.len());
        let level = if all { "good" } else { "poor" };
        match (self.mode, node.leader) {
            ("leader", _) => {
                let quorums = QuorumVerifier::new(membership.clone().into());
                let may_fail = |gone: i64| quorums.is_quorum(|id| id != gone && is_here(id));
                let is_safe = all || voters.iter().all(|id| may_fail(*id));
                let more = if is_safe { "" } else { ". None of them may fail now" };
                (level, format!("{count}; this one leads{more}"))
            }
            ("follower" | "observer", Some(leader)) => {
                (level, format!("{count} in reach; server {leader} leads"))
            }
            ("read-only", _) => ("bad", format!("No leader, so only reads: {count} in reach")),
            _ => ("bad", format!("No leader: {count} in reach")),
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
        let (is_well, does) = self.does(server, contact);
        let (zxid, behind) = contact.and_then(|contact| contact.log).unzip();
        let zxid = if is_me { Some(self.zxid) } else { zxid };
        let heard = contact.map(|contact| (self.now - contact.heard).max(0));
        let or_null = |value: Option<i64>| value.map_or(Json::Null, Json::from);
        let host = server.addresses.first().map_or("", |address| &address.host);
        Json::object([
            ("id", Json::from(server.id)),
            ("is_me", is_me.into()),
            ("host", host.into()),
            ("is_well", is_well.map_or(Json::Null, Json::from)),
            ("does", does.into()),
            ("zxid", zxid.map_or(Json::Null, |zxid| format!("0x{zxid:x}").into())),
            ("behind", or_null(behind)),
            ("heard_ms", or_null(heard)),
        ])
    }

    /// What a member does as far as this server knows, and whether that is as it should be.
    fn does(&self, server: &ServerSpec, contact: Option<Contact>) -> (Option<bool>, &'static str) {
        let is_observer = server.role == PeerRole::Observer;
        let learns = if is_observer { "observes" } else { "follows" };
        let Some(node) = self.node else { return (None, "unknown") };
        if server.id == self.me {
            return match self.mode {
                "leader" => (Some(true), "leads"),
                "follower" | "observer" => (Some(true), learns),
                "read-only" => (Some(false), "read-only"),
                _ => (Some(false), "looking"),
            };
        }
        match contact {
            _ if node.leader == Some(server.id) => (Some(true), "leads"),
            Some(contact) if contact.is_synced => (Some(true), learns),
            Some(_) => (Some(false), "synchronising"),
            None if node.is_silent(server.id) => (Some(false), "unreachable"),
            None if node.observers.contains(&server.id) => (Some(true), learns),
            // It may learn from a follower.
            None if is_observer && self.has_observer_masters => (None, "unknown"),
            None if self.mode == "leader" => (Some(false), "not following"),
            None if is_observer => (None, "unknown"),
            None => (Some(true), "answers"),
        }
    }

    /// The leader knows more. Its page is elsewhere, and taken to be at the same port.
    fn leader_page(&self, config: &Config) -> Option<String> {
        let host = |id: i64| {
            let server = self.membership?.servers.get(&id)?;
            Some(server.addresses.first()?.host.as_str())
        };
        let leader = self.node?.leader.filter(|id| *id != self.me).and_then(host)?;
        let is_open = config.admin_server_address == WILDCARD && host(self.me) != Some(leader);
        let address = || Address::new(leader, config.admin_server_port);
        let scheme = if config.admin_force_https { "https" } else { "http" };
        is_open.then(|| format!("{scheme}://{}/", address()))
    }
}

/// Those addresses that have sent most over the connections that they have now.
fn clients(connections: &[ConnInfo]) -> Json {
    #[derive(Default)]
    struct Client {
        connections: usize,
        requests: u64,
        waiting: usize,
        slowest_ms: i64,
    }
    let mut by_address = BTreeMap::<IpAddr, Client>::new();
    for c in connections {
        let client = by_address.entry(c.peer.ip()).or_default();
        client.connections += 1;
        client.requests += c.received;
        client.waiting += c.queued;
        client.slowest_ms = client.slowest_ms.max(c.max_latency);
    }
    let addresses = by_address.len();
    let mut biggest: Vec<_> = by_address.into_iter().collect();
    biggest.sort_by_key(|(_, client)| Reverse(client.requests));
    let client = |(address, client): (IpAddr, Client)| {
        Json::object([
            ("address", Json::from(address.to_string())),
            ("connections", client.connections.into()),
            ("requests", (client.requests as i64).into()),
            ("waiting", client.waiting.into()),
            ("slowest_ms", client.slowest_ms.into()),
        ])
    };
    let biggest = biggest.into_iter().take(CLIENTS).map(client).collect();
    Json::object([("addresses", addresses.into()), ("biggest", Json::List(biggest))])
}

#[cfg(test)]
mod tests;
