//! The AdminServer's `transfer_leadership` command.

use std::thread;
use std::time::{Duration, Instant};

use super::{Command, Method, failure, respond, transient_refusal};
use crate::admin::facts::AdminContext;
use crate::admin::http::{Request, Response};
use crate::replica::TransferError;
use crate::replica::driver::Input;

pub(super) const COMMANDS: &[Command] = &[Command::privileged(&[NAME], Method::Post, |call| {
    transfer_leadership(call.context, call.request)
})
.even_if_not_serving()];

const NAME: &str = "transfer_leadership";
/// How long to wait until this server follows the successor.
const TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Makes the server in the `id` parameter the leader, or the most up-to-date follower.
fn transfer_leadership(context: &AdminContext, request: &Request) -> Response {
    let target = match request.parameters.get("id").map(|id| id.parse().map_err(|_| id)) {
        Some(Err(id)) => {
            return failure(400, NAME, format!("Invalid server id '{id}'. Set id to a myid"));
        }
        target => target.and_then(Result::ok),
    };
    let begun = context.status.request(|reply| Input::TransferLeadership(target, reply));
    let successor = match begun {
        Some(Ok(successor)) => successor,
        Some(Err(error)) => {
            use TransferError::*;
            let message = format!("Cannot transfer leadership: {error}");
            return match error {
                NotLeader(_) | Busy | NotSynced(_) | NoSuccessor => {
                    transient_refusal(NAME, message)
                }
                Disabled | LegacyVoter(_) | NotAVoter(_) => failure(409, NAME, message),
            };
        }
        None => return failure(503, NAME, "The server is shutting down".to_owned()),
    };
    log::info!("Leadership transfer to server {successor} was requested by {}", request.peer);
    match wait_for_leader(context, successor) {
        true => respond(200, NAME, vec![("leader_id".to_owned(), successor.into())]),
        false => failure(
            500,
            NAME,
            format!("Server {successor} has not become the leader. See its log for the cause"),
        ),
    }
}

fn wait_for_leader(context: &AdminContext, leader: i64) -> bool {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let role = context.status.role();
        if role.leader == Some(leader) && role.zab_state == "broadcast" {
            return true;
        }
        if Instant::now() >= deadline {
            return false;
        }
        thread::sleep(POLL_INTERVAL);
    }
}
