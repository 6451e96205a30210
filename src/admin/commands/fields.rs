//! The JSON fields of each command, with Java's keys in Java's order. Maps are sorted.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::admin::facts::AdminContext;
use crate::admin::http::Request;
use crate::admin::json::Json;
use crate::admin::monitor::{self, mode};
use crate::admin::usage::viewer::Viewer;
use crate::admin::{Value, access, conf, environment, full_version, host, java_text, masking};
use crate::config::properties::to_latin1;
use crate::config::{Address, PeerAddress, PeerRole, QuorumConfig, ServerSpec, WILDCARD};
use crate::net::{ConnInfo, Serving};
use crate::peer::link_stats::LinkStats;
use crate::session::{ExpiryDump, GlobalDump, SessionDump};
use crate::wire::{counter_of, epoch_of};

/// Keys and values, in order.
pub type Fields = Vec<(String, Json)>;

fn fields<const N: usize>(fields: [(&str, Json); N]) -> Fields {
    fields.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

/// Each JSON key and the corresponding key of the `conf` four-letter word.
const CONFIGURATION: [(&str, &str); 9] = [
    ("client_port", "clientPort"),
    ("data_dir", "dataDir"),
    ("data_log_dir", "dataLogDir"),
    ("tick_time", "tickTime"),
    ("max_client_cnxns", "maxClientCnxns"),
    ("min_session_timeout", "minSessionTimeout"),
    ("max_session_timeout", "maxSessionTimeout"),
    ("server_id", "serverId"),
    ("client_port_listen_backlog", "clientPortListenBacklog"),
];

pub fn configuration(context: &AdminContext) -> Fields {
    let membership = context.membership();
    let clients = context.client_addresses();
    let known = BTreeMap::from_iter(conf::values(&context.config, membership.as_deref(), &clients));
    let value = |name| known.get(name).cloned().map_or(Json::Null, Json::from);
    CONFIGURATION.iter().map(|(key, name)| ((*key).to_owned(), value(name))).collect()
}

pub fn connection(c: &ConnInfo, brief: bool) -> Json {
    let count = |n: u64| Json::from(n as i64);
    let mut all = fields([
        ("remote_socket_address", java_text::host_and_port(c.peer).into()),
        ("interest_ops", i64::from(c.interest_ops).into()),
        ("outstanding_requests", c.queued.into()),
        ("packets_received", count(c.received)),
        ("packets_sent", count(c.sent)),
    ]);
    if !brief {
        all.extend(fields([
            ("session_id", c.session.into()),
            ("last_operation", c.last_op.into()),
            ("established", c.established.into()),
            ("session_timeout", i64::from(c.timeout_ms).into()),
            ("last_cxid", c.last_cxid.into()),
            ("last_zxid", c.last_zxid.into()),
            ("last_response_time", c.last_response.into()),
            ("last_latency", c.last_latency.into()),
            ("min_latency", c.min_latency.into()),
            ("avg_latency", c.avg_latency.into()),
            ("max_latency", c.max_latency.into()),
        ]));
    }
    Json::Object(all)
}

pub fn directories(context: &AdminContext) -> Fields {
    let [data, log] = conf::directories(&context.config).map(|dir| host::directory_size(&dir));
    fields([("datadir_size", (data as i64).into()), ("logdir_size", (log as i64).into())])
}

pub fn expiring_sessions(context: &AdminContext) -> Fields {
    let expiring = context.sessions().map(|dump| expiries(dump, context.status.epoch()));
    fields([("expiry_time_to_session_ids", Json::object(expiring.unwrap_or_default()))])
}

/// The sessions that this server tracks, by expiry time in milliseconds since the Unix epoch.
/// `epoch` is the origin of the session tracker's clock.
fn expiries(dump: SessionDump, epoch: i64) -> Vec<(i64, Json)> {
    let global = match dump.global {
        GlobalDump::Expiring(global) => Some(global),
        GlobalDump::Known(_) => None,
    };
    let mut by_time = BTreeMap::<i64, Vec<i64>>::new();
    for (time, sessions) in dump.local.into_iter().chain(global).flat_map(|d: ExpiryDump| d.sets) {
        by_time.entry(time + epoch).or_default().extend(sessions);
    }
    by_time.into_iter().map(|(time, ids)| (time, Json::list(ids))).collect()
}

pub fn environment() -> Fields {
    fields(environment::values().map(|(key, value)| (key, value.into())))
}

pub fn digests(context: &AdminContext) -> Fields {
    let db = context.db.read();
    let digest = |d: &crate::tree::ZxidDigest| {
        let version = i64::from(d.version);
        Json::object([
            ("zxid", Json::from(d.zxid)),
            ("digest", d.digest.into()),
            ("digest_version", version.into()),
        ])
    };
    fields([("digests", Json::List(db.tree.digest_log().map(digest).collect()))])
}

pub fn trace_mask(context: &AdminContext) -> Fields {
    fields([("tracemask", context.trace_mask().into())])
}

pub fn set_trace_mask(context: &AdminContext, request: &Request) -> Fields {
    const MISSING_ARGUMENT: &str = "setTraceMask requires long traceMask argument";
    let Some(text) = request.parameters.get("traceMask") else {
        return fields([("error", MISSING_ARGUMENT.into())]);
    };
    match text.parse() {
        Ok(mask) => {
            context.set_trace_mask(mask);
            trace_mask(context)
        }
        Err(_) => fields([("error", format!("{MISSING_ARGUMENT}, got {text}").into())]),
    }
}

pub fn initial_configuration(context: &AdminContext) -> Fields {
    let text = masking::file(&context.config.config_text);
    // Java shows the bytes of the file as UTF-8, although it reads the settings as Latin-1.
    let text = String::from_utf8_lossy(&to_latin1(&text)).into_owned();
    fields([("initial_configuration", text.into())])
}

pub fn system_properties(context: &AdminContext) -> Fields {
    let shown = |(key, value): (&String, &String)| (key.clone(), masking::value(key, value).into());
    context.config.properties.iter().map(shown).collect()
}

pub fn read_only(context: &AdminContext) -> Fields {
    fields([("read_only", (context.serving() == Serving::ReadOnly).into())])
}

pub fn last_snapshot(context: &AdminContext) -> Fields {
    let (zxid, modified) = context.last_snapshot().unwrap_or((-1, -1));
    fields([("zxid", format!("{zxid:x}").into()), ("timestamp", modified.into())])
}

/// The ensemble configuration, if this server is serving as a member.
fn ensemble(context: &AdminContext) -> Option<Arc<QuorumConfig>> {
    context.membership().filter(|_| context.has_quorum())
}

pub fn leader(context: &AdminContext) -> Fields {
    let Some(membership) = ensemble(context) else {
        return fields([("error", "server is not initialized".into())]);
    };
    let role = context.status.role();
    let leader = role.leader.and_then(|id| membership.servers.get(&id));
    let hosts = |leader: &ServerSpec| {
        leader.addresses.iter().map(|a| a.host.as_str()).collect::<Vec<_>>().join("|")
    };
    fields([
        ("is_leader", (role.mode == "leader").into()),
        ("leader_id", role.leader.unwrap_or(-1).into()),
        ("leader_ip", leader.map(hosts).unwrap_or_default().into()),
    ])
}

pub fn monitor(context: &AdminContext, request: &Request) -> Fields {
    let ids = access::optional_ids(context, request);
    let values = monitor::current(context, &Viewer::of(context, &ids)).into_iter();
    values.map(|(key, value)| (key, value.into())).collect()
}

/// The id and link of each observer that is synced with this server.
fn synced_observers(context: &AdminContext) -> Vec<(i64, Arc<LinkStats>)> {
    let ids = context.status.inspect(|node| node.report().observers).unwrap_or_default();
    ids.into_iter().filter_map(|id| Some((id, context.status.learners().link(id)?))).collect()
}

pub fn observers(context: &AdminContext) -> Fields {
    let all = synced_observers(context);
    fields([
        ("synced_observers", all.len().into()),
        ("observers", Json::List(all.iter().map(|(id, link)| observer(*id, link)).collect())),
    ])
}

fn observer(id: i64, link: &LinkStats) -> Json {
    let (traffic, backlog) = link.counters();
    Json::Object(fields([
        ("remote_socket_address", java_text::address(link.address).into()),
        ("sid", id.into()),
        ("established", link.established.into()),
        ("queued_packets", backlog.packets.into()),
        ("queued_packets_size", backlog.bytes.into()),
        ("packets_received", traffic.packets_received.into()),
        ("packets_sent", traffic.packets_sent.into()),
        ("requests", traffic.requests.into()),
        ("last_zxid", traffic.last_zxid.unwrap_or(-1).into()),
    ]))
}

pub fn reset_observer_stats(context: &AdminContext) -> Fields {
    synced_observers(context).iter().for_each(|(_, link)| link.reset_traffic());
    Fields::new()
}

pub fn server_stats(context: &AdminContext) -> Fields {
    let state = context.state();
    let net = &state.net;
    let mode = mode(&state);
    let sizes = |last: i64, min: i64, max: i64| {
        let sizes =
            [("last_buffer_size", last), ("min_buffer_size", min), ("max_buffer_size", max)];
        Json::object(sizes.map(|(key, size)| (key, size.into())))
    };
    let responses = sizes(net.last_response, net.min_response, net.max_response);
    let [data, log] = conf::directories(&context.config).map(|dir| host::directory_size(&dir));
    let stats = Json::object([
        ("packets_sent", net.packets_sent.into()),
        ("packets_received", net.packets_received.into()),
        ("fsync_threshold_exceed_count", state.totals.slow_fsyncs.into()),
        ("client_response_stats", responses.clone()),
        ("provider_null", false.into()),
        ("data_dir_size", (data as i64).into()),
        ("log_dir_size", (log as i64).into()),
        ("last_processed_zxid", state.tree.last_zxid.into()),
        ("outstanding_requests", net.outstanding.into()),
        ("server_state", mode.into()),
        ("avg_latency", Value::Real(java_text::average(net.avg_latency)).into()),
        ("max_latency", net.max_latency.into()),
        ("min_latency", net.min_latency.into()),
        ("num_alive_client_connections", net.connections.into()),
        ("auth_failed_count", net.auth_failed.into()),
        // Java counts these on ports that accept both TLS and plaintext. We do not track them.
        ("non_mtlsremote_conn_count", 0_i64.into()),
        ("non_mtlslocal_conn_count", 0_i64.into()),
        ("uptime", state.uptime_ms.into()),
    ]);
    let mut all = fields([
        ("version", full_version().into()),
        ("read_only", (state.serving == Serving::ReadOnly).into()),
        ("server_stats", stats),
        ("client_response", responses),
    ]);
    if mode == "leader" {
        let s = state.totals.proposal_sizes;
        all.extend(fields([("proposal_stats", sizes(s.last, s.min, s.max))]));
    }
    all.extend(fields([("node_count", state.tree.nodes.into())]));
    all
}

pub fn voting_view(context: &AdminContext) -> Fields {
    let view = |server: &ServerSpec| {
        let all = |address: fn(&PeerAddress) -> Address| {
            Json::list(server.addresses.iter().map(|a| address(a).to_string()))
        };
        let client = server.client.as_ref().map(ToString::to_string).unwrap_or_default();
        let role = server.role.to_string();
        let view = Json::object([
            ("server_addresses", all(PeerAddress::quorum)),
            ("election_addresses", all(PeerAddress::election)),
            ("client_address", client.into()),
            ("learner_type", role.into()),
        ]);
        (server.id, view)
    };
    let membership = ensemble(context);
    let voters = membership.iter().flat_map(|members| members.participants().map(view));
    fields([("current_config", Json::object(voters))])
}

pub fn watch_summary(context: &AdminContext) -> Fields {
    let summary = context.db.read().watches().summary();
    fields([
        ("num_connections", summary.connections.into()),
        ("num_paths", summary.paths.into()),
        ("num_total_watches", summary.watches.into()),
    ])
}

pub fn zab_state(context: &AdminContext) -> Fields {
    let membership = ensemble(context);
    let me = context.config.server_id.and_then(|id| membership.as_ref()?.servers.get(&id));
    let Some(me) = me else {
        return fields([("voting", false.into()), ("zabstate", "".into())]);
    };
    let role = context.status.role();
    let zxid = context.db.read().tree.last_zxid();
    let client = me.client.as_ref().map_or(Json::Null, |client| client.to_string().into());
    fields([
        ("myid", me.id.into()),
        ("is_leader", (role.mode == "leader").into()),
        ("quorum_address", addresses(me, PeerAddress::quorum)),
        ("election_address", addresses(me, PeerAddress::election)),
        ("client_address", client),
        ("voting", (me.role == PeerRole::Participant).into()),
        ("last_zxid", format!("0x{zxid:x}").into()),
        ("zab_epoch", epoch_of(zxid).into()),
        ("zab_counter", i64::from(counter_of(zxid)).into()),
        ("zabstate", role.zab_state.into()),
    ])
}

/// A server's addresses with all properties of Java's `MultipleAddresses`. Reachability is not
/// probed: every address is reported as reachable.
fn addresses(server: &ServerSpec, address: fn(&PeerAddress) -> Address) -> Json {
    let all: Vec<Address> = server.addresses.iter().map(address).collect();
    let texts = || Json::list(all.iter().map(Address::to_string));
    let first = || all.first().map_or(Json::Null, |first| first.to_string().into());
    Json::object([
        ("empty", all.is_empty().into()),
        ("all_addresses", texts()),
        ("wildcard_addresses", Json::list(all.iter().map(|a| format!("{WILDCARD}:{}", a.port)))),
        ("all_ports", Json::list(all.iter().map(|a| i64::from(a.port)))),
        ("all_host_strings", Json::list(all.iter().map(|a| a.host.clone()))),
        ("reachable_address", first()),
        ("all_reachable_addresses", texts()),
        ("all_reachable_addresses_or_all", texts()),
        ("reachable_or_one", first()),
        ("one", first()),
    ])
}
