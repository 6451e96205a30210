//! Connects a superuser to a port of a member, for the `--via` option of operator commands.
//!
//! The member sees this server's address, which an `ip` ACL may trust. Only a superuser gains no
//! permission from that.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use super::{Call, Command, Method};
use crate::admin::http::{Response, TunnelSlot};
use crate::admin::json::Json;
use crate::base::sys;
use crate::config::{Address, ClientAddresses, Config, QuorumConfig};
use crate::transport::connect::connect_within;

pub(super) const COMMANDS: &[Command] =
    &[Command::audited(&["tunnel"], Method::Post, tunnel).even_if_not_serving()];

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a removed member stays a target, so that `member remove` can see it exit.
const RETENTION_MS: i64 = 300_000;

/// Without an address, only describes this server.
fn tunnel(call: &mut Call<'_, '_, '_>) -> Response {
    if !call.ids.iter().any(|id| id.scheme == "super") {
        return call.failure(403, "Not authorized: only a superuser may open a tunnel");
    }
    let config = &call.context.config;
    let membership = call.context.membership().unwrap_or_default();
    let own = own_addresses(config, &membership, &call.context.client_addresses());
    let Some(requested) = call.parameter("address") else {
        let addresses = own.iter().map(|(key, address)| (*key, address.to_string().into()));
        return call.success(addresses.chain([("server_id", Json::optional(config.server_id))]));
    };
    let Some(target) = find(requested, targets(&own, &membership)) else {
        let reason = "Tunnel refused: the address must have a member's host, and its client port \
                      or a port that this server uses for clients or its AdminServer";
        return call.failure(400, reason);
    };
    let Some(slot) = TunnelSlot::take() else {
        let limit = TunnelSlot::LIMIT;
        return call.failure(429, format!("Too many tunnels: {limit} are open. Retry later"));
    };
    match connect_within(vec![target], CONNECT_TIMEOUT) {
        Ok(socket) => {
            call.body.tunnel = Some((socket.into(), slot));
            call.success::<&str>([])
        }
        Err(error) => call.failure(503, format!("Tunnel to {requested} failed: {error}")),
    }
}

fn own_addresses(
    config: &Config,
    membership: &QuorumConfig,
    clients: &ClientAddresses,
) -> BTreeMap<&'static str, Address> {
    let own = config.server_id.and_then(|id| membership.servers.get(&id));
    let host = own.map_or("localhost", |server| server.peer_host());
    let admin = Address::new(&config.admin_server_address, config.admin_server_port);
    let bound = [
        ("admin_address", Some(&admin)),
        ("client_address", clients.plaintext.as_ref()),
        ("secure_client_address", clients.tls.as_ref()),
    ];
    bound.into_iter().filter_map(|(key, bound)| Some((key, bound?.reachable_on(host)))).collect()
}

/// The ports that a `server.N` line omits are assumed to be the same as this server's.
fn targets(own: &BTreeMap<&str, Address>, membership: &QuorumConfig) -> Vec<Address> {
    let mut all: Vec<Address> = own.values().cloned().collect();
    for server in membership.servers.values() {
        let host = server.peer_host();
        let listed = server.client.iter().chain(&server.secure_client);
        all.extend(listed.map(|bound| bound.reachable_on(host)));
        all.extend(own.values().map(|address| Address::new(host, address.port)));
    }
    all
}

/// The request only selects a target: its text is never parsed or resolved.
fn find(requested: &str, current: Vec<Address>) -> Option<Address> {
    static LAST_SEEN: Mutex<BTreeMap<Address, i64>> = Mutex::new(BTreeMap::new());
    let mut last_seen = LAST_SEEN.lock().unwrap_or_else(PoisonError::into_inner);
    let now = sys::monotonic_ms();
    last_seen.extend(current.into_iter().map(|address| (address, now)));
    last_seen.retain(|_, at| now - *at < RETENTION_MS);
    last_seen.keys().find(|address| address.to_string() == requested).cloned()
}
