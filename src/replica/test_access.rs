//! The private decisions that the server's other threads ask for. The simulator replaces those
//! threads, and reaches the decisions through `internals`.

use super::Replica;
use crate::config::Address;
use crate::quorum::admission::{Identities, Verdict};
use crate::tree::DataTree;
use crate::wire::election::{Notification, ServerState};
use crate::wire::identity::Identity;

/// For `server/stop_delay.rs`.
pub fn is_replaceable_leader(replica: &Replica) -> bool {
    replica.is_replaceable_leader()
}

/// For `admin/health.rs`.
pub fn failback_alerts(replica: &Replica) -> Vec<String> {
    replica.ignored_data_alert().into_iter().chain(replica.discarded_writes_alert()).collect()
}

/// False for a tree that was emptied to make room for its replacement. It keeps its digest.
pub fn has_data(tree: &DataTree) -> bool {
    tree.has_data()
}

/// For startup, if `initialMembership` is set.
pub fn with_initial_membership(replica: Replica, is_initial: bool) -> Replica {
    replica.with_initial_membership(is_initial)
}

/// For startup, with the caller's name resolution.
pub fn detect_renaming(
    replica: &mut Replica,
    tree: &DataTree,
    is_alias: fn(&[Address; 2]) -> bool,
) {
    replica.detect_renaming(tree, |pairs| pairs.iter().any(is_alias));
}

/// What `peer/mesh/identify.rs` sends to server `sid` to request or reject a connection.
pub fn notice(own: &Identities, sid: i64, state: ServerState) -> Notification {
    own.for_peer(sid).notice(state)
}

/// Whether the sender of this vote may not replace the open connection of server `sid`.
pub fn distrusts(own: &Identities, sid: i64, vote: &Notification) -> bool {
    matches!(verdict(own, sid, vote), Some(Verdict::Distrust(_) | Verdict::Disconnect(_)))
}

/// Whether server `sid` gets a notice in reply to this request to be dialled.
pub fn informs(own: &Identities, sid: i64, request: &Notification) -> bool {
    Identity::take_from(&mut request.clone()).is_some_and(|peer| own.for_peer(sid).informs(&peer))
}

/// Whether this vote closes its connection.
pub fn disconnects(own: &Identities, sid: i64, vote: &Notification) -> bool {
    matches!(verdict(own, sid, vote), Some(Verdict::Disconnect(_)))
}

fn verdict(own: &Identities, sid: i64, vote: &Notification) -> Option<Verdict> {
    Identity::take_from(&mut vote.clone()).map(|peer| own.for_peer(sid).verdict_on(&peer))
}
