//! The readiness probe for load balancers and orchestrators. Unlike `ruok`, it reports through the
//! HTTP status.

use crate::admin::facts::AdminContext;
use crate::admin::http::Response;
use crate::base::disk_calls;
use crate::net::Serving;

pub const DISK_HAS_STALLED: &str = "the disk has stalled";
// The reasons that keep only new clients away. The operator commands still count such a member.
pub const TOO_MANY_CONNECTIONS: &str =
    "too many connections for maxCnxns or the file descriptor limit";
pub const NO_CLIENT_PORT: &str = "no client port is open";
pub const LEADER_SERVES_NO_CLIENTS: &str = "leaderServes is disabled";

/// 200 if this server would serve a new client now, otherwise 503 with the reason.
pub fn probe(context: &AdminContext) -> Response {
    // First, since the role of a commit thread that hangs is stale.
    let responds = context.status.inspect(|_| ()).is_some();
    match obstacle(context, responds) {
        Some(reason) => Response::error(503, format!("Not ready: {reason}")),
        None => {
            let mode = context.status.role().mode;
            Response::text(200, "text/plain;charset=utf-8", format!("Ready: {mode}\n"))
        }
    }
}

/// Why this server would not serve a new client now. `responds`: whether the commit thread has
/// answered the last query.
pub fn obstacle(context: &AdminContext, responds: bool) -> Option<&'static str> {
    let is_cut_off = responds && context.is_cut_off();
    let mode = context.status.role().mode;
    let reason = match (context.serving(), mode) {
        _ if disk_calls::blocks_requests() => DISK_HAS_STALLED,
        _ if !responds => "the server is too busy to report its state",
        (Serving::Yes, _) if is_cut_off => "no contact with a quorum",
        (Serving::Yes, _) if lacks_client_port(context) => NO_CLIENT_PORT,
        (Serving::Yes, _) if context.clients.is_full() => TOO_MANY_CONNECTIONS,
        (Serving::Yes, _) => return None,
        (Serving::ReadOnly, _) => "no quorum; serving read-only clients",
        (Serving::No, "leader") if !context.config.leader_serves => LEADER_SERVES_NO_CLIENTS,
        (Serving::No, "") if context.config.distributed => "not in sync with a leader and a quorum",
        (Serving::No, _) => "not serving requests",
    };
    Some(reason)
}

/// A member that is configured without a client port, such as a tiebreaker, lacks nothing.
fn lacks_client_port(context: &AdminContext) -> bool {
    let open = context.client_addresses();
    let wants_port = context.client_listeners.unbound().is_some();
    wants_port && open.plaintext.is_none() && open.tls.is_none()
}
